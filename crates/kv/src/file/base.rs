//! The lowest layer: a redb file that only checkpoints change, and a view of it pinned at one of them.

use std::fmt;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use kontiki_checksummed_file::{FORMAT, Handle, Sealed};
use kontiki_sync::{Mutex, MutexGuard};
use redb::{Database, ReadOnlyDatabase, ReadTransaction, ReadableDatabase, ReadableTable, StorageBackend};

use crate::error::{KvError, opening, storage};
use crate::file::pending::{self, Merged, ReadRange, ReadTable};
use crate::file::positions::LogPositions;
use crate::file::recent::RecentValues;
use crate::file::sealed;
use crate::file::transaction::{Changed, Transaction};
use crate::file::value_log::{Held, KeptSegments};
use crate::file::walk;
use crate::rows::segment::SegmentUsage;
use crate::table::Table;

pub(crate) const FORMAT_ROW: &[u8] = b"format";
/// The format of a file with pending heads.
const FORMAT_PENDING: u32 = FORMAT + 1;
pub(crate) const MARK_ROW: &[u8] = b"mark";
pub(crate) const OPAQUE_ROW: &[u8] = b"opaque";
/// Present while a snapshot is being received.
const RECEIVING_ROW: &[u8] = b"receiving";

/// What a checkpoint records about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    /// Index of the last log entry in it.
    pub index: u64,
    /// Term of that entry.
    pub term: u64,
    /// The store's revision.
    pub revision: i64,
    /// The compacted revision, or −1 if there was no compaction.
    pub compacted: i64,
    /// History below this revision has been removed from the file.
    pub swept: i64,
    /// Bytes of all rows, keys and values.
    pub bytes: u64,
    /// The digest of everything that was applied.
    pub digest: u64,
}

impl Mark {
    /// No state is larger. Sizes that are derived from this one cannot overflow.
    const BYTES_MAX: u64 = 1 << 62;

    /// The mark of a new store.
    pub(crate) fn fresh() -> Mark {
        Mark { index: 0, term: 0, revision: 1, compacted: -1, swept: 0, bytes: 0, digest: 0 }
    }

    fn encode(&self) -> Vec<u8> {
        let Mark { index, term, revision, compacted, swept, bytes, digest } = *self;
        let words = [index, term, revision as u64, compacted as u64, swept as u64, bytes, digest];
        words.iter().flat_map(|word| word.to_be_bytes()).collect()
    }

    pub(crate) fn decode(row: &[u8]) -> Option<Mark> {
        let (words, rest) = row.as_chunks::<8>();
        let words: &[[u8; 8]; 7] = words.try_into().ok()?;
        let [index, term, revision, compacted, swept, bytes, digest] = words.map(u64::from_be_bytes);
        let (revision, compacted, swept) = (revision as i64, compacted as i64, swept as i64);
        let mark = Mark { index, term, revision, compacted, swept, bytes, digest };
        (rest.is_empty() && mark.is_possible()).then_some(mark)
    }

    /// True if every counter is in its range. A snapshot with valid checksums can hold any numbers. The highest revision is
    /// possible: 0.1.2 could bump a restored state to it, and such a state must stay readable.
    fn is_possible(&self) -> bool {
        [self.revision, self.compacted, self.swept].iter().all(|revision| *revision >= -1)
            && self.index < u64::MAX
            && self.term < u64::MAX
            && self.bytes <= Mark::BYTES_MAX
    }
}

/// The open file.
pub(crate) struct File {
    pub(crate) database: Database,
    sealed: Arc<Sealed>,
    /// Log segments that hold large values.
    kept: KeptSegments,
    /// Large values that were read recently.
    recent: RecentValues,
    positions: LogPositions,
    /// Memory for pages of the file and for those values.
    cache_bytes: usize,
    /// The last checkpoint has moved pending heads to `keys` up to this prefix.
    settled: Mutex<Vec<u8>>,
    /// Where transactions note their changes, for as long as somebody wants them.
    changed: Mutex<Weak<Mutex<Changed>>>,
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("File").field("allocated", &self.allocated()).finish_non_exhaustive()
    }
}

impl File {
    /// Opens or creates the file. This takes the same time however large the file is: every commit saves what a repair
    /// would have to rebuild.
    pub(crate) fn open(backend: impl StorageBackend, cache_bytes: usize, salt: u64) -> Result<File, KvError> {
        let sealed = sealed::open(backend, salt)?;
        let database = redb::Builder::new()
            .set_cache_size(cache_bytes)
            .create_with_backend(Handle(Arc::clone(&sealed)))
            .map_err(opening)?;
        let (kept, recent, settled) = (KeptSegments::none(), RecentValues::default(), Mutex::default());
        let positions = LogPositions::default();
        let changed = Mutex::default();
        Ok(File { database, sealed, kept, recent, positions, cache_bytes, settled, changed })
    }

