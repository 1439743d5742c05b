//! The operator, who performs the runbooks at random moments and checks their results.

mod copies;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_etcd_recovery::names::{BackupName, Branch, RepositoryName};
use kontiki_etcd_recovery::plan::Target as Moment;
use kontiki_raft::NodeId;
use kontiki_store::Store;
use kontiki_world::Random;

use super::restore::{Choice, Refusal, Restored, restore};
use super::subject::Members;
use super::truth::{SharedTruth, State, Version, accounts};
use crate::backups::{Backups, run_command};
use crate::clock::true_time_of_day_ms;
use crate::cluster::Cluster;
use crate::marks::SharedMarks;
use crate::observation::Violation;
use crate::script::{Action, MemberOrder, Target};
use crate::swarm::Dice;

const STEP: Duration = Duration::from_millis(100);
/// When the faults have ended, everything must come to rest within this time.
const RECOVERY: Duration = Duration::from_secs(180);
/// Long enough for a member to sync what it has received.
const SYNCS: Duration = Duration::from_secs(3);
/// Without faults, a backup is made within this time.
const NEXT_BACKUP: Duration = Duration::from_secs(25);
/// Long enough for the recorder to note the time of a revision.
const RECORDING: Duration = Duration::from_millis(500);

const EXISTED: &str = "a restore yields a state that existed";
const NOTHING_LOST: &str = "acknowledged writes survive later recoveries";

pub struct Operator<'c> {
    cluster: &'c mut Cluster<Members>,
    backups: Backups,
    marks: SharedMarks,
    truth: SharedTruth,
    random: Random,
    /// The lineages that have run on copied disks.
    copied: BTreeSet<u64>,
    /// The last backup of each branch that the running copy does not descend from.
    abandoned: Vec<(RepositoryName, BackupName)>,
}

