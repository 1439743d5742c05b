//! What the two clusters have committed and what their clients were told, with the safety checks.
//!
//! The truth reads a member's state after each of its turns, so it learns of every change before a client or a command
//! does.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use kontiki_kv::standby::{Phase, Record, Role, Takeover};
use kontiki_kv::{Accounts, KeyValue, KvError, RangeRequest, Reader};
use kontiki_raft::NodeId;

use super::scenario::{PREFIX, Scenario};
use super::site::NAMES;
use crate::etcd::requests::{every, prefix, read};
use crate::marks::SharedMarks;
use crate::observation::Violation;

pub const ONE_WRITER: &str = "at most one side accepts writes";
pub const NOTHING_LOST: &str = "a promotion loses no acknowledged write";
pub const SAME_KEYS: &str = "both sides have the same keys at a revision";
pub const NO_EXPIRY: &str = "a standby expires no lease";
const LEASES_SURVIVE: &str = "leases survive a cutover";

/// Leases from this ID on are granted once and never revoked, so they end only by expiring.
pub const FIRST_UNIQUE_LEASE: i64 = 100;
/// If a member's revision jumps, only this many of the new revisions are compared.
const COMPARED_AT_ONCE: i64 = 32;
/// A leader takes the time of a promotion from its last tick.
const TICK_MAX: Duration = Duration::from_millis(100);

/// How far the truth has followed one process.
#[derive(Default)]
pub struct Observed {
    applied: u64,
    revision: i64,
}

/// The newest state that any member of a cluster has applied.
#[derive(Debug, Default)]
pub struct SideState {
    applied: u64,
    pub revision: i64,
    /// The time to live that each lease was granted.
    pub leases: BTreeMap<i64, i64>,
    pub accounts: Accounts,
    pub record: Option<Arc<Record>>,
}

impl SideState {
    /// True for an etcd that was promoted by force, until its source has been sealed.
    pub fn is_successor(&self) -> bool {
        self.accounts.roles.iter().any(|(name, _)| name.starts_with("kontiki-successor-of-"))
    }

    fn of(reader: &Reader) -> Result<SideState, KvError> {
        Ok(SideState {
            applied: reader.applied().0,
            revision: reader.revision(),
            leases: reader.leases()?.into_iter().collect(),
            accounts: reader.accounts(),
            record: reader.standby(),
        })
    }
}

/// A promotion that has been committed.
#[derive(Clone, Copy, Debug)]
pub struct Promotion {
    /// The last revision that the standby had received.
    received: i64,
    pub forced: bool,
}

pub struct Truth {
    scenario: Scenario,
    marks: SharedMarks,
    pub sides: [SideState; 2],
    pub promotions: Vec<Promotion>,
    /// The last promotion was that of an etcd, by force.
    pub is_etcd_forced: bool,
    /// The replicated keys at each revision. One map serves both clusters: a former source that is not fenced as a
    /// whole goes on counting revisions, but its standby then skips far ahead.
    history: BTreeMap<i64, Vec<KeyValue>>,
    /// The highest revision of a write that the current primary has acknowledged.
    acknowledged: i64,
    /// The time before which a lease must not expire, and whether a promotion has carried the lease over.
    lease_promises: BTreeMap<i64, (Duration, bool)>,
    /// The number of requests that clients have sent.
    pub requests: u64,
    /// The first violation that a client has noticed.
    pub violation: Option<Violation>,
}

impl Truth {
    pub fn new(scenario: Scenario, marks: SharedMarks) -> Truth {
        Truth {
            scenario,
            marks,
            sides: Default::default(),
            promotions: Vec::new(),
            is_etcd_forced: false,
            history: BTreeMap::new(),
            acknowledged: 0,
            lease_promises: BTreeMap::new(),
            requests: 0,
            violation: None,
        }
    }

    /// The cluster that may accept writes.
    pub fn primary(&self) -> usize {
        self.promotions.len() % 2
    }

    pub fn was_forced(&self) -> bool {
        self.promotions.last().is_some_and(|promotion| promotion.forced)
    }

    /// True if a former source goes on with a history of its own.
    fn is_detached(&self, side: usize) -> bool {
        side != self.primary() && !self.promotions.is_empty() && (self.scenario.has_prefix || self.was_forced())
    }

