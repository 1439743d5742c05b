//! Converts a state file of format 1, which has all rows in one table of redb.
//!
//! The new tables are written beside it, and the manifest then takes its name in one step. Until that moment the earlier
//! release can still use the directory, and after a crash the conversion begins again.

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_checksummed_file::{Buffering, Handle, OpenError, Sealed};
use kontiki_lsm::Tree;
use kontiki_world::{Disk, File, remedy};
use redb::{ReadableDatabase, ReadableTable, TableDefinition};
use serde::Deserialize;

use crate::codec::decode;
use crate::storage::layout::Piece;
use crate::storage::meta::{self, Kind};
use crate::storage::unusable::{REPLACE, Unusable};

const FORMAT: u8 = 1;
const ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("rows");
/// Each page is read once.
const CACHE_BYTES: usize = 8 << 20;
/// Progress is logged in so many steps, but not for fewer bytes than this.
const STEPS: u64 = 20;
const STEP_BYTES_MIN: u64 = 16 << 20;
/// Space beyond the rows and their index, for the manifest and the log.
const SPARE_BYTES: u64 = 1 << 20;

/// The counters in the row [`meta::totals`].
#[derive(Deserialize)]
struct Totals {
    next_area: u32,
    row_bytes: u64,
    _has_garbage: bool,
}

/// Copies the rows into an empty tree, and commits them with the note that `note` makes of the next area. Does nothing if no
/// row was ever saved.
pub fn convert(
    disk: &dyn Disk,
    (path, file): (&Path, Arc<dyn File>),
    tree: &mut Tree,
    note: impl FnOnce(u32) -> Bytes,
) -> Result<(), Unusable> {
    let unusable = |error: &dyn Display, advice: Option<&str>| Unusable {
        reason: format!("cannot open {}: {error}; {}", path.display(), advice.unwrap_or(REPLACE)),
        damaged: advice.is_none(),
    };
    let of_redb = |error: redb::Error| match &error {
        redb::Error::Io(system) if system.kind() != io::ErrorKind::InvalidData => {
            unusable(&error, Some(remedy(system)))
        }
        _ => unusable(&error, None),
    };
    // Only a new file would use the salt.
    let sealed = Sealed::open(Blocks(file), 0, Buffering::USUAL).map_err(|error| match error {
        OpenError::Block(damage) if damage.is_damage() => unusable(&damage, None),
        error => unusable(&error, Some("check the disk")),
    })?;
    let database = redb::Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(Handle(Arc::new(sealed)));
    let database = database.map_err(|error| of_redb(error.into()))?;
    let rows = match database.begin_read().map_err(|error| of_redb(error.into()))?.open_table(ROWS) {
        Err(redb::TableError::TableDoesNotExist(_)) => return Ok(()),
        rows => rows.map_err(|error| of_redb(error.into()))?,
    };
    let of_storage = |error: redb::StorageError| of_redb(error.into());
    let totals: Totals = match rows.get(&meta::totals()[..]).map_err(of_storage)?.as_ref().map(|row| row.value()) {
        None => return Ok(()),
        Some([FORMAT, totals @ ..]) => decode(totals, "the header row").map_err(|fault| unusable(&fault, None))?,
        Some(other) => {
            let found = format!("unsupported format version {}", other.first().unwrap_or(&0));
            return Err(unusable(&found, Some("use the release of Kontiki that wrote this file")));
        }
    };
    tree.remove_orphans();
    check_space(disk, path, totals.row_bytes, redb::ReadableTableMetadata::len(&rows).map_err(of_storage)?)?;

    let (garbage, mut discarded) = (Kind::Garbage.all(), Vec::new());
    for row in rows.range(&garbage.start[..]..&garbage.end[..]).map_err(of_storage)? {
        let (key, end) = row.map_err(of_storage)?;
        discarded.push(Piece { start: meta::rest(key.value()).to_vec(), end: end.value().to_vec() });
    }
    discarded.extend([garbage, Kind::Totals.all()]);
    tracing::info!(
        bytes = totals.row_bytes,
        "converting the state file to the current format; earlier releases will not be able to read it"
    );
    let (mut flush, step, mut done) = (tree.flush(&discarded), (totals.row_bytes / STEPS).max(STEP_BYTES_MIN), 0);
    for row in rows.iter().map_err(of_storage)? {
        let (key, value) = row.map_err(of_storage)?;
        flush.add(key.value(), Some(value.value())).map_err(Unusable::of)?;
        let before = done;
        done += (key.value().len() + value.value().len()) as u64;
        if done / step > before / step {
            tracing::info!(percent = (100 * done / totals.row_bytes.max(1)).min(100), "converting the state file");
        }
    }
    // redb writes to its file when it is closed, which must be over before the name is given away.
    drop((rows, database));
    flush.commit(note(totals.next_area)).map_err(Unusable::of)?;
    tracing::info!(bytes = tree.version().totals().disk_bytes, "finished converting the state file");
    Ok(())
}

/// Refuses to begin unless the rows fit even if they do not compress.
fn check_space(disk: &dyn Disk, path: &Path, row_bytes: u64, rows: u64) -> Result<(), Unusable> {
    let needed = row_bytes + row_bytes / 32 + 8 * rows + SPARE_BYTES;
    let Some(space) = disk.space(path).filter(|space| space.available < needed) else { return Ok(()) };
    let reason = format!(
        "{} uses the format of an earlier release. The conversion needs {} MiB of temporary disk space, but only {} \
         MiB is free. No data was changed: free up space and restart the store, or keep running the earlier release",
        path.display(),
        needed.div_ceil(1 << 20),
        space.available >> 20
    );
    Err(Unusable { reason, damaged: false })
}

/// A file of a [`Disk`], for redb.
#[derive(Debug)]
pub(super) struct Blocks(pub Arc<dyn File>);

impl redb::StorageBackend for Blocks {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(out, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write_all_at(data, offset)
    }
}
