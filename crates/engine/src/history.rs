//! Keeps two histories of a group apart (decision 47).
//!
//! Raft assumes that a group is founded once, and that no disk goes back in time. Then two entries with the same index
//! and term are the same entry. An operator can break both assumptions on an ordinary bad day:
//!
//! - **A second founding.** Most members start on empty disks, or are restored, and elect a leader for a term that the
//!   others have had already. [`lineage`] tells such replicas apart before any entry or vote passes between them.
//! - **A fork.** Most members get an older copy of their directories, and use the terms after it a second time. [`fork`]
//!   finds the entry at which a leader's log contradicts what this replica has.
//!
//! Neither history is right or wrong, so nothing is repaired. Both keep their data, and the state machines are told.

pub(crate) mod commits_file;
pub(crate) mod fork;
pub(crate) mod forks_file;
pub(crate) mod lineage;
pub(crate) mod note;

use std::collections::BTreeMap;
use std::fmt;

use kontiki_raft::{Index, NodeId};

/// What the engine does to keep the history of a group apart from others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HistoryGuard {
    /// Nothing.
    Off,
    /// It looks for forks only. This is for a program that makes sure by itself that a group is founded only once.
    Forks,
    /// It looks for forks and for second foundings. Every member needs an [incarnation](crate::GroupStart::incarnation).
    Full {
        /// A digest of the state with which this replica began, if that was restored from somewhere; otherwise zero.
        origin: u64,
    },
}

/// How the history of another member differs from this replica's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Divergence {
    /// The group was founded twice.
    Founding,
    /// They began with different states.
    Restore,
    /// They began as one, and have different entries at this index.
    Fork(Index),
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Divergence::Founding => f.write_str(
                "the cluster was bootstrapped twice, which can happen when a majority of the nodes start with empty \
                 data directories, when a node that ran standalone is added, or when a restore is repeated on only \
                 some of the nodes",
            ),
            Divergence::Restore => {
                f.write_str("the nodes were restored from different states, or only some of the nodes were restored")
            }
            Divergence::Fork(at) => write!(
                f,
                "their logs differ at entry {at}, which can happen when data directories are replaced with older copies"
            ),
        }
    }
}

/// Members of a group belong to another history than this replica. No entry and no vote passes between them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryConflict {
    /// These members, and how each differs.
    pub members: BTreeMap<NodeId, Divergence>,
    /// True if this replica cannot be part of a quorum any more, or ran alone before others added it. It should serve nothing.
    pub isolated: bool,
}
