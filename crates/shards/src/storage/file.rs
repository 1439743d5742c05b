//! The state file: one table of redb, with a checksum on every block.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kontiki_sealed::{Buffering, Handle, OpenError, Sealed};
use kontiki_txn::Fault;
use kontiki_world::{Disk, OpenMode, remedy};
use redb::{Database, Durability, ReadOnlyTable, ReadableDatabase, ReadableTable, Table, TableDefinition};
use serde::{Deserialize, Serialize};

use crate::codec::{decode, encode_after};
use crate::storage::layout::Piece;
use crate::storage::meta::{self, Kind};

/// The version of everything in the file (`docs/internals/formats/shards.md`).
const FORMAT: u8 = 1;
const ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("rows");
/// A checkpoint removes at most so many rows of garbage, so that it does not take long.
const GARBAGE_ROWS_MAX: usize = if cfg!(test) { 50 } else { 50_000 };
/// The file is synced after so many bytes, so that a sync of the log does not have to wait for a whole checkpoint.
const UNSYNCED_BYTES_MAX: u64 = 8 << 20;
const REPLACE: &str = "drain and remove this store, and start a new one with an empty directory and --join";

/// Why a store cannot use its data.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub struct Unusable {
    /// What is wrong, where, and what to do.
    pub reason: String,
    /// True if data is lost or damaged, so that starting again does not help.
    pub damaged: bool,
}

/// Counters of the whole file.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Totals {
    pub next_area: u32,
    pub row_bytes: u64,
    pub has_garbage: bool,
}

/// How rows are written.
#[derive(Clone, Copy)]
pub struct Commit {
    /// False if a crash may lose them, together with all later writes.
    pub durable: bool,
    pub next_area: u32,
}

pub struct File {
    database: Database,
    health: Arc<Health>,
    raw: Arc<dyn kontiki_world::File>,
    row_bytes: AtomicU64,
}

/// The rows of the file at one moment.
pub struct Snapshot {
    table: Option<ReadOnlyTable<&'static [u8], &'static [u8]>>,
    health: Arc<Health>,
}

/// Rows of a [`Snapshot`].
pub type FileRows<'s> = Box<dyn Iterator<Item = Result<(Bytes, Bytes), Fault>> + 's>;

/// What a file and its snapshots share.
struct Health {
    path: PathBuf,
    /// Set by the first error. Later ones are usually its consequences.
    failure: OnceLock<Failure>,
}

/// Why the file cannot be used.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Failure {
    /// Its content is wrong, so starting again does not help.
    Damage,
    /// The content may be whole, and an operator can remove the cause. This says how.
    Curable(&'static str),
}

impl Failure {
    fn advice(self) -> &'static str {
        match self {
            Failure::Damage => REPLACE,
            Failure::Curable(advice) => advice,
        }
    }
}

impl Health {
    fn fault(&self, error: impl Into<redb::Error>) -> Fault {
        let error = error.into();
        let failure = match &error {
            redb::Error::Io(error) if error.kind() != io::ErrorKind::InvalidData => Failure::Curable(remedy(error)),
            redb::Error::PreviousIo => Failure::Curable("look at the first error"),
            _ => Failure::Damage,
        };
        self.failure.get_or_init(|| failure);
        Fault(format!("{}: {error}; {}", self.path.display(), failure.advice()))
    }

    /// Opening a store ends with its first fault. So if the file has failed, this fault is that failure.
    fn unusable(&self, Fault(reason): Fault) -> Unusable {
        Unusable { reason, damaged: self.failure.get() == Some(&Failure::Damage) }
    }
}

impl File {
    /// Opens or creates the file. It has no totals if nothing was ever written.
    pub fn open(disk: &dyn Disk, path: &Path, cache: usize, salt: u64) -> Result<(File, Option<Totals>), Unusable> {
        let unusable = |error: &dyn Display, failure: Failure| Unusable {
            reason: format!("cannot open {}: {error}; {}", path.display(), failure.advice()),
            damaged: failure == Failure::Damage,
        };
        let system = |error: io::Error| unusable(&error, Failure::Curable(remedy(&error)));
        let raw = disk.open(path, OpenMode::ExistingOrNew).map_err(system)?;
        disk.sync_dir(&path.parent().map(PathBuf::from).unwrap_or_default()).map_err(system)?;
        let blocks = Blocks { file: Arc::clone(&raw), unsynced: AtomicU64::new(0) };
        let sealed = Sealed::open(blocks, salt, Buffering::USUAL).map_err(|error| match error {
            OpenError::Block(damage) if damage.is_damage() => unusable(&damage, Failure::Damage),
            error => unusable(&error, Failure::Curable("check the disk")),
        })?;
        let health = Arc::new(Health { path: path.to_owned(), failure: OnceLock::new() });
        let database = redb::Builder::new().set_cache_size(cache).create_with_backend(Handle(Arc::new(sealed)));
        let database = database.map_err(|error| health.unusable(health.fault(error)))?;
        let file = File { database, health, raw, row_bytes: AtomicU64::new(0) };
        let explain = |fault| file.health.unusable(fault);
        let totals = match file.snapshot().and_then(|rows| rows.get(&meta::totals())).map_err(explain)?.as_deref() {
            None => None,
            Some([FORMAT, totals @ ..]) => Some(decode::<Totals>(totals, "its first row").map_err(explain)?),
            Some(other) => {
                let found = format!("it has format {}, and this program reads {FORMAT}", other.first().unwrap_or(&0));
                return Err(unusable(&found, Failure::Curable("use the version that wrote it")));
            }
        };
        file.row_bytes.store(totals.map_or(0, |totals| totals.row_bytes), Relaxed);
        Ok((file, totals))
    }

