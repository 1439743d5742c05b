//! Which replicas of a process have done anything. Replicas that sleep do nothing at all.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use kontiki_raft::GroupId;

/// The steps of all replicas of a process. Clones are the same record.
#[derive(Clone, Debug, Default)]
pub struct Steps(Arc<Mutex<Taken>>);

/// The steps since the last look.
#[derive(Debug, Default)]
pub struct Taken {
    /// Groups that received a tick, once for each tick.
    pub ticked: Vec<GroupId>,
    /// Groups in which something happened.
    pub turned: BTreeSet<GroupId>,
}

impl Steps {
    pub(super) fn tick(&self, group: GroupId) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).ticked.push(group);
    }

    pub(super) fn turn(&self, group: GroupId) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).turned.insert(group);
    }

    /// Removes and returns the steps so far.
    #[must_use]
    pub fn take(&self) -> Taken {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
