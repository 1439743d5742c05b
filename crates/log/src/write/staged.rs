//! The batch that is being filled.

use kontiki_raft::{GroupId, HardState, Index, LogPosition, Term, Ticket};

use crate::format::record::{self, Head, LENGTH_BYTES};
use crate::format::{ALIGNMENT, BATCH_HEADER_BYTES, BatchHeader, LedgerRow};
use crate::group::GroupLog;
use crate::types::Entry;

/// Records that were staged since the last write began, in their format on disk.
#[derive(Debug, Default)]
pub(crate) struct Staged {
    directory: Vec<u8>,
    /// Free space for header and directory, and then the payloads. Empty while there are no payloads.
    buffer: Vec<u8>,
    records: u32,
    entries: usize,
    touched: Vec<Touched>,
    /// The last row of the directory, if more entries can be added to it.
    open: Option<OpenRow>,
    votes: bool,
}

/// A group with changes in a batch, and its newest ticket there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Touched {
    pub(crate) group: GroupId,
    pub(crate) ticket: Option<Ticket>,
    /// State of the group before these changes.
    before: Head,
}

/// Entries of one group that wait for the next write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StagedAlone {
    /// The group.
    pub group: GroupId,
    /// Number of entries.
    pub entries: usize,
    /// Approximate length of their payloads.
    pub bytes: usize,
}

#[derive(Debug)]
struct OpenRow {
    at: usize,
    group: GroupId,
    term: Term,
    mended: bool,
    next: Index,
    count: u32,
    bytes: u32,
}

/// A batch that is complete except for its checksums.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) header: BatchHeader,
    buffer: Vec<u8>,
    /// Where the batch begins in the buffer.
    start: usize,
    /// True if it holds a term and vote.
    pub(crate) votes: bool,
    /// Number of entries, of all groups.
    pub(crate) entries: usize,
}

impl Batch {
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    pub(crate) fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.buffer[self.start..]
    }

    pub(crate) fn into_buffer(self) -> Vec<u8> {
        self.buffer
    }
}

impl Staged {
    pub(crate) fn is_empty(&self) -> bool {
        self.touched.is_empty()
    }

    /// Adds the group to those with changes in this batch. This must come before the first change.
    pub(crate) fn touch(&mut self, group: GroupId, log: &mut GroupLog, ticket: Option<Ticket>) {
        if self.find(group, log).is_none() {
            log.touched = self.touched.len() as u32;
            self.touched.push(Touched { group, ticket: None, before: log.head() });
        }
        let touched = &mut self.touched[log.touched as usize];
        touched.ticket = touched.ticket.max(ticket);
    }

    /// State of a group before this batch. A new segment begins with it.
    pub(crate) fn head_before(&self, group: GroupId, log: &GroupLog) -> Head {
        self.find(group, log).map_or_else(|| log.head(), |touched| touched.before)
    }

    fn find(&self, group: GroupId, log: &GroupLog) -> Option<&Touched> {
        self.touched.get(log.touched as usize).filter(|touched| touched.group == group)
    }

    /// The staged entries, if all of them are of one group and there is no vote.
    pub(crate) fn alone(&self) -> Option<StagedAlone> {
        match self.touched[..] {
            [Touched { group, .. }] if self.entries > 0 && !self.votes => {
                Some(StagedAlone { group, entries: self.entries, bytes: self.buffer.len() })
            }
            _ => None,
        }
    }

    /// The groups with changes in this batch.
    pub(crate) fn touched(&self) -> &[Touched] {
        &self.touched
    }

    pub(crate) fn hard_state(&mut self, group: GroupId, hard_state: HardState) {
        self.votes = true;
        record::put_hard_state(self.next_row(), group, hard_state);
    }

