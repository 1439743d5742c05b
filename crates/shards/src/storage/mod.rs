//! The rows of all replicas of a store: new ones in memory, the others in one tree of sorted tables (decision 44).
//!
//! A *checkpoint* writes everything that is in memory to the tree in one step. So the disk always shows all replicas as
//! they were at one moment, and a split is either wholly on it or not at all.
//!
//! The key of a row begins with the number of an *area*. The [`Layout`] of a replica says in which areas its keys are. The
//! two parts of a split keep the areas that they had, so no row moves. Rows from elsewhere go into a new area, so they never
//! meet those of another replica, however far behind that is. Rows that no layout names any more are *garbage*: nobody can
//! reach them, so compaction drops them without a deletion for each. Area 0 has the store's own rows ([`meta`]). No other
//! store could replace these, so they are written twice.

mod conversion;
mod flush;
#[cfg(all(test, kontiki_shuttle))]
mod interleavings;
mod layout;
mod maintenance;
mod memtable;
pub mod meta;
mod readers;
mod room;
mod rows;
mod sorted;
#[cfg(test)]
pub(crate) mod tests;
mod unusable;
mod view;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kontiki_lsm::{Error, Flush, Options, Tree, Version};
use kontiki_sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed, Ordering::SeqCst};
use kontiki_sync::{Mutex, RwLock, RwLockReadGuard};
use kontiki_txn::Fault;
use kontiki_world::{Disk, DiskSpace, OpenMode};
use tokio::sync::Notify;

pub use self::layout::{Area, Layout, Piece, row_key};
pub use self::maintenance::Conditions;
use self::memtable::{Bookkeeping, Memtable};
use self::readers::Readers;
use self::room::Room;
pub use self::room::margin_bytes;
pub use self::rows::RangeRows;
pub(crate) use self::unusable::foreign_log;
pub use self::unusable::{REPLACE, Unusable};
use self::view::Layers;
pub use self::view::{View, would_block};
use crate::codec::{decode, encode_after};
use crate::settings::Settings;
use crate::thresholds::Thresholds;

/// The version of the rows (`docs/internals/formats/shards.md`).
const FORMAT: u8 = 2;
/// One step of compaction reads up to twice as much.
const PARTITION_BYTES_MAX: u64 = 32 << 20;
/// A checkpoint of the usual size is written in this many parts, which can run in parallel.
const FLUSH_PARTS: u64 = 8;

/// Counts the tables in memory. Each checkpoint saves one.
pub type Generation = u64;

/// The rows of a store.
pub struct Storage {
    /// It is taken before `gate`, so nobody may make a checkpoint while holding a [`Writer`].
    tree: Mutex<Tree>,
    /// Writers share it. Whoever needs a moment at which no writer is at work takes it exclusively.
    gate: RwLock<()>,
    /// It is taken after `gate`, and only for a moment.
    layers: RwLock<Arc<Layers>>,
    readers: Arc<Readers>,
    /// The generation of the active table. It changes only while `gate` is held exclusively.
    generation: AtomicU64,
    /// The garbage that no checkpoint has yet.
    discarded: Mutex<Vec<Piece>>,
    /// The number of threads on which a checkpoint may write.
    flush_threads: AtomicUsize,
    path: PathBuf,
    room: Room,
    checkpoint_bytes: u64,
    leaf_rows: usize,
    /// All generations up to this one are on the disk.
    durable: AtomicU64,
    checkpoints: AtomicU64,
    /// Bytes of the active table.
    unsaved: AtomicU64,
    /// Bytes of the table that a checkpoint is saving.
    frozen: AtomicU64,
    /// About how many bytes of rows the tree has, without garbage.
    live: AtomicU64,
    /// Bytes of all changes since the start.
    changed: AtomicU64,
    /// Bytes of checkpoints for which compaction has not done its work yet.
    debt: AtomicU64,
    /// Bytes that checkpoints and that compaction have written.
    written: Mutex<(u64, u64)>,
    next_area: AtomicU32,
    /// True if the last checkpoint has found no space.
    is_stuck: AtomicBool,
    /// True if the last step of compaction could not be written.
    is_compaction_stuck: AtomicBool,
    /// Why the last write that was postponed had failed.
    postponed_by: Mutex<Option<String>>,
    /// Set when nothing may be saved any more.
    failure: OnceLock<String>,
    /// Notified when compaction may have something to do.
    pub has_work: Notify,
}

