//! The rows of all replicas of a store: new ones in memory, the others in one file (decision 44).
//!
//! A *checkpoint* writes everything that is in memory to the file in one transaction. So the file always shows all replicas
//! as they were at one moment, and a split is either wholly in it or not at all.
//!
//! The key of a row begins with the number of an *area*. The [`Layout`] of a replica says in which areas its keys are. The
//! two parts of a split keep the areas that they had, so no row moves. Rows from elsewhere go into a new area, so they never
//! meet those of another replica, however far behind that is. Rows that no layout names any more are *garbage*, and later
//! checkpoints remove them. Area 0 has the store's own rows ([`meta`]).

mod file;
mod layout;
mod memtable;
pub mod meta;
mod rows;
#[cfg(test)]
mod tests;
mod view;

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use kontiki_txn::Fault;
use kontiki_world::Disk;

pub use self::file::Unusable;
use self::file::{Commit, File};
pub use self::layout::{Area, Layout, Piece, row_key};
use self::memtable::Memtable;
pub use self::rows::RangeRows;
pub use self::view::View;
use crate::lock::lock;

/// Counts the tables in memory. Each checkpoint saves one.
pub type Generation = u64;

/// The rows of a store.
pub struct Storage {
    file: File,
    layers: Mutex<Layers>,
    /// Held while the file is written. It is taken before `layers`, so nobody may make a checkpoint while holding a [`Writer`].
    writing: Mutex<()>,
    /// All generations up to this one are in the file.
    durable: AtomicU64,
    /// Bytes of the active table.
    unsaved: AtomicU64,
    /// Bytes of the table that a checkpoint is saving.
    frozen: AtomicU64,
    next_area: AtomicU32,
    has_garbage: AtomicBool,
}

struct Layers {
    /// What a reader sees now.
    view: View,
    /// The generation of the active table.
    generation: Generation,
}

/// Changes rows. Readers and checkpoints see all changes of one writer, or none.
pub struct Writer<'s> {
    storage: &'s Storage,
    layers: MutexGuard<'s, Layers>,
}

impl Storage {
    /// Opens or creates the file. Also returns true if nothing was ever saved in it.
    pub fn open(disk: &dyn Disk, path: &Path, cache_bytes: usize, salt: u64) -> Result<(Storage, bool), Unusable> {
        let (file, totals) = File::open(disk, path, cache_bytes, salt)?;
        let view = View::new(file.snapshot().map_err(|fault| file.unusable(fault))?);
        let storage = Storage {
            file,
            layers: Mutex::new(Layers { view, generation: 1 }),
            writing: Mutex::default(),
            durable: AtomicU64::new(0),
            unsaved: AtomicU64::new(0),
            frozen: AtomicU64::new(0),
            next_area: AtomicU32::new(totals.map_or(1, |totals| totals.next_area)),
            has_garbage: AtomicBool::new(totals.is_some_and(|totals| totals.has_garbage)),
        };
        Ok((storage, totals.is_none()))
    }

    /// The rows as they are now.
    pub fn view(&self) -> View {
        lock(&self.layers).view.clone()
    }

