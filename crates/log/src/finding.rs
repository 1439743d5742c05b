//! What was found when a log was opened, scrubbed or inspected, and what was done about it.

use std::path::PathBuf;

use kontiki_raft::{GroupId, Index};

use crate::error::{BatchProblem, Damage};

/// One problem. It names the file, and if possible the position in it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Finding {
    /// A write that a crash interrupted was cut off the end of the log. It was never reported as durable.
    #[error(
        "log: {}: truncated the log at offset {offset} to discard a write that was left incomplete by a crash: \
         {problem}",
        .file.display()
    )]
    Cut {
        /// The last segment.
        file: PathBuf,
        /// Where the write began.
        offset: u64,
        /// What was wrong with it.
        problem: BatchProblem,
    },
    /// Payloads that were durable are damaged. If the log still needs them, they are now a gap.
    #[error(
        "log: {}: {group} lost entries {first} to {last} because of corruption at offset {offset}: {damage}{}",
        .file.display(), if *.needed { "" } else { " (no longer needed)" }
    )]
    Lost {
        /// The segment.
        file: PathBuf,
        /// Where the payloads begin.
        offset: u64,
        /// The group whose entries they are.
        group: GroupId,
        /// First lost index.
        first: Index,
        /// Last lost index.
        last: Index,
        /// What was wrong.
        damage: Damage,
        /// True if they are a gap: the entries were neither replaced nor compacted later.
        needed: bool,
    },
    /// A header or directory was damaged; its copy in the segment's ledger is valid.
    #[error(
        "log: {}: the header at byte {offset} was corrupt ({damage}); using the intact copy in the ledger (the \
         segment's index file)",
        .file.display()
    )]
    Restored {
        /// The segment.
        file: PathBuf,
        /// Where the header begins.
        offset: u64,
        /// What was wrong.
        damage: Damage,
    },
    /// A ledger was damaged or missing, but its segment is valid. Opening the log writes the ledger again.
    #[error(
        "log: {}: this ledger (a segment's index file) was corrupt at byte {offset} ({damage}); it is rebuilt \
         automatically from the segment when the log is opened",
        .file.display()
    )]
    Ledger {
        /// The ledger.
        file: PathBuf,
        /// Position in the file.
        offset: u64,
        /// What was wrong.
        damage: Damage,
    },
    /// A segment's file is missing, or shorter than it was when it was created.
    #[error(
        "log: {}: {damage}; the lost entries can still be identified from the ledger (the segment's index file)",
        .file.display()
    )]
    Short {
        /// The segment.
        file: PathBuf,
        /// What is missing.
        damage: Damage,
    },
    /// A segment is missing or the contents of a batch are unknown, but neither is needed any longer. Opening the log
    /// removes that segment and all earlier ones.
    #[error("log: {}: {}", .file.display(), describe_needless(*.offset, .damage))]
    Needless {
        /// The segment.
        file: PathBuf,
        /// Position in the file.
        offset: u64,
        /// What was wrong.
        damage: Damage,
    },
    /// A damaged part could not be written again, so the valid copy remains the only one.
    #[error("log: {}: cannot repair the corruption at byte {offset}: {error}", .file.display())]
    Unrepaired {
        /// The file.
        file: PathBuf,
        /// Position in the file.
        offset: u64,
        /// The operating system's error.
        error: String,
    },
    /// A part of a file cannot be read. The log treats it as damaged.
    #[error("log: {}: cannot read {bytes} bytes at offset {offset}: {error}", .file.display())]
    Unreadable {
        /// The file.
        file: PathBuf,
        /// Where the part begins.
        offset: u64,
        /// Its length.
        bytes: u64,
        /// The operating system's error.
        error: String,
    },
}

impl Finding {
    /// True for obsolete segments that look as an earlier copy of the directory leaves them. They are no sign of a
    /// failing disk.
    #[doc(hidden)]
    #[must_use]
    pub fn is_left_by_copy(&self) -> bool {
        matches!(self, Finding::Needless { damage, .. } if is_left_by_copy(damage))
    }
}

fn is_left_by_copy(damage: &Damage) -> bool {
    matches!(
        damage,
        Damage::MissingSegment(_) | Damage::Renamed { .. } | Damage::Identity { reason: BatchProblem::NoMagic, .. }
    )
}

fn describe_needless(offset: u64, damage: &Damage) -> String {
    if is_left_by_copy(damage) {
        return "found obsolete segments, probably from an earlier copy of this directory; the newer segments contain \
                the complete log"
            .to_owned();
    }
    format!("corrupt at byte {offset} ({damage}); this segment is no longer needed")
}
