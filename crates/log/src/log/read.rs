//! Reading entries, their sizes and their terms. Only entries that are not in memory need the disk.

use bytes::Bytes;
use kontiki_raft::{GroupId, Index, Term};

use crate::error::{Damage, LogError};
use crate::format::record::{Record, owners};
use crate::gaps::Gap;
use crate::group::GroupLog;
use crate::group::extent::Extent;
use crate::log::Log;
use crate::read::ahead::Rest;
use crate::read::batch::Pieces;
use crate::read::file::read_lenient;
use crate::segments::{BatchLocation, Segment};
use crate::types::Entry;

impl Log {
    /// Returns the entries `first ..= last`: as many as fit into `bytes_max` by [`Entry::size`], but at least one.
    /// Indexes after the end of the log are ignored. Entries that are not in memory are read from disk.
    ///
    /// # Errors
    /// `Compacted` if the first entry was compacted, `Lost` if its payload is in a gap or turns out to be damaged. If a
    /// later entry is lost, the entries before it are returned.
    pub fn entries(&self, group: GroupId, first: Index, last: Index, bytes_max: u64) -> Result<Vec<Entry>, LogError> {
        self.check_failed()?;
        let Some(log) = self.groups.get(&group) else { return Ok(Vec::new()) };
        if first <= log.compacted().index {
            return Err(LogError::Compacted { group, first, compacted: log.compacted().index });
        }
        let mut last = last.min(log.last());
        if let Some(gap) = log.gaps().at_or_after(first).filter(|gap| gap.first <= last) {
            if gap.first <= first {
                return Err(self.known_loss(group, log, Gap { first, last: gap.last.min(last) }));
            }
            last = gap.first.previous();
        }
        let mut wanted = Wanted { entries: Vec::new(), next: first, last, bytes_left: bytes_max, full: false };
        while wanted.more() && wanted.next < log.cached_first() {
            if let Some(entry) = log.mended(wanted.next) {
                wanted.take(entry);
            } else if let Err(lost) = self.read_span(group, log, &mut wanted) {
                return if wanted.entries.is_empty() { Err(lost) } else { Ok(wanted.entries) };
            }
        }
        if wanted.more() {
            let start = (wanted.next.0 - log.cached_first().0) as usize;
            log.cached().range(start..).take_while(|entry| wanted.take(entry)).count();
        }
        Ok(wanted.entries)
    }

    /// True if reading this entry may need the disk.
    #[must_use]
    pub fn is_only_on_disk(&self, group: GroupId, index: Index) -> bool {
        self.groups.get(&group).is_some_and(|log| index < log.cached_first())
    }

    /// See [`Disk::background_share`](kontiki_world::Disk::background_share).
    #[must_use]
    pub fn background_share(&self) -> f64 {
        self.disk.background_share()
    }

    /// The error for entries in a gap.
    fn known_loss(&self, group: GroupId, log: &GroupLog, gap: Gap) -> LogError {
        let extent = log.extents()[log.extents().partition_point(|extent| extent.last() < gap.first)];
        let (segment, place) = self.place_of(&extent);
        let damage = Damage::Known { sequence: extent.sequence };
        let (file, offset) = (segment.path.clone(), u64::from(place.offset));
        LogError::Lost { group, first: gap.first, last: gap.last, file, offset, damage }
    }

    fn place_of(&self, extent: &Extent) -> (&Segment, BatchLocation) {
        self.shared.segments.find(extent.sequence).expect("entries that left memory have a place on disk")
    }

    /// Reads at least the batch that holds the next wanted entry, and batches near it in the same operation. Uses
    /// entries that were read earlier if it can.
    fn read_span(&self, group: GroupId, log: &GroupLog, wanted: &mut Wanted) -> Result<(), LogError> {
        let before = wanted.entries.len();
        let from = log.extents().partition_point(|extent| extent.last() < wanted.next);
        let (extent, until) = (log.extents()[from], log.cached_first().previous());
        let kept = self.ahead.read(group, extent, wanted.next, |entry| entry.index <= until && wanted.take(entry));
        let read = match kept {
            Some(bytes) => bytes,
            None => self.read_batches(group, log, from, wanted)?,
        };
        let taken = &mut wanted.entries[before..];
        let bytes: usize = taken.iter().map(|entry| entry.payload.len()).sum();
        if bytes * WASTE_MAX < read {
            gather(taken, bytes);
        }
        Ok(())
    }

