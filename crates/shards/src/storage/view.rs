//! All rows of a store at one moment: the active table in memory, the one that is being saved, and the file.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_txn::Fault;

use crate::storage::file::{FileRows, Snapshot};
use crate::storage::layout::Piece;
use crate::storage::memtable::{Memtable, Sequence};

/// A scan takes rows from memory in portions. They begin small, because many scans need only one row.
const PORTION_MIN: usize = 2;
const PORTION_MAX: usize = 128;

/// All rows of a store at one moment.
#[derive(Clone)]
pub struct View {
    active: Arc<Memtable>,
    sequence: Sequence,
    frozen: Option<Arc<Memtable>>,
    file: Arc<Snapshot>,
}

impl View {
    pub(super) fn new(file: Snapshot) -> View {
        View { active: Arc::default(), sequence: 0, frozen: None, file: Arc::new(file) }
    }

    /// Changes a row of the storage's own view, and returns the bytes of the active table.
    pub(super) fn set(&mut self, key: Vec<u8>, value: Option<Bytes>) -> u64 {
        self.sequence += 1;
        self.active.set(key.into(), (self.sequence, value), Arc::strong_count(&self.active) > 1)
    }

    /// Begins a new active table, and returns the former one. `None` if the one before that is not saved.
    pub(super) fn freeze(&mut self) -> Option<Arc<Memtable>> {
        self.frozen.is_none().then(|| Arc::clone(self.frozen.insert(std::mem::take(&mut self.active))))
    }

    pub(super) fn use_file(&mut self, file: Snapshot, has_frozen: bool) {
        self.file = Arc::new(file);
        self.frozen.take_if(|_| has_frozen);
    }

    /// One row.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        let in_memory = self.tables().find_map(|table| table.get(key, self.sequence));
        in_memory.map_or_else(|| self.file.get(key), Ok)
    }

    /// The tables in memory, the newest first.
    fn tables(&self) -> impl Iterator<Item = &Memtable> {
        [Some(&*self.active), self.frozen.as_deref()].into_iter().flatten()
    }

    /// The rows of a piece, in ascending or descending order.
    pub fn scan(&self, piece: Piece, reverse: bool) -> Scan<'_> {
        let cursor = |table| Cursor { table, rest: Some(piece.clone()), rows: Vec::new(), portion: PORTION_MIN };
        let cursors = self.tables().map(cursor).collect();
        Scan { sequence: self.sequence, reverse, cursors, file: self.file.scan(&piece, reverse), from_file: None }
    }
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
    file: FileRows<'v>,
    from_file: Option<(Bytes, Bytes)>,
}

impl Iterator for Scan<'_> {
    type Item = Result<(Bytes, Bytes), Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if self.from_file.is_none() {
                match self.file.next().transpose() {
                    Ok(row) => self.from_file = row,
                    Err(fault) => return Some(Err(fault)),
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