    /// Explains the fault that has ended the opening of a store.
    pub fn unusable(&self, fault: Fault) -> Unusable {
        // A failure of the file has its path already. A row that cannot be decoded does not.
        let path = self.health.path.display();
        self.health.unusable(if self.has_failed() { fault } else { Fault(format!("{path}: {fault}")) })
    }

    pub fn has_failed(&self) -> bool {
        self.health.failure.get().is_some()
    }

    pub fn len(&self) -> u64 {
        self.raw.len().unwrap_or(0)
    }

    pub fn row_bytes(&self) -> u64 {
        self.row_bytes.load(Relaxed)
    }

    pub fn snapshot(&self) -> Result<Snapshot, Fault> {
        let read = self.database.begin_read().map_err(|error| self.health.fault(error))?;
        let table = match read.open_table(ROWS) {
            Ok(table) => Some(table),
            Err(redb::TableError::TableDoesNotExist(_)) => None,
            Err(error) => return Err(self.health.fault(error)),
        };
        Ok(Snapshot { table, health: Arc::clone(&self.health) })
    }

    /// Sets and deletes rows in one transaction, and removes some garbage if it is durable. True if garbage is left.
    pub fn write(&self, rows: &mut dyn Iterator<Item = (&[u8], Option<&[u8]>)>, commit: Commit) -> Result<bool, Fault> {
        self.try_write(rows, commit).map_err(|error| self.health.fault(error))
    }

    fn try_write(
        &self,
        rows: &mut dyn Iterator<Item = (&[u8], Option<&[u8]>)>,
        commit: Commit,
    ) -> Result<bool, redb::Error> {
        let mut transaction = self.database.begin_write()?;
        // With this, a start after a crash does not have to read the whole file.
        transaction.set_quick_repair(commit.durable);
        if !commit.durable {
            transaction.set_durability(Durability::None)?;
        }
        let mut table = Counted { table: transaction.open_table(ROWS)?, bytes: self.row_bytes() };
        for (key, value) in rows {
            table.set(key, value)?;
        }
        let has_garbage = table.collect_garbage(if commit.durable { GARBAGE_ROWS_MAX } else { 0 })?;
        let totals = Totals { next_area: commit.next_area, row_bytes: table.bytes, has_garbage };
        table.table.insert(&meta::totals()[..], &encode_after(vec![FORMAT], &totals)[..])?;
        drop(table);
        transaction.commit()?;
        self.row_bytes.store(totals.row_bytes, Relaxed);
        Ok(has_garbage)
    }
}

/// The table, with the bytes of its rows.
struct Counted<'t> {
    table: Table<'t, &'static [u8], &'static [u8]>,
    bytes: u64,
}

impl Counted<'_> {
    fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), redb::Error> {
        let former = match value {
            Some(value) => self.table.insert(key, value)?,
            None => self.table.remove(key)?,
        };
        let size = |value: &[u8]| (key.len() + value.len()) as u64;
        self.bytes = (self.bytes + value.map_or(0, size)).saturating_sub(former.map_or(0, |row| size(row.value())));
        Ok(())
    }

    fn first_of(&self, piece: &Piece, count: usize) -> Result<Vec<Vec<u8>>, redb::Error> {
        let rows = self.table.range(&piece.start[..]..&piece.end[..])?.take(count);
        rows.map(|row| Ok(row?.0.value().to_vec())).collect()
    }

    /// Removes up to so many rows of garbage. True if some is left.
    fn collect_garbage(&mut self, mut left: usize) -> Result<bool, redb::Error> {
        while let Some(record) = self.first_of(&Kind::Garbage.all(), 1)?.pop() {
            if left == 0 {
                return Ok(true);
            }
            let end = self.table.get(&record[..])?.map(|end| end.value().to_vec()).unwrap_or_default();
            let keys = self.first_of(&Piece { start: meta::rest(&record).to_vec(), end }, left)?;
            keys.iter().try_for_each(|key| self.set(key, None))?;
            if keys.len() == left {
                return Ok(true);
            }
            left -= keys.len() + 1;
            self.set(&record, None)?;
        }
        Ok(false)
    }
}

impl Snapshot {
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        let Some(table) = &self.table else { return Ok(None) };
        let row = table.get(key).map_err(|error| self.health.fault(error))?;
        Ok(row.map(|row| Bytes::copy_from_slice(row.value())))
    }

    pub fn scan(&self, piece: &Piece, reverse: bool) -> FileRows<'_> {
        let Some(table) = &self.table else { return Box::new(std::iter::empty()) };
        let mut rows = match table.range(&piece.start[..]..&piece.end[..]) {
            Ok(rows) => rows,
            Err(error) => return Box::new(std::iter::once(Err(self.health.fault(error)))),
        };
        let next = move || {
            Some(match if reverse { rows.next_back() } else { rows.next() }? {
                Ok((key, value)) => Ok((Bytes::copy_from_slice(key.value()), Bytes::copy_from_slice(value.value()))),
                Err(error) => Err(self.health.fault(error)),
            })
        };
        Box::new(std::iter::from_fn(next).fuse())
    }
}

/// A file of a [`Disk`], for redb.
#[derive(Debug)]
struct Blocks {
    file: Arc<dyn kontiki_world::File>,
    unsynced: AtomicU64,
}

impl redb::StorageBackend for Blocks {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(out, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.unsynced.store(0, Relaxed);
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, offset)?;
        let unsynced = self.unsynced.fetch_add(data.len() as u64, Relaxed);
        if unsynced < UNSYNCED_BYTES_MAX { Ok(()) } else { self.sync_data() }
    }
}
