//! Why a file cannot be opened. `kontiki-kv` has the same texts in its own errors.

use std::io;

use crate::copies::FORMAT;
use crate::corruption::BlockDamage;

/// Why a file cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk failed.
    #[error("opening the state file failed: I/O error: {0}; check the disk, then restart this node")]
    Io(#[from] io::Error),
    /// The header is damaged or unreadable, or the file is too short.
    #[error("{}", block_text(.0))]
    Block(#[from] BlockDamage),
    /// The file has another format.
    #[error("{}", format_text(*found, FORMAT))]
    Format {
        /// The format of the file.
        found: u32,
    },
}

/// What is wrong with a block, and what to do.
pub fn block_text(damage: &BlockDamage) -> String {
    if damage.is_damage() {
        format!("the state file is corrupt: {damage}; the state must be rebuilt from another replica")
    } else {
        format!(
            "reading the state file failed: {damage}; the data may still be intact: check the disk, then restart this \
             node to read the file again"
        )
    }
}

/// What to do with a file of another format.
pub fn format_text(found: u32, supported: u32) -> String {
    format!(
        "the state file has format {found}, but this binary reads format {supported}; use the version that wrote the \
         file. To switch to this version instead, remove the node from its cluster, empty its data directory and add \
         the node again"
    )
}

/// True if the disk was full.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