    /// Adds entries of one term. They join the last row if they continue it and it does not get too long: damage
    /// anywhere in a row loses the whole row.
    pub(crate) fn entries(&mut self, group: GroupId, entries: &[Entry], mended: bool) {
        let first = &entries[0];
        let payloads: usize = entries.iter().map(|entry| entry.payload.len() + LENGTH_BYTES).sum();
        let bytes = u32::try_from(payloads).expect("a batch is smaller than 4 GiB");
        let joins = self.open.as_ref().is_some_and(|open| {
            (open.group, open.term, open.mended, open.next) == (group, first.term, mended, first.index)
                && open.bytes.saturating_add(bytes) <= ROW_BODY_MAX
        });
        if !joins {
            let at = record::put_entries(self.next_row(), group, first, mended);
            self.open = Some(OpenRow { at, group, term: first.term, mended, next: first.index, count: 0, bytes: 0 });
        }
        if let Some(open) = &mut self.open {
            open.count += entries.len() as u32;
            open.bytes += bytes;
            open.next = Index(first.index.0 + entries.len() as u64);
            record::set_extent(&mut self.directory, open.at, open.count, open.bytes);
        }
        if self.buffer.is_empty() {
            self.buffer.resize(FRONT_BYTES, 0);
        }
        self.entries += entries.len();
        self.buffer.reserve(payloads);
        for entry in entries {
            self.buffer.extend_from_slice(&(entry.payload.len() as u32).to_le_bytes());
            self.buffer.extend_from_slice(&entry.payload);
        }
    }

    pub(crate) fn compacted(&mut self, group: GroupId, position: LogPosition) {
        record::put_compacted(self.next_row(), group, position);
    }

    pub(crate) fn reset(&mut self, group: GroupId, position: LogPosition) {
        record::put_reset(self.next_row(), group, position);
    }

    fn next_row(&mut self) -> &mut Vec<u8> {
        self.records += 1;
        self.open = None;
        &mut self.directory
    }

    /// Adds the groups' states before all other records.
    pub(crate) fn put_heads<'a>(&mut self, heads: impl Iterator<Item = (GroupId, &'a Head)>) {
        let mut directory = Vec::new();
        for (group, head) in heads {
            record::put_head(&mut directory, group, head);
            self.records += 1;
            self.votes = true;
        }
        directory.append(&mut self.directory);
        self.directory = directory;
        self.open = None;
    }

    /// Completes the batch and begins a new one in `buffer`. Also returns the groups with changes in the batch.
    pub(crate) fn finish(&mut self, sequence: u64, buffer: Vec<u8>) -> (Batch, Vec<Touched>) {
        let length = u32::try_from(self.padded_len()).expect("a batch is smaller than 4 GiB");
        let directory = self.directory.len() as u32;
        let header = BatchHeader { sequence, length, directory, records: self.records };
        if self.buffer.is_empty() {
            self.buffer.resize(FRONT_BYTES, 0);
        }
        let more = header.head_bytes().saturating_sub(FRONT_BYTES);
        if more > 0 {
            let mut longer = vec![0; more + self.buffer.len()];
            longer[more..].copy_from_slice(&self.buffer);
            self.buffer = longer;
        }
        let start = FRONT_BYTES + more - header.head_bytes();
        self.buffer.resize(start + length as usize, 0);
        header.write_to(&mut self.buffer[start..]);
        self.buffer[start + BATCH_HEADER_BYTES..start + header.head_bytes()].copy_from_slice(&self.directory);
        self.directory.clear();
        self.records = 0;
        self.open = None;
        let mut next = buffer;
        next.clear();
        let buffer = std::mem::replace(&mut self.buffer, next);
        let (votes, entries) = (std::mem::take(&mut self.votes), std::mem::take(&mut self.entries));
        (Batch { header, buffer, start, votes, entries }, std::mem::take(&mut self.touched))
    }

    /// Length of the batch on disk.
    pub(crate) fn padded_len(&self) -> usize {
        let bodies = self.buffer.len().saturating_sub(FRONT_BYTES);
        (BATCH_HEADER_BYTES + self.directory.len() + bodies).next_multiple_of(ALIGNMENT)
    }

    /// Length of the batch's row in the ledger.
    pub(crate) fn row_len(&self) -> usize {
        LedgerRow::bytes_for(BATCH_HEADER_BYTES + self.directory.len())
    }
}

/// Free space before the payloads for header and directory, so that the payloads need not be moved later.
const FRONT_BYTES: usize = 4096;
/// Entries are not added to a row if it would then have more bytes of payloads. A single save may exceed this.
const ROW_BODY_MAX: u32 = 64 << 10;
