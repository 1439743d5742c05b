//! Writes the tables in memory to the file.
//!
//! They are written in parts. The last part is the transaction of the checkpoint; those before it are committed, but
//! not durable yet. When redb commits, it reads every changed page to compute a checksum. Parts are so small that all
//! of these pages are still in its cache.

use redb::{AccessGuard, ReadableTableMetadata};

use super::deletions::DeletionWriter;
use crate::error::{KvError, storage};
use crate::file::base::File;
use crate::file::heads::HeadTables;
use crate::file::in_log::InLog;
use crate::file::pace::Pace;
use crate::file::pending;
use crate::file::segments::SegmentChanges;
use crate::file::transaction::{RowCursor, RowTable, Transaction};
use crate::file::values::ValueWriter;
use crate::memory::memtable::{InFile, ListedVersion, Memtable};
use crate::memory::range_tombstone::RangeTombstone;
use crate::rows::digest::Digest;
use crate::rows::large_value::SMALL_BYTES_MAX;
use crate::rows::place::{ChangePosition, Links};
use crate::rows::record::Head;
use crate::rows::stored::StoredVersion;
use crate::rows::{change, key};
use crate::table::Table;

/// About how many bytes of redb's pages one part of a checkpoint changes. redb's cache holds twice as much.
const PART_BYTES: u64 = if cfg!(test) { 20_000 } else { 12 << 20 };
/// The size of a page of redb.
pub(super) const PAGE_BYTES: u64 = 4_096;
/// Of a layer with range tombstones, at most this many versions are copied and written at a time.
const EXCERPT_VERSIONS: usize = if cfg!(test) { 20 } else { 65_536 };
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
        MemoryWriter { file, memtable, pace, first: Vec::new(), written: Written::default() }
    }

    /// Writes everything. Returns the transaction of the last part, and whether heads are pending after it. If the
    /// layer has range tombstones, this advances `digest` from the previous checkpoint to the end of the layer.
    pub(super) fn write(
        &mut self,
        had_pending: bool,
        in_log: &InLog,
        segments: &mut SegmentChanges,
        digest: &mut u64,
    ) -> Result<(Transaction, bool), KvError> {
        let mut transaction = self.file.begin()?;
        let pending::Plan { gathers, limit } = plan(&transaction, self.memtable)?;
        let mut has_pending = had_pending || gathers;
        let is_staged = !self.memtable.range_tombstones().is_empty();
        if is_staged {
            end_part(transaction)?;
            *digest = self.write_in_stages(has_pending, gathers, in_log, segments, Digest::of(*digest))?.value();
            transaction = self.file.begin()?;
        } else {
            transaction = self.write_heads(self.memtable, transaction, has_pending, gathers)?;
        }
        if has_pending {
            (transaction, has_pending) = self.move_heads(transaction, limit)?;
        }
        if !is_staged {
            transaction = self.write_versions(self.memtable, transaction, in_log, segments)?;
        }
        self.write_rows(&transaction)?;
        Ok((transaction, has_pending))
    }

    /// What was written.
    pub(super) fn finish(self) -> Written {
        self.written
    }

    /// Writes the versions and the range tombstones in the order of history, as if a checkpoint had been made before and
    /// after each tombstone. Commits all of its parts. Returns the digest after the layer.
    fn write_in_stages(
        &mut self,
        has_pending: bool,
        gathers: bool,
        in_log: &InLog,
        segments: &mut SegmentChanges,
        digest_before: Digest,
    ) -> Result<Digest, KvError> {
        let memtable = self.memtable;
        let mut write_excerpts = |writer: &mut Self, versions: &[ListedVersion]| -> Result<(), KvError> {
            for some in versions.chunks(EXCERPT_VERSIONS) {
                let excerpt = memtable.excerpt(some);
                let transaction = writer.write_heads(&excerpt, writer.file.begin()?, has_pending, gathers)?;
                end_part(writer.write_versions(&excerpt, transaction, in_log, segments)?)?;
            }
            Ok(())
        };
        let mut rest = memtable.versions();
        let digest = memtable.digest_backlog.replay(digest_before, |digest, tombstone| {
            let (before, after) = rest.split_at(rest.partition_point(|version| version.stored.place < tombstone.first));
            rest = after;
            write_excerpts(self, before)?;
            self.write_deletions(tombstone, has_pending, digest)
        })?;
        write_excerpts(self, rest)?;
        Ok(digest)
    }

    fn write_deletions(
        &mut self,
        tombstone: &RangeTombstone,
        has_pending: bool,
        digest: &mut Digest,
    ) -> Result<(), KvError> {
        let mut deletions = DeletionWriter::new(tombstone, digest, &mut self.written);
        let mut transaction = self.file.begin()?;
        let mut changed = 0;
        while let Some(bytes) = deletions.write_portion(&transaction, has_pending, &mut self.pace)? {
            changed += bytes;
            if changed >= PART_BYTES {
                transaction = commit_part(self.file, transaction)?;
                changed = 0;
            }
        }
        end_part(transaction)
    }

    fn write_heads(
        &mut self,
        layer: &Memtable,
        mut transaction: Transaction,
        has_pending: bool,
        gathers: bool,
    ) -> Result<Transaction, KvError> {
        self.first = vec![Links::default(); layer.keys()];
        let mut newest = layer.newest_of_each().peekable();
        while newest.peek().is_some() {
            let heads = HeadTables::open(&transaction, has_pending, gathers)?;
            self.write_some_heads(layer, heads, gathers, &mut newest)?;
            transaction = commit_part(self.file, transaction)?;
        }
        Ok(transaction)
    }

    /// Writes one part of the heads.
    fn write_some_heads<'l>(
        &mut self,
        layer: &Memtable,
        mut heads: HeadTables<'_>,
        gathers: bool,
        newest: &mut impl Iterator<Item = (u32, &'l [u8], &'l StoredVersion)>,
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
            let in_file = match layer.in_file(chain) {
                InFile::Known(tip, bytes) => Some((tip, bytes as usize)),
                InFile::Absent => None,
                InFile::Unknown => heads.find(prefix)?,
            };
            let (first, tip) = layer.tip(chain, in_file.map(|(tip, _)| tip));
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
    fn move_heads(&mut self, mut transaction: Transaction, limit: u64) -> Result<(Transaction, bool), KvError> {
        let mut settling = pending::Settling::begin(&transaction, limit, &mut self.pace)?;
        while !settling.write(self.file, &transaction, &mut self.pace)? {
            transaction = commit_part(self.file, transaction)?;
        }
        Ok((transaction, settling.has_rows()))
    }

    fn write_versions(
        &mut self,
        layer: &Memtable,
        mut transaction: Transaction,
        in_log: &InLog,
        segments: &mut SegmentChanges,
    ) -> Result<Transaction, KvError> {
        let mut versions = layer.versions().iter().peekable();
        while versions.peek().is_some() {
            self.write_some_versions(layer, &transaction, &mut versions, in_log, segments)?;
            if versions.peek().is_some() {
                transaction = commit_part(self.file, transaction)?;
            }
        }
        Ok(transaction)
    }

    /// Writes one part of the versions, in the order of history.
    fn write_some_versions<'l>(
        &mut self,
        layer: &Memtable,
        transaction: &Transaction,
        versions: &mut impl Iterator<Item = &'l ListedVersion>,
        in_log: &InLog,
        segments: &mut SegmentChanges,
    ) -> Result<(), KvError> {
        let mut revisions = transaction.table(Table::Revisions)?;
        let mut large_values = transaction.table(Table::Values)?;
        let mut values = ValueWriter::new(&mut large_values, in_log, segments)?;
        let mut end = revisions.end()?;
        let (mut appended, mut key, mut row) = (0, Vec::new(), Vec::new());
        while appended + values.written() < PART_BYTES
            && let Some(version) = versions.next()
        {
            key.clear();
            key::put_user_key(&mut key, layer.prefix(version));
            row.clear();
            let (place, first) = (version.stored.place, self.first[version.chain as usize]);
            change::put_links(&mut row, place, layer.links(version, first), &key);
            values.append_version(&version.stored, &mut row)?;
            self.written.append(&mut end, &key::revision(place.0, place.1), &row)?;
            appended += row.len() as u64;
            self.pace.step(1);
        }
        end.close()?;
        self.written.bytes += values.close()? as i64;
        Ok(())
    }

    /// Writes the rows of all tables without history.
    fn write_rows(&mut self, transaction: &Transaction) -> Result<(), KvError> {
        for table in Table::ALL {
            let rows = self.memtable.rows(table);
            if rows.is_empty() {
                continue; // opening the table would write its root again
            }
            let mut target = transaction.table(table)?;
            for (key, row) in rows {
                self.written.replace(&mut target, key, row.as_deref())?;
            }
        }
        Ok(())
    }
}

