//! Reads the whole state file while the member works, to find damage early.
//!
//! It finds the blocks by reading the tables, because only blocks that a checkpoint refers to must be intact. Others
//! may have been torn by a power failure, or are being written. It has its own small cache, so that the blocks really
//! come from the disk. Between two portions it releases the checkpoint, so that its space can be reused.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kontiki_sync::RwLock;
use redb::ReadableDatabase;

use crate::apply::state::State;
use crate::error::{KvError, storage};
use crate::file::base::Base;
use crate::file::{pending, walk};
use crate::rows::large_value::Row;
use crate::table::Table;

/// Reads the state file again and again.
#[derive(Debug)]
pub struct Scrub {
    state: Arc<RwLock<State>>,
    /// The next table, and the last row that was read there. The table of pending heads comes last.
    table: usize,
    behind: Option<Vec<u8>>,
}

/// The result of one portion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scrubbed {
    /// Bytes that were read and are intact.
    pub bytes: u64,
    /// Checksum blocks that were damaged. They will be written again.
    pub mended: u64,
    /// True if the file was read to the end. The next portion begins again.
    pub wrapped: bool,
}

impl Scrub {
    pub(crate) fn new(state: Arc<RwLock<State>>) -> Scrub {
        Scrub { state, table: 0, behind: None }
    }

    /// Reads about `bytes_max` bytes of the last checkpoint, and a few blocks to find where it stopped.
    ///
    /// # Errors
    /// If there is damage: the state must not be used any more. Also if the disk fails to read, which is not damage
    /// ([`KvError::is_damage`]): the replica stops, and reads the file again when it is restarted.
    pub fn next(&mut self, bytes_max: u64) -> Result<Scrubbed, KvError> {
        let base = Arc::clone(&self.state.read().view.base);
        let bytes = Arc::default();
        let result = self.walk(&base, bytes_max, &bytes);
        let mut scrubbed = result.map_err(|error| base.file().explain(error))?;
        if scrubbed.wrapped {
            let sealed = base.file().sealed();
            scrubbed.mended = sealed.check_sums().map_err(|source| KvError::from_io("reading", source))?;
        }
        scrubbed.bytes = bytes.load(Ordering::Relaxed);
        Ok(scrubbed)
    }

    fn walk(&mut self, base: &Arc<Base>, bytes_max: u64, bytes: &Arc<AtomicU64>) -> Result<Scrubbed, KvError> {
        let database = walk::open(base.file().sealed(), base.header(), Arc::clone(bytes))?;
        let transaction = database.begin_read().map_err(storage("reading"))?;
        let mut begun = None; // bytes read before the first row, which do not count
        while self.table <= Table::ALL.len() {
            let table = Table::ALL.get(self.table);
            let rows = match table {
                Some(table) => {
                    transaction.open_table(table.definition()).map(Some).map_err(storage("opening tables of"))?
                }
                None => pending::open(&transaction)?,
            };
            let Some(rows) = rows else { break };
            let from = self.behind.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            for row in rows.range::<&[u8]>((from, Bound::Unbounded)).map_err(storage("reading"))? {
                let (key, row) = row.map_err(storage("reading"))?;
                if table == Some(&Table::Values)
                    && let Row::Logged(_, logged) = Row::of(key.value(), row.value())?
                {
                    let value = base.file().kept().read(logged)?;
                    bytes.fetch_add(value.len() as u64, Ordering::Relaxed);
                }
                let read = bytes.load(Ordering::Relaxed);
                if read - *begun.get_or_insert(read) >= bytes_max {
                    self.behind = Some(key.value().to_vec());
                    return Ok(Scrubbed::default());
                }
            }
            self.behind = None;
            self.table += 1;
        }
        (self.table, self.behind) = (0, None); // pending heads may have gone since it stopped among them
        Ok(Scrubbed { wrapped: true, ..Scrubbed::default() })
    }
}