    /// Adds the log segments that may hold large values.
    pub(crate) fn beside(self, kept: KeptSegments) -> File {
        File { kept, ..self }
    }

    /// Log segments that are kept for large values.
    pub(crate) fn kept(&self) -> &KeptSegments {
        &self.kept
    }

    /// Large values that were read recently.
    pub(crate) fn recent(&self) -> &RecentValues {
        &self.recent
    }

    /// Where the log has large values that were read recently.
    pub(crate) fn positions(&self) -> &LogPositions {
        &self.positions
    }

    /// Where the next checkpoint continues to move pending heads to `keys`.
    pub(crate) fn settled(&self) -> MutexGuard<'_, Vec<u8>> {
        self.settled.lock()
    }

    /// The blocks and their checksums, which are below redb.
    pub(crate) fn sealed(&self) -> &Arc<Sealed> {
        &self.sealed
    }

    /// After its first error, redb only reports that there was one. If that was damage, this returns the damage
    /// instead.
    pub(crate) fn explain(&self, error: KvError) -> KvError {
        match (&error, self.sealed.damage()) {
            (KvError::Open { .. } | KvError::Storage { .. }, Some(damage)) => KvError::Block(damage),
            (_, _) => error,
        }
    }

    /// Begins a write transaction. After a crash, either all of it is in the file or nothing.
    pub(crate) fn begin(&self) -> Result<Transaction, KvError> {
        let transaction = self.database.begin_write().map_err(storage("starting a write transaction on"))?;
        Ok(Transaction::new(transaction, self.changed.lock().upgrade()))
    }

    /// Makes later transactions note what they change, until the result is dropped.
    ///
    /// # Panics
    /// If they do so already.
    pub(crate) fn note_changes(&self) -> Arc<Mutex<Changed>> {
        let changed = Arc::default();
        let before = std::mem::replace(&mut *self.changed.lock(), Arc::downgrade(&changed));
        assert_eq!(before.strong_count(), 0, "a file has one copy at a time");
        changed
    }

    pub(crate) fn cache_bytes(&self) -> usize {
        self.cache_bytes
    }

    /// Creates the tables if the file is new.
    pub(crate) fn prepare(&self) -> Result<(), KvError> {
        if self.is_new()? {
            let transaction = self.begin()?;
            create_tables(&transaction)?;
            write_mark(&transaction, &Mark::fresh(), &[])?;
            transaction.commit("committing to")?;
        }
        Ok(())
    }

    /// True if no checkpoint or snapshot was ever written to the file.
    pub(crate) fn is_new(&self) -> Result<bool, KvError> {
        let transaction = self.database.begin_read().map_err(storage("reading"))?;
        Ok(transaction.list_tables().map_err(storage("reading"))?.count() == 0)
    }

    /// Length of the file.
    pub(crate) fn allocated(&self) -> u64 {
        self.sealed.file_len()
    }
}

/// Creates all tables, because readers expect them.
pub(crate) fn create_tables(transaction: &Transaction) -> Result<(), KvError> {
    for table in Table::ALL {
        transaction.table(table)?;
    }
    write_format(transaction, false)
}

/// Records the mark of the checkpoint that the transaction writes.
pub(crate) fn write_mark(transaction: &Transaction, mark: &Mark, opaque: &[u8]) -> Result<(), KvError> {
    let mut meta = transaction.table(Table::Meta)?;
    meta.insert(MARK_ROW, &mark.encode()[..]).map_err(storage("writing to"))?;
    meta.insert(OPAQUE_ROW, opaque).map_err(storage("writing to"))?;
    Ok(())
}

/// Records whether there are pending heads. Version 0.1.0 does not know them, so they change the format.
pub(crate) fn write_format(transaction: &Transaction, has_pending: bool) -> Result<(), KvError> {
    let format = if has_pending { FORMAT_PENDING } else { FORMAT };
    let mut meta = transaction.table(Table::Meta)?;
    meta.insert(FORMAT_ROW, &format.to_be_bytes()[..]).map_err(storage("writing to"))?;
    Ok(())
}

/// Records that a snapshot is being received, or no longer.
pub(crate) fn write_receiving(transaction: &Transaction, receiving: bool) -> Result<(), KvError> {
    let mut meta = transaction.table(Table::Meta)?;
    if receiving {
        meta.insert(RECEIVING_ROW, &[][..]).map_err(storage("writing to"))?;
    } else {
        meta.remove(RECEIVING_ROW).map_err(storage("writing to"))?;
    }
    Ok(())
}