    /// Reads batches from disk. The payloads are slices of the data that was read; returns its length.
    fn read_batches(
        &self,
        group: GroupId,
        log: &GroupLog,
        from: usize,
        wanted: &mut Wanted,
    ) -> Result<usize, LogError> {
        let extent = log.extents()[from];
        if let Some(records) = self.recent.find(extent.sequence, group) {
            return self.read_own(group, log, extent, &records, wanted);
        }
        let (segment, places) = self.span(log, from, wanted);
        let start = u64::from(places[0].1.offset);
        let end = segment.readable_end(places.last().map_or(start, |(_, place)| place.end()));
        let mut buffer = vec![0; end.saturating_sub(start) as usize];
        let file = segment.files.log.as_ref().expect("what a lost file held is in a gap");
        let unreadable = read_lenient(file.as_ref(), &segment.path, &mut buffer, start);
        // Whoever reads this much is catching up. The caller waits for each read, so the next ones should find their data cached.
        if buffer.len() as u64 >= LONG_READ_BYTES && end < segment.used {
            file.read_ahead(end, PREFETCH_BYTES.max(buffer.len() as u64).min(segment.used - end));
        }
        let buffer = Bytes::from(buffer);
        for (extent, place) in places {
            let at = (u64::from(place.offset) - start) as usize;
            let batch = buffer.slice(buffer.len().min(at)..buffer.len().min(at + place.length as usize));
            let pieces =
                Pieces { segment, place, extent, group, unreadable: &unreadable, start: 0, read_bytes: buffer.len() };
            let records = pieces.records(&batch)?;
            let more = self.take_from(log, &pieces, &batch, &records, wanted)?;
            if unreadable.is_empty() {
                self.recent.keep(extent.sequence, records);
            }
            if !more {
                break;
            }
        }
        Ok(buffer.len())
    }

    /// The same for a batch whose directory is known, so that only the payloads of these records must be read.
    fn read_own(
        &self,
        group: GroupId,
        log: &GroupLog,
        extent: Extent,
        records: &[Record],
        wanted: &mut Wanted,
    ) -> Result<usize, LogError> {
        let (segment, place) = self.place_of(&extent);
        let bodies = owners(records, group);
        let start = bodies.iter().map(|(_, body)| body.range.start).min().unwrap_or(0);
        let end = bodies.iter().map(|(_, body)| body.range.end).max().unwrap_or(0);
        let offset = u64::from(place.offset);
        let end = start.max(segment.readable_end(offset + end as u64).saturating_sub(offset) as usize);
        let mut buffer = vec![0; end - start];
        let file = segment.files.log.as_ref().expect("what a lost file held is in a gap");
        let unreadable = read_lenient(file.as_ref(), &segment.path, &mut buffer, offset + start as u64);
        let pieces = Pieces { segment, place, extent, group, unreadable: &unreadable, start, read_bytes: end - start };
        self.take_from(log, &pieces, &buffer.into(), records, wanted)?;
        Ok(end - start)
    }

    /// Takes the wanted entries from a batch, and keeps those that follow them. Returns whether to continue with the next
    /// extent.
    fn take_from(
        &self,
        log: &GroupLog,
        pieces: &Pieces<'_>,
        batch: &Bytes,
        records: &[Record],
        wanted: &mut Wanted,
    ) -> Result<bool, LogError> {
        let (until, extent) = (log.cached_first().previous(), pieces.extent);
        let mut rest = Vec::new();
        let read = pieces.each(batch, records, |entry| {
            if log.mended(entry.index).is_some() || entry.index < wanted.next {
                return true;
            }
            let inside =
                entry.index <= until && rest.last().is_none_or(|last: &Entry| last.index.next() == entry.index);
            if inside && (!rest.is_empty() || !wanted.take(entry)) {
                rest.push(entry.clone());
            }
            inside
        });
        if !rest.is_empty() {
            self.ahead.keep(Rest { group: pieces.group, extent, entries: rest, bytes: pieces.read_bytes });
            return Ok(false); // damage after the wanted entries is reported to a reader who wants those
        }
        Ok(read? && wanted.next == extent.last().next())
    }

    /// Extents to read together, with their positions. All are in one segment, in ascending order.
    fn span(&self, log: &GroupLog, from: usize, wanted: &Wanted) -> (&Segment, Vec<(Extent, BatchLocation)>) {
        let (segment, first) = self.place_of(&log.extents()[from]);
        let mut places = vec![(log.extents()[from], first)];
        let mut expected = 0;
        for (before, extent) in log.extents().range(from..).zip(log.extents().range(from + 1..)) {
            expected += before.entry_size() * u64::from(before.count);
            let in_memory = extent.first >= log.cached_first() || log.mended(extent.first).is_some();
            if extent.first > wanted.last || in_memory || expected >= wanted.bytes_left {
                break;
            }
            let (elsewhere, next) = self.place_of(extent);
            let backwards = next.offset <= places[places.len() - 1].1.offset;
            if elsewhere.number() != segment.number() || backwards || next.end() - u64::from(first.offset) > SPAN_BYTES
            {
                break;
            }
            places.push((*extent, next));
        }
        (segment, places)
    }