/// Changes rows. Readers and checkpoints see all changes of one writer, or none.
///
/// Writers run concurrently, so they must not use the same rows. Whoever changes a replica's rows holds that replica's lock.
/// While a thread has a writer, it must not take another one or call [`Storage::view`].
pub struct Writer<'s> {
    storage: &'s Storage,
    _gate: RwLockReadGuard<'s, ()>,
    layers: Arc<Layers>,
}

/// What the tree keeps beside the rows.
fn note(next_area: u32) -> Bytes {
    encode_after(vec![FORMAT], &next_area)
}

fn open_tree(disk: &Arc<dyn Disk>, options: Options) -> Result<Tree, Unusable> {
    let path = options.manifest.clone();
    let unreadable = |source| Unusable::of(Error::Io { action: "read", path: path.clone(), source });
    let file = match disk.open(&path, OpenMode::Existing) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        file => Some(file.map_err(unreadable)?),
    };
    if file.as_deref().map(Tree::is_manifest).transpose().map_err(unreadable)? == Some(true) {
        return Tree::open(Arc::clone(disk), options).map_err(Unusable::of);
    }
    let mut tree = Tree::create(Arc::clone(disk), options).map_err(Unusable::of)?;
    if let Some(file) = file
        && !file.is_empty().map_err(unreadable)?
    {
        conversion::convert(&**disk, (&path, file), &mut tree, note)?;
    }
    Ok(tree)
}

impl Storage {
    /// Opens the rows in a directory, and converts those of an earlier release. Also returns true if nothing was ever saved.
    pub fn open(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        settings: &Settings,
        thresholds: &Thresholds,
        salt: u64,
    ) -> Result<(Storage, bool), Unusable> {
        let path = dir.join("state");
        let options = Options {
            manifest: path.clone(),
            tables: dir.join("tables"),
            partition_bytes: (settings.memory_bytes / 2).min(PARTITION_BYTES_MAX),
            cache_bytes: settings.cache_bytes as u64,
            mirrored_before: meta::all().end.into(),
            salt,
        };
        let tree = open_tree(disk, options)?;
        let unknown = |what: String| Unusable { reason: format!("{}: {what}", path.display()), damaged: false };
        let next_area = match &tree.note()[..] {
            [] => None,
            [FORMAT, rest @ ..] => Some(decode(rest, "the storage area counter").map_err(|Fault(what)| unknown(what))?),
            [other, ..] => {
                return Err(unknown(format!(
                    "unsupported row format {other}: use the release of Kontiki that wrote this data"
                )));
            }
        };
        let storage = Storage {
            gate: RwLock::default(),
            layers: RwLock::new(Arc::new(Layers {
                active: Arc::new(Memtable::new(thresholds.leaf_rows)),
                frozen: None,
                saved: Arc::clone(tree.version()),
            })),
            readers: Arc::default(),
            generation: AtomicU64::new(1),
            discarded: Mutex::default(),
            flush_threads: AtomicUsize::new(1),
            live: AtomicU64::new(tree.version().totals().live_bytes),
            tree: Mutex::new(tree),
            path,
            room: Room::new(Arc::clone(disk), dir, settings.memory_bytes),
            checkpoint_bytes: settings.memory_bytes,
            leaf_rows: thresholds.leaf_rows,
            durable: AtomicU64::new(0),
            checkpoints: AtomicU64::new(0),
            unsaved: AtomicU64::new(0),
            frozen: AtomicU64::new(0),
            changed: AtomicU64::new(0),
            debt: AtomicU64::new(0),
            written: Mutex::default(),
            next_area: AtomicU32::new(next_area.unwrap_or(1)),
            is_stuck: AtomicBool::new(false),
            is_compaction_stuck: AtomicBool::new(false),
            postponed_by: Mutex::default(),
            failure: OnceLock::new(),
            has_work: Notify::new(),
        };
        storage.room.find_reserve();
        Ok((storage, next_area.is_none()))
    }

