//! What a replica knows about the seals in its log.

use std::time::Duration;

use kontiki_raft::Index;

/// A *seal* is an empty entry that is not the first of its term. It says that all entries before it are committed.
///
/// A replica that starts may know only of its checkpoint that it is committed. It would let a leader from an older copy of
/// the directories replace everything after that. So groups that do not make a checkpoint when they are quiet get seals.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seals {
    /// The last one in the log when the core started.
    pub found: Index,
    /// The last entry that is in the log since the core started. Whether those after the seal are committed is not known.
    pub recovered: Index,
    /// When the last command was applied, unless this replica has appended a seal since.
    pub wanted_since: Option<Duration>,
}

impl Seals {
    pub fn command_applied(&mut self, now: Duration) {
        self.wanted_since = Some(now);
    }
}
