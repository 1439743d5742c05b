//! Heads that are not in the table `keys` yet.
//!
//! In a large store, nearly every head that changes between two checkpoints is in a page of its own, and the whole page
//! would be written for one head. So checkpoints first gather the heads in a small table, where they share pages. Each
//! checkpoint then moves some of them, in the order of keys, to `keys`: by then several belong to the same page.
//! Readers look into the small table first.

use std::iter::Peekable;

use redb::{
    AccessGuard, Range, ReadOnlyTable, ReadTransaction, ReadableTable, ReadableTableMetadata, TableDefinition,
    TableError,
};

use crate::error::{KvError, storage};
use crate::file::base::File;
use crate::file::pace::Pace;
use crate::file::transaction::{RowTable, Transaction};
use crate::table::Table;

/// A table as it is read.
pub(crate) type ReadTable = ReadOnlyTable<&'static [u8], &'static [u8]>;

/// Some of its rows, in order.
pub(crate) type ReadRange = Rows<'static>;

/// Some rows of a table that is being read or changed.
type Rows<'t> = Range<'t, &'static [u8], &'static [u8]>;

/// The small table. It exists only while it has rows.
const PENDING: TableDefinition<'static, &'static [u8], &'static [u8]> = TableDefinition::new("pending_keys");

/// With fewer keys, heads are written to `keys` directly.
const KEYS_MIN: u64 = if cfg!(test) { 25 } else { 1_500_000 };
/// About how many heads a page of `keys` has.
const PAGE_HEADS: u64 = if cfg!(test) { 4 } else { 64 };
/// Heads that are gathered for each page of `keys`, on average.
const GATHERED: u64 = 4;
/// The most heads that are gathered: the small table should fit into the cache.
const PENDING_MAX: u64 = if cfg!(test) { 40 } else { 400_000 };
/// Pages of `keys` that are changed in one part of a checkpoint.
const PART_PAGES: u64 = if cfg!(test) { 3 } else { 3_000 };

/// What a checkpoint does with heads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    /// True if it writes them to the small table. That gains nothing if the store is small, or if so many heads change
    /// that they share pages anyway.
    pub gathers: bool,
    /// How many heads may stay in the small table.
    pub limit: u64,
}

impl Plan {
    /// For a checkpoint that changes `changed` heads.
    pub(crate) fn new(keys: u64, changed: u64) -> Plan {
        let pages = if keys < KEYS_MIN { 0 } else { keys / PAGE_HEADS };
        Plan { gathers: changed < 2 * pages, limit: PENDING_MAX.min(GATHERED * pages) }
    }
}

/// Opens the small table for reading, if it exists.
pub(crate) fn open(transaction: &ReadTransaction) -> Result<Option<ReadTable>, KvError> {
    match transaction.open_table(PENDING) {
        Ok(table) => Ok(Some(table)),
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        Err(error) => Err(storage("opening tables of")(error)),
    }
}

/// Opens the small table for writing, and creates it if necessary.
pub(crate) fn open_mut(transaction: &Transaction) -> Result<RowTable<'_>, KvError> {
    transaction.table_as(PENDING, Table::Keys)
}

/// The end of a checkpoint's work on heads: those that have waited longest go to `keys`, until no more than `limit` are
/// left.
pub(crate) struct Settling {
    limit: u64,
    left: u64,
}

impl Settling {
    pub(crate) fn begin(transaction: &Transaction, limit: u64, pace: &mut Pace<'_>) -> Result<Settling, KvError> {
        let left = open_mut(transaction)?.len().map_err(storage("reading"))?;
        pace.expect(left.saturating_sub(limit) as usize);
        Ok(Settling { limit, left })
    }

    /// Whether heads are left in the small table.
    pub(crate) fn has_rows(&self) -> bool {
        self.left > 0
    }

    /// Writes a part. Returns true if that was the last one.
    pub(crate) fn write(
        &mut self,
        file: &File,
        transaction: &Transaction,
        pace: &mut Pace<'_>,
    ) -> Result<bool, KvError> {
        let surplus = self.left.saturating_sub(self.limit);
        if surplus > 0 {
            // A head only moves from one table to the other.
            let mut pending = open_mut(transaction)?.unnoted();
            let mut keys = transaction.table(Table::Keys)?.unnoted();
            let pages = keys.len().map_err(storage("reading"))? / PAGE_HEADS + 1;
            // Heads that waited for a whole round are twice as dense as others.
            let portion = surplus.min(PART_PAGES * (2 * self.left / pages).clamp(1, PAGE_HEADS));
            move_some(&mut file.settled(), &mut pending, &mut keys, portion as usize, pace)?;
            self.left = pending.len().map_err(storage("reading"))?;
        }
        if self.left == 0 {
            transaction.delete_empty_table(PENDING)?;
        }
        Ok(self.left <= self.limit)
    }
}

/// Moves the next heads in the order of keys, beginning `from` a prefix. After the last one it begins with the first
/// again, so that each waits for about as long.
fn move_some(
    from: &mut Vec<u8>,
    pending: &mut RowTable<'_>,
    keys: &mut RowTable<'_>,
    portion: usize,
    pace: &mut Pace<'_>,
) -> Result<(), KvError> {
    let mut rows = Vec::with_capacity(portion);
    for row in pending.range::<&[u8]>(&from[..]..).map_err(storage("reading"))?.take(portion) {
        let (prefix, head) = row.map_err(storage("reading"))?;
        rows.push((prefix.value().to_vec(), head.value().to_vec()));
    }
    let Some((last, _)) = rows.last() else {
        from.clear();
        return Ok(());
    };
    for (prefix, head) in &rows {
        keys.insert(&prefix[..], &head[..]).map_err(storage("writing to"))?;
        pace.step(1);
    }
    let next = [last, &[0][..]].concat();
    pending.remove_range(&rows[0].0, &next, |_, _| true)?;
    *from = next;
    Ok(())
}

/// The rows of two tables in the order of keys. Where both have a key, the newer table's row counts.
pub(crate) struct Merged<'t> {
    rows: Peekable<Rows<'t>>,
    newer: Option<Peekable<Rows<'t>>>,
}

impl<'t> Merged<'t> {
    pub(crate) fn new(rows: Rows<'t>, newer: Option<Rows<'t>>) -> Merged<'t> {
        Merged { rows: rows.peekable(), newer: newer.map(Iterator::peekable) }
    }
}

impl<'t> Iterator for Merged<'t> {
    type Item = Result<(AccessGuard<'t, &'static [u8]>, AccessGuard<'t, &'static [u8]>), redb::StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        let Some(newer) = &mut self.newer else { return self.rows.next() };
        let (Some(Ok((row, _))), Some(Ok((newer_row, _)))) = (self.rows.peek(), newer.peek()) else {
            // One has ended, or failed.
            return match (self.rows.peek(), newer.peek()) {
                (Some(Err(_)), _) | (Some(_), None) => self.rows.next(),
                _ => newer.next(),
            };
        };
        match newer_row.value().cmp(row.value()) {
            std::cmp::Ordering::Less => newer.next(),
            std::cmp::Ordering::Equal => {
                self.rows.next();
                newer.next()
            }
            std::cmp::Ordering::Greater => self.rows.next(),
        }
    }
}
