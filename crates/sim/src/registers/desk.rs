//! The desk of a member: where clients wait for the results of its state machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kontiki_raft::{GroupId, ReadId};

/// How a request ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was done. For a read, with the value.
    Done(Option<String>),
    /// It was refused, and never has an effect.
    Refused,
}

/// The clients of one group at one member.
#[derive(Debug, Default)]
pub struct Desk {
    /// Writes that wait until they are applied.
    pub writes: BTreeSet<u64>,
    /// Reads that wait for their batch, with their keys.
    pub reads: Vec<(u64, String)>,
    /// Reads in batches that are being confirmed.
    pub batches: BTreeMap<ReadId, Vec<(u64, String)>>,
    /// Requests that have ended since they were last collected.
    pub ended: Vec<(u64, Outcome)>,
}

/// A desk, shared by the state machine and the clients.
pub type SharedDesk = Arc<Mutex<Desk>>;

/// The desks of a member, one for each group.
pub type Desks = BTreeMap<GroupId, SharedDesk>;

/// Locks a desk. No code panics while it holds this lock.
pub fn at(desk: &SharedDesk) -> MutexGuard<'_, Desk> {
    desk.lock().unwrap_or_else(PoisonError::into_inner)
}