    /// Lets checkpoints write on this many threads. Without this call, the storage starts no thread.
    pub fn set_flush_threads(&self, threads: usize) {
        self.flush_threads.store(threads, Relaxed);
    }

    /// All rows as they are now. This waits for all writers, so requests use [`Storage::view_of_locked_range`].
    pub fn view(&self) -> View {
        let _no_writers = self.gate.write();
        self.view_of_locked_range()
    }

    /// The rows of a replica whose lock the caller holds. Other rows must not be read through this view, because their
    /// writers may be at work.
    pub fn view_of_locked_range(&self) -> View {
        let layers = self.layers.read();
        View::new(Arc::clone(&layers), self.readers.pin())
    }

    /// The rows that are on the disk.
    pub fn saved(&self) -> Arc<Version> {
        Arc::clone(&self.layers.read().saved)
    }

    /// Begins to change rows.
    pub fn writer(&self) -> Writer<'_> {
        let gate = self.gate.read();
        Writer { storage: self, _gate: gate, layers: Arc::clone(&self.layers.read()) }
    }

    fn books(&self) -> Bookkeeping<'_> {
        Bookkeeping { readers: &self.readers, bytes: &self.unsaved }
    }

    /// An area without rows.
    pub fn new_area(&self) -> Result<Area, Fault> {
        let area = self.next_area.try_update(SeqCst, SeqCst, |area| area.checked_add(1));
        area.map(Area).map_err(|_| {
            Fault("this store has run out of internal storage IDs for new replicas: replace the store".to_owned())
        })
    }

    /// The generation of the changes that are made now.
    pub fn generation(&self) -> Generation {
        self.generation.load(SeqCst)
    }

    /// True if the changes of a generation are on the disk.
    pub fn is_durable(&self, generation: Generation) -> bool {
        self.durable.load(SeqCst) >= generation
    }

    /// Bytes of changes that no checkpoint has begun to save.
    pub fn unsaved_bytes(&self) -> u64 {
        self.unsaved.load(Relaxed)
    }

    /// True if half of the next checkpoint has accumulated while one is still being written.
    pub fn is_checkpoint_behind(&self) -> bool {
        self.frozen.load(Relaxed) > 0 && !self.is_stuck() && self.unsaved_bytes() >= self.checkpoint_bytes / 2
    }

    /// Bytes of all changes since the start.
    pub fn changed_bytes(&self) -> u64 {
        self.changed.load(Relaxed)
    }

    /// True if compaction does not know of some garbage before the next checkpoint.
    pub fn has_garbage(&self) -> bool {
        !self.discarded.lock().is_empty()
    }

    /// About how many bytes all rows have, saved or not. A change in memory counts in addition to the row that it replaces.
    pub fn data_bytes(&self) -> u64 {
        // Bytes move from the active table to the frozen one, and then to the tree. They are counted in the next place
        // before they leave the last one, so reading in this order never misses them.
        self.unsaved.load(SeqCst) + self.frozen.load(SeqCst) + self.live.load(SeqCst)
    }

    /// Number of checkpoints since the start.
    pub fn checkpoints(&self) -> u64 {
        self.checkpoints.load(Relaxed)
    }

    /// Bytes that checkpoints and that compaction have written since the start.
    pub fn written(&self) -> (u64, u64) {
        *self.written.lock()
    }

    /// True if the disk has no space for more rows. What is left is needed to delete some.
    pub fn is_full(&self) -> bool {
        self.is_stuck() || self.room.is_full(self.changed_bytes())
    }

    /// True if the last checkpoint has found no space.
    pub fn is_stuck(&self) -> bool {
        self.is_stuck.load(Relaxed)
    }

    /// The size of the disk a moment ago.
    pub fn space(&self) -> Option<DiskSpace> {
        self.room.space()
    }

    /// From now on nothing is saved, because the rows in memory or the files are in an unknown state.
    pub fn fail(&self, fault: Fault) -> Fault {
        self.failure.get_or_init(|| fault.0.clone());
        fault
    }

    /// Explains an error to somebody who wanted to open the store.
    pub fn unusable(&self, Fault(reason): Fault) -> Unusable {
        if self.damage().is_empty() {
            let place = if self.failure.get().is_some() { String::new() } else { format!("{}: ", self.path.display()) };
            return Unusable { reason: format!("{place}{reason}"), damaged: false };
        }
        Unusable {
            reason: format!("{reason}. If files were moved out of `tables/`, put them back; otherwise {REPLACE}"),
            damaged: true,
        }
    }

    /// Makes the checkpoint without which a store must not start. This blocks.
    pub fn save_at_start(&self) -> Result<(), Unusable> {
        if !self.save_all().map_err(|fault| self.unusable(fault))? {
            return Err(Unusable::of(Error::Full { path: self.path.clone() }));
        }
        self.review_room();
        Ok(())
    }

    /// Makes a checkpoint, unless this generation is on the disk already. False if there is no space. This blocks.
    pub fn save(&self, generation: Generation) -> Result<bool, Fault> {
        if self.is_durable(generation) { Ok(true) } else { self.save_all() }
    }

    /// Makes a checkpoint. False if there is no space; the changes then stay in memory. This blocks.
    pub fn save_all(&self) -> Result<bool, Fault> {
        let mut tree = self.tree.lock();
        let (frozen, generation, discarded) = self.freeze();
        debug_assert!(!self.is_durable(generation), "checkpoints run one at a time, in the order of their generations");
        let before = tree.written().0;
        let is_saved = self.attempt(|| self.write_frozen(&mut tree, &frozen, &discarded))?.is_some();
        self.is_stuck.store(!is_saved, Relaxed);
        if !is_saved {
            self.discarded.lock().extend(discarded);
            return Ok(false);
        }
        // Readers lose the frozen table and get the new version in one step, so they never miss a row.
        self.publish(&tree, true);
        self.frozen.store(0, SeqCst);
        self.durable.store(generation, SeqCst);
        self.checkpoints.fetch_add(1, Relaxed);
        self.debt.fetch_add(tree.written().0 - before, Relaxed);
        self.has_work.notify_one();
        drop(tree); // before the frozen table, which takes a while to free
        Ok(true)
    }

    /// Writes sorted rows of a new area to the disk. False if there is no space for them. This blocks.
    pub fn save_apart(&self, rows: &[(Vec<u8>, Bytes)]) -> Result<bool, Fault> {
        let mut tree = self.tree.lock();
        let write = || {
            let mut flush = tree.flush(&[]);
            for (key, value) in rows {
                flush.add(key, Some(value))?;
            }
            self.commit(flush)
        };
        self.review_room();
        if self.is_full() || self.attempt(write)?.is_none() {
            return Ok(false);
        }
        self.publish(&tree, false);
        self.has_work.notify_one();
        Ok(true)
    }

    fn write_frozen(&self, tree: &mut Tree, frozen: &Memtable, discarded: &[Piece]) -> Result<(), Error> {
        let parts = (self.frozen.load(Relaxed) * FLUSH_PARTS / self.checkpoint_bytes.max(1)).clamp(1, FLUSH_PARTS);
        let mut flush = tree.flush_in_parts(discarded, &frozen.cuts(parts as usize));
        flush::write_parts(frozen, &self.saved(), flush.parts(), self.flush_threads.load(Relaxed))?;
        self.commit(flush)
    }

    fn commit(&self, flush: Flush<'_>) -> Result<(), Error> {
        // This is read after the rows were made, so it is beyond every area that they use.
        flush.commit(note(self.next_area.load(SeqCst)))
    }

    /// Changes the tree, if necessary with the space of the reserve. `None` if that is not enough.
    fn attempt<T>(&self, mut change: impl FnMut() -> Result<T, Error>) -> Result<Option<T>, Fault> {
        if let Some(failure) = self.failure.get() {
            return Err(Fault(failure.clone()));
        }
        loop {
            let error = match change() {
                Ok(done) => return Ok(Some(done)),
                Err(error) => error,
            };
            match &error {
                Error::Full { .. } if self.room.give_up_reserve() => continue,
                Error::Full { .. } => {}
                // The directory was deleted or moved. The open files may be the last copy, so reads and backups must go on.
                Error::Io { source, .. } if source.kind() == ErrorKind::NotFound => {}
                _ => return Err(self.fail(view::fault(error))),
            }
            *self.postponed_by.lock() = Some(error.to_string());
            return Ok(None);
        }
    }

    /// Begins a new active table, and returns one with all changes that are not saved.
    fn freeze(&self) -> (Arc<Memtable>, Generation, Vec<Piece>) {
        let _no_writers = self.gate.write();
        self.frozen.fetch_add(self.unsaved_bytes(), SeqCst);
        self.unsaved.store(0, SeqCst);
        let mut current = self.layers.write();
        let layers = Arc::make_mut(&mut current);
        let active = std::mem::replace(&mut layers.active, Arc::new(Memtable::new(self.leaf_rows)));
        // The last checkpoint has found no space. Together with the deletions since then, it may need less.
        if let Some(frozen) = &layers.frozen {
            frozen.absorb(&active, &self.readers);
        }
        let frozen = Arc::clone(layers.frozen.get_or_insert(active));
        (frozen, self.generation.fetch_add(1, SeqCst), std::mem::take(&mut self.discarded.lock()))
    }

    /// Lets readers see the tree as it is now.
    fn publish(&self, tree: &Tree, has_frozen: bool) {
        self.live.store(tree.version().totals().live_bytes, SeqCst);
        *self.written.lock() = tree.written();
        let mut current = self.layers.write();
        let former = Arc::clone(&current);
        let layers = Arc::make_mut(&mut current);
        layers.saved = Arc::clone(tree.version());
        layers.frozen.take_if(|_| has_frozen);
        drop(current);
        drop(former); // after the lock, because this may free a whole table, and close files
    }
}

