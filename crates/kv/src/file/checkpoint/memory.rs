//! Writes the tables in memory to the file.
//!
//! They are written in parts. The last part is the transaction of the checkpoint; those before it are committed, but
//! not durable yet. When redb commits, it reads every changed page to compute a checksum. Parts are so small that all
//! of these pages are still in its cache.

use std::ops::Bound;

use redb::{AccessGuard, Durability, ReadableTableMetadata, WriteTransaction};

use crate::error::{KvError, storage};
use crate::file::base::{File, RowCursor, RowTable, open_table};
use crate::file::heads::HeadTables;
use crate::file::in_log::InLog;
use crate::file::pace::Pace;
use crate::file::pending;
use crate::file::segments::SegmentChanges;
use crate::file::values::ValueWriter;
use crate::memory::memtable::{InFile, ListedVersion, Memtable};
use crate::rows::large_value::SMALL_BYTES_MAX;
use crate::rows::place::{ChangePosition, Links};
use crate::rows::record::Head;
use crate::rows::stored::StoredVersion;
use crate::rows::{change, key};
use crate::table::Table;

/// About how many bytes of redb's pages one part of a checkpoint changes. redb's cache holds twice as much.
const PART_BYTES: u64 = if cfg!(test) { 20_000 } else { 12 << 20 };
/// The size of a page of redb.
const PAGE_BYTES: u64 = 4_096;
/// In a store with at most this many keys, heads also have small values, so that ranges of the latest revision find
/// them there. Most pages of heads are written by each checkpoint anyway. In a larger store, a changed value would
/// mostly cause its neighbours' values to be written again.
const SMALL_STORE_KEYS: u64 = if cfg!(test) { 20 } else { 65_536 };

/// Writes the tables in memory.
pub(super) struct MemoryWriter<'m> {
    file: &'m File,
    memtable: &'m Memtable,
    pace: Pace<'m>,
    /// The links of each key's first version here, by the number of the key's chain.
    first: Vec<Links<ChangePosition>>,
    written: Written,
}