impl<'c> Operator<'c> {
    pub fn new(
        cluster: &'c mut Cluster<Members>,
        backups: Backups,
        marks: SharedMarks,
        random: Random,
    ) -> Operator<'c> {
        let truth = cluster.subject().truth.clone();
        Operator { cluster, backups, marks, truth, random, copied: BTreeSet::new(), abandoned: Vec::new() }
    }

    pub fn work(&mut self) -> Result<(), Violation> {
        self.backups.storage.set_faults(self.backups.faults_one_in);
        while self.cluster.now() < self.cluster.plan().duration {
            let pause = Dice(&mut self.random).millis(500, 12_000);
            self.cluster.run_for(pause)?;
            match self.random.below(10) {
                0 => self.replace_member()?,
                1 => self.force_new_cluster()?,
                2 => self.replace_cluster()?,
                3 => self.roll_back_disks()?,
                4 => self.clone_cluster()?,
                _ => drop(self.restore(Choice::Any, 1)?),
            }
        }
        self.backups.storage.set_faults(0);
        self.cluster.heal_all()?;
        self.cluster.run_for(SYNCS)?;
        self.check_change_log()?;

        // No restart follows this outage, so the running processes must get over it.
        self.backups.storage.set_down(true);
        self.cluster.run_for(SYNCS)?;
        self.backups.storage.set_down(false);
        self.backups.storage.keep_files();
        self.cluster.run_for(NEXT_BACKUP)?;
        let last_base = true_time_of_day_ms(self.cluster.now());
        self.cluster.run_for(SYNCS)?;
        self.truth.lock().rests = true;
        self.check_last_state(last_base)?;
        self.check_branches()
    }

    fn violation(&self, property: &'static str, what: String) -> Violation {
        Violation { property, at: self.cluster.now(), what }
    }

    fn members(&self) -> Vec<NodeId> {
        (1..=self.cluster.plan().founders).map(NodeId).collect()
    }

    fn serving(&self) -> Vec<(NodeId, Store)> {
        self.members().into_iter().filter_map(|id| Some((id, self.cluster.subject().serving(id)?))).collect()
    }

    fn state_of(&self, store: &Store) -> Result<State, Violation> {
        State::of(&store.reader()).map_err(|error| self.violation("a member can read its state", error.to_string()))
    }

    /// Lets time pass until `attempt` succeeds.
    fn until<T>(&mut self, what: &str, mut attempt: impl FnMut(&Self) -> Option<T>) -> Result<T, Violation> {
        let deadline = self.cluster.now() + RECOVERY;
        loop {
            if let Some(result) = attempt(self) {
                return Ok(result);
            }
            if self.cluster.now() >= deadline {
                let members = self.cluster.describe().join("\n    ");
                return Err(self.violation("liveness", format!("waiting in vain until {what}:\n    {members}")));
            }
            self.cluster.run_for(STEP)?;
        }
    }

    /// A replacement takes the cluster's ID from its flags here, so this is possible only in the first cluster.
    fn replace_member(&mut self) -> Result<(), Violation> {
        if self.truth.lock().era > 0 {
            return Ok(());
        }
        let member = 1 + self.random.below(self.cluster.plan().founders);
        self.cluster.act(&Action::Members(MemberOrder::Replace(Target::Member(member))))
    }

    fn lose(&mut self, members: &[NodeId]) -> Result<(), Violation> {
        self.cluster.stop_orders();
        self.cluster.subject_mut().lost.extend(members);
        members.iter().try_for_each(|id| self.cluster.mount(*id, None, "lost-machine"))
    }

    /// All members but one are lost, and that one continues alone.
    fn force_new_cluster(&mut self) -> Result<(), Violation> {
        let is_voter = |(id, store): &(NodeId, Store)| store.members().iter().any(|it| it.id == id.0 && !it.is_learner);
        let candidates: Vec<NodeId> = self.serving().into_iter().filter(is_voter).map(|(id, _)| id).collect();
        let Some(survivor) = Dice(&mut self.random).pick(&candidates).filter(|_| candidates.len() > 1) else {
            return Ok(());
        };
        let others: Vec<NodeId> = self.members().into_iter().filter(|id| *id != survivor).collect();
        let left_behind = self.copy_disks(&others);
        self.lose(&others)?;
        let had = self.cluster.subject().serving(survivor).map(|store| self.state_of(&store)).transpose()?;
        let ended_before = self.cluster.lives(survivor);
        self.cluster.run_for(SYNCS)?;
        // A power cut may have taken entries that only the others had synced.
        let had = had.filter(|_| self.cluster.lives(survivor) == ended_before && self.cluster.has_synced(survivor));

        self.cluster.subject_mut().forced = Some(survivor);
        self.cluster.act(&Action::Kill(Target::Member(survivor.0)))?;
        self.cluster.act(&Action::Start(Target::Member(survivor.0)))?;
        let store = self.until("the survivor serves", |this| this.cluster.subject().serving(survivor))?;
        self.cluster.subject_mut().forced = None;
        let state = self.state_of(&store)?;
        if let Some(key) = had.iter().flat_map(|had| had.ledger.difference(&state.ledger)).next() {
            return Err(
                self.violation("forced recovery keeps what the survivor has", format!("{survivor} has lost {key}"))
            );
        }
        self.truth.lock().begin_era(&state);
        self.marks.lock().reach("restores: cluster forced");
        drop(store);
        match left_behind.filter(|_| self.random.one_in(2)) {
            Some(lost) => self.return_lost_members(lost),
            None => Ok(()),
        }
    }

    /// All members are lost, and a new cluster is restored from the backups.
    fn replace_cluster(&mut self) -> Result<(), Violation> {
        let members = self.members();
        // The old cluster runs until the restore has succeeded, so that a run never ends without any cluster.
        let Ok(restored) = self.restore(Choice::Any, members.len() as u64)? else { return Ok(()) };
        self.lose(&members)?;
        self.truth.lock().begin_era(&restored.state);
        self.cluster.subject_mut().lost = BTreeSet::new();
        for (id, volume) in members.iter().zip(restored.volumes) {
            self.cluster.mount(*id, Some(volume), "restored-volume")?;
        }
        self.cluster.act(&Action::StartAll)?;
        let (id, store) = self.until("the restored cluster serves", |this| this.serving().pop())?;
        let expected = restored.state.version;
        if Version::at(&store.reader(), expected.revision).is_ok_and(|version| version != expected) {
            return Err(self.violation(EXISTED, format!("{id} starts with other keys than were restored")));
        }
        self.marks.lock().reach("restores: cluster replaced");
        Ok(())
    }

    /// Runs a restore, and checks its result if it has one.
    fn restore(&mut self, choice: Choice, members: u64) -> Result<Result<Restored, Refusal>, Violation> {
        let storage = self.backups.storage.clone();
        let spawner = self.cluster.spawner().clone();
        let (_, mut outcome) = run_command(&spawner.clone(), self.random.next_u64(), move |host| {
            restore(host, &storage.connect(&spawner, &host.threads), choice, members)
        });
        let restored = match self.until("a restore ends", |_| outcome.try_recv().ok())? {
            Ok(restored) => restored,
            Err(diverged @ Refusal::Diverged(_)) => return Err(self.violation(EXISTED, diverged.to_string())),
            Err(refusal) => {
                self.marks.lock().reach("restores: refused");
                return Ok(Err(refusal));
            }
        };
        let target = restored.target;
        let version = restored.state.version;
        let since = self.truth.lock().existed.get(&version).copied();
        let is_right = since.is_some_and(|since| match target {
            Moment::Latest => true,
            Moment::Time(moment) => since <= moment,
            Moment::Revision(revision) => version.revision == revision,
        });
        if !is_right {
            return Err(
                self.violation(EXISTED, format!("{target} is {version:?}, which the cluster has had since {since:?}"))
            );
        }
        let found = accounts(&restored.state.users, &restored.state.leases);
        let turns = self.truth.lock().turns.get(&version).cloned().unwrap_or_default();
        if restored.has_exact_accounts && !turns.is_empty() && !turns.iter().any(|turn| turn.explains(&found)) {
            return Err(self.violation(EXISTED, format!("{target} has {found:?} at {version:?}, instead of {turns:?}")));
        }
        if matches!(target, Moment::Time(_)) {
            self.marks.lock().reach("restores: point in time");
        }
        Ok(Ok(restored))
    }

    /// The store of the leader, and the branch to which it writes backups.
    fn leader(&mut self) -> Result<(Branch, Store), Violation> {
        self.until("the cluster has a leader", |this| {
            let (_, store) = this.serving().into_iter().find(|(_, store)| store.leadership().borrow().is_leader)?;
            Some((Branch { lineage: store.history()?.get(), number: store.backups().branch.load(Relaxed) }, store))
        })
    }

    /// While clients write and nothing fails, times between two backups can be restored, with every write before them.
    fn check_change_log(&mut self) -> Result<(), Violation> {
        let deadline = self.cluster.now() + RECOVERY;
        let mut has_ever_changed = false;
        let mut missed_rounds = 0;
        while self.cluster.now() < deadline {
            let (branch, leader) = self.leader()?;
            let revision = leader.reader().revision();
            self.cluster.run_for(RECORDING)?;
            let time = true_time_of_day_ms(self.cluster.now());
            let moment = Moment::Time(time);
            // A short retention can remove a moment soon after the change log has reached it, so the wait varies.
            let wait = Dice(&mut self.random).millis(500, 8_000);
            self.cluster.run_for(wait)?;
            let has_changed = leader.reader().revision() > revision;
            has_ever_changed |= has_changed;
            let Ok(restored) = self.restore(Choice::Exactly(branch, moment), 1)? else {
                missed_rounds += u32::from(has_changed);
                continue;
            };
            let reached = restored.state.version.revision;
            if restored.saved_until >= time && reached < revision && leader.leadership().borrow().is_leader {
                return Err(self.violation(NOTHING_LOST, format!("{moment} is revision {reached}, after {revision}")));
            }
            if reached > restored.base_revision || !has_ever_changed {
                return Ok(());
            }
            // A cluster that is over its quota hardly changes, so a backup alone may have everything before the moment.
            missed_rounds += u32::from(has_changed && revision > restored.base_revision);
            // It may also have filled up before its backups resumed, which leaves no change to check.
            if !has_changed && reached == revision {
                missed_rounds = 0;
            }
        }
        match missed_rounds > 2 {
            true => Err(self.violation("backups catch up", "no time between two backups can be restored".to_owned())),
            false => Ok(()),
        }
    }

    /// The cluster has its whole ledger, and the change log comes to lead to exactly its state from a backup before `last_base`.
    fn check_last_state(&mut self, last_base: u64) -> Result<(), Violation> {
        self.until("all requests have ended", |this| (this.truth.lock().working == 0).then_some(()))?;
        let deadline = self.cluster.now() + RECOVERY;
        loop {
            let (branch, store) = self.leader()?;
            let restored = self.restore(Choice::LatestFrom(branch, last_base), 1)?.map(|restored| restored.state);
            let state = self.state_of(&store)?;
            if restored.as_ref().is_ok_and(|restored| *restored == state) {
                let lost = self.truth.lock().ledger.difference(&state.ledger).next().cloned();
                return lost
                    .map_or(Ok(()), |key| Err(self.violation(NOTHING_LOST, format!("the cluster lacks {key}"))));
            }
            if self.cluster.now() >= deadline {
                let brief = |state: State| (state.version, state.leases, state.users);
                let what = format!("the cluster has {:?}, and a restore gives {:?}", brief(state), restored.map(brief));
                return Err(self.violation("backups catch up", what));
            }
            self.cluster.run_for(SYNCS)?;
        }
    }
}
