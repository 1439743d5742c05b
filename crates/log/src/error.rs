//! Errors of the log. Each message names the file, the place in it, and what to do.

use std::io;
use std::path::{Path, PathBuf};

use kontiki_raft::{GroupId, Index, LogPosition, Term};
use kontiki_world::{is_full, remedy};

use crate::types::Identity;

/// Why the log cannot continue, or cannot return what was requested.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The operating system reported an error. After a failed write or sync the contents of the disk are unknown, so
    /// the log writes nothing any more.
    #[error("log: cannot {action} {}: {source}; {}", .path.display(), remedy(source))]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// An earlier write failed, and returned its own error.
    #[error("log: no further writes are possible because an earlier write failed; restart the process")]
    Failed,
    /// The requested entries were compacted.
    #[error(
        "log: cannot read entry {first} of {group} because entries up to {compacted} have been compacted; send a \
         snapshot instead"
    )]
    Compacted {
        /// The group.
        group: GroupId,
        /// First requested index.
        first: Index,
        /// Last compacted index.
        compacted: Index,
    },
    /// Data that was durable has changed, and the log cannot know what it was.
    #[error(
        "log: {} is corrupt at byte {offset}: {damage}. It is impossible to determine which entries were lost, so \
         this node cannot safely continue. Keep its data directory, which may hold the only copy of the data. If the \
         directory was copied, stop the original node and copy it again. Otherwise, replace this node if the other \
         nodes have a quorum, or restore a backup if they do not",
        .file.display()
    )]
    #[doc(alias("corrupt", "corruption"))]
    Damaged {
        /// The segment; the directory if a segment is missing.
        file: PathBuf,
        /// Position in the file.
        offset: u64,
        /// What was found.
        damage: Damage,
    },
    /// Entries that were durable are lost: the log still knows their index and term, but not their payloads.
    #[error(
        "log: {group} lost entries {first} to {last}: {} is corrupt at byte {offset}: {damage}; the entries can be \
         fetched from other replicas",
        .file.display()
    )]
    Lost {
        /// The group.
        group: GroupId,
        /// First lost entry of those requested.
        first: Index,
        /// Last lost entry after it.
        last: Index,
        /// The segment.
        file: PathBuf,
        /// Position in the file.
        offset: u64,
        /// What was found.
        damage: Damage,
    },
    /// The log belongs to another member or cluster.
    #[error(
        "log: {} belongs to {found}, but this process is {expected}; start this node with its own log directory",
        .file.display()
    )]
    Foreign {
        /// The segment.
        file: PathBuf,
        /// The member that opened it.
        expected: Identity,
        /// The member that wrote it.
        found: Identity,
    },
    /// An earlier release wrote the log.
    #[error(
        "log: {} was written by an earlier release in format {found}, but this release only supports format \
         {supported}; use the release that wrote the log, or remove this member from the cluster and add it again with \
         an empty data directory",
        .file.display()
    )]
    OlderFormat {
        /// The segment.
        file: PathBuf,
        /// Version of its format.
        found: u32,
        /// The version that this release reads.
        supported: u32,
    },
    /// A later release wrote the log.
    #[error(
        "log: {} was written by a newer release in format {found}, but this release only supports up to format \
         {supported}; use the release that wrote the log, or a later one",
        .file.display()
    )]
    NewerFormat {
        /// The segment.
        file: PathBuf,
        /// Version of its format.
        found: u32,
        /// The newest version that this release reads.
        supported: u32,
    },
}

impl LogError {
    /// True if the disk was full.
    pub(crate) fn is_storage_full(&self) -> bool {
        matches!(self, LogError::Io { source, .. } if is_full(source))
    }
}

