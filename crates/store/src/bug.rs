//! Names of the planted bugs in this crate. The numbers are those of `docs/internals/planted-bugs.md`.

pub const DIRECTORY_NOT_SYNCED: u8 = 32;
pub const FORMER_LEADER_PROPOSES: u8 = 44;
pub const ENDING_LEASE_RENEWED: u8 = 45;
pub const PROGRESS_OVERTAKES_EVENTS: u8 = 55;
pub const SLOW_WATCH_LOSES_EVENT: u8 = 56;
pub const FUTURE_WATCH_RECEIVES_EARLIER_EVENTS: u8 = 57;
pub const REMAINING_TIMES_NOT_REPORTED: u8 = 61;
pub const SLOW_WATCH_FORGOTTEN: u8 = 62;
pub const RENEWAL_LEAVES_RECORD: u8 = 72;
pub const DORMANT_TENANT_SKIPS_COMMANDS: u8 = 150;
pub const NAMESAKE_SERVED: u8 = 151;
pub const TENANT_STAYS_IN_LOG: u8 = 152;
pub const FORMER_TENANT_NOT_FENCED: u8 = 153;
pub const FAILED_INSTALL_COUNTS: u8 = 154;