/// Decides what this checkpoint does with heads.
fn plan(transaction: &Transaction, memtable: &Memtable) -> Result<pending::Plan, KvError> {
    let keys = transaction.table(Table::Keys)?;
    Ok(pending::Plan::new(keys.len().map_err(storage("reading"))?, memtable.keys() as u64))
}

/// Commits a part of a checkpoint, which becomes durable with the last one, and begins the next part.
pub(super) fn commit_part(file: &File, part: Transaction) -> Result<Transaction, KvError> {
    end_part(part)?;
    file.begin()
}

fn end_part(part: Transaction) -> Result<(), KvError> {
    part.commit_part("committing part of a checkpoint to")
}

/// What was written.
#[derive(Debug, Default)]
pub(super) struct Written {
    /// The bytes by which the rows in the file grew.
    pub bytes: i64,
}

impl Written {
    /// Writes the fences that changed.
    pub(super) fn fences(
        &mut self,
        transaction: &Transaction,
        mut fences: Vec<(Box<[u8]>, Option<u32>)>,
    ) -> Result<(), KvError> {
        if fences.is_empty() {
            return Ok(());
        }
        let mut table = transaction.table(Table::Fences)?;
        fences.sort_unstable(); // in the order of the table; for a fence that was removed and added, the count is last
        for (fence, live) in fences {
            self.replace(&mut table, &fence, live.map(u32::to_be_bytes).as_ref().map(|row| &row[..]))?;
        }
        Ok(())
    }

    /// Writes a row, or removes it.
    pub(super) fn replace(&mut self, table: &mut RowTable<'_>, key: &[u8], row: Option<&[u8]>) -> Result<(), KvError> {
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
    pub(super) fn append(&mut self, cursor: &mut RowCursor<'_>, key: &[u8], row: &[u8]) -> Result<(), KvError> {
        cursor.insert(key, row).map_err(storage("writing to"))?;
        self.note(key.len() + row.len(), 0);
        Ok(())
    }

    /// Counts the bytes of a row that was written or removed. `replaced` is the length of the row that was there before.
    pub(super) fn note(&mut self, bytes: usize, replaced: usize) {
        self.bytes += bytes as i64 - replaced as i64;
    }
}