/// What is wrong with data that was durable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[doc(alias = "corruption")]
pub enum Damage {
    /// The file does not begin like a segment.
    #[error("the file does not start with a segment header")]
    NotASegment,
    /// The header's checksum does not match.
    #[error("header checksum mismatch: computed {found:08x}, expected {expected:08x}")]
    HeaderChecksum {
        /// The stored checksum.
        expected: u32,
        /// The computed checksum.
        found: u32,
    },
    /// The header names a format that never existed.
    #[error("the header specifies unknown format {0}")]
    UnknownFormat(u32),
    /// The header's checksum is correct, but its numbers are impossible.
    #[error(
        "the segment header contains invalid values: segment number {number}, first batch {first_sequence}, length \
         {length} bytes"
    )]
    Impossible {
        /// Number of the segment.
        number: u64,
        /// Sequence number of its first batch.
        first_sequence: u64,
        /// Length of its file.
        length: u64,
    },
    /// The file's name and its header name different segments.
    #[error("the header belongs to segment {found}, but the file is named for segment {expected}")]
    Renamed {
        /// The number in the name.
        expected: u64,
        /// The number in the header.
        found: u64,
    },
    /// The file is shorter than it was when it was created.
    #[error("the file is truncated: found {found} bytes, expected {expected}")]
    Shortened {
        /// Length according to the header.
        expected: u64,
        /// Present length.
        found: u64,
    },
    /// A segment between two others is missing.
    #[error("segment {0} is missing")]
    MissingSegment(u64),
    /// The header is valid, but differs from the header of the segment's other file.
    #[error("the header is stale, left over from an earlier use of the file")]
    OtherHeader,
    /// The header belongs to another member or cluster.
    #[error("the header belongs to {0}")]
    ForeignHeader(Identity),
    /// Both copies of a durable batch's header are damaged, so its contents are unknown.
    #[error(
        "the header of batch {sequence} and its copy in the ledger (the segment's index file) are both invalid \
         ({reason}), although the batch is known to have been synced to disk ({proof})"
    )]
    Identity {
        /// The batch that should be here.
        sequence: u64,
        /// What is wrong with it.
        reason: BatchProblem,
        /// Why it must have been durable.
        proof: Proof,
    },
    /// The header or directory of a batch is damaged.
    #[error("batch {sequence} is invalid ({reason})")]
    Header {
        /// The batch.
        sequence: u64,
        /// What is wrong with it.
        reason: BatchProblem,
    },
    /// A row of a ledger is damaged.
    #[error("a row in the ledger (the segment's index file) is invalid ({reason})")]
    Row {
        /// What is wrong with it.
        reason: BatchProblem,
    },
    /// Rows of a ledger are missing.
    #[error("the ledger (the segment's index file) has no rows for some batches that were synced to disk")]
    MissingRows,
    /// The segment does not continue the one before it.
    #[error("the segment starts with batch {found}, expected batch {expected} or later")]
    WrongSequence {
        /// The lowest possible number, as every segment holds at least one batch.
        expected: u64,
        /// The number in the header.
        found: u64,
    },
    /// The payloads' checksum does not match.
    #[error("payload checksum mismatch in batch {sequence}: computed {found:08x}, expected {expected:08x}")]
    Payloads {
        /// The batch.
        sequence: u64,
        /// The stored checksum.
        expected: u32,
        /// The computed checksum.
        found: u32,
    },
    /// The damage was found earlier.
    #[error("batch {sequence} is already known to be corrupt")]
    Known {
        /// The batch.
        sequence: u64,
    },
    /// The operating system reported an error.
    #[error("the data cannot be read: {0}")]
    Unreadable(String),
    /// The file is missing.
    #[error("the file is missing")]
    MissingFile,
    /// The batch on disk is not the one that was written there.
    #[error("batch {sequence} differs from what was written: {reason}")]
    ReadBack {
        /// The batch.
        sequence: u64,
        /// What is wrong with it.
        reason: BatchProblem,
    },
    /// A batch has a valid checksum but impossible contents.
    #[error("batch {sequence} has a valid checksum but invalid contents: {reason}")]
    Nonsense {
        /// The batch.
        sequence: u64,
        /// What is wrong with it.
        reason: String,
    },
    /// Entries that the log should hold are missing.
    #[error("entries {first} to {last} of {group} are missing")]
    MissingEntries {
        /// The group.
        group: GroupId,
        /// First missing index.
        first: Index,
        /// Last missing index.
        last: Index,
    },
}

/// What is wrong with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchProblem {
    /// No batch begins here.
    #[error("no batch header at this offset")]
    NoMagic,
    /// Its length is impossible.
    #[error("invalid batch length {0}")]
    Length(u64),
    /// Its checksum does not match.
    #[error("checksum mismatch: computed {found:08x}, expected {expected:08x}")]
    Checksum {
        /// The stored checksum.
        expected: u32,
        /// The computed checksum.
        found: u32,
    },
    /// It is a batch with another number.
    #[error("found batch {0} instead")]
    Sequence(u64),
    /// It was written here earlier, before the expected batch.
    #[error("the batch is stale, left over from an earlier write at this offset")]
    Stale,
    /// Its header is valid, but its payloads are not.
    #[error("the payloads are corrupt or incomplete")]
    Payloads,
}

/// Why a batch must have been durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Proof {
    /// The ledger has a row for it.
    #[error("the ledger has a row for this batch")]
    Ledger,
    /// It is the first batch of a segment, and a segment gets its name only when that is durable.
    #[error("it is the first batch of its segment")]
    First,
    /// A later batch follows it in the segment.
    #[error("it is followed by batch {sequence} at byte {offset}")]
    Later {
        /// The later batch.
        sequence: u64,
        /// Where the later batch begins.
        offset: u64,
    },
    /// The ledger has a row for a later batch.
    #[error("the ledger has a row for batch {0}")]
    LaterRow(u64),
    /// There is a later segment.
    #[error("the next segment starts with batch {0}")]
    Segment(u64),
}

/// A change that does not fit the present log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Misfit {
    /// The new entries would leave a gap in the log.
    #[error(
        "cannot append entries starting at index {first} to a log that is compacted up to index {compacted} and ends \
         at index {last}"
    )]
    Append {
        /// Index of the first new entry.
        first: Index,
        /// Last compacted index.
        compacted: Index,
        /// Last index of the log.
        last: Index,
    },
    /// The log does not contain the position to compact.
    #[error(
        "cannot compact up to {position}: the log does not contain that entry (last index: {last}, term at the \
         requested index: {found:?})"
    )]
    Compact {
        /// The position.
        position: LogPosition,
        /// Last index of the log.
        last: Index,
        /// The term of the log's entry at this index.
        found: Option<Term>,
    },
    /// An entry is not the one that was lost.
    #[error("entry {index} of term {term} cannot replace a lost entry: the log's term at that index is {found:?}")]
    Mend {
        /// The entry's index.
        index: Index,
        /// The entry's term.
        term: Term,
        /// The term of the log's entry at this index; `None` if there is no such entry.
        found: Option<Term>,
    },
}

/// Adds the failed operation and its file to an error of the operating system.
pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> LogError {
    let path = path.to_path_buf();
    move |source| LogError::Io { action, path, source }
}
