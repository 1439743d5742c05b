//! The planted bugs of this crate. `cargo xtask reference` copies their doc comments to
//! `crates/sim/tests/planted-bugs.md`.

pub use kontiki_raft::planted::planted;

/// A point-in-time restore applies changes made after the requested time.
pub const RESTORE_PASSES_ITS_TIME: u8 = 170;

/// A restore omits the changes to users and leases that follow the last revision.
pub const RESTORE_OMITS_LAST_NOTES: u8 = 171;

/// A tenant that has changed gets no new backup.
pub const CHANGED_TENANT_NOT_BACKED_UP: u8 = 172;

/// A tenant is restored from a backup that a copy of the cluster has written.
pub const RESTORE_TAKES_BACKUP_OF_COPY: u8 = 173;

/// A cluster takes every backup directory whose revisions it cannot compare for its own.
pub const HEADS_NOT_CHECKED: u8 = 174;
