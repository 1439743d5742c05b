//! All rows of a store at one moment: the active table in memory, the one that is being saved, and the tree on the disk.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_lsm::{Access, Damage, Error, Version};
use kontiki_txn::Fault;

use crate::storage::layout::Piece;
use crate::storage::memtable::Memtable;
use crate::storage::readers::{Pin, Sequence};

/// A scan takes rows from memory in portions. They begin small, because many scans need only one row.
const PORTION_MIN: usize = 2;
const PORTION_MAX: usize = 128;

/// The places where rows are. A new set replaces this one after each step of a checkpoint or a compaction.
#[derive(Clone)]
pub(super) struct Layers {
    pub active: Arc<Memtable>,
    pub frozen: Option<Arc<Memtable>>,
    pub saved: Arc<Version>,
}

impl Layers {
    /// False if a row is certainly in no layer below the active table.
    pub fn may_have_below(&self, key: &[u8]) -> bool {
        match self.frozen.as_ref().and_then(|frozen| frozen.get(key, Sequence::MAX)) {
            Some(content) => content.is_some(),
            None => !matches!(self.saved.get(key), Ok(None)),
        }
    }
}

/// The rows of a store at one moment.
#[derive(Clone)]
pub struct View {
    pub(super) layers: Arc<Layers>,
    pin: Pin,
    /// If false, a read that needs the disk fails with a fault for which [`would_block`] is true.
    pub may_block: bool,
}

impl View {
    pub(super) fn new(layers: Arc<Layers>, pin: Pin) -> View {
        View { layers, pin, may_block: true }
    }

    /// The blocks that are known to be damaged.
    pub fn damage(&self) -> Vec<Damage> {
        self.layers.saved.damage()
    }

    /// One row.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        let in_memory = self.tables().find_map(|table| table.get(key, self.pin.sequence));
        in_memory.map_or_else(|| self.layers.saved.get_with(key, self.access(true)).map_err(fault), Ok)
    }

    fn access(&self, fills_cache: bool) -> Access {
        match (self.may_block, fills_cache) {
            (false, _) => Access::MemoryOnly,
            (true, true) => Access::Cached,
            (true, false) => Access::Once,
        }
    }

    /// The tables in memory, the newest first.
    fn tables(&self) -> impl Iterator<Item = &Memtable> {
        [Some(&*self.layers.active), self.layers.frozen.as_deref()].into_iter().flatten()
    }

    /// The rows of a piece, in ascending or descending order.
    pub fn scan(&self, piece: Piece, reverse: bool) -> Scan<'_> {
        self.read(piece, reverse, true)
    }

    pub(super) fn read(&self, piece: Piece, reverse: bool, fills_cache: bool) -> Scan<'_> {
        let cursor = |table| Cursor { table, bound: None, rows: Vec::new(), portion: PORTION_MIN };
        let cursors = [cursor(Some(&*self.layers.active)), cursor(self.layers.frozen.as_deref())];
        Scan {
            sequence: self.pin.sequence,
            reverse,
            cursors,
            file: self.layers.saved.scan_with(piece, reverse, self.access(fills_cache)),
            from_file: None,
        }
    }
}

pub(super) fn fault(error: Error) -> Fault {
    Fault(error.to_string())
}

/// True if a read has failed only because its view may not block.
pub fn would_block(failure: &Fault) -> bool {
    // The rules of transactions pass on nothing but this text.
    *failure == fault(Error::WouldBlock)
}

/// The position of a scan in a table in memory.
struct Cursor<'v> {
    /// `None` if nothing is left to read.
    table: Option<&'v Memtable>,
    /// After the first portion: the start of the unread keys, or their end in a reverse scan.
    bound: Option<Vec<u8>>,
    /// What has been read, the next row last.
    rows: Vec<(Bytes, Option<Bytes>)>,
    portion: usize,
}

impl Cursor<'_> {
    fn fill(&mut self, piece: &Piece, sequence: Sequence, reverse: bool) {
        let Some(table) = self.table.filter(|_| self.rows.is_empty()) else { return };
        let start = self.bound.as_ref().filter(|_| !reverse).unwrap_or(&piece.start);
        let end = self.bound.as_ref().filter(|_| reverse).unwrap_or(&piece.end);
        self.rows = table.some(start, end, reverse, sequence, self.portion);
        match self.rows.get(self.portion - 1) {
            Some((last, _)) => self.bound = Some(if reverse { last.to_vec() } else { [last, &[0][..]].concat() }),
            None => self.table = None,
        }
        self.rows.reverse();
        self.portion = (self.portion * 4).min(PORTION_MAX);
    }
}

/// Merges the layers. Of equal keys, the newest layer counts.
pub struct Scan<'v> {
    sequence: Sequence,
    reverse: bool,
    /// The newer table first.
    cursors: [Cursor<'v>; 2],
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
            self.cursors.iter_mut().for_each(|cursor| cursor.fill(self.file.span(), self.sequence, self.reverse));
            let precedes = |one: &Bytes, other: &Bytes| if self.reverse { one > other } else { one < other };
            let heads =
                self.cursors.iter().enumerate().filter_map(|(place, cursor)| Some((place, &cursor.rows.last()?.0)));
            let Some((place, key)) =
                heads.reduce(|newer, older| if precedes(older.1, newer.1) { older } else { newer })
            else {
                return self.from_file.take().map(Ok);
            };
            if let Some(row) = self.from_file.take_if(|(other, _)| precedes(other, key)) {
                return Some(Ok(row));
            }
            let (key, newest) = self.cursors[place].rows.pop()?;
            self.from_file.take_if(|(other, _)| *other == key);
            for older in &mut self.cursors[place + 1..] {
                older.rows.pop_if(|(other, _)| *other == key);
            }
            if let Some(value) = newest {
                return Some(Ok((key, value)));
            }
        }
    }
}