    /// The phase of the replication from this source, if it has a record.
    pub fn phase(&self, source: usize) -> Option<Phase> {
        let (keeper, role) =
            if self.scenario.is_etcd(1 - source) { (source, Role::SourceOfEtcd) } else { (1 - source, Role::Standby) };
        self.sides[keeper].record.as_ref().filter(|record| record.role == role).map(|record| record.phase)
    }

    /// Takes over and checks what a member has applied. A state that cannot be read because of a disk fault is skipped.
    pub fn observe(
        &mut self,
        at: Duration,
        (side, member): (usize, NodeId),
        reader: &Reader,
        observed: &mut Observed,
    ) -> Result<(), Violation> {
        let applied = reader.applied().0;
        if std::mem::replace(&mut observed.applied, applied) == applied {
            return Ok(());
        }
        if applied > self.sides[side].applied
            && let Ok(state) = SideState::of(reader)
        {
            self.advance(at, side, state)?;
        }
        let record = reader.standby();
        if record.as_ref().is_some_and(|record| matches!(record.phase, Phase::Copying { .. })) {
            return Ok(());
        }
        if self.is_etcd_forced && side != self.primary() {
            return Ok(());
        }
        let last = reader.revision();
        let first = (std::mem::replace(&mut observed.revision, last) + 1).max(last - COMPARED_AT_ONCE);
        // A standby with a prefix must have no other keys.
        let range = if self.scenario.has_prefix && side == 0 { prefix(PREFIX.as_bytes()) } else { every() };
        for revision in first..=last {
            let Ok((found, _)) = reader.range(&RangeRequest { revision, ..read(range.clone()) }) else {
                continue;
            };
            match self.history.entry(revision) {
                Entry::Vacant(entry) => drop(entry.insert(found.kvs)),
                Entry::Occupied(entry) if *entry.get() != found.kvs => {
                    let difference = difference(entry.get(), &found.kvs);
                    let what = format!("{member} of {} differs at revision {revision}: {difference}", NAMES[side]);
                    return Err(Violation { property: SAME_KEYS, at, what });
                }
                Entry::Occupied(_) if side != self.promotions.len() % 2 => {
                    self.marks.lock().reach("standby: keys compared");
                }
                Entry::Occupied(_) => {}
            }
        }
        Ok(())
    }

    fn advance(&mut self, at: Duration, side: usize, state: SideState) -> Result<(), Violation> {
        let earlier = std::mem::replace(&mut self.sides[side], state);
        if side != self.primary() && self.sides[side].is_successor() {
            // An etcd uses the numbers of the lost revisions again.
            let received = self.sides[side].revision;
            self.history.split_off(&(received + 1));
            self.promote(at, side, Promotion { received, forced: true })?;
            self.lease_promises.clear();
            self.is_etcd_forced = true;
        }
        if !self.is_detached(side) {
            let has_ended = |id: &&i64| **id >= FIRST_UNIQUE_LEASE && !self.sides[side].leases.contains_key(id);
            earlier.leases.keys().filter(has_ended).try_for_each(|id| self.check_expiry(at, side, *id))?;
        }
        if let Some(record) = self.sides[side].record.clone() {
            let earlier_phase = earlier.record.filter(|earlier| earlier.epoch == record.epoch).map(|it| it.phase);
            match record.phase {
                phase if Some(phase) == earlier_phase => {}
                Phase::Copying { .. } if record.copied_revision > 0 => {
                    self.marks.lock().reach("standby: resynchronized")
                }
                Phase::Following if earlier_phase == Some(Phase::Aborting) => {
                    self.marks.lock().reach("standby: cutover aborted");
                }
                // An unforced promotion of the etcd has been overtaken by a forced one.
                Phase::Promoted { .. } if self.is_etcd_forced => {}
                // The former source has been sealed.
                Phase::Promoted { .. } if matches!(earlier_phase, Some(Phase::Promoted { .. })) => {}
                Phase::Promoted { takeover, .. } => {
                    let forced = takeover != Takeover::Drained;
                    let (promoted, received) = match record.role {
                        Role::Standby => (side, earlier.revision),
                        Role::SourceOfEtcd => (1 - side, self.sides[1 - side].revision),
                    };
                    self.promote(at, promoted, Promotion { received, forced })?;
                }
                _ => {}
            }
        }
        let own = self.sides[side].revision;
        let primary = self.sides[self.primary()].revision.max(1);
        if own > primary && !self.is_detached(side) {
            let what = format!("{} has made revision {own}, although the primary is at {primary}", NAMES[side]);
            return Err(Violation { property: ONE_WRITER, at, what });
        }
        Ok(())
    }

