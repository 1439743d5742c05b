//! The segments of a log: which ones exist, where each batch is, and which segments are dead.
//!
//! A segment is dead when it holds no entry that a group still needs.

pub(crate) mod files;
pub(crate) mod restore;

use std::collections::VecDeque;
use std::path::PathBuf;

use crate::error::BatchProblem;
use crate::format::names::ledger_bytes;
use crate::format::{ALIGNMENT, ROW_HEADER_BYTES, SEGMENT_HEADER_BYTES, Seal, SegmentHeader, u32_at};
use crate::segments::files::{OpenFile, SegmentFiles};

/// A segment: a file of batches and its ledger.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) header: SegmentHeader,
    pub(crate) path: PathBuf,
    pub(crate) ledger_path: PathBuf,
    /// Empty until the job that creates the segment has finished, or if the files are lost.
    pub(crate) files: SegmentFiles,
    /// Where the next batch will be written.
    pub(crate) used: u64,
    /// Where the row of the next batch will be written in the ledger.
    pub(crate) ledger_used: u64,
    /// Length of the ledger's file.
    pub(crate) ledger_bytes: u64,
    /// No more batches are written to it, because a part of its file is missing or cannot be read.
    pub(crate) closed: bool,
    /// A part of its file is missing.
    pub(crate) short: bool,
    /// Number of extents in the segment. The oldest segment is removed when it has none.
    pub(crate) live: u64,
}

impl Segment {
    /// `first_row` is the length of the first batch's row in the ledger.
    pub(crate) fn new(header: SegmentHeader, path: PathBuf, ledger_path: PathBuf, first_row: u64) -> Segment {
        let used = SEGMENT_HEADER_BYTES as u64;
        Segment {
            header,
            path,
            ledger_path,
            files: SegmentFiles::default(),
            used,
            ledger_used: used,
            ledger_bytes: ledger_bytes(header.bytes, first_row),
            closed: false,
            short: false,
            live: 0,
        }
    }

    pub(crate) fn number(&self) -> u64 {
        self.header.number
    }

    pub(crate) fn seal(&self) -> Seal {
        self.header.seal()
    }

    /// Unused bytes of its file.
    pub(crate) fn bytes_left(&self) -> u64 {
        if self.closed { 0 } else { self.header.bytes.saturating_sub(self.used) }
    }

    /// Its ledger, if that is open.
    pub(crate) fn open_ledger(&self) -> Option<OpenFile> {
        Some(OpenFile { file: self.files.ledger.clone()?, path: self.ledger_path.clone() })
    }

    /// How many more bytes can be written to it, with their rows in the ledger. The ledger has a quarter of the
    /// segment's length, because rows are shorter than their batches. Near the ledger's end each of its bytes counts
    /// for only one byte of a batch, so that any batch of the returned length fits.
    pub(crate) fn room_left(&self) -> u64 {
        let rows = self.ledger_bytes.saturating_sub(self.ledger_used + ROW_HEADER_BYTES as u64);
        let rows = rows.saturating_add(3 * rows.saturating_sub(LEDGER_END_BYTES));
        self.bytes_left().min(rows)
    }

    /// Limits the end of a read to the end of the file, if that is truncated. Its last batch may claim up to 4 GiB.
    pub(crate) fn readable_end(&self, end: u64) -> u64 {
        let truncated = self.files.log.as_ref().filter(|_| self.short);
        truncated.and_then(|file| file.len().ok()).map_or(end, |len| len.min(end))
    }

    /// True if both files are complete.
    pub(crate) fn is_readable(&self) -> bool {
        self.files.log.is_some() && self.files.ledger.is_some() && !self.short
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.live == 0
    }
}

/// Position of a batch in its segment. The segment is found by the batch's number.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchLocation {
    pub(crate) offset: u32,
    pub(crate) length: u32,
    /// Position of the batch's row in the ledger.
    pub(crate) row: u32,
    /// Checksum of the batch's header. An older batch at the same position has another one.
    pub(crate) checksum: u32,
}

impl BatchLocation {
    pub(crate) fn end(&self) -> u64 {
        u64::from(self.offset) + u64::from(self.length)
    }

    /// Checks that this header is the one that was written here, and not an older one.
    pub(crate) fn is_of(&self, head: &[u8]) -> Result<(), BatchProblem> {
        if u32_at(head, 4) == self.checksum { Ok(()) } else { Err(BatchProblem::Stale) }
    }
}

/// All segments, oldest first, and the positions of all their batches. The batch that is being filled already has a
/// number, but no position.
#[derive(Debug, Default)]
pub(crate) struct Segments {
    list: VecDeque<Segment>,
    /// Positions of all batches, from the first one of the oldest segment on.
    places: VecDeque<BatchLocation>,
    /// Number of batches before these.
    placed_before: u64,
    /// Number of extents in the batch that is being filled.
    staged_live: u64,
}

