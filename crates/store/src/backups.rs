//! Figures about the backups of a member. The program that makes the backups sets them, and the metrics show them.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};

/// The state of a member's backups. All figures are zero if it makes none.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct BackupFigures {
    /// The time between two backups, in milliseconds.
    pub interval_ms: AtomicU64,
    /// When the newest good backup was taken, in milliseconds since 1970.
    pub last_success_ms: AtomicU64,
    /// How often a backup or a file of changes could not be written.
    pub failures: AtomicU64,
    /// When the oldest change that is not saved yet was made, in milliseconds since 1970.
    pub pending_since_ms: AtomicU64,
    /// Which of its lineage's directories has the member's backups, counted from 1. Copies of a cluster have one each.
    pub branch: AtomicU32,
    /// True if the member has a key with which it encrypts its backups.
    pub is_encrypted: AtomicBool,
}
