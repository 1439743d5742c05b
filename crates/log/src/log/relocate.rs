//! Removing batches with damage in both copies of header and directory. The log could not be opened again as long as
//! such a batch exists, even if its entries were repaired. So when nobody needs its entries any more, the other entries
//! in its segment and in earlier ones are written again, and these segments are removed.

use bytes::Bytes;
use kontiki_raft::{GroupId, Index};

use crate::error::{Damage, LogError};
use crate::gaps::Gap;
use crate::group::GroupLog;
use crate::group::extent::Extent;
use crate::log::Log;
use crate::types::Entry;

impl Log {
    /// Stages entries again from all segments up to the last one that has such a batch or is being erased, but only as many
    /// as one write should take. The write itself must go to a later segment.
    pub(crate) fn relocate_entries(&mut self) {
        let unknown = self.last_unknown().and_then(|last| Some(self.shared.segments.find(last)?.0.number()));
        let Some(number) = unknown.max(self.last_to_erase()) else { return };
        if self.shared.segments.current().is_some_and(|current| current.number() == number) {
            if self.is_full() {
                return; // the rest of this segment is needed for votes
            }
            if let Some(current) = self.shared.segments.current_mut() {
                current.closed = true;
            }
        }
        let behind = self.shared.segments.iter().find(|segment| segment.number() > number);
        let end = behind.map_or(self.settled + 1, |segment| segment.header.first_sequence);
        let moving = |log: &GroupLog| {
            let stands = |extent: &&Extent| extent.sequence < end;
            log.extents().iter().filter(stands).map(Extent::span).collect::<Vec<_>>()
        };
        let mut spans: Vec<(GroupId, Gap)> =
            self.groups.iter().flat_map(|(group, log)| moving(log).into_iter().map(|span| (*group, span))).collect();
        spans.sort_unstable_by_key(|(group, span)| (*group, span.first));
        let mut bytes_left = RELOCATED_BYTES;
        for (group, span) in spans {
            self.relocate(group, span, &mut bytes_left);
            if bytes_left == 0 {
                return;
            }
        }
    }

    /// The corrupt entries that [`Log::start_write`] has found while it moved entries to a new segment. They have become
    /// gaps, so [`Log::finish_scrub`] does not report them. Their segment stays until they are repaired or compacted.
    pub fn take_losses(&mut self) -> Vec<(GroupId, Gap)> {
        std::mem::take(&mut self.unreported_losses)
    }

    /// Writes the entries of a group in old segments again, so that it no longer keeps these. This is done only if the
    /// entries are few and have no payload: then nothing must be read. Most groups in which nothing happens have just the
    /// first entry of their leader. Returns false if the group still keeps old segments.
    pub fn renew(&mut self, group: GroupId) -> bool {
        let Some(current) = self.shared.segments.current().map(|current| current.header.first_sequence) else {
            return true;
        };
        let Some(log) = self.groups.get(&group) else { return true };
        let old: Vec<Extent> = log.extents().iter().filter(|extent| extent.sequence < current).copied().collect();
        let count: u64 = old.iter().map(|extent| u64::from(extent.count)).sum();
        if count > RENEWED_MAX || old.iter().any(|extent| extent.bytes > 0) || !log.gaps().list().is_empty() {
            return false;
        }
        let entry = |index| Some(Entry { index, term: log.term_at(index)?, payload: Bytes::new() });
        let entries: Vec<Entry> = old
            .iter()
            .flat_map(|extent| (extent.first.0..=extent.last().0).filter_map(|index| entry(Index(index))))
            .collect();
        if entries.is_empty() {
            return true;
        }
        if self.touch(group, None).is_none() {
            return false;
        }
        self.replace(group, entries);
        true
    }

    /// Stages some of a group's entries from the oldest segment again, so that the group eventually releases that
    /// segment. This is for a group that cannot write a checkpoint. Does nothing while the disk is full.
    pub fn move_forward(&mut self, group: GroupId) {
        let Some(second) = self.shared.segments.iter().nth(1) else { return };
        let Some(log) = self.groups.get(&group) else { return };
        if self.is_full() {
            return;
        }
        let oldest = log.extents().iter().filter(|extent| extent.sequence < second.header.first_sequence);
        let spans: Vec<Gap> = oldest.map(Extent::span).collect();
        let mut bytes_left = RELOCATED_BYTES;
        for span in spans {
            self.relocate(group, span, &mut bytes_left);
        }
    }

    /// The last such batch that can be removed: no entry depends on it or on an earlier one.
    fn last_unknown(&mut self) -> Option<u64> {
        self.unknown = self.unknown.split_off(&self.shared.segments.first_sequence());
        let groups = &self.groups;
        let needed = |sequence: &&u64| groups.values().any(|log| !log.spans_in(**sequence).is_empty());
        self.unknown.iter().take_while(|sequence| !needed(sequence)).last().copied()
    }

    fn relocate(&mut self, group: GroupId, span: Gap, bytes_left: &mut u64) {
        let mut next = span.first;
        while next <= span.last && *bytes_left > 0 {
            match self.entries(group, next, span.last, *bytes_left) {
                Ok(entries) if entries.is_empty() => return,
                Ok(entries) => {
                    next = entries[entries.len() - 1].index.next();
                    let bytes = entries.iter().map(Entry::size).sum();
                    *bytes_left = bytes_left.saturating_sub(bytes);
                    if self.touch(group, None).is_none() {
                        return;
                    }
                    self.replace(group, entries);
                }
                // An earlier row of the same batch is corrupt, and these entries cannot be read without it.
                Err(LogError::Lost { last, .. }) if last < next => return,
                // The entry and its segment remain until it is repaired.
                Err(LogError::Lost { first, last, damage, .. }) => {
                    if !matches!(damage, Damage::Known { .. }) {
                        self.unreported_losses.push((group, Gap { first, last }));
                    }
                    self.lose(group, first, last);
                    next = last.next();
                }
                Err(_) => return,
            }
        }
    }

    /// Stages entries again. They replace the same entries in older batches.
    pub(crate) fn replace(&mut self, group: GroupId, entries: Vec<Entry>) {
        let Some(log) = self.groups.get_mut(&group) else { return };
        let sequence = self.shared.segments.staged_sequence();
        for run in entries.chunk_by(|a, b| a.term == b.term && a.index.next() == b.index) {
            let span = Gap { first: run[0].index, last: run[run.len() - 1].index };
            let bytes: usize = run.iter().map(|entry| entry.payload.len()).sum();
            let bytes = u32::try_from(bytes).expect("a batch is smaller than 4 GiB");
            let replaced = log.replace(run[0].term, span, bytes, &mut self.shared);
            replaced.unwrap_or_else(|misfit| panic!("{group}: {misfit}"));
            // One entry at a time, so that rows do not become longer than usual.
            run.iter().for_each(|entry| self.staged.entries(group, std::slice::from_ref(entry), true));
        }
        // The cache holds no repaired entries, so it must begin after them.
        let last = entries.last().map_or(Index(0), |entry| entry.index);
        log.forget_cached(last, &mut self.shared.cache);
        for entry in entries {
            log.keep_mended(entry, sequence);
        }
    }
}

/// Limit for the entries of a group that are written again without a checkpoint.
const RENEWED_MAX: u64 = 16;
/// Bytes of entries to move with one write.
const RELOCATED_BYTES: u64 = 4 << 20;
