//! The three clusters together, and the promises of a cutover.

use kontiki_kv::standby::{Record, Response, Role};

use super::calls::{Answer, Call, Question, Reply, Site};
use super::stores::{Reach, Store};
use crate::standby::routing::{Backend, EtcdState, KontikiState, route};

/// A promise that has been broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Violation {
    /// Two clusters accept the writes of clients, although nobody has forced anything.
    TwoPrimaries,
    /// They do so after a forced promotion, and the successor does not say so.
    TwoPrimariesUnreported,
    /// The primary lacks an acknowledged write, although nobody has forced anything.
    WriteLost,
    /// A store has received data that does not continue its own.
    HistoryReplaced,
    /// A follower has fenced an etcd that clients use.
    PrimaryFenced,
    /// A proxy would move its clients to a store that has been replaced, and would accept their writes.
    ClientsMisrouted,
    /// The clients have been moved back to the source, while a switch can still move them to the read-only standby.
    SwitchedAfterAbort,
    /// With all stores up, no commands without `--force` lead to exactly one primary.
    DeadEnd,
}

/// What an operator has done that can cost writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Emergency {
    /// `--force` has found the source silent.
    Forced,
    /// The clients were moved to an etcd without a promotion, or the source was rebuilt.
    Unannounced,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    stores: [Store; 3],
    /// True while the operator keeps the promise of `--isolated-etcd`.
    pub is_etcd_isolated: bool,
    /// True if clients use a proxy between the etcd and `A`.
    pub has_proxy: bool,
    /// The writes so far are numbered from 1 to this.
    pub acknowledged: u8,
    pub emergency: Option<Emergency>,
    pub violation: Option<Violation>,
}

impl std::ops::Index<Site> for World {
    type Output = Store;

    fn index(&self, site: Site) -> &Store {
        &self.stores[site as usize]
    }
}

impl std::ops::IndexMut<Site> for World {
    fn index_mut(&mut self, site: Site) -> &mut Store {
        &mut self.stores[site as usize]
    }
}

impl World {
    /// Only this cluster has data.
    pub fn with_primary(primary: Site) -> World {
        let stores = Site::ALL.map(Store::new);
        let mut world = World {
            stores,
            is_etcd_isolated: false,
            has_proxy: false,
            acknowledged: 0,
            emergency: None,
            violation: None,
        };
        world.write(primary);
        world
    }

    /// The clusters that clients can write to. Nobody uses an empty one.
    pub fn primaries(&self) -> Vec<Site> {
        let is_used = |site: Site| !(self[site].writes().is_empty() || site == Site::Etcd && self.is_etcd_isolated);
        Site::ALL.into_iter().filter(|site| is_used(*site) && self[*site].accepts_writes()).collect()
    }

    pub fn write(&mut self, site: Site) {
        self.acknowledged += 1;
        let number = self.acknowledged;
        self[site].write(number);
    }

    pub fn violate(&mut self, violation: Violation) {
        self.violation.get_or_insert(violation);
    }

    fn etcd_state(&self) -> EtcdState {
        let etcd = &self[Site::Etcd];
        EtcdState::of(&etcd.roles.iter().cloned().collect::<Vec<_>>(), !etcd.fences().is_empty())
    }

    pub fn answer(&mut self, call: &Call) -> Answer {
        let before = self[call.site].writes().to_vec();
        let answer = self[call.site].answer(&call.question);
        if call.question == Question::SignOfLife && answer == Answer::Reply(Reply::Fact(false)) {
            self.emergency.get_or_insert(Emergency::Forced);
        }
        if !call.is_write() {
            return answer;
        }
        if !self[call.site].writes().starts_with(&before) {
            self.violate(Violation::HistoryReplaced);
        }
        // The follower has found no clients at the etcd, and the operator keeps it that way.
        self.is_etcd_isolated |=
            call.begins_way_back() && answer == Answer::Reply(Reply::Standby(Response::Apply(Ok(()))));
        let has_returned = |record: &Record| record.role == Role::SourceOfEtcd && record.is_promoted();
        if self.etcd_state() == EtcdState::Successor
            || call.is_promotion() && self[call.site].record.as_ref().is_some_and(has_returned)
        {
            self.is_etcd_isolated = false;
        }
        self.check();
        answer
    }

    /// Records a promise that does not hold now.
    pub fn check(&mut self) {
        let primaries = self.primaries();
        let lacks_writes = |site: &Site| self[*site].writes().len() < usize::from(self.acknowledged);
        let is_reported = |site: &Site| match site {
            Site::Etcd => matches!(self.etcd_state(), EtcdState::Successor | EtcdState::TakingOver),
            Site::A | Site::B => self[*site].record.as_ref().is_some_and(Record::is_contested),
        };
        let violation = match self.emergency {
            None if primaries.len() > 1 => Violation::TwoPrimaries,
            None if primaries.iter().any(lacks_writes) => Violation::WriteLost,
            Some(Emergency::Forced) if primaries.len() > 1 && !primaries.iter().any(is_reported) => {
                Violation::TwoPrimariesUnreported
            }
            _ if self.has_proxy && self.is_misrouted() => Violation::ClientsMisrouted,
            _ => return,
        };
        self.violate(violation);
    }

    /// Whether the proxy could start with the wrong side, whichever of them it reaches.
    fn is_misrouted(&self) -> bool {
        let is_of_etcd = |record: &Record| record.peer.cluster_id == Site::Etcd.cluster_id();
        if !self[Site::A].record.as_ref().is_some_and(is_of_etcd) || self.emergency == Some(Emergency::Unannounced) {
            return false;
        }
        let is_wrong = |backend| match backend {
            Backend::Etcd => self.is_etcd_isolated && self[Site::Etcd].accepts_writes(),
            Backend::Kontiki => self.etcd_state() == EtcdState::Successor && self[Site::A].accepts_writes(),
        };
        let kontiki = KontikiState::of(&self[Site::A].status(), &self[Site::A].fences());
        let views =
            [(kontiki, self.etcd_state()), (kontiki, EtcdState::Silent), (KontikiState::Silent, self.etcd_state())];
        let starts = views.into_iter().filter_map(|(kontiki, etcd)| route(kontiki, etcd, None));
        // One that runs must leave the wrong side even if it reaches only the etcd.
        let stays = [Backend::Etcd, Backend::Kontiki]
            .map(|current| route(KontikiState::Silent, self.etcd_state(), Some(current)));
        starts.chain(stays.into_iter().flatten()).any(is_wrong)
    }

    /// Lets all stores respond again.
    pub fn heal(&mut self) {
        for store in &mut self.stores {
            store.reach = Reach::Up;
        }
    }

    pub fn is_healed(&self) -> bool {
        self.stores.iter().all(|store| store.reach == Reach::Up)
    }
}
