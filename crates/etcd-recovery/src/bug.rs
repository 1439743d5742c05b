//! The planted bugs of this crate. The numbers are those of `docs/internals/planted-bugs.md`.

pub use kontiki_raft::planted::planted;

pub const RESTORE_PASSES_ITS_TIME: u8 = 170;
pub const RESTORE_OMITS_LAST_NOTES: u8 = 171;
pub const CHANGED_TENANT_NOT_BACKED_UP: u8 = 172;