impl Writer<'_> {
    /// Sets or deletes a row.
    pub fn set(&mut self, key: Vec<u8>, value: Option<Bytes>) {
        self.storage.changed.fetch_add((key.len() + value.as_ref().map_or(0, Bytes::len)) as u64, Relaxed);
        self.layers.active.set(key.into(), value, self.storage.books());
    }

    /// Deletes a row that was probably set a moment ago, such as a lock. Scans then need not pass over its deletion.
    pub fn erase(&mut self, key: Vec<u8>) {
        if self.layers.may_have_below(&key) {
            self.layers.active.set(key.into(), None, self.storage.books());
        } else {
            self.layers.active.erase(key.into(), self.storage.books());
        }
    }

    /// Declares rows to be garbage. Their keys must never be used again.
    pub fn discard(&mut self, pieces: impl IntoIterator<Item = Piece>) {
        self.storage.discarded.lock().extend(pieces);
    }

    /// The rows of the replica that is being changed, with all changes so far.
    pub fn view(&self) -> View {
        View::new(Arc::clone(&self.layers), self.storage.readers.pin())
    }

    /// The generation of these changes.
    pub fn generation(&self) -> Generation {
        self.storage.generation()
    }

    /// An area without rows.
    pub fn new_area(&self) -> Result<Area, Fault> {
        self.storage.new_area()
    }
}
