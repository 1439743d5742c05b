//! Counts the keys of a range without reading all of them.
//!
//! The response to a range has the number of all its keys, even if a limit cuts it short. So the keys that exist at the
//! latest revision are counted in blocks. A *fence* is the key at which a block begins, and with it is stored how many
//! keys exist from there to the next fence. The size of a range is then the sum of whole blocks, and only the two parts
//! at its ends are counted key by key. Fences take little memory: a block has about a hundred keys. They are written
//! with each checkpoint, so that a restart does not have to count. Where they are depends on the history of this
//! member, and never shows in a response.

mod clearing;
mod cut;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use self::clearing::RETAINED_EVERY;
use self::cut::Cut;
use crate::error::KvError;
use crate::read::key_scan::{self, KeyScan};
use crate::read::row_scan::RowScan;
use crate::read::view::View;
use crate::request::{KeyRange, Span, span};
use crate::rows::key;
use crate::table::Table;

/// A block with more keys is split. In tests blocks are small, so that every case occurs.
const LIVE_MAX: u32 = if cfg!(test) { 8 } else { 128 };
/// A block with fewer keys is joined to the one before it, if both together are small enough.
const LIVE_MIN: u32 = if cfg!(test) { 3 } else { LIVE_MAX / 5 };

/// The blocks.
#[derive(Debug, Default)]
pub(crate) struct Fences {
    /// By fence. The first fence is empty, so every key is in a block. A stand-in shares them until they change.
    blocks: Arc<BTreeMap<Box<[u8]>, Block>>,
    /// Fences whose row is out of date, each once.
    dirty: Vec<Box<[u8]>>,
    /// Fences that were removed since the last checkpoint.
    removed: Vec<Box<[u8]>>,
    /// Blocks that have too many keys.
    oversize: Vec<Oversize>,
    /// Fences of `blocks` that stay even if their block is empty, each with the revision that has emptied the block.
    retained: BTreeMap<Box<[u8]>, i64>,
}

/// A block that has too many keys.
#[derive(Debug)]
struct Oversize {
    fence: Box<[u8]>,
    /// The key that was created last.
    key: Box<[u8]>,
}

#[derive(Clone, Debug, Default)]
struct Block {
    live: u32,
    /// About how many deleted keys a scan of the block has to pass. This is not saved.
    deleted: u16,
    dirty: bool,
}

/// A range, described in blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Outline {
    /// The first fence in the range.
    pub first: Box<[u8]>,
    /// The last fence in the range; none if whole blocks reach to the end of all keys.
    pub last: Option<Box<[u8]>>,
    /// The number of keys between the two.
    pub whole: i64,
}

impl Outline {
    /// The number of keys from one prefix up to another one, of which this is the outline. `at` is the latest revision.
    pub(crate) fn count(&self, view: &View, from: &[u8], to: Option<Vec<u8>>, at: i64) -> Result<i64, KvError> {
        let fence = key::prefix(&self.first);
        let head = if from < &fence[..] { key_scan::count(view, from, Some(fence), at)? } else { 0 };
        let tail = match &self.last {
            Some(last) => key_scan::count(view, &key::prefix(last), to, at)?,
            None => 0,
        };
        Ok(head + self.whole + tail)
    }
}

/// Decodes a row of the table `fences`: the number of keys in the block.
pub(crate) fn decode_live(row: &[u8]) -> Result<u32, KvError> {
    let row = row.try_into().map_err(|_| KvError::Damaged { table: Table::Fences, what: "malformed key count" })?;
    Ok(u32::from_be_bytes(row))
}

impl Fences {
    /// Loads the fences of the last checkpoint.
    pub(crate) fn load(view: &View) -> Result<Fences, KvError> {
        let mut blocks = BTreeMap::from([(Box::<[u8]>::default(), Block::default())]);
        for row in RowScan::all(view, Table::Fences) {
            let (fence, row) = row?;
            blocks.insert(fence, Block { live: decode_live(&row)?, deleted: 0, dirty: false });
        }
        // The file does not say when a block was emptied, so this assumes the latest possible revision.
        let empty = blocks.iter().filter(|(fence, block)| block.live == 0 && !fence.is_empty());
        let retained = empty.map(|(fence, _)| (fence.clone(), view.base.mark().revision)).collect();
        Ok(Fences { blocks: Arc::new(blocks), retained, ..Fences::default() })
    }

    /// A copy of the blocks that is used only to count keys.
    pub(crate) fn for_readers(&self) -> Fences {
        Fences { blocks: Arc::clone(&self.blocks), ..Fences::default() }
    }

    /// Counts a new key.
    pub(crate) fn created(&mut self, key: &[u8]) {
        let live = self.change(key, |live| live + 1).live;
        if live == LIVE_MAX + 1 {
            let fence = self.fence_of(key);
            self.oversize.push(Oversize { fence, key: key.into() });
        }
    }

    /// Counts a key that was deleted in this revision.
    pub(crate) fn deleted(&mut self, key: &[u8], revision: i64) {
        let block = self.change(key, |live| live.checked_sub(1).expect("a live key is counted in its block"));
        block.deleted = block.deleted.saturating_add(1);
        if block.live < LIVE_MIN {
            self.join(key, revision);
        }
    }

