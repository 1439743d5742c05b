//! All rows of a store at one moment: the active table in memory, the one that is being saved, and the tree on the disk.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_lsm::{Damage, Version};
use kontiki_txn::Fault;

use crate::storage::layout::Piece;
use crate::storage::memtable::{Memtable, Sequence};

/// A scan takes rows from memory in portions. They begin small, because many scans need only one row.
const PORTION_MIN: usize = 2;
const PORTION_MAX: usize = 128;
const SPENT_BATCH: usize = if cfg!(debug_assertions) { 2 } else { 16 };

/// All rows of a store at one moment.
#[derive(Clone)]
pub struct View {
    active: Arc<Memtable>,
    sequence: Sequence,
    /// Shared by the views that were taken between two batches of [`Spent`].
    period: Arc<()>,
    frozen: Option<Arc<Memtable>>,
    pub(super) saved: Arc<Version>,
}

/// Deletions in the active table that hide nothing below it. They stay while a view may need the rows before them.
#[derive(Default)]
pub(super) struct Spent {
    /// The oldest first, each with the period in which it was made.
    batches: VecDeque<(Arc<()>, Batch)>,
    open: Batch,
}

type Batch = Vec<(Bytes, Sequence)>;

impl View {
    pub(super) fn new(saved: Arc<Version>) -> View {
        View { active: Arc::default(), sequence: 0, period: Arc::default(), frozen: None, saved }
    }

    /// Changes a row of the storage's own view, and returns the bytes of the active table.
    pub(super) fn set(&mut self, key: Bytes, value: Option<Bytes>) -> u64 {
        self.sequence += 1;
        self.active.set(key, (self.sequence, value), Arc::strong_count(&self.active) > 1)
    }

    /// Like [`View::set`] for a deletion. If the row was only in the active table, the deletion leaves that, too.
    pub(super) fn erase(&mut self, key: Bytes, spent: &mut Spent) -> u64 {
        let below = self.frozen.as_ref().and_then(|frozen| frozen.get(&key, self.sequence));
        let is_below = below.map_or_else(|| !matches!(self.saved.get(&key), Ok(None)), |row| row.is_some());
        let mut bytes = self.set(key.clone(), None);
        if !is_below {
            spent.open.push((key, self.sequence));
        }
        if spent.open.len() >= SPENT_BATCH {
            spent.batches.push_back((std::mem::take(&mut self.period), std::mem::take(&mut spent.open)));
        }
        // Views of later periods see these deletions, so for them a missing row is the same.
        while spent.batches.front().is_some_and(|(period, _)| Arc::strong_count(period) == 1) {
            bytes = self.active.forget(spent.batches.pop_front().map(|(_, batch)| batch).unwrap_or_default());
        }
        bytes
    }

    /// Begins a new active table, and returns one with all changes that are not saved.
    pub(super) fn freeze(&mut self) -> Arc<Memtable> {
        let active = std::mem::take(&mut self.active);
        // The last checkpoint has found no space. Together with the deletions since then, it may need less.
        if let Some(frozen) = &self.frozen {
            frozen.absorb(&active);
        }
        Arc::clone(self.frozen.get_or_insert(active))
    }

    pub(super) fn use_saved(&mut self, saved: Arc<Version>, has_frozen: bool) {
        self.saved = saved;
        self.frozen.take_if(|_| has_frozen);
    }

    /// The blocks that are known to be damaged.
    pub fn damage(&self) -> Vec<Damage> {
        self.saved.damage()
    }

    /// One row.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        let in_memory = self.tables().find_map(|table| table.get(key, self.sequence));
        in_memory.map_or_else(|| self.saved.get(key).map_err(fault), Ok)
    }

    /// The tables in memory, the newest first.
    fn tables(&self) -> impl Iterator<Item = &Memtable> {
        [Some(&*self.active), self.frozen.as_deref()].into_iter().flatten()
    }

    /// The rows of a piece, in ascending or descending order.
    pub fn scan(&self, piece: Piece, reverse: bool) -> Scan<'_> {
        self.read(piece, reverse, true)
    }

    pub(super) fn read(&self, piece: Piece, reverse: bool, fills_cache: bool) -> Scan<'_> {
        let cursor = |table| Cursor { table, rest: Some(piece.clone()), rows: Vec::new(), portion: PORTION_MIN };
        let cursors = self.tables().map(cursor).collect();
        Scan {
            sequence: self.sequence,
            reverse,
            cursors,
            file: self.saved.scan(piece, reverse, fills_cache),
            from_file: None,
        }
    }
}

pub(super) fn fault(error: kontiki_lsm::Error) -> Fault {
    Fault(error.to_string())
}

/// The position of a scan in a table in memory.
struct Cursor<'v> {
    table: &'v Memtable,
    /// What has not been read. `None` at the end.
    rest: Option<Piece>,
    /// What has been read, the next row last.
    rows: Vec<(Bytes, Option<Bytes>)>,
    portion: usize,
}

impl Cursor<'_> {
    fn fill(&mut self, sequence: Sequence, reverse: bool) {
        let Some(mut rest) = self.rest.take_if(|_| self.rows.is_empty()) else { return };
        self.rows = self.table.some(&rest.start, &rest.end, reverse, sequence, self.portion);
        if let Some((last, _)) = self.rows.get(self.portion - 1) {
            if reverse {
                rest.end = last.to_vec();
            } else {
                rest.start = [last, &[0][..]].concat();
            }
            self.rest = Some(rest);
        }
        self.rows.reverse();
        self.portion = (self.portion * 4).min(PORTION_MAX);
    }
}

/// Merges the layers. Of equal keys, the newest layer counts.
pub struct Scan<'v> {
    sequence: Sequence,
    reverse: bool,
    cursors: Vec<Cursor<'v>>,
    file: kontiki_lsm::Scan<'v>,
    from_file: Option<(Bytes, Bytes)>,
}

impl Iterator for Scan<'_> {
    type Item = Result<(Bytes, Bytes), Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if self.from_file.is_none() {
                match self.file.next().transpose() {
                    Ok(row) => self.from_file = row,
                    Err(error) => return Some(Err(fault(error))),
                }
            }
            self.cursors.iter_mut().for_each(|cursor| cursor.fill(self.sequence, self.reverse));
            let keys = self.cursors.iter().filter_map(|cursor| cursor.rows.last()).map(|(key, _)| key);
            let Some(key) = (if self.reverse { keys.max() } else { keys.min() }) else {
                return self.from_file.take().map(Ok);
            };
            let is_first = |(other, _): &mut (Bytes, Bytes)| if self.reverse { *other > *key } else { *other < *key };
            if let Some(row) = self.from_file.take_if(is_first) {
                return Some(Ok(row));
            }
            let key = key.clone();
            self.from_file.take_if(|(other, _)| *other == key);
            let mut newest = None;
            for cursor in self.cursors.iter_mut().rev() {
                if let Some((_, content)) = cursor.rows.pop_if(|(other, _)| *other == key) {
                    newest = content;
                }
            }
            if let Some(value) = newest {
                return Some(Ok((key, value)));
            }
        }
    }
}
