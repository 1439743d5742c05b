//! The log of one group in memory: its terms, the positions of its entries on disk, and the newest entries themselves.

pub(crate) mod cache;
pub(crate) mod extent;

use std::collections::{BTreeMap, VecDeque};

use kontiki_raft::{HardState, Index, LogPosition, NodeId, Term, TermRun};

use crate::error::Misfit;
use crate::format::record::Head;
use crate::gaps::{Gap, Gaps};
use crate::group::cache::Cache;
use crate::group::extent::Extent;
use crate::segments::Segments;
use crate::types::{Entry, Recovered};

/// Data of all groups that changes with every change of entries.
#[derive(Debug)]
pub(crate) struct EntryStorage {
    pub(crate) segments: Segments,
    pub(crate) cache: Cache,
}

impl EntryStorage {
    pub(crate) fn new(cache_bytes: u64) -> EntryStorage {
        EntryStorage { segments: Segments::default(), cache: Cache::new(cache_bytes) }
    }
}

/// One group's log. There can be 100,000, so what an idle one does not need is behind pointers.
#[derive(Debug, Default)]
pub(crate) struct GroupLog {
    /// Term and vote, in less memory than a `HardState`.
    term: Term,
    vote: u64,
    has_voted: bool,
    compacted: LogPosition,
    last: Index,
    runs: Vec<TermRun>,
    /// Extents, sorted by index. They cover `compacted.index + 1 ..= last`. During recovery there can be holes, until a
    /// later record explains them: a compaction, or repaired entries. After `mended_up_to` the extents are also sorted
    /// by batch number.
    extents: VecDeque<Extent>,
    repairs: Option<Box<Repairs>>,
    /// The newest entries, up to `last`. All entries that are not durable are here.
    cached: Option<Box<Cached>>,
    /// Entries up to here are durable.
    durable: Index,
    /// The group's position in the list of the last batch that names it.
    pub(crate) touched: u32,
}

#[derive(Debug, Default)]
struct Cached(VecDeque<Entry>);

/// Entries that are lost, or were written again.
#[derive(Debug, Default)]
struct Repairs {
    /// Entries up to here may have been repaired, so their extents can be in any batch.
    mended_up_to: Index,
    /// Entries whose payloads are lost. Their extents remain, and so do the segments that still know index and term.
    gaps: Gaps,
    /// Repaired entries that are not durable yet, with the numbers of their batches.
    mended: BTreeMap<Index, (u64, Entry)>,
}

static NO_REPAIRS: Repairs = Repairs { mended_up_to: Index(0), gaps: Gaps::NONE, mended: BTreeMap::new() };

impl GroupLog {
    /// A group of which only the record at the beginning of a segment is known.
    pub(crate) fn from_head(head: Head) -> GroupLog {
        let mut log = GroupLog { compacted: head.compacted, last: head.last, ..GroupLog::default() };
        log.set_hard_state(head.hard_state);
        log
    }

    pub(crate) fn head(&self) -> Head {
        let hard_state = HardState { term: self.term, voted_for: self.has_voted.then_some(NodeId(self.vote)) };
        Head { hard_state, compacted: self.compacted, last: self.last }
    }

    pub(crate) fn last(&self) -> Index {
        self.last
    }

    pub(crate) fn compacted(&self) -> LogPosition {
        self.compacted
    }

    pub(crate) fn durable(&self) -> Index {
        self.durable
    }

    pub(crate) fn extents(&self) -> &VecDeque<Extent> {
        &self.extents
    }

    pub(crate) fn cached(&self) -> &VecDeque<Entry> {
        static NONE: VecDeque<Entry> = VecDeque::new();
        self.cached.as_ref().map_or(&NONE, |cached| &cached.0)
    }

    /// Index of the first entry in memory; the index after the last entry if there is none.
    pub(crate) fn cached_first(&self) -> Index {
        self.cached().front().map_or(self.last.next(), |entry| entry.index)
    }

    pub(crate) fn gaps(&self) -> &Gaps {
        &self.repairs().gaps
    }

    fn repairs(&self) -> &Repairs {
        self.repairs.as_deref().unwrap_or(&NO_REPAIRS)
    }

