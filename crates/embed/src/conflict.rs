//! Members of a group that belong to another history.

use std::fmt;

use kontiki_engine::{Divergence, HistoryConflict};
use kontiki_raft::NodeId;

/// Members of a group belong to another history than this one: for example, two of three have lost their directories and
/// have founded the group again. Nothing passes between the two sides, and both keep their data. The text says how to go on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Conflict {
    /// These members, in ascending order.
    pub members: Vec<NodeId>,
    /// True if this member refuses all calls of the group, with [`Error::OtherHistory`](crate::Error::OtherHistory).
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
        write!(f, "this member has another history than {}", members.join(" and "))?;
        self.why.iter().try_for_each(|why| write!(f, ": {why}"))?;
        let (state, majority, minority) = if self.isolated {
            ("This member serves nothing", "the other", "this member")
        } else {
            ("This member goes on without it", "this", "that member")
        };
        write!(
            f,
            ". {state}, and both keep their data. To go on with {majority} history, remove {minority} from the group \
             there, and add a node with a new ID and an empty directory. To go on with the history of {minority}, stop all \
             members, start it once with Builder::force_new_cluster, and add nodes with new IDs and empty directories"
        )?;
        if self.isolated && matches!(self.why, Some(Divergence::Fork(_))) {
            f.write_str(
                ". If the others have got their newest directories back, delete the file `forks` here and start again",
            )?;
        }
        Ok(())
    }
}