    fn check_expiry(&self, at: Duration, side: usize, id: i64) -> Result<(), Violation> {
        let name = NAMES[side];
        if side != self.primary() {
            if self.sides[self.primary()].leases.contains_key(&id) {
                let what = format!("{name} has removed lease {id}, which its source still has");
                return Err(Violation { property: NO_EXPIRY, at, what });
            }
            return Ok(());
        }
        let (promise, was_carried_over) = self.lease_promises.get(&id).copied().unwrap_or_default();
        if at < promise {
            let what = format!("{name} has expired lease {id}, which should have lasted until {promise:?}");
            return Err(Violation { property: LEASES_SURVIVE, at, what });
        }
        if was_carried_over {
            self.marks.lock().reach("standby: lease expired after a cutover");
        }
        Ok(())
    }

    fn promote(&mut self, at: Duration, side: usize, promotion: Promotion) -> Result<(), Violation> {
        let name = NAMES[side];
        if side == self.primary() {
            return Err(Violation { property: ONE_WRITER, at, what: format!("the primary {name} was promoted again") });
        }
        let Promotion { received, forced } = promotion;
        let acknowledged = std::mem::take(&mut self.acknowledged);
        if !forced && received < acknowledged {
            let what = format!("{name} was promoted at revision {received}, but {acknowledged} was acknowledged");
            return Err(Violation { property: NOTHING_LOST, at, what });
        }
        let leases = &self.sides[side].leases;
        for (id, ttl) in self.sides[1 - side].leases.iter().filter(|_| !forced) {
            // A lease without keys belongs to no prefix.
            if leases.get(id).map_or(!self.scenario.has_prefix, |own| own < ttl) {
                let what = format!("lease {id} has a TTL of {ttl} at the source, but {:?} at {name}", leases.get(id));
                return Err(Violation { property: LEASES_SURVIVE, at, what });
            }
        }
        let full_time = |ttl: &i64| (at + Duration::from_secs(ttl.cast_unsigned())).saturating_sub(TICK_MAX);
        self.lease_promises = leases.iter().map(|(id, ttl)| (*id, (full_time(ttl), true))).collect();
        self.promotions.push(promotion);
        self.marks.lock().reach(match side {
            0 if forced && self.scenario.begins_at_etcd => "standby: return to etcd forced",
            _ if forced => "standby: promotion forced",
            _ if self.scenario.has_prefix => "standby: prefix promoted",
            0 if self.scenario.begins_at_etcd => "standby: returned to etcd",
            0 => "standby: returned to Kontiki",
            _ if self.scenario.begins_at_etcd => "standby: promoted from etcd",
            _ => "standby: promoted from Kontiki",
        });
        Ok(())
    }

    /// A cluster has acknowledged a write that was sent after `promotions_before` promotions.
    pub fn acknowledge(&mut self, at: Duration, side: usize, promotions_before: usize, revision: i64) {
        if side == self.primary() {
            self.acknowledged = self.acknowledged.max(revision);
            return;
        }
        let name = NAMES[side];
        let (property, what) = match self.promotions.last() {
            Some(promotion) if promotion.forced => return,
            // The response was under way during the promotion.
            Some(Promotion { received, .. }) if promotions_before < self.promotions.len() => {
                if revision <= *received {
                    return;
                }
                (NOTHING_LOST, format!("{name} has acknowledged revision {revision}, but was replaced at {received}"))
            }
            _ => {
                (ONE_WRITER, format!("{name} is not the primary, but has acknowledged a write at revision {revision}"))
            }
        };
        self.violation.get_or_insert(Violation { property, at, what });
    }

    /// A cluster has acknowledged a grant or a renewal that was sent at `sent`.
    pub fn promise_lease(&mut self, side: usize, id: i64, sent: Duration, ttl: i64) {
        if side == self.primary() {
            let (promise, _) = self.lease_promises.entry(id).or_default();
            *promise = (*promise).max(sent + Duration::from_secs(ttl.cast_unsigned()));
        }
    }
}

/// Describes the first difference between two lists of keys.
fn difference(expected: &[KeyValue], found: &[KeyValue]) -> String {
    let equal = expected.iter().zip(found).take_while(|(one, other)| one == other).count();
    let brief = |kv: &KeyValue| KeyValue { value: kv.value.slice(..kv.value.len().min(20)), ..kv.clone() };
    format!("it has {:?} instead of {:?}", found.get(equal).map(brief), expected.get(equal).map(brief))
}
