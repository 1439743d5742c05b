//! The planted bugs of this crate. The numbers are those of `docs/reference/planted-bugs.md`.

pub(crate) use kontiki_raft::planted::planted;

pub const WRITE_AFTER_SPLIT: u8 = 87;
pub const FROZEN_RANGE_WRITES: u8 = 88;
pub const READ_WITHOUT_QUORUM: u8 = 89;
pub const TIMESTAMPS_GO_BACK: u8 = 90;
pub const COMMIT_BELOW_READ: u8 = 91;
pub const LOCK_ONLY_AT_LEADER: u8 = 92;
pub const GARBAGE_COLLECTED_EARLY: u8 = 93;
pub const MERGE_LOSES_ROWS: u8 = 94;