    /// Splits the blocks that have too many keys. `at` is the latest revision.
    pub(crate) fn split_oversize(&mut self, view: &View, at: i64) -> Result<(), KvError> {
        while let Some(Oversize { fence, key }) = self.oversize.pop() {
            self.split(view, at, fence, &key)?;
        }
        Ok(())
    }

    /// Describes a range in blocks. None if there is no fence in it, because the range is then within one block.
    pub(crate) fn outline(&self, range: &KeyRange) -> Option<Outline> {
        let (start, end) = match span(range) {
            Span::Many(start, end) if end.is_none_or(|end| end > start) => (start, end),
            Span::One(_) | Span::Many(..) => return None,
        };
        let to = end.map_or(Bound::Unbounded, Bound::Included);
        let mut within = self.blocks.range::<[u8], _>((Bound::Included(start), to));
        let (first, _) = within.clone().next()?;
        let last = match end {
            Some(_) => within.next_back().map(|(fence, _)| fence.clone()),
            None => None,
        };
        let before_last = last.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let from = match &last {
            Some(last) if last == first => {
                return Some(Outline { first: first.clone(), last: Some(last.clone()), whole: 0 });
            }
            Some(_) | None => Bound::Included(&first[..]),
        };
        let whole = self.blocks.range::<[u8], _>((from, before_last)).map(|(_, block)| i64::from(block.live)).sum();
        Some(Outline { first: first.clone(), last, whole })
    }

    /// Takes what changed since the last checkpoint, so that it can be written: fences with their counts, or none for
    /// removed ones. If a fence is there twice, the later one counts.
    pub(crate) fn take_changes(&mut self) -> Vec<(Box<[u8]>, Option<u32>)> {
        let mut changes: Vec<_> = self.removed.drain(..).map(|fence| (fence, None)).collect();
        for fence in self.dirty.drain(..) {
            if let Some(block) = Arc::make_mut(&mut self.blocks).get_mut(&fence) {
                block.dirty = false;
                changes.push((fence, Some(block.live)));
            }
        }
        changes
    }

    fn change(&mut self, key: &[u8], change: impl FnOnce(u32) -> u32) -> &mut Block {
        let (fence, block) = Arc::make_mut(&mut self.blocks)
            .range_mut::<[u8], _>((Bound::Unbounded, Bound::Included(key)))
            .next_back()
            .expect("the first fence is before every key");
        block.live = change(block.live);
        if !block.dirty {
            block.dirty = true;
            self.dirty.push(fence.clone());
        }
        block
    }

    fn fence_of(&self, key: &[u8]) -> Box<[u8]> {
        let mut before = self.blocks.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        before.next_back().map(|(fence, _)| fence.clone()).unwrap_or_default()
    }

    /// Joins the block of a key to the one before it, unless the result would have many deleted keys.
    fn join(&mut self, key: &[u8], revision: i64) {
        let mut before = self.blocks.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).rev();
        let (Some((fence, block)), Some((previous_fence, previous))) = (before.next(), before.next()) else { return };
        // The deleted keys end up behind one of these fences, so it has to outlast them.
        for fence in [fence, previous_fence] {
            if let Some(retained_for) = self.retained.get_mut(fence) {
                *retained_for = revision;
            }
        }
        if block.live + previous.live > LIVE_MAX / 2 || self.retained.contains_key(fence) {
            return;
        }
        let deleted = block.deleted.saturating_add(previous.deleted);
        if u32::from(deleted) > RETAINED_EVERY {
            self.retained.insert(fence.clone(), revision);
            return;
        }
        let (fence, live) = (fence.clone(), block.live);
        Arc::make_mut(&mut self.blocks).remove(&fence);
        // The fence, taken as a key, is now in the previous block.
        self.change(&fence, |previous| previous + live).deleted = deleted;
        self.removed.push(fence);
    }

    /// Splits a block. `key` was created last.
    fn split(&mut self, view: &View, at: i64, fence: Box<[u8]>, key: &[u8]) -> Result<(), KvError> {
        let Some(block) = self.blocks.get(&fence).filter(|block| block.live > LIVE_MAX) else {
            return Ok(()); // it was joined or has shrunk since
        };
        let live = block.live;
        let next = self.blocks.range::<[u8], _>((Bound::Excluded(&fence[..]), Bound::Unbounded)).next();
        let to = next.map(|(next, _)| key::prefix(next));
        let from = if fence.is_empty() { Vec::new() } else { key::prefix(&fence) };
        let scan = KeyScan::new(view, &from, to, at, live as usize, false).with_deleted();
        let Cut { fence: new, kept, is_retained } = Cut::find(scan, live, key)?;
        if is_retained {
            self.retained.insert(new.clone().into(), at);
        }
        self.change(&fence, |_| kept);
        // After a large transaction, both halves can still be too large, and no later key would make them split.
        if live - kept > LIVE_MAX {
            self.oversize.push(Oversize { fence: new.clone().into(), key: Box::default() });
        }
        if kept > LIVE_MAX {
            self.oversize.push(Oversize { fence, key: Box::default() });
        }
        self.dirty.push(new.clone().into());
        Arc::make_mut(&mut self.blocks).insert(new.into(), Block { live: live - kept, deleted: 0, dirty: true });
        Ok(())
    }
}
