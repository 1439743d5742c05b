//! Split-brain protection: keeps diverged lineages of a group apart (decision 47).
//!
//! Raft assumes that a group is bootstrapped once, and that no disk is ever rolled back. Under those assumptions, two
//! entries with the same index and term are the same entry. An operator can break either assumption during an incident:
//!
//! - **A second bootstrap.** A majority of the members start with empty disks, or are restored, and elect a leader for
//!   a term that the other members have already seen. [`lineage`] tells such replicas apart before they exchange any
//!   entry or vote.
//! - **A fork.** A majority of the members start from older copies of their data directories, and reuse the terms that
//!   followed. [`fork`] finds the entry at which a leader's log contradicts this replica's log. A snapshot has no
//!   entries to compare, so the state machine [compares histories](crate::StateMachine::expect_in_snapshot) instead.
//!
//! Neither lineage is right or wrong, so nothing is repaired. Both sides keep their data, and the state machines are
//! notified.

pub(crate) mod commits_file;
pub(crate) mod control_message;
pub(crate) mod fork;
pub(crate) mod forks_file;
pub(crate) mod lineage;

use std::collections::BTreeMap;
use std::fmt;

use kontiki_raft::{Index, NodeId};

/// The split-brain protection of a group: how the engine keeps the group's lineage apart from other lineages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias("split brain", "lineage"))]
pub enum HistoryGuard {
    /// No protection.
    Off,
    /// Detects forks only. Use this if the application itself ensures that a group is bootstrapped only once.
    Forks,
    /// Detects forks and second bootstraps. Every member needs an [incarnation](crate::GroupStart::incarnation).
    Full {
        /// A digest of the state from which this replica was restored, or zero if it was not restored.
        origin: u64,
    },
}

/// How another member's lineage differs from this replica's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Divergence {
    /// The group was bootstrapped twice.
    #[doc(alias = "bootstrap")]
    Founding,
    /// The two replicas started from different states.
    Restore,
    /// The two replicas share their origin, but have different entries at this index.
    Fork(Index),
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Divergence::Founding => f.write_str(
                "the cluster was bootstrapped twice, which can happen when a majority of the nodes start with empty \
                 data directories, when a node that previously ran as a single-node cluster is added, or when a \
                 backup is restored again on only some of the nodes",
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

/// A split brain: some members of a group belong to a different lineage than this replica. No entries or votes are
/// exchanged with those members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias("split brain", "lineage"))]
pub struct HistoryConflict {
    /// The members of other lineages, and how each of them diverges.
    pub members: BTreeMap<NodeId, Divergence>,
    /// True if this replica can no longer be part of a quorum, or ran alone before another cluster added it. It should
    /// not serve clients.
    pub isolated: bool,
}
