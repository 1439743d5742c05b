//! Split brain: members of a group that belong to a different cluster lineage.

use std::fmt;

use kontiki_engine::{Divergence, HistoryConflict};
use kontiki_raft::NodeId;

/// A split brain: some members of a group have diverged from this member. For example, two of three members lost their
/// data directories and bootstrapped the group again. The two sides exchange no data, and each keeps what it has. The
/// message explains how to recover.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Conflict {
    /// The diverged members, in ascending order.
    pub members: Vec<NodeId>,
    /// True if this member rejects all calls to the group with [`SplitBrain`](crate::CallError::SplitBrain).
    pub isolated: bool,
    why: Option<Divergence>,
}

impl Conflict {
    pub(crate) fn new(conflict: &HistoryConflict) -> Conflict {
        let (members, why) = (conflict.members.keys().copied().collect(), conflict.members.values().next().copied());
        Conflict { members, isolated: conflict.isolated, why }
    }
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members: Vec<String> = self.members.iter().map(ToString::to_string).collect();
        write!(f, "split brain: this member has diverged from {}", members.join(" and "))?;
        self.why.iter().try_for_each(|why| write!(f, ": {why}"))?;
        let (state, majority, minority) = if self.isolated {
            ("This member has stopped serving requests", "the other members", "this member")
        } else {
            ("This member keeps serving requests", "the members that agree with this member", "the diverged member")
        };
        write!(
            f,
            ". {state}, and no data has been deleted. To continue with the data of {majority}, remove {minority} from \
             the group through one of those members, and add a node with a new ID and an empty data directory. To \
             continue with the data of {minority} instead, stop all members, start {minority} once with \
             Builder::force_new_cluster, and add nodes with new IDs and empty data directories"
        )?;
        if self.isolated && matches!(self.why, Some(Divergence::Fork(_))) {
            f.write_str(
                ". If the other members were started from outdated data directories and have since been restarted \
                 from the current ones, delete the file `forks` on this node and restart it",
            )?;
        }
        Ok(())
    }
}