impl<'m> MemoryWriter<'m> {
    pub(super) fn new(file: &'m File, memtable: &'m Memtable, pace: Pace<'m>) -> MemoryWriter<'m> {
        let first = vec![Links::default(); memtable.keys()];
        MemoryWriter { file, memtable, pace, first, written: Written::default() }
    }

    /// Writes everything. Returns the transaction of the last part, and whether heads are pending after it.
    pub(super) fn write(
        &mut self,
        had_pending: bool,
        in_log: &InLog,
        segments: &mut SegmentChanges,
    ) -> Result<(WriteTransaction, bool), KvError> {
        let mut transaction = self.file.begin()?;
        let pending::Plan { gathers, limit } = plan(&transaction, self.memtable)?;
        let mut has_pending = had_pending || gathers;
        transaction = self.write_heads(transaction, has_pending, gathers)?;
        if has_pending {
            (transaction, has_pending) = self.move_heads(transaction, limit)?;
        }
        transaction = self.write_versions(transaction, in_log, segments)?;
        self.write_rows(&transaction)?;
        Ok((transaction, has_pending))
    }

    /// What was written.
    pub(super) fn finish(self) -> Written {
        self.written
    }

    fn write_heads(
        &mut self,
        mut transaction: WriteTransaction,
        has_pending: bool,
        gathers: bool,
    ) -> Result<WriteTransaction, KvError> {
        let mut newest = self.memtable.newest_of_each().peekable();
        while newest.peek().is_some() {
            let heads = HeadTables::open(&transaction, has_pending, gathers)?;
            self.write_some_heads(heads, gathers, &mut newest)?;
            transaction = commit_part(self.file, transaction)?;
        }
        Ok(transaction)
    }

    /// Writes one part of the heads.
    fn write_some_heads(
        &mut self,
        mut heads: HeadTables<'_>,
        gathers: bool,
        newest: &mut impl Iterator<Item = (u32, &'m [u8], &'m StoredVersion)>,
    ) -> Result<(), KvError> {
        let keys = heads.len()?.max(1);
        let is_small = !gathers && keys <= SMALL_STORE_KEYS;
        // Heads that are in the same page share the cost of writing it.
        let pages = keys / if is_small { 8 } else { 32 } + 1;
        let page_bytes = PAGE_BYTES * pages.min(self.first.len() as u64) / self.first.len() as u64 + 1;
        let (mut changed, mut head) = (0, Vec::new());
        while changed < PART_BYTES
            && let Some((chain, prefix, version)) = newest.next()
        {
            let (metadata, value) = version.parts()?.expect("values are moved on their way to the file");
            let in_file = match self.memtable.in_file(chain) {
                InFile::Known(tip, bytes) => Some((tip, bytes as usize)),
                InFile::Absent => None,
                InFile::Unknown => heads.find(prefix)?,
            };
            let (first, tip) = self.memtable.tip(chain, in_file.map(|(tip, _)| tip));
            self.first[chain as usize] = first;
            head.clear();
            Head::put(&mut head, tip, metadata, value, is_small && value.len() <= SMALL_BYTES_MAX);
            heads.insert(prefix, &head)?;
            let replaced = in_file.map(|(_, bytes)| prefix.len() + bytes);
            self.written.note(prefix.len() + head.len(), replaced.unwrap_or(0));
            changed += page_bytes + (prefix.len() + head.len()) as u64;
            self.pace.step(1);
        }
        Ok(())
    }

    /// Moves pending heads to `keys` until at most `limit` are left. Returns true if some are left.
    fn move_heads(
        &mut self,
        mut transaction: WriteTransaction,
        limit: u64,
    ) -> Result<(WriteTransaction, bool), KvError> {
        let mut settling = pending::Settling::begin(&transaction, limit, &mut self.pace)?;
        while !settling.write(self.file, &transaction, &mut self.pace)? {
            transaction = commit_part(self.file, transaction)?;
        }
        Ok((transaction, settling.has_rows()))
    }

    fn write_versions(
        &mut self,
        mut transaction: WriteTransaction,
        in_log: &InLog,
        segments: &mut SegmentChanges,
    ) -> Result<WriteTransaction, KvError> {
        let mut versions = self.memtable.versions().iter().peekable();
        while versions.peek().is_some() {
            self.write_some_versions(&transaction, &mut versions, in_log, segments)?;
            if versions.peek().is_some() {
                transaction = commit_part(self.file, transaction)?;
            }
        }
        Ok(transaction)
    }

    /// Writes one part of the versions, in the order of history.
    fn write_some_versions(
        &mut self,
        transaction: &WriteTransaction,
        versions: &mut impl Iterator<Item = &'m ListedVersion>,
        in_log: &InLog,
        segments: &mut SegmentChanges,
    ) -> Result<(), KvError> {
        let mut revisions = open_table(transaction, Table::Revisions)?;
        let mut large_values = open_table(transaction, Table::Values)?;
        let mut values = ValueWriter::new(&mut large_values, in_log, segments)?;
        let mut end = revisions.upper_bound_mut(Bound::<&[u8]>::Unbounded).map_err(storage("writing to"))?;
        let (mut appended, mut key, mut row) = (0, Vec::new(), Vec::new());
        while appended + values.written() < PART_BYTES
            && let Some(version) = versions.next()
        {
            key.clear();
            key::put_user_key(&mut key, self.memtable.prefix(version));
            row.clear();
            let (place, first) = (version.stored.place, self.first[version.chain as usize]);
            change::put_links(&mut row, place, self.memtable.links(version, first), &key);
            values.append_version(&version.stored, &mut row)?;
            self.written.append(&mut end, &key::revision(place.0, place.1), &row)?;
            appended += row.len() as u64;
            self.pace.step(1);
        }
        end.close().map_err(storage("writing to"))?;
        self.written.bytes += values.close()? as i64;
        Ok(())
    }

    /// Writes the rows of all tables without history.
    fn write_rows(&mut self, transaction: &WriteTransaction) -> Result<(), KvError> {
        for table in Table::ALL {
            let rows = self.memtable.rows(table);
            if rows.is_empty() {
                continue; // opening the table would write its root again
            }
            let mut target = open_table(transaction, table)?;
            for (key, row) in rows {
                self.written.replace(&mut target, key, row.as_deref())?;
            }
        }
        Ok(())
    }
}

/// Decides what this checkpoint does with heads.
fn plan(transaction: &WriteTransaction, memtable: &Memtable) -> Result<pending::Plan, KvError> {
    let keys = open_table(transaction, Table::Keys)?;
    Ok(pending::Plan::new(keys.len().map_err(storage("reading"))?, memtable.keys() as u64))
}

/// Commits a part of a checkpoint, which becomes durable with the last one, and begins the next part.
pub(super) fn commit_part(file: &File, mut part: WriteTransaction) -> Result<WriteTransaction, KvError> {
    part.set_durability(Durability::None).expect("no savepoint is made, and one process has the file");
    part.commit().map_err(storage("committing part of a checkpoint to"))?;
    file.begin()
}

/// What was written.
#[derive(Debug, Default)]
pub(super) struct Written {
    /// Rows written or removed.
    pub rows: usize,
    /// The bytes by which the rows in the file grew.
    pub bytes: i64,
}

impl Written {
    /// Writes the fences that changed.
    pub(super) fn fences(
        &mut self,
        transaction: &WriteTransaction,
        mut fences: Vec<(Box<[u8]>, Option<u32>)>,
    ) -> Result<(), KvError> {
        if fences.is_empty() {
            return Ok(());
        }
        let mut table = open_table(transaction, Table::Fences)?;
        fences.sort_unstable(); // in the order of the table; for a fence that was removed and added, the count is last
        for (fence, live) in fences {
            self.replace(&mut table, &fence, live.map(u32::to_be_bytes).as_ref().map(|row| &row[..]))?;
        }
        Ok(())
    }

    /// Writes a row, or removes it.
    fn replace(&mut self, table: &mut RowTable<'_>, key: &[u8], row: Option<&[u8]>) -> Result<(), KvError> {
        let replaced = match row {
            Some(row) => table.insert(key, row),
            None => table.remove(key),
        };
        let replaced = replaced.map_err(storage("writing to"))?;
        let bytes = |row: AccessGuard<'_, &'static [u8]>| key.len() + row.value().len();
        self.note(row.map_or(0, |row| key.len() + row.len()), replaced.map_or(0, bytes));
        Ok(())
    }

    /// Writes a new row after the last one.
    fn append(&mut self, cursor: &mut RowCursor<'_>, key: &[u8], row: &[u8]) -> Result<(), KvError> {
        cursor.insert_before(key, row).map_err(storage("writing to"))?;
        self.note(key.len() + row.len(), 0);
        Ok(())
    }

    /// Counts a row that was written or removed. `replaced` is the length of the row that was there before.
    fn note(&mut self, bytes: usize, replaced: usize) {
        self.rows += 1;
        self.bytes += bytes as i64 - replaced as i64;
    }
}