/// True if the file has a state of this format after the transaction.
pub(crate) fn holds_state(transaction: &Transaction) -> Result<bool, KvError> {
    let meta = transaction.table(Table::Meta)?;
    let mark = meta.get(MARK_ROW).map_err(storage("reading"))?;
    let format = meta.get(FORMAT_ROW).map_err(storage("reading"))?;
    let ours = format.is_some_and(|row| row.value() == &FORMAT.to_be_bytes()[..]); // a snapshot has no pending heads
    Ok(ours && mark.is_some_and(|row| Mark::decode(row.value()).is_some()))
}

/// A key or a row of a table at a checkpoint.
pub(crate) type Guard = redb::AccessGuard<'static, &'static [u8]>;

/// The state at one checkpoint. It can be read however many checkpoints follow.
pub(crate) struct Base {
    tables: Vec<ReadTable>,
    /// Heads that `keys` does not have yet, or has only in an older form.
    pending: Option<ReadTable>,
    mark: Mark,
    opaque: Bytes,
    /// redb's header at this checkpoint.
    header: Vec<u8>,
    /// Log segments that the checkpoint refers to, and their length in bytes.
    held: Held,
    held_bytes: u64,
    // After the tables: fields are dropped in order, and the database must exist as long as anything reads it.
    uncached: Option<Uncached>,
    file: Arc<File>,
}

/// The same file, opened a second time without the shared cache. `_pin` keeps its pages from being reused.
struct Uncached {
    _database: ReadOnlyDatabase,
    _pin: Arc<Base>,
}

impl fmt::Debug for Base {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Base").field("mark", &self.mark).finish_non_exhaustive()
    }
}

impl Base {
    /// Pins the last checkpoint.
    pub(crate) fn pin(file: Arc<File>) -> Result<Base, KvError> {
        let transaction = file.database.begin_read().map_err(storage("reading"))?;
        let tables = open_tables(&transaction)?;
        let pending = pending::open(&transaction)?;
        let header = file.sealed.content();
        // redb never caches more pages than the file has, so the rest of the memory is free for values.
        file.recent.limit(file.cache_bytes.saturating_sub(usize::try_from(file.allocated()).unwrap_or(usize::MAX)));
        let held = file.kept.hold(Vec::new());
        let (mark, opaque) = (Mark::fresh(), Bytes::new());
        let mut base = Base { tables, pending, mark, opaque, header, held, held_bytes: 0, uncached: None, file };
        base.check_format()?;
        let damaged = |what| KvError::Damaged { table: Table::Meta, what };
        let row = base.get(Table::Meta, MARK_ROW)?.ok_or(damaged("missing checkpoint record"))?;
        base.mark = Mark::decode(&row).ok_or(damaged("malformed checkpoint record"))?;
        base.opaque = base.get(Table::Meta, OPAQUE_ROW)?.unwrap_or_default();
        let usage = segment_usage(&base)?;
        base.held_bytes = usage.iter().map(|(_, usage)| usage.length).sum();
        base.held = base.file.kept.hold(usage.into_iter().map(|(segment, _)| segment).collect());
        Ok(base)
    }

    /// The same checkpoint, read without the shared cache. For scans of much data that is needed only once and would
    /// drive more useful pages out of the cache.
    pub(crate) fn uncached(self: &Arc<Base>) -> Result<Base, KvError> {
        let database = walk::open(self.file.sealed(), self.header(), Arc::default())?;
        let transaction = database.begin_read().map_err(storage("reading"))?;
        let tables = open_tables(&transaction)?;
        Ok(Base {
            tables,
            pending: pending::open(&transaction)?,
            mark: self.mark.clone(),
            opaque: self.opaque.clone(),
            header: self.header.clone(),
            held: self.held.clone(),
            held_bytes: self.held_bytes,
            uncached: Some(Uncached { _database: database, _pin: Arc::clone(self) }),
            file: Arc::clone(&self.file),
        })
    }

    /// True if it is read without the shared cache.
    pub(crate) fn is_uncached(&self) -> bool {
        self.uncached.is_some()
    }

    fn check_format(&self) -> Result<(), KvError> {
        let damaged = |what| KvError::Damaged { table: Table::Meta, what };
        let row = self.get(Table::Meta, FORMAT_ROW)?.ok_or(damaged("missing format record"))?;
        let found = u32::from_be_bytes((&row[..]).try_into().map_err(|_| damaged("invalid format record length"))?);
        if found != FORMAT && found != FORMAT_PENDING {
            return Err(KvError::Format { found, supported: FORMAT_PENDING });
        }
        match self.get(Table::Meta, RECEIVING_ROW)? {
            Some(_) => Err(KvError::HalfSnapshot),
            None => Ok(()),
        }
    }

