//! What the stores, the clients and the checks of a run share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use kontiki_shards::{RangeId, Store, StoreId};
use kontiki_txn::Timestamp;

use super::checks::isolation::Record;
use super::checks::keys::KeyHistory;
use super::checks::layout::Replicas;
use super::checks::timestamps::Timestamps;
use super::habits::Habits;
use super::machines::Machines;
use crate::backups::Backups;
use crate::executor::{Scope, Spawner};
use crate::marks::SharedMarks;
use crate::observation::Violation;
use crate::trace::{Journal, Line};

/// The store that founds the cluster.
pub const FOUNDER: StoreId = StoreId(1);

/// The place where the tasks of a run work.
pub struct Site {
    pub habits: Habits,
    pub spawner: Spawner,
    pub journal: Journal,
    pub marks: SharedMarks,
    pub stores: SharedStores,
    /// True if somebody reads the trace.
    pub is_watched: bool,
    pub state: Mutex<State>,
}

/// The processes of the stores.
#[derive(Default)]
pub struct Stores {
    pub running: BTreeMap<StoreId, (Store, Scope)>,
    /// The store that never starts again.
    pub dead: Option<StoreId>,
    /// The stores that a disaster has destroyed.
    pub lost: BTreeSet<StoreId>,
    /// The store that stays down until the next disaster.
    pub absent: Option<StoreId>,
    /// The settings of the stores for backups, if they make any.
    pub backups: Option<Backups>,
    /// True when the faults have ended.
    pub healed: bool,
    pub machines: Machines,
    /// For the clients with which stores call each other.
    pub site: Weak<Site>,
}

/// The processes of the stores, for the subject and the clients.
#[derive(Clone, Default)]
pub struct SharedStores(Arc<Mutex<Stores>>);

impl SharedStores {
    pub fn lock(&self) -> MutexGuard<'_, Stores> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn get(&self, id: StoreId) -> Option<Store> {
        self.lock().running.get(&id).map(|(store, _)| store.clone())
    }

    pub fn replicas(&self) -> Replicas {
        self.lock().running.iter().map(|(id, (store, _))| (*id, store.replicas())).collect()
    }
}

/// What the clients have done and seen.
#[derive(Default)]
pub struct State {
    /// The stores that have joined, except the founder.
    pub joined: BTreeSet<StoreId>,
    /// True when clients must begin no new work.
    pub rests: bool,
    pub calls: u64,
    pub keys: KeyHistory,
    pub lists: Vec<Record>,
    pub timestamps: Timestamps,
    /// The last number that was used for a value or an element.
    pub serial: u64,
    /// The first list that is not full yet.
    pub first_list: u64,
    /// The starts of earlier transactions, in no order.
    pub past: Vec<Timestamp>,
    /// The newest commit that was acknowledged.
    pub newest_commit: Timestamp,
    /// For each client, the oldest timestamp that it may still need.
    pub pins: BTreeMap<u64, Timestamp>,
    /// The newest safe point that was asked for.
    pub safe_point: Timestamp,
    /// True after a forced recovery, which can keep a transaction in one range and lose it in another.
    pub may_be_torn: bool,
    /// The ranges that the present recovery has created.
    pub created: BTreeSet<RangeId>,
    pub violation: Option<Violation>,
    /// Lines of the trace that are not part of the fingerprint.
    pub notes: Vec<Line>,
}

impl Site {
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn reach(&self, mark: &'static str) {
        self.marks.lock().reach(mark);
    }

    /// Reports a violation. The run ends with the first one.
    pub fn fail(&self, property: &'static str, what: String) {
        let at = self.spawner.now();
        self.state().violation.get_or_insert(Violation { property, at, what });
    }

    /// Adds a line that would take too long to write in every run.
    pub fn note(&self, store: StoreId, kind: &'static str, what: impl FnOnce() -> String) {
        if self.is_watched {
            let line = Line { at_us: self.spawner.now().as_micros() as u64, member: Some(store.0), kind, what: what() };
            self.state().notes.push(line);
        }
    }

    /// A number above zero that nobody else gets.
    pub fn serial(&self) -> u64 {
        let mut state = self.state();
        state.serial += 1;
        state.serial
    }
}
