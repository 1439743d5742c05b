//! What a replica has, for an operator who must go on without a majority.

use std::fmt;
use std::sync::Arc;

use kontiki_raft::{Configuration, GroupId, LogPosition};

/// What a replica has on its disk. Of the replicas that are left of a group, the one with the highest `last` has every
/// committed entry that any of them has (Raft §5.4.1).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holding {
    /// The group.
    pub group: GroupId,
    /// The last entry of its log.
    pub last: LogPosition,
    /// The newest members that it knows.
    pub members: Arc<Configuration>,
    /// True if it lacks entries or its state, and waits for another replica to supply them.
    #[doc(alias = "corrupt")]
    pub is_damaged: bool,
}

/// Says what is lost if the replica goes on alone.
impl fmt::Display for Holding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (group, LogPosition { term, index }) = (self.group.0, self.last);
        write!(
            f,
            "the log of group {group} on this node ends at entry {} of term {}; any later entries that other replicas \
             committed will be lost",
            index.0, term.0
        )?;
        if self.is_damaged {
            f.write_str("; this replica is corrupt, so use another replica if possible")
        } else {
            Ok(())
        }
    }
}