impl Segments {
    /// Number of the batch that is being filled.
    pub(crate) fn staged_sequence(&self) -> u64 {
        self.placed_before + self.places.len() as u64 + 1
    }

    /// Starts with the oldest segment that was found on disk.
    pub(crate) fn begin_at(&mut self, first_sequence: u64) {
        assert!(self.list.is_empty(), "recovery begins once");
        self.placed_before = first_sequence - 1;
    }

    pub(crate) fn push(&mut self, segment: Segment) {
        assert_eq!(segment.header.first_sequence, self.staged_sequence(), "the next batch is the new segment's first");
        self.list.push_back(segment);
    }

    pub(crate) fn current(&self) -> Option<&Segment> {
        self.list.back()
    }

    /// The segment before the current one.
    pub(crate) fn before_current(&self) -> Option<&Segment> {
        self.list.len().checked_sub(2).map(|position| &self.list[position])
    }

    pub(crate) fn current_mut(&mut self) -> Option<&mut Segment> {
        self.list.back_mut()
    }

    pub(crate) fn oldest(&self) -> Option<&Segment> {
        self.list.front()
    }

    /// True if a batch of this length fits into the current segment, and its row of length `row` into the ledger.
    pub(crate) fn has_room(&self, length: u64, row: u64) -> bool {
        self.list
            .back()
            .is_some_and(|segment| length <= segment.bytes_left() && segment.ledger_used + row <= segment.ledger_bytes)
    }

    /// Assigns the next position in the current segment to the batch that was being filled.
    pub(crate) fn place(&mut self, length: u32, row: u32) -> BatchLocation {
        let segment = self.list.back_mut().expect("a batch is placed in a segment");
        assert!(u64::from(length).is_multiple_of(ALIGNMENT as u64), "batches are padded");
        let short = |offset| u32::try_from(offset).expect("only a segment's first batch reaches beyond 4 GiB");
        let place = BatchLocation { offset: short(segment.used), length, row: short(segment.ledger_used), checksum: 0 };
        segment.used += u64::from(length);
        segment.ledger_used += u64::from(row);
        segment.live += std::mem::take(&mut self.staged_live);
        self.places.push_back(place);
        place
    }

    /// Stores the checksum of a durable batch.
    pub(crate) fn set_checksum(&mut self, sequence: u64, checksum: u32) {
        let place = sequence.checked_sub(self.placed_before + 1).and_then(|place| usize::try_from(place).ok());
        if let Some(place) = place.and_then(|place| self.places.get_mut(place)) {
            place.checksum = checksum;
        }
    }

    /// Segment and position of a batch, if it has a position.
    pub(crate) fn find(&self, sequence: u64) -> Option<(&Segment, BatchLocation)> {
        let place = sequence.checked_sub(self.placed_before + 1)?;
        let place = *self.places.get(usize::try_from(place).ok()?)?;
        Some((&self.list[self.position(sequence)?], place))
    }

    fn position(&self, sequence: u64) -> Option<usize> {
        self.list.partition_point(|segment| segment.header.first_sequence <= sequence).checked_sub(1)
    }

    /// Counts one more extent in this batch.
    pub(crate) fn retain(&mut self, sequence: u64) {
        *self.live(sequence) += 1;
    }

    /// Counts one extent less in this batch.
    pub(crate) fn release(&mut self, sequence: u64) {
        *self.live(sequence) -= 1;
    }

    fn live(&mut self, sequence: u64) -> &mut u64 {
        if sequence == self.staged_sequence() {
            return &mut self.staged_live;
        }
        let position = self.position(sequence).expect("an extent is in an existing segment");
        &mut self.list[position].live
    }

    /// Removes the oldest segment from the list if it is dead and not the current one.
    pub(crate) fn take_dead(&mut self) -> Option<Segment> {
        if self.list.len() < 2 || self.list[0].live > 0 {
            return None;
        }
        let batches = self.list[1].header.first_sequence - self.list[0].header.first_sequence;
        self.places.drain(..batches as usize);
        self.placed_before += batches;
        self.list.pop_front()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.list.iter().map(|segment| segment.header.bytes + segment.ledger_bytes).sum()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Segment> {
        self.list.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Segment> {
        self.list.iter_mut()
    }

    /// Number of the first batch that has a position.
    pub(crate) fn first_sequence(&self) -> u64 {
        self.placed_before + 1
    }

    pub(crate) fn len(&self) -> usize {
        self.list.len()
    }
}

/// Bytes at the end of a ledger that [`Segment::room_left`] counts one by one.
const LEDGER_END_BYTES: u64 = 64 << 10;