    /// Begins to change rows.
    pub fn writer(&self) -> Writer<'_> {
        Writer { storage: self, layers: lock(&self.layers) }
    }

    /// An area without rows.
    pub fn new_area(&self) -> Result<Area, Fault> {
        let area = self.next_area.fetch_update(SeqCst, SeqCst, |area| area.checked_add(1));
        area.map(Area).map_err(|_| Fault("the state file has used all its areas: replace this store".to_owned()))
    }

    /// True if the changes of a generation are in the file.
    pub fn is_durable(&self, generation: Generation) -> bool {
        self.durable.load(SeqCst) >= generation
    }

    /// Bytes of changes that no checkpoint has begun to save.
    pub fn unsaved_bytes(&self) -> u64 {
        self.unsaved.load(Relaxed)
    }

    /// True if a checkpoint would have garbage to remove.
    pub fn has_garbage(&self) -> bool {
        self.has_garbage.load(Relaxed)
    }

    /// Bytes of the rows in the file, including garbage.
    pub fn saved_bytes(&self) -> u64 {
        self.file.row_bytes()
    }

    /// Bytes of all rows, saved or not. A row that is in several places counts in each.
    pub fn data_bytes(&self) -> u64 {
        // Bytes move from the active table to the frozen one, and then to the file. They are counted in the next place
        // before they leave the last one, so reading in this order never misses them.
        self.unsaved.load(SeqCst) + self.frozen.load(SeqCst) + self.saved_bytes()
    }

    /// Length of the file.
    pub fn file_bytes(&self) -> u64 {
        self.file.len()
    }

    /// Number of checkpoints since the start.
    pub fn checkpoints(&self) -> u64 {
        self.durable.load(Relaxed)
    }

    /// True if the file could not be read or written.
    pub fn has_failed(&self) -> bool {
        self.file.has_failed()
    }

    /// Explains an error to somebody who wanted to open the store.
    pub fn unusable(&self, fault: Fault) -> Unusable {
        self.file.unusable(fault)
    }

    /// Makes a checkpoint, unless this generation is in the file already. This blocks.
    pub fn save(&self, generation: Generation) -> Result<(), Fault> {
        if self.is_durable(generation) { Ok(()) } else { self.save_all() }
    }

    /// Makes a checkpoint. This blocks.
    pub fn save_all(&self) -> Result<(), Fault> {
        let _writing = lock(&self.writing);
        let (frozen, generation) = self.freeze()?;
        debug_assert!(!self.is_durable(generation), "checkpoints run one at a time, in the order of their generations");
        // This is read after the table was frozen, so it is beyond every area that the table uses.
        let commit = Commit { durable: true, next_area: self.next_area.load(SeqCst) };
        let has_garbage = frozen.with_newest(|rows| self.file.write(rows, commit))?;
        self.frozen.store(0, SeqCst);
        self.has_garbage.store(has_garbage, Relaxed);
        // Readers lose the frozen table and get the new file in one step, so they never miss a row.
        self.publish(true)?;
        self.durable.store(generation, SeqCst);
        Ok(())
    }

    /// Writes rows of a new area to the file. Readers see them after the first durable write. This blocks.
    pub fn save_apart(&self, rows: &[(Vec<u8>, Bytes)], durable: bool) -> Result<(), Fault> {
        let _writing = lock(&self.writing);
        let rows = &mut rows.iter().map(|(key, value)| (&key[..], Some(&value[..])));
        self.file.write(rows, Commit { durable, next_area: self.next_area.load(SeqCst) })?;
        if durable { self.publish(false) } else { Ok(()) }
    }

    fn freeze(&self) -> Result<(Arc<Memtable>, Generation), Fault> {
        let mut layers = lock(&self.layers);
        let frozen = layers.view.freeze().ok_or_else(|| Fault("an earlier checkpoint has failed".to_owned()))?;
        self.frozen.store(self.unsaved_bytes(), SeqCst);
        self.unsaved.store(0, SeqCst);
        layers.generation += 1;
        Ok((frozen, layers.generation - 1))
    }

    /// Lets readers see the file as it is now.
    fn publish(&self, has_frozen: bool) -> Result<(), Fault> {
        let snapshot = self.file.snapshot()?;
        let mut layers = lock(&self.layers);
        let former = layers.view.clone();
        layers.view.use_file(snapshot, has_frozen);
        drop(layers);
        drop(former); // after the lock, because this may free a whole table
        Ok(())
    }
}

impl Writer<'_> {
    /// Sets or deletes a row.
    pub fn set(&mut self, key: Vec<u8>, value: Option<Bytes>) {
        let bytes = self.layers.view.set(key, value);
        self.storage.unsaved.store(bytes, Relaxed);
    }

    /// Declares rows to be garbage.
    pub fn discard(&mut self, pieces: impl IntoIterator<Item = Piece>) {
        for Piece { start, end } in pieces {
            self.set(meta::garbage(&start), Some(end.into()));
            self.storage.has_garbage.store(true, Relaxed);
        }
    }

    /// The rows with all changes so far.
    pub fn view(&self) -> &View {
        &self.layers.view
    }

    /// The generation of these changes.
    pub fn generation(&self) -> Generation {
        self.layers.generation
    }

    /// An area without rows.
    pub fn new_area(&self) -> Result<Area, Fault> {
        self.storage.new_area()
    }
}
