//! The data that the log takes and returns.

use std::fmt;

use bytes::Bytes;
use kontiki_raft::{GroupId, HardState, Index, LogPosition, Term, TermRun, Ticket};

use crate::gaps::Gap;

/// An entry of one group's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Position in the log.
    pub index: Index,
    /// Term of the leader that created the entry.
    pub term: Term,
    /// The entry's bytes, which the log does not interpret. Empty for the first entry of a new leader.
    pub payload: Bytes,
}

impl Entry {
    /// The size that [`crate::Log::fit`] and [`crate::Log::entries`] count: the payload and [`ENTRY_OVERHEAD`].
    #[must_use]
    pub fn size(&self) -> u64 {
        self.payload.len() as u64 + ENTRY_OVERHEAD
    }
}

/// Position of a durable batch on disk. These bytes do not change as long as the segment's file has a name, even one
/// outside of the log's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchPlace {
    /// Number of the segment. [`segment_name`](crate::segment_name) gives the name of its file.
    pub segment: u64,
    /// Length of the segment's file.
    pub segment_bytes: u64,
    /// Where the batch begins in the file.
    pub offset: u64,
    /// Length of the batch.
    pub bytes: u64,
    /// Last entry of the group in this batch that directly continues the requested one.
    pub last: Index,
}

/// Bytes that each entry counts in addition to its payload, so that empty entries are not free.
pub const ENTRY_OVERHEAD: u64 = 16;

/// A change that becomes durable either completely or not at all.
#[derive(Clone, Debug)]
pub struct Write {
    /// The group whose log changes.
    pub group: GroupId,
    /// [`crate::Log::finish_write`] returns it when this change and all earlier ones are durable.
    pub ticket: Ticket,
    /// New term and vote, if they changed.
    pub hard_state: Option<HardState>,
    /// Contiguous entries. They replace everything in the log from the first one's index on.
    pub entries: Vec<Entry>,
}

/// The owner of a log. [`crate::Log::open`] refuses the log of another cluster or member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster_id: u64,
    /// The member of the cluster.
    pub member_id: u64,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {:x} of cluster {:x}", self.member_id, self.cluster_id)
    }
}

/// Settings of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Size of a segment in bytes. A segment for a larger batch is larger.
    pub segment_bytes: u64,
    /// Limit for the bytes of entries that all groups keep in memory. Entries that are not yet durable always stay in
    /// memory.
    pub cache_bytes: u64,
    /// How many old segments are kept for reuse instead of being removed. A sync costs the file system less in a file
    /// that was written before.
    pub spare_segments: usize,
    /// The salt of new segments' checksums; random if it is `None`. Only tests that compare bytes should set it.
    pub salt: Option<u64>,
    /// Whether to keep space on the disk for one more segment; see [`crate::Log::space`].
    pub reserve: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options { segment_bytes: 16 << 20, cache_bytes: 16 << 20, spare_segments: 2, salt: None, reserve: true }
    }
}

/// The state of one group, as found on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// Term and vote.
    pub hard_state: HardState,
    /// Position of the last entry before the log's first one.
    pub compacted: LogPosition,
    /// Terms of the entries in the log, oldest first.
    pub runs: Vec<TermRun>,
    /// Last index; `compacted.index` if the log is empty.
    pub last: Index,
    /// Entries of the log whose payloads are lost: sorted and disjoint.
    pub gaps: Vec<Gap>,
}
