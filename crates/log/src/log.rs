//! The log itself. The modules below add its operations, one group each.

mod erase;
mod read;
mod relocate;
mod repair;
mod scrub;
mod space;
mod stage;
mod write;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kontiki_raft::{GroupId, Index};
use kontiki_world::Disk;
use kontiki_world::NumberHashing;

use crate::error::LogError;
use crate::finding::Finding;
use crate::gaps::Gap;
use crate::group::{EntryStorage, GroupLog};
use crate::read::ahead::ReadAhead;
use crate::read::recent::Recent;
use crate::read::scrub::Cursor;
use crate::segments::files::SegmentNames;
use crate::segments::restore::Damaged;
use crate::types::{BatchPlace, Identity, Options};
use crate::write::job::{Dead, InFlight};
use crate::write::reserve::Reserve;
use crate::write::staged::Staged;
use crate::write::stalled::Stalled;

/// The log of all groups of a process, in one directory. The [crate's documentation](crate) shows the order of calls.
///
/// [`Log::entries`] and the other functions for reading see staged changes at once. They are durable when
/// [`Log::finish_write`] returns their tickets. After a failed write the log accepts no more changes.
#[derive(Debug)]
pub struct Log {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) identity: Identity,
    pub(crate) options: Options,
    /// A quick table, because there can be 100,000 groups. Whoever needs an order must sort.
    pub(crate) groups: HashMap<GroupId, Box<GroupLog>, NumberHashing>,
    pub(crate) shared: EntryStorage,
    pub(crate) findings: Vec<Finding>,
    pub(crate) staged: Staged,
    in_flight: Option<InFlight>,
    /// The batch that waits for space.
    pub(crate) stalled: Option<Stalled>,
    /// Dead segments that could not be removed yet, oldest first. The next write tries again.
    unremoved: Vec<Dead>,
    /// Damaged data that the next write restores.
    pub(crate) damaged: Vec<Damaged>,
    /// Batches with damage in both copies of header and directory.
    pub(crate) unknown: BTreeSet<u64>,
    /// The buffer for the next batch.
    buffer: Vec<u8>,
    /// Files for new segments, with the reserve. The first one is used next.
    pub(crate) spares: VecDeque<SegmentNames>,
    pub(crate) reserve: Reserve,
    erasure: erase::Erasure,
    /// See [`Log::take_losses`].
    unreported_losses: Vec<(GroupId, Gap)>,
    pub(crate) scrub: Cursor,
    pub(crate) ahead: ReadAhead,
    pub(crate) recent: Recent,
    /// Batches up to this one are durable.
    pub(crate) settled: u64,
    /// Shared with the write job, which sets it after an error.
    failed: Arc<AtomicBool>,
}

impl Log {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        identity: Identity,
        options: Options,
        shared: EntryStorage,
    ) -> Log {
        Log {
            disk,
            dir,
            identity,
            options,
            groups: HashMap::default(),
            shared,
            findings: Vec::new(),
            staged: Staged::default(),
            in_flight: None,
            stalled: None,
            unremoved: Vec::new(),
            damaged: Vec::new(),
            unknown: BTreeSet::new(),
            buffer: Vec::new(),
            spares: VecDeque::new(),
            reserve: Reserve::default(),
            erasure: erase::Erasure::default(),
            unreported_losses: Vec::new(),
            scrub: Cursor::default(),
            ahead: ReadAhead::default(),
            recent: Recent::default(),
            settled: 0,
            failed: Arc::default(),
        }
    }

    /// Number of segments from the oldest to the current one.
    #[must_use]
    pub fn segments_behind(&self) -> u64 {
        let segments = &self.shared.segments;
        segments.oldest().zip(segments.current()).map_or(0, |(oldest, current)| current.number() - oldest.number())
    }

    /// The group whose oldest entry keeps the oldest segment, and the number of segments from there to the current one.
    /// A checkpoint of this group frees space. `None` if only the current segment holds entries.
    #[must_use]
    pub fn pinned(&self) -> Option<(GroupId, u64)> {
        let (oldest, current) = (self.shared.segments.oldest()?, self.shared.segments.current()?);
        let (sequence, group) =
            self.groups.iter().filter_map(|(group, log)| Some((log.oldest_sequence()?, *group))).min()?;
        let (segment, _) = self.shared.segments.find(sequence)?;
        let holds_oldest = segment.number() == oldest.number() && oldest.number() != current.number();
        holds_oldest.then(|| (group, current.number() - oldest.number()))
    }

    /// All groups that keep the oldest segment, those with the oldest entries first. Empty if only the current segment
    /// holds entries.
    #[must_use]
    pub fn pinning(&self) -> Vec<GroupId> {
        let Some(end) = self.shared.segments.iter().nth(1).map(|second| second.header.first_sequence) else {
            return Vec::new();
        };
        let oldest = self.groups.iter().filter_map(|(group, log)| Some((log.oldest_sequence()?, *group)));
        let mut pinning: Vec<(u64, GroupId)> = oldest.filter(|(sequence, _)| *sequence < end).collect();
        pinning.sort_unstable();
        pinning.into_iter().map(|(_, group)| group).collect()
    }

    /// Position on disk of the batch that holds an entry. `None` if the entry is not durable, cannot be read, or was
    /// compacted.
    #[must_use]
    pub fn place(&self, group: GroupId, index: Index) -> Option<BatchPlace> {
        let log = self.groups.get(&group)?;
        let extent = log.extent_of(index)?;
        let sequence = extent.sequence;
        let is_lost = log.gaps().at_or_after(index).is_some_and(|gap| gap.first <= index);
        if sequence > self.settled || is_lost {
            return None;
        }
        let (segment, place) = self.shared.segments.find(sequence)?;
        let whole = BatchPlace {
            segment: segment.number(),
            segment_bytes: segment.header.bytes,
            offset: u64::from(place.offset),
            bytes: u64::from(place.length),
            last: extent.last(),
        };
        segment.is_readable().then_some(whole)
    }

    /// Length of all files of the log, with those that are kept for reuse.
    #[must_use]
    pub fn disk_bytes(&self) -> u64 {
        let spare = self.options.segment_bytes + self.standard_ledger_bytes();
        self.shared.segments.bytes() + self.spares.len() as u64 * spare
    }

    /// Number of segments with batches.
    #[must_use]
    pub fn segments(&self) -> usize {
        self.shared.segments.len()
    }

    /// True after a failed write. The log then accepts and writes nothing any more.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    /// True while a write job is running.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Problems that [`Log::open`] and the scrub have found: damage, and a write that a crash interrupted.
    #[must_use]
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    pub(crate) fn check_failed(&self) -> Result<(), LogError> {
        if self.has_failed() { Err(LogError::Failed) } else { Ok(()) }
    }
}
