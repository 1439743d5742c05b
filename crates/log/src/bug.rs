//! Names of the planted bugs in this crate. The numbers are those of `docs/internals/planted-bugs.md`.

pub(crate) const DIRECTORY_NOT_SYNCED: u8 = 32;
pub(crate) const FAILED_SYNC_REPEATED: u8 = 46;
pub(crate) const DAMAGE_TAKEN_FOR_TORN_WRITE: u8 = 47;
pub(crate) const TORN_WRITE_ACCEPTED: u8 = 48;
pub(crate) const ALL_STAGED_GROUPS_ACKNOWLEDGED: u8 = 49;
pub(crate) const CHECKSUM_WITHOUT_POSITION: u8 = 50;
pub(crate) const CHECKSUM_WITHOUT_SALT: u8 = 51;
pub(crate) const VOTE_REPORTED_BEFORE_SYNC: u8 = 52;
pub(crate) const SHARED_SEGMENT_REUSED: u8 = 64;
pub(crate) const READ_AHEAD_OUTLIVES_TRUNCATION: u8 = 71;
pub(crate) const LOG_END_NOT_WRITTEN_AGAIN: u8 = 77;
pub(crate) const LOG_END_READ_FOR_WRITING: u8 = 78;
pub(crate) const LOG_END_READ_ONCE: u8 = 79;
