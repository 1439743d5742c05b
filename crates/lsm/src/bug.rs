//! The planted bugs of this crate. The numbers are those of `docs/internals/planted-bugs.md`.

pub(crate) use kontiki_raft::planted::planted;

pub const DELETION_DROPPED_EARLY: u8 = 130;
pub const TABLE_NOT_SYNCED: u8 = 131;
pub const INPUT_REMOVED_EARLY: u8 = 132;
pub const DAMAGE_MERGED_AWAY: u8 = 133;
