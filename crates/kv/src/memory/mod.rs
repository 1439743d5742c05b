//! What was written since the last checkpoint, in memory.
//!
//! This directory must not know the state file, nor which commands wrote the rows.

pub(crate) mod arena;
pub(crate) mod digest_backlog;
pub(crate) mod memtable;
pub(crate) mod range_tombstone;