    /// Finds how many of the entries `first ..= last` fit into `bytes_max`, at least one. Returns the last of them and
    /// their total size. Entries in memory count with their exact size ([`Entry::size`]), others with the average of
    /// their batch, so that nothing is read from disk. If there is no such entry, returns the index before `first` and
    /// zero.
    #[must_use]
    pub fn fit(&self, group: GroupId, first: Index, last: Index, bytes_max: u64) -> (Index, u64) {
        let nothing = (first.previous(), 0);
        let Some(log) = self.groups.get(&group) else { return nothing };
        let last = last.min(log.last());
        if first > last || first <= log.compacted().index {
            return nothing;
        }
        let mut fitting = Fitting { next: first, bytes: 0, bytes_max };
        let cached_first = log.cached_first();
        let from = match first < cached_first {
            true => log.extents().partition_point(|extent| extent.last() < first),
            false => log.extents().len(),
        };
        for extent in log.extents().range(from..) {
            let until = extent.last().min(last).min(cached_first.previous());
            if fitting.next > until || !fitting.take(until, extent.entry_size()) {
                break;
            }
        }
        if fitting.next >= cached_first && fitting.next <= last {
            let start = (fitting.next.0 - cached_first.0) as usize;
            let count = (last.0 - fitting.next.0 + 1) as usize;
            log.cached().range(start..start + count).all(|entry| fitting.take(entry.index, entry.size()));
        }
        (fitting.next.previous(), fitting.bytes)
    }

    /// Returns the first of the entries up to `last` that together have at most `bytes_max` bytes, counted as the average
    /// of their batch ([`Entry::size`]). If not even the last one fits, returns the index after `last`.
    #[must_use]
    pub fn first_within(&self, group: GroupId, last: Index, bytes_max: u64) -> Index {
        let Some(log) = self.groups.get(&group) else { return last.next() };
        let mut first = last.next();
        let mut left = bytes_max;
        let until = log.extents().partition_point(|extent| extent.first <= last);
        for extent in log.extents().range(..until).rev() {
            let count = extent.last().min(last).0 + 1 - extent.first.0;
            let fitting = count.min(left / extent.entry_size());
            left -= fitting * extent.entry_size();
            first = Index(extent.last().min(last).0 + 1 - fitting);
            if fitting < count {
                break;
            }
        }
        first
    }

    /// Term of an entry, or of the last compacted one.
    #[must_use]
    pub fn term_at(&self, group: GroupId, index: Index) -> Option<Term> {
        match self.groups.get(&group) {
            Some(log) => log.term_at(index),
            None => (index == Index(0)).then_some(Term(0)), // an empty log begins after LogPosition::START
        }
    }

    /// Index of the first entry; the index after the last one if the log is empty.
    #[must_use]
    pub fn first(&self, group: GroupId) -> Index {
        self.groups.get(&group).map_or(Index(1), |log| log.compacted().index.next())
    }

    /// Index of the last entry, durable or not.
    #[must_use]
    pub fn last(&self, group: GroupId) -> Index {
        self.groups.get(&group).map_or(Index(0), |log| log.last())
    }
}

/// Copies payloads of `bytes` bytes in total to memory of their own. Otherwise a few entries would keep a large batch
/// in memory as long as they are in use, and a message to a slow follower may wait for a long time.
fn gather(entries: &mut [Entry], bytes: usize) {
    let mut together = Vec::with_capacity(bytes);
    for entry in &*entries {
        together.extend_from_slice(&entry.payload);
    }
    let mut rest = Bytes::from(together);
    for entry in entries {
        entry.payload = rest.split_to(entry.payload.len());
    }
}

/// The entries that are being collected.
struct Wanted {
    entries: Vec<Entry>,
    next: Index,
    last: Index,
    bytes_left: u64,
    full: bool,
}

impl Wanted {
    fn more(&self) -> bool {
        !self.full && self.next <= self.last
    }

    /// Takes the next entry if it is wanted and fits.
    fn take(&mut self, entry: &Entry) -> bool {
        let fits = self.entries.is_empty() || entry.size() <= self.bytes_left;
        self.full = !fits;
        if !fits || entry.index > self.last {
            return false;
        }
        assert_eq!(entry.index, self.next, "entries are given one after another");
        self.bytes_left = self.bytes_left.saturating_sub(entry.size());
        self.next = entry.index.next();
        self.entries.push(entry.clone());
        true
    }
}

/// The sizes that are being added up.
struct Fitting {
    next: Index,
    bytes: u64,
    bytes_max: u64,
}

impl Fitting {
    /// Adds entries of equal size up to an index. False if not all of them fit.
    fn take(&mut self, until: Index, size: u64) -> bool {
        let count = until.0 - self.next.0 + 1;
        let least = u64::from(self.bytes == 0);
        let fit = count.min((self.bytes_max.saturating_sub(self.bytes) / size).max(least));
        self.next = Index(self.next.0 + fit);
        self.bytes += fit * size;
        fit == count
    }
}

/// Payloads are copied if they keep more than this many times their own length in memory.
const WASTE_MAX: usize = 2;
/// Batches within this distance are read together.
const SPAN_BYTES: u64 = 256 << 10;
const LONG_READ_BYTES: u64 = 64 << 10;
/// So much is prefetched after a long read.
const PREFETCH_BYTES: u64 = 2 << 20;
