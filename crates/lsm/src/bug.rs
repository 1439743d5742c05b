//! The planted bugs of this crate. `cargo xtask reference` copies their doc comments to
//! `crates/sim/tests/planted-bugs.md`.

pub(crate) use kontiki_raft::planted::planted;

/// A compaction drops a tombstone although an older table still contains the row.
pub const DELETION_DROPPED_EARLY: u8 = 130;

/// The manifest refers to a table that has not been synced.
pub const TABLE_NOT_SYNCED: u8 = 131;

/// The input tables of a compaction are deleted before the manifest refers to its output.
pub const INPUT_REMOVED_EARLY: u8 = 132;

/// A compaction skips a corrupt block, which hides the loss of the rows in the block.
pub const DAMAGE_MERGED_AWAY: u8 = 133;

/// A compaction loses the tables that were flushed while it ran.
pub const CONCURRENT_FLUSH_LOST: u8 = 134;
