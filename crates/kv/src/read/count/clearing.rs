//! The blocks of a range that a range tombstone has deleted.
//!
//! The heads of deleted keys stay in the state file until a compaction. If their range became a single block, every
//! command that splits or counts that block would read millions of them. So some of the fences are *retained*, as empty
//! blocks, until those heads are gone. Keys that are deleted one by one leave such fences too.

use std::ops::Bound;
use std::sync::Arc;

use super::{Block, Fences, LIVE_MAX, Outline};
use crate::error::KvError;
use crate::read::key_scan;
use crate::read::view::View;
use crate::request::{KeyRange, Span, span};
use crate::rows::key;

/// About how many deleted keys are between two retained fences.
pub(super) const RETAINED_EVERY: u32 = if cfg!(test) { 10 } else { 4_096 };

/// The keys of a range, by the blocks that count them.
#[derive(Debug)]
pub(crate) struct Census {
    outline: Option<Outline>,
    /// Keys before the first fence of the range, or all keys if the range has no fence.
    head: u32,
    /// Keys from the last fence on.
    tail: u32,
}

impl Census {
    pub(crate) fn keys(&self) -> i64 {
        i64::from(self.head) + self.outline.as_ref().map_or(0, |outline| outline.whole) + i64::from(self.tail)
    }
}

/// The prefixes from one on, up to but without another one.
#[derive(Debug)]
pub(crate) struct Prefixes {
    pub from: Vec<u8>,
    pub to: Option<Vec<u8>>,
}

impl Fences {
    /// Counts the keys of a range. None if there are fewer than `keys_min`. `at` is the latest revision.
    pub(crate) fn census(
        &self,
        view: &View,
        range: &KeyRange,
        at: i64,
        keys_min: u32,
    ) -> Result<Option<Census>, KvError> {
        let Span::Many(start, end) = span(range) else { return Ok(None) };
        let outline = self.outline(range);
        if outline.as_ref().map_or(0, |outline| outline.whole) + 2 * i64::from(LIVE_MAX) < i64::from(keys_min) {
            return Ok(None); // the two blocks at the ends need not be read
        }
        let count_in_block = |from: &[u8], to: Option<&[u8]>| {
            key_scan::count(view, &key::prefix(from), to.map(key::prefix), at).map(|count| count as u32)
        };
        let head = count_in_block(start, outline.as_ref().map_or(end, |outline| Some(&outline.first[..])))?;
        let tail = match outline.as_ref().and_then(|outline| outline.last.as_deref()) {
            Some(last) => count_in_block(last, end)?,
            None => 0,
        };
        Ok(Some(Census { outline, head, tail }).filter(|census| census.keys() >= i64::from(keys_min)))
    }

    /// Counts the deletion, in a revision, of all keys of the range that begins with `start`.
    pub(crate) fn clear(&mut self, start: &[u8], census: Census, revision: i64) {
        let without = |keys: u32| move |live: u32| live.checked_sub(keys).expect("a live key is counted in its block");
        self.change(start, without(census.head));
        let Some(Outline { first, last, .. }) = census.outline else { return };
        if let Some(last) = &last {
            self.change(last, without(census.tail));
        }

        // Cutting the map apart is several times faster than removing its entries one by one.
        let blocks = Arc::make_mut(&mut self.blocks);
        let mut cleared = blocks.split_off(&first);
        let mut after = last.map(|last| cleared.split_off(&last)).unwrap_or_default();
        // Writes wait for this loop, so it avoids a search for each of tens of thousands of fences.
        let earlier = self.retained.keys().filter(|fence| cleared.contains_key(*fence));
        let mut earlier = earlier.cloned().collect::<Vec<_>>().into_iter().peekable();
        self.removed.reserve(cleared.len());
        let mut since_retained = RETAINED_EVERY; // the first fence stays, because it may be the empty one
        for (fence, block) in cleared {
            let was_retained = earlier.next_if_eq(&fence).is_some();
            if was_retained || since_retained >= RETAINED_EVERY {
                since_retained = 0;
                if !block.dirty {
                    self.dirty.push(fence.clone());
                }
                let retained_for = self.retained.entry(fence.clone()).or_insert(revision);
                if block.live > 0 {
                    *retained_for = revision;
                }
                blocks.insert(fence, Block { live: 0, deleted: 0, dirty: true });
            } else {
                self.removed.push(fence);
            }
            since_retained = since_retained.saturating_add(block.live);
        }
        blocks.append(&mut after);
    }

    /// The parts of a range that can have keys, in order. This leaves out retained blocks that are still empty.
    pub(crate) fn occupied(&self, start: &[u8], end: Option<&[u8]>) -> Vec<Prefixes> {
        let within = |from| (from, end.map_or(Bound::Unbounded, Bound::Excluded));
        let mut parts = Vec::new();
        let mut from = start;
        for (fence, _) in self.retained.range::<[u8], _>(within(Bound::Included(start))) {
            if self.blocks[fence].live > 0 {
                continue;
            }
            if *from < **fence {
                parts.push(Prefixes { from: key::prefix(from), to: Some(key::prefix(fence)) });
            }
            match self.blocks.range::<[u8], _>(within(Bound::Excluded(&fence[..]))).next() {
                Some((next, _)) => from = next,
                None => return parts,
            }
        }
        parts.push(Prefixes { from: key::prefix(from), to: end.map(key::prefix) });
        parts
    }

    /// Stops retaining fences for deletions below the revision `swept`, which the state file no longer has.
    pub(crate) fn release(&mut self, swept: i64) {
        self.retained.retain(|fence, revision| {
            let is_needed = *revision >= swept;
            if !is_needed && !fence.is_empty() && self.blocks[fence].live == 0 {
                Arc::make_mut(&mut self.blocks).remove(fence);
                self.removed.push(fence.clone());
            }
            is_needed
        });
    }
}