    /// True if there are heads that `keys` does not have yet.
    pub(crate) fn has_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// The number of the file's format.
    pub(crate) fn format(&self) -> u32 {
        if self.has_pending() { FORMAT_PENDING } else { FORMAT }
    }

    pub(crate) fn file(&self) -> &Arc<File> {
        &self.file
    }

    /// Log segments that the checkpoint refers to, in order.
    pub(crate) fn segments(&self) -> &[u64] {
        self.held.segments()
    }

    /// Length of the file and of those segments.
    pub(crate) fn allocated(&self) -> u64 {
        self.file.allocated() + self.held_bytes
    }

    /// redb's header at this checkpoint.
    pub(crate) fn header(&self) -> &[u8] {
        &self.header
    }

    pub(crate) fn mark(&self) -> &Mark {
        &self.mark
    }

    pub(crate) fn opaque(&self) -> &Bytes {
        &self.opaque
    }

    /// A row.
    pub(crate) fn row(&self, table: Table, key: &[u8]) -> Result<Option<Guard>, KvError> {
        let explain = |source| self.file.explain(storage("reading")(source));
        if table == Table::Keys
            && let Some(pending) = &self.pending
            && let Some(head) = pending.get(key).map_err(explain)?
        {
            return Ok(Some(head));
        }
        self.tables[table as usize].get(key).map_err(explain)
    }

    /// The greatest key of a table, if it has any.
    pub(crate) fn last_key(&self, table: Table) -> Result<Option<Vec<u8>>, KvError> {
        let mut last = None;
        for rows in
            std::iter::once(&self.tables[table as usize]).chain(self.pending.as_ref().filter(|_| table == Table::Keys))
        {
            let row = rows.last().map_err(|source| self.file.explain(storage("reading")(source)))?;
            last = last.max(row.map(|(key, _)| key.value().to_vec()));
        }
        Ok(last)
    }

    /// A copy of a row.
    pub(crate) fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        Ok(self.row(table, key)?.map(|guard| Bytes::copy_from_slice(guard.value())))
    }

    /// The rows from a key on, up to but without another one.
    pub(crate) fn range(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> Result<impl Iterator<Item = Result<(Guard, Guard), KvError>> + use<>, KvError> {
        let (rows, newer) = self.ranges(table, from, to)?;
        let file = Arc::clone(&self.file);
        Ok(Merged::new(rows, newer).map(move |row| row.map_err(|source| file.explain(storage("reading")(source)))))
    }

    /// Lends the same rows to `each`, until it returns false. A row's guards are large, and moving them through iterators
    /// takes longer than reading the row.
    pub(crate) fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        mut each: impl FnMut(&[u8], &[u8]) -> Result<bool, KvError>,
    ) -> Result<(), KvError> {
        let (mut plain, newer) = self.ranges(table, from, to)?;
        let mut merged;
        let rows: &mut dyn Iterator<Item = _> = if newer.is_some() {
            merged = Merged::new(plain, newer);
            &mut merged
        } else {
            &mut plain
        };
        loop {
            match rows.next() {
                Some(Ok((ref key, ref row))) if each(key.value(), row.value())? => {}
                Some(Err(source)) => return Err(self.file.explain(storage("reading")(source))),
                Some(Ok(_)) | None => return Ok(()),
            }
        }
    }

    /// A range of a table, and the same range of the pending heads if they belong to this table.
    fn ranges(&self, table: Table, from: &[u8], to: Option<&[u8]>) -> Result<(ReadRange, Option<ReadRange>), KvError> {
        let range = |table: &ReadTable| {
            let rows = match to {
                Some(to) => table.range::<&[u8]>(from..to.max(from)),
                None => table.range::<&[u8]>(from..),
            };
            rows.map_err(|source| self.file.explain(storage("reading")(source)))
        };
        let newer = self.pending.as_ref().filter(|_| table == Table::Keys).map(range).transpose()?;
        Ok((range(&self.tables[table as usize])?, newer))
    }
}

/// Opens all tables for reading.
fn open_tables(transaction: &ReadTransaction) -> Result<Vec<ReadTable>, KvError> {
    let open = |table: &Table| transaction.open_table(table.definition()).map_err(storage("opening tables of"));
    Table::ALL.iter().map(open).collect()
}

/// The usage of each kept segment.
fn segment_usage(base: &Base) -> Result<Vec<(u64, SegmentUsage)>, KvError> {
    let rows = base.range(Table::Segments, &[], None)?;
    rows.map(|row| row.and_then(|(key, row)| SegmentUsage::of(key.value(), row.value()))).collect()
}