    /// A repaired entry that is not durable yet.
    pub(crate) fn mended(&self, index: Index) -> Option<&Entry> {
        self.repairs().mended.get(&index).map(|(_, entry)| entry)
    }

    pub(crate) fn recovered(&self) -> Recovered {
        Recovered {
            hard_state: self.head().hard_state,
            compacted: self.compacted,
            runs: self.runs.clone(),
            last: self.last,
            gaps: self.gaps().list().to_vec(),
        }
    }

    /// The term of an entry, or of the last compacted one.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.compacted.index {
            return Some(self.compacted.term);
        }
        if index < self.compacted.index || index > self.last {
            return None;
        }
        let run = self.runs.partition_point(|run| run.first <= index).checked_sub(1)?;
        Some(self.runs[run].term)
    }

    pub(crate) fn set_hard_state(&mut self, hard_state: HardState) {
        let HardState { term, voted_for } = hard_state;
        (self.term, self.vote, self.has_voted) = (term, voted_for.map_or(0, |id| id.0), voted_for.is_some());
    }

    /// Replaces everything from `first` on with `count` entries of one term, which are in the batch that is being
    /// filled.
    pub(crate) fn append(
        &mut self,
        term: Term,
        first: Index,
        count: u32,
        bytes: u32,
        shared: &mut EntryStorage,
    ) -> Result<(), Misfit> {
        if first <= self.compacted.index || first > self.last.next() {
            return Err(Misfit::Append { first, compacted: self.compacted.index, last: self.last });
        }
        self.truncate(first, shared);
        self.last = Index(first.0 + u64::from(count) - 1);
        if self.runs.last().is_none_or(|run| run.term != term) {
            self.runs.push(TermRun { term, first });
        }
        let sequence = shared.segments.staged_sequence();
        match self.extents.back_mut() {
            Some(extent) if extent.sequence == sequence && extent.last().next() == first => {
                extent.count += count;
                extent.bytes += bytes;
            }
            _ => {
                self.extents.push_back(Extent { sequence, first, count, bytes });
                shared.segments.retain(sequence);
            }
        }
        Ok(())
    }

    /// Keeps a newly appended entry in memory.
    pub(crate) fn keep(&mut self, entry: Entry, cache: &mut Cache) {
        debug_assert!(self.cached().back().is_none_or(|newest| newest.index.next() == entry.index));
        cache.add(&entry);
        self.cached.get_or_insert_default().0.push_back(entry);
    }

    /// Removes everything from `first` on.
    fn truncate(&mut self, first: Index, shared: &mut EntryStorage) {
        if first > self.last {
            return;
        }
        while self.runs.last().is_some_and(|run| run.first >= first) {
            self.runs.pop();
        }
        while self.extents.back().is_some_and(|extent| extent.first >= first) {
            self.drop_extent(VecDeque::pop_back, shared);
        }
        if let Some(extent) = self.extents.back_mut()
            && extent.last() >= first
        {
            extent.shorten((first.0 - extent.first.0) as u32);
        }
        while self.cached().back().is_some_and(|entry| entry.index >= first) {
            self.drop_cached(VecDeque::pop_back, &mut shared.cache);
        }
        if let Some(repairs) = &mut self.repairs {
            repairs.gaps.remove(Gap { first, last: self.last });
            repairs.mended.split_off(&first);
        }
        self.last = Index(first.0.saturating_sub(1));
        self.durable = self.durable.min(self.last);
    }

    /// Removes entries up to `position`. Does nothing if they are already removed.
    pub(crate) fn compact(&mut self, position: LogPosition, shared: &mut EntryStorage) -> Result<(), Misfit> {
        if position.index <= self.compacted.index {
            return Ok(());
        }
        // The terms of entries in removed segments are not known during recovery, because the record that removed them
        // comes last.
        let found = self.extent_of(position.index).and_then(|_| self.term_at(position.index));
        if position.index > self.last || found.is_some_and(|term| term != position.term) {
            return Err(Misfit::Compact { position, last: self.last, found });
        }
        let first = position.index.next();
        let begun = self.runs.partition_point(|run| run.first <= first);
        self.runs.drain(..begun.saturating_sub(1));
        if position.index == self.last {
            self.runs.clear();
        } else if let Some(run) = self.runs.first_mut() {
            run.first = run.first.max(first);
        }
        while self.extents.front().is_some_and(|extent| extent.last() < first) {
            self.drop_extent(VecDeque::pop_front, shared);
        }
        if let Some(extent) = self.extents.front_mut()
            && extent.first < first
        {
            extent.shorten((extent.last().0 - position.index.0) as u32);
            extent.first = first;
        }
        self.forget_cached(position.index, &mut shared.cache);
        if let Some(repairs) = &mut self.repairs {
            repairs.gaps.remove(Gap { first: Index(0), last: position.index });
            repairs.mended = repairs.mended.split_off(&first);
        }
        self.compacted = position;
        self.durable = self.durable.max(position.index);
        Ok(())
    }

    /// Empties the log. It then begins after `position`.
    pub(crate) fn reset(&mut self, position: LogPosition, shared: &mut EntryStorage) {
        self.truncate(Index(0), shared);
        self.compacted = position;
        self.last = position.index;
        self.durable = position.index;
    }

    /// Takes note that batches up to this one are durable. True if this includes entries in the cache.
    ///
    /// Cached entries were appended in order, so the newest durable extent shows how far they are durable. Repaired
    /// extents always come before them.
    pub(crate) fn settle(&mut self, sequence: u64) -> bool {
        let durable = self.extents.iter().rev().find(|extent| extent.sequence <= sequence).map(Extent::last);
        self.durable = self.durable.max(durable.unwrap_or_default());
        if let Some(repairs) = &mut self.repairs {
            repairs.mended.retain(|_, (staged, _)| *staged > sequence);
        }
        self.cached().front().is_some_and(|entry| entry.index <= self.durable)
    }

    /// The oldest batch that this group still needs.
    pub(crate) fn oldest_sequence(&self) -> Option<u64> {
        let disordered = self.extents.partition_point(|extent| extent.first <= self.repairs().mended_up_to);
        self.extents.iter().take(disordered + 1).map(|extent| extent.sequence).min()
    }

    pub(crate) fn extent_of(&self, index: Index) -> Option<&Extent> {
        let extent = self.extents.get(self.extents.partition_point(|extent| extent.last() < index))?;
        (extent.first <= index).then_some(extent)
    }

    /// Takes note of lost payloads: in all batches, or only in `batch`. Batches after `durable` are still in memory and
    /// lose nothing. Returns the losses that were not known before.
    pub(crate) fn lose(&mut self, lost: Gap, batch: Option<u64>, durable: u64, cache: &mut Cache) -> Vec<Gap> {
        let known = self.gaps().clone();
        let from = self.extents.partition_point(|extent| extent.last() < lost.first);
        let mut new = Gaps::default();
        for extent in self.extents.range(from..).take_while(|extent| extent.first <= lost.last) {
            let hit = batch.is_none_or(|batch| batch == extent.sequence) && extent.sequence <= durable;
            if let Some(gap) = extent.span().common(lost).filter(|_| hit) {
                new.add(gap);
                self.repairs.get_or_insert_default().gaps.add(gap);
            }
        }
        if let Some(gap) = new.list().last() {
            self.forget_cached(gap.last, cache);
        }
        known.list().iter().for_each(|gap| new.remove(*gap));
        new.list().to_vec()
    }

    /// Ranges of this group's entries in one batch.
    pub(crate) fn spans_in(&self, sequence: u64) -> Vec<Gap> {
        self.extents.iter().filter(|extent| extent.sequence == sequence).map(Extent::span).collect()
    }

    /// Takes note that entries of one term were staged again to replace the same entries in an older batch. Stores
    /// their term if it is unknown, which happens only during recovery.
    pub(crate) fn replace(
        &mut self,
        term: Term,
        span: Gap,
        bytes: u32,
        shared: &mut EntryStorage,
    ) -> Result<(), Misfit> {
        let Gap { first, last } = span;
        let misfit = |index: Index, found| Misfit::Mend { index, term, found };
        if first <= self.compacted.index || last > self.last {
            return Err(misfit(first, None));
        }
        for index in [first, last] {
            let found = self.extent_of(index).and_then(|_| self.term_at(index));
            if found.is_some_and(|found| found != term) {
                return Err(misfit(index, found));
            }
        }
        self.note_term(term, first);
        let from = self.extents.partition_point(|extent| extent.last() < first);
        let to = self.extents.partition_point(|extent| extent.first <= last);
        let sequence = shared.segments.staged_sequence();
        let mut pieces = Vec::new();
        for extent in self.extents.range(from..to) {
            if extent.first < first {
                let mut before = *extent;
                before.shorten((first.0 - extent.first.0) as u32);
                pieces.push(before);
            }
        }
        pieces.push(Extent { sequence, first, count: (last.0 - first.0 + 1) as u32, bytes });
        for extent in self.extents.range(from..to) {
            if extent.last() > last {
                let mut behind = *extent;
                behind.shorten((extent.last().0 - last.0) as u32);
                behind.first = last.next();
                pieces.push(behind);
            }
        }
        pieces.iter().for_each(|extent| shared.segments.retain(extent.sequence));
        let tail = self.extents.split_off(to);
        for gone in self.extents.split_off(from) {
            shared.segments.release(gone.sequence);
        }
        self.extents.extend(pieces);
        self.extents.extend(tail);
        let repairs = self.repairs.get_or_insert_default();
        repairs.mended_up_to = repairs.mended_up_to.max(last);
        repairs.gaps.remove(span);
        Ok(())
    }

    /// Stores the term of the entry at `first`.
    fn note_term(&mut self, term: Term, first: Index) {
        if self.term_at(first) == Some(term) {
            return;
        }
        let at = self.runs.partition_point(|run| run.first < first);
        if self.runs.get(at).is_some_and(|run| run.first == first) {
            self.runs.remove(at);
        }
        self.runs.insert(at, TermRun { term, first });
        if self.runs.get(at + 1).is_some_and(|run| run.term == term) {
            self.runs.remove(at + 1);
        }
    }

    /// Keeps a repaired entry in memory until its batch is durable.
    pub(crate) fn keep_mended(&mut self, entry: Entry, sequence: u64) {
        self.repairs.get_or_insert_default().mended.insert(entry.index, (sequence, entry));
    }

    /// Removes entries up to an index from the cache.
    pub(crate) fn forget_cached(&mut self, last: Index, cache: &mut Cache) {
        while self.cached().front().is_some_and(|entry| entry.index <= last) {
            self.drop_cached(VecDeque::pop_front, cache);
        }
    }

    /// Frees memory that is not needed while nothing is written. Entries that are durable can be read again.
    pub(crate) fn relax(&mut self, cache: &mut Cache) {
        self.forget_cached(self.durable, cache);
        self.cached.take_if(|cached| cached.0.is_empty());
        // Copies, because allocators keep a block that shrinks by less than half.
        (self.runs, self.extents) = (self.runs.clone(), self.extents.clone());
        if let Some(repairs) = self.repairs.as_mut().filter(|repairs| repairs.mended.is_empty()) {
            repairs.mended = BTreeMap::new();
        }
    }

    fn drop_cached(&mut self, pop: fn(&mut VecDeque<Entry>) -> Option<Entry>, cache: &mut Cache) {
        if let Some(entry) = self.cached.as_mut().and_then(|cached| pop(&mut cached.0)) {
            cache.remove(&entry);
        }
    }

    fn drop_extent(&mut self, pop: fn(&mut VecDeque<Extent>) -> Option<Extent>, shared: &mut EntryStorage) {
        if let Some(extent) = pop(&mut self.extents) {
            shared.segments.release(extent.sequence);
        }
    }

    /// The first range of entries that the log should hold but does not. This happens only if segments are missing.
    pub(crate) fn missing(&self) -> Option<Gap> {
        let mut first = self.compacted.index.next();
        for extent in &self.extents {
            if extent.first != first {
                return Some(Gap { first, last: extent.first.previous() });
            }
            first = extent.last().next();
        }
        (first <= self.last).then_some(Gap { first, last: self.last })
    }
}
