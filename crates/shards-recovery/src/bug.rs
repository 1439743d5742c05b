//! The planted bugs of this crate. The numbers are those of `docs/internals/planted-bugs.md`.

pub use kontiki_raft::planted::planted;

pub const RECOVERY_NOT_RECORDED: u8 = 160;
pub const RESTORE_PASSES_GAP: u8 = 165;
pub const LOSS_NOT_ANNOUNCED: u8 = 166;
pub const RECORDER_NEVER_RETRIES: u8 = 167;
pub const RESTORE_SKIPS_LAST_SEGMENT: u8 = 168;
