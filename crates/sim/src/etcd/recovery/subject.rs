//! Members that run the store and its backups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::Engine;
use kontiki_etcd_recovery::service::{BackupService, BackupSettings};
use kontiki_raft::{GroupId, NodeId};
use kontiki_store::{GROUP, Options, Store, StoreMachine, WatchBounds};
use kontiki_world::Random;

use super::clients;
use super::truth::{Accounts, SharedTruth, Turn, Version, accounts};
use crate::backups::{Backups, host_of};
use crate::clock::true_time_of_day_ms;
use crate::etcd::directory::Directory;
use crate::etcd::subject::{Nobody, open, options, process_of};
use crate::executor::Spawner;
use crate::observation::{End, Violation};
use crate::subject::{Birth, Process, StartFailure, Subject};
use crate::swarm::Plan;

/// A quota that the clients reach in a long run.
const SMALL_QUOTA_BYTES: i64 = 300_000;

struct Recorded {
    index: u64,
    version: Version,
    accounts: Accounts,
}

pub struct Members {
    seed: u64,
    backups: Backups,
    by_all: bool,
    quota_bytes: i64,
    directory: Directory,
    /// The last state of each process that the truth has.
    recorded: BTreeMap<NodeId, Recorded>,
    pub truth: SharedTruth,
    /// Members whose machines are gone.
    pub lost: BTreeSet<NodeId>,
    /// The member that has `--force-new-cluster`.
    pub forced: Option<NodeId>,
}

impl Members {
    pub fn new(plan: &Plan, backups: Backups, random: &mut Random) -> Members {
        Members {
            seed: plan.seed,
            backups,
            by_all: random.one_in(5),
            quota_bytes: if random.one_in(4) { SMALL_QUOTA_BYTES } else { -1 },
            directory: Directory::default(),
            recorded: BTreeMap::new(),
            truth: SharedTruth::default(),
            lost: BTreeSet::new(),
            forced: None,
        }
    }

    /// The store of a member that runs and has caught up.
    pub fn serving(&self, member: NodeId) -> Option<Store> {
        let store = self.directory.connect(member)?.store;
        let has_caught_up = *store.caught_up().borrow();
        has_caught_up.then_some(store)
    }
}

impl Subject for Members {
    type Machine = StoreMachine;

    fn groups(&self) -> Vec<GroupId> {
        vec![GROUP]
    }

    fn start(&mut self, birth: Birth) -> Result<Process<StoreMachine>, StartFailure> {
        let member = birth.member;
        let force_new_cluster = self.forced == Some(member);
        let flags =
            Options { force_new_cluster, quota_bytes: self.quota_bytes, ..options(&birth, WatchBounds::default()) };
        let parts = open(&birth, flags)?.assemble_with_lineage(Arc::new(Nobody), Arc::default());
        let mut process = process_of(&self.directory, member, (birth.life, birth.scope), parts);
        let store = self.directory.connect(member).expect("the process has just begun").store;
        let host = host_of(&birth);
        let settings = BackupSettings { schedule: self.backups.schedule(&birth.spawner, &host), by_all: self.by_all };
        process.tasks.push(Box::pin(async move {
            let Ok(service) = BackupService::start(host, &settings, &store) else { return };
            service.follow_changes().await;
        }));
        Ok(process)
    }

    fn gives_up(&self, member: NodeId) -> Option<String> {
        self.directory.stop_reason(member)
    }

    fn ended(&mut self, member: NodeId, _end: &End) {
        self.directory.ended(member);
        self.recorded.remove(&member);
    }

    fn stays_down(&self, member: NodeId) -> bool {
        self.lost.contains(&member)
    }

    fn begin(&mut self, spawner: &Spawner) {
        spawner.spawn(clients::work(self.directory.clone(), self.truth.clone(), spawner.clone(), self.seed));
    }

    /// Records the revisions that a member has just applied. Clients compact only old ones, so these are still readable.
    fn turned(&mut self, at: Duration, member: NodeId, _: &mut Engine<StoreMachine>) -> Result<(), Violation> {
        let Some(connection) = self.directory.connect(member) else { return Ok(()) };
        let reader = connection.store.reader();
        let applied = reader.applied();
        if self.recorded.get(&member).is_some_and(|recorded| recorded.index == applied.0) {
            return Ok(());
        }
        let (Ok(last), Ok(leases)) = (Version::at(&reader, reader.revision()), reader.leases()) else { return Ok(()) };
        let after = accounts(&reader.user_names(), &leases);
        let now = || Recorded { index: applied.0, version: last, accounts: after.clone() };
        let before = self.recorded.insert(member, now()).unwrap_or_else(now);
        let between =
            (before.version.revision + 1..last.revision).filter_map(|revision| Version::at(&reader, revision).ok());
        let versions: BTreeSet<Version> = between.chain([before.version, last]).collect();
        let turn = Turn { before: before.accounts, after, entries: applied.0.saturating_sub(before.index) };
        let mut truth = self.truth.lock();
        let is_first = truth.reached.insert((applied, last));
        for version in versions {
            truth.existed.entry(version).or_insert(true_time_of_day_ms(at));
            if is_first {
                truth.turns.entry(version).or_default().push(turn.clone());
            }
        }
        Ok(())
    }

    fn needs_periods(&self) -> bool {
        false
    }
}
