//! The engines, behind the few calls that the sharded store needs.

use std::cell::RefCell;
use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;

use kontiki_lsm::{Effort, Options, Span, Tree};
use kontiki_world::RealDisk;
use redb::{ReadableDatabase, TableDefinition};

use crate::Result;

/// Each engine's own cache. It is smaller than the data, so most reads go to the operating system's cache.
const CACHE_BYTES: usize = 32 << 20;

/// The names that `open` accepts.
pub const NAMES: [&str; 4] = ["kontiki", "redb", "fjall-journal", "fjall-ingest"];

/// A key and its value.
pub type Row<'a> = (&'a [u8], &'a [u8]);

pub trait Engine {
    /// Writes rows that are sorted by key, all or none. They are durable when this returns.
    fn write(&self, rows: &[Row<'_>]) -> Result<()>;

    /// The length of a key's value.
    fn get(&self, key: &[u8]) -> Result<Option<usize>>;

    /// Reads up to `limit` rows from `start` on, and returns their number.
    fn scan(&self, start: &[u8], limit: usize) -> Result<usize>;
}

pub fn open(name: &str, directory: &Path) -> Result<Box<dyn Engine>> {
    match name {
        "kontiki" => Ok(Box::new(Tables::open(directory)?)),
        "redb" => Ok(Box::new(Redb::open(directory)?)),
        "fjall-journal" => Ok(Box::new(Fjall::open(directory, Writes::Journal)?)),
        "fjall-ingest" => Ok(Box::new(Fjall::open(directory, Writes::Ingest)?)),
        _ => Err(format!("there is no engine {name}; choose one of {}", NAMES.join(", ")).into()),
    }
}

/// Our tree. It has no thread, so a write includes the compaction that it makes due.
struct Tables(RefCell<Tree>);

impl Tables {
    fn open(directory: &Path) -> Result<Self> {
        let options = Options {
            manifest: directory.join("state"),
            tables: directory.join("tables"),
            partition_bytes: 32 << 20,
            cache_bytes: CACHE_BYTES as u64,
            mirrored_before: Default::default(),
            salt: 1,
        };
        let open = if options.manifest.exists() { Tree::open } else { Tree::create };
        Ok(Self(RefCell::new(open(Arc::new(RealDisk), options)?)))
    }
}

impl Engine for Tables {
    fn write(&self, rows: &[Row<'_>]) -> Result<()> {
        let mut tree = self.0.borrow_mut();
        let mut flush = tree.flush(&[]);
        rows.iter().try_for_each(|(key, value)| flush.add(key, Some(value)))?;
        flush.commit(Default::default())?;
        while tree.compact(Effort::Usual)? {}
        Ok(())
    }

    fn get(&self, key: &[u8]) -> Result<Option<usize>> {
        Ok(self.0.borrow().version().get(key)?.map(|value| value.len()))
    }

    fn scan(&self, start: &[u8], limit: usize) -> Result<usize> {
        let (tree, span) = (self.0.borrow(), Span { start: start.to_vec(), end: vec![0xff] });
        let mut rows = tree.version().scan(span, false, true).take(limit);
        rows.try_fold(0, |count, row| Ok(black_box(row).map(|_| count + 1)?))
    }
}

const ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("rows");

struct Redb(redb::Database);

impl Redb {
    fn open(directory: &Path) -> Result<Self> {
        Ok(Self(redb::Builder::new().set_cache_size(CACHE_BYTES).create(directory.join("rows.redb"))?))
    }
}

impl Engine for Redb {
    fn write(&self, rows: &[Row<'_>]) -> Result<()> {
        let mut transaction = self.0.begin_write()?;
        transaction.set_quick_repair(true); // Otherwise it reads the whole file after a crash.
        let mut table = transaction.open_table(ROWS)?;
        for &(key, value) in rows {
            table.insert(key, value)?;
        }
        drop(table);
        Ok(transaction.commit()?)
    }

    fn get(&self, key: &[u8]) -> Result<Option<usize>> {
        Ok(self.0.begin_read()?.open_table(ROWS)?.get(key)?.map(|value| value.value().len()))
    }

    fn scan(&self, start: &[u8], limit: usize) -> Result<usize> {
        let mut count = 0;
        for row in self.0.begin_read()?.open_table(ROWS)?.range(start..)?.take(limit) {
            let (key, value) = row?;
            black_box((key.value(), value.value()));
            count += 1;
        }
        Ok(count)
    }
}

/// The two ways in which fjall takes a batch.
enum Writes {
    /// The usual one: first to its journal and its memory, later to a sorted file.
    Journal,
    /// Directly to a sorted file. This suits us, because our batches are sorted and the Raft log is our journal.
    Ingest,
}

struct Fjall {
    rows: fjall::Keyspace,
    database: fjall::Database,
    writes: Writes,
}

impl Fjall {
    fn open(directory: &Path, writes: Writes) -> Result<Self> {
        let database = fjall::Database::builder(directory).cache_size(CACHE_BYTES as u64).open()?;
        let rows = database.keyspace("rows", fjall::KeyspaceCreateOptions::default)?;
        Ok(Self { rows, database, writes })
    }
}

impl Engine for Fjall {
    fn write(&self, rows: &[Row<'_>]) -> Result<()> {
        match self.writes {
            Writes::Journal => {
                let mut batch = self.database.batch().durability(Some(fjall::PersistMode::SyncData));
                for &(key, value) in rows {
                    batch.insert(&self.rows, key, value);
                }
                Ok(batch.commit()?)
            }
            Writes::Ingest => {
                let mut ingestion = self.rows.start_ingestion()?;
                for &(key, value) in rows {
                    ingestion.write(key, value)?;
                }
                Ok(ingestion.finish()?)
            }
        }
    }

    fn get(&self, key: &[u8]) -> Result<Option<usize>> {
        Ok(self.rows.get(key)?.map(|value| value.len()))
    }

    fn scan(&self, start: &[u8], limit: usize) -> Result<usize> {
        let mut count = 0;
        for row in self.rows.range(start..).take(limit) {
            black_box(row.into_inner()?);
            count += 1;
        }
        Ok(count)
    }
}
