//! Reading one batch again. If its header or directory is damaged, the copy in the ledger is used.

use bytes::Bytes;
use kontiki_raft::GroupId;

use crate::error::{BatchProblem, Damage, LogError};
use crate::finding::Finding;
use crate::format::record::{Record, directory, owners};
use crate::format::{BatchHeader, LedgerRow, ROW_HEADER_BYTES};
use crate::gaps::Gap;
use crate::group::extent::Extent;
use crate::read::file::read_lenient;
use crate::segments::{BatchLocation, Segment, Segments};
use crate::types::Entry;

/// A batch that was read, and the extent in it.
pub(crate) struct Pieces<'a> {
    pub(crate) segment: &'a Segment,
    pub(crate) place: BatchLocation,
    pub(crate) extent: Extent,
    pub(crate) group: GroupId,
    pub(crate) unreadable: &'a [Finding],
    /// Where in the batch the bytes begin that were read.
    pub(crate) start: usize,
    /// Length of everything that was read together.
    pub(crate) read_bytes: usize,
}

impl Pieces<'_> {
    /// The batch's records.
    pub(crate) fn records(&self, batch: &Bytes) -> Result<Vec<Record>, LogError> {
        let records = read_records(self.segment, self.place, self.extent.sequence, batch);
        records.map_err(|damage| self.lost(self.extent.span(), damage))
    }

    /// Gives the extent's entries to `each`, in order, until `each` returns false. Returns false in that case. `records`
    /// are those of the batch, or at least those about the group's entries.
    pub(crate) fn each(
        &self,
        batch: &Bytes,
        records: &[Record],
        mut each: impl FnMut(&Entry) -> bool,
    ) -> Result<bool, LogError> {
        let (seal, offset, sequence) = (self.segment.seal(), u64::from(self.place.offset), self.extent.sequence);
        let span = self.extent.span();
        let mut next = span.first;
        for (held, body) in owners(records, self.group) {
            let Some(part) = held.common(span) else { continue };
            if part.first != next {
                break;
            }
            let checked = body.check_in_part(batch, self.start, seal, offset, sequence);
            let payloads = batch.slice_ref(checked.map_err(|damage| self.lost(part, damage))?);
            let mut more = true;
            let read = body.entries(&payloads, |entry| {
                if more && entry.index >= part.first && entry.index <= part.last {
                    more = each(&entry);
                }
            });
            read.map_err(|reason| self.lost(part, Damage::Nonsense { sequence, reason }))?;
            if !more {
                return Ok(false);
            }
            next = part.last.next();
        }
        if next == span.last.next() {
            return Ok(true);
        }
        let reason = format!("some entries of {} between {} and {} are missing", self.group, span.first, span.last);
        Err(self.lost(Gap { first: next, last: span.last }, Damage::Nonsense { sequence, reason }))
    }

    fn lost(&self, gap: Gap, damage: Damage) -> LogError {
        let damage = match self.unreadable.first() {
            Some(Finding::Unreadable { error, .. }) => Damage::Unreadable(error.clone()),
            _ => damage,
        };
        let (file, offset) = (self.segment.path.clone(), u64::from(self.place.offset));
        LogError::Lost { group: self.group, first: gap.first, last: gap.last, file, offset, damage }
    }
}

/// The records of a batch. They come from the ledger if the batch's own directory is damaged.
fn read_records(segment: &Segment, place: BatchLocation, sequence: u64, batch: &[u8]) -> Result<Vec<Record>, Damage> {
    let (seal, offset) = (segment.seal(), u64::from(place.offset));
    let nonsense = |reason| Damage::Nonsense { sequence, reason };
    let here = BatchHeader::expect(batch, seal, offset, u64::from(place.length), sequence);
    match here.and_then(|header| place.is_of(batch).map(|()| header)) {
        Ok(header) => directory(&header, batch).map_err(nonsense),
        Err(reason) => match read_row(segment, place, sequence) {
            Ok((header, head)) => directory(&header, &head).map_err(nonsense),
            Err(_) => Err(Damage::ReadBack { sequence, reason }),
        },
    }
}

impl Segments {
    /// True if both copies of a durable batch's header and directory are damaged.
    pub(crate) fn is_unknown(&self, sequence: u64) -> bool {
        let Some((segment, place)) = self.find(sequence) else { return false };
        let Some(file) = segment.files.log.as_ref().filter(|_| !segment.short) else { return false };
        let mut batch = vec![0; place.length as usize];
        read_lenient(file.as_ref(), &segment.path, &mut batch, u64::from(place.offset));
        matches!(read_records(segment, place, sequence, &batch), Err(Damage::ReadBack { .. }))
    }
}

/// Reads a batch's header and directory from the ledger.
fn read_row(segment: &Segment, place: BatchLocation, sequence: u64) -> Result<(BatchHeader, Vec<u8>), BatchProblem> {
    let ledger = segment.files.ledger.as_ref().ok_or(BatchProblem::NoMagic)?;
    let left = segment.ledger_used.saturating_sub(u64::from(place.row));
    let mut row = vec![0; left.min(u64::from(place.length) + ROW_MAX_MORE) as usize];
    read_lenient(ledger.as_ref(), &segment.ledger_path, &mut row, u64::from(place.row));
    let found = LedgerRow::check(&row, segment.seal(), u64::from(place.row), segment.header.bytes)?;
    place.is_of(&row[ROW_HEADER_BYTES..])?;
    if found.header.sequence != sequence || found.place != u64::from(place.offset) {
        return Err(BatchProblem::Sequence(found.header.sequence));
    }
    Ok((found.header, row.split_off(ROW_HEADER_BYTES)))
}

/// A row can be this much longer than its batch.
const ROW_MAX_MORE: u64 = 24;
