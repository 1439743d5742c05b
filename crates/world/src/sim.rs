//! A disk in memory that keeps, loses or tears unsynced data in a crash, as a seed decides.
//!
//! A file has two contents: the one that is read, and the one that would survive a crash. The writes since the last
//! sync are the difference. In the same way a directory has current names and durable names. [`SimDisk::crash`] uses
//! the seed to decide which part of the difference survives.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_sync::{Mutex, MutexGuard};

use crate::disk::{Disk, File, OpenMode};
use crate::entropy::Random;
use crate::lock::DirectoryLock;

mod content;
mod inode;
mod power;

use inode::{Body, Inode, Unsynced};

/// A simulated disk. Clones are the same disk. New directories are durable at once, but the names in them only after
/// [`Disk::sync_dir`]. A file can be renamed only within its directory.
#[derive(Clone, Debug)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    random: Random,
    /// Grows with each crash and each end of a process. Files that were opened in an earlier generation return errors.
    generation: u64,
    directories: BTreeMap<PathBuf, Directory>,
    inodes_made: u64,
    syncs_fail: bool,
    syncs_failed: u64,
    /// This many syncs succeed before one fails.
    sync_fails_after: Option<u64>,
    /// The disk reports only at a sync that it is full.
    full_at_sync: bool,
    bytes_left: Option<u64>,
    syncs: u64,
    bytes_written: u64,
    bytes_read_ahead: u64,
    /// This many changes succeed before the power fails.
    changes_left: Option<u64>,
    /// The power fails when a file of this directory has been removed.
    fatal_removal: Option<PathBuf>,
    /// The power has failed, and [`SimDisk::crash`] has not been called since.
    power_failed: bool,
    background_share: f64,
}

#[derive(Debug, Default)]
struct Directory {
    seen: BTreeMap<String, Arc<Inode>>,
    durable: BTreeMap<String, Arc<Inode>>,
    /// The changes that lead from `durable` to `seen`, in order.
    changes: Vec<Change>,
}

#[derive(Clone, Debug)]
enum Change {
    Add(String, Arc<Inode>),
    Rename(String, String),
    Remove(String),
}

impl SimDisk {
    /// An empty disk. The seed decides what its crashes lose.
    #[must_use]
    pub fn new(seed: u64) -> SimDisk {
        let state = State {
            random: Random::new(seed),
            generation: 0,
            directories: BTreeMap::new(),
            inodes_made: 0,
            syncs_fail: false,
            syncs_failed: 0,
            sync_fails_after: None,
            full_at_sync: false,
            bytes_left: None,
            syncs: 0,
            bytes_written: 0,
            bytes_read_ahead: 0,
            changes_left: None,
            fatal_removal: None,
            power_failed: false,
            background_share: 1.0,
        };
        SimDisk { state: Arc::new(Mutex::new(state)) }
    }

    /// A new disk with the files that are seen here now, as a copy of a volume has them. All of them are durable there.
    ///
    /// # Errors
    /// If this disk has lost its power.
    pub fn copy(&self, seed: u64) -> io::Result<SimDisk> {
        let copy = SimDisk::new(seed);
        let names = |(dir, found): (&PathBuf, &Directory)| (dir.clone(), found.seen.keys().cloned().collect());
        let directories: Vec<(PathBuf, Vec<String>)> = self.state.lock().directories.iter().map(names).collect();
        for (dir, names) in directories {
            copy.create_dir_all(&dir)?;
            for path in names.iter().map(|name| self.join(&dir, name)) {
                let (from, to) = (self.open(&path, OpenMode::Existing)?, copy.open(&path, OpenMode::New)?);
                let mut bytes = vec![0; from.len()? as usize];
                from.read_exact_at(&mut bytes, 0)?;
                to.write_all_at(&bytes, 0)?;
                to.sync_data()?;
            }
            copy.sync_dir(&dir)?;
        }
        Ok(copy)
    }

    /// Simulates a power failure. Each unsynced write survives completely, not at all, or in some of its sectors. Of
    /// the unsynced changes to names, the first ones survive, up to a random point. Files that were opened before
    /// return errors from now on.
    pub fn crash(&self) {
        let mut state = self.state.lock();
        let State { random, generation, directories, changes_left, power_failed, .. } = &mut *state;
        (*changes_left, *power_failed) = (None, false);
        *generation += 1;
        let mut done = BTreeSet::new();
        for directory in directories.values_mut() {
            let survive = random.below(directory.changes.len() as u64 + 1);
            let mut names = std::mem::take(&mut directory.durable);
            for change in directory.changes.drain(..).take(survive as usize) {
                change.apply(&mut names);
            }
            for inode in names.values() {
                if done.insert(inode.number) {
                    inode.body.lock().crash(random);
                }
            }
            directory.seen.clone_from(&names);
            directory.durable = names;
        }
    }

    /// Simulates the end of a process: files that were opened before return errors from now on. Nothing is lost, and nothing
    /// becomes durable.
    pub fn close_files(&self) {
        self.state.lock().generation += 1;
    }

    /// While true, every sync fails, and the data that it should have made durable is lost at the next crash. A later
    /// successful sync does not help, as on Linux.
    pub fn fail_syncs(&self, fail: bool) {
        self.state.lock().syncs_fail = fail;
    }

    /// Sets [`Disk::background_share`], as if the log's writes were slow. Work that yields to the log then really sleeps.
    pub fn congest(&self, share: f64) {
        self.state.lock().background_share = share;
    }

    /// Lets one sync fail after this many successful ones (`None` for no failure). The data that it should have made
    /// durable is lost at the next crash, as with [`SimDisk::fail_syncs`].
    pub fn fail_one_sync_after(&self, syncs: Option<u64>) {
        self.state.lock().sync_fails_after = syncs;
    }

    /// Limits by how many bytes files may grow in total. `None` removes the limit.
    pub fn full(&self, bytes_left: Option<u64>) {
        self.state.lock().bytes_left = bytes_left;
    }

    /// While true, a sync of a file with unsynced data fails because the disk is full. This happens with network file
    /// systems, with quotas, and with file systems that write all data to new places. The data is lost, as with
    /// [`SimDisk::fail_syncs`].
    pub fn full_at_sync(&self, full: bool) {
        self.state.lock().full_at_sync = full;
    }

    /// Number of syncs of files and directories, including failed ones.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.state.lock().syncs
    }

    /// Number of syncs that failed because a test asked for it.
    #[must_use]
    pub fn syncs_failed(&self) -> u64 {
        self.state.lock().syncs_failed
    }

    /// Number of bytes written.
    #[must_use]
    pub fn bytes_written(&self) -> u64 {
        self.state.lock().bytes_written
    }

    /// Number of bytes that were announced with [`File::read_ahead`].
    #[must_use]
    pub fn bytes_read_ahead(&self) -> u64 {
        self.state.lock().bytes_read_ahead
    }
}

impl State {
    fn directory(&mut self, path: &Path) -> io::Result<&mut Directory> {
        self.directories.get_mut(path).ok_or_else(|| not_found(path))
    }

    fn count_sync(&mut self) -> io::Result<()> {
        self.count_change()?;
        self.syncs += 1;
        let due = self.sync_fails_after == Some(0);
        self.sync_fails_after = if due { None } else { self.sync_fails_after.map(|after| after - 1) };
        if self.syncs_fail || due {
            self.syncs_failed += 1;
            return Err(io::Error::other("simulated failure of a sync"));
        }
        Ok(())
    }

    /// Reserves space for the first `len` bytes of a file.
    fn reserve(&mut self, body: &mut Body, len: u64) -> io::Result<()> {
        if let Some(left) = &mut self.bytes_left {
            *left = left
                .checked_sub(len.saturating_sub(body.reserved))
                .ok_or_else(|| io::Error::new(io::ErrorKind::StorageFull, "the simulated disk is full"))?;
        }
        body.reserved = body.reserved.max(len);
        Ok(())
    }
}

impl Directory {
    fn change(&mut self, change: Change) {
        change.clone().apply(&mut self.seen);
        self.changes.push(change);
    }
}

impl Change {
    fn apply(self, names: &mut BTreeMap<String, Arc<Inode>>) {
        match self {
            Change::Add(name, inode) => {
                names.insert(name, inode);
            }
            Change::Rename(from, to) => {
                if let Some(inode) = names.remove(&from) {
                    names.insert(to, inode);
                }
            }
            Change::Remove(name) => {
                names.remove(&name);
            }
        }
    }
}

impl Disk for SimDisk {
    fn background_share(&self) -> f64 {
        self.state.lock().background_share
    }

    fn lock(&self, dir: &Path) -> io::Result<DirectoryLock> {
        Ok(DirectoryLock::unshared(dir))
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let (dir, name) = split(path)?;
        let mut state = self.state.lock();
        let generation = state.generation;
        let number = state.inodes_made;
        if !state.directory(dir)?.seen.contains_key(&name) && mode != OpenMode::Existing {
            state.count_change()?;
        }
        let directory = state.directory(dir)?;
        let inode = match (directory.seen.get(&name), mode) {
            (Some(_), OpenMode::New) => return Err(io::Error::new(io::ErrorKind::AlreadyExists, label(path))),
            (None, OpenMode::Existing) => return Err(not_found(path)),
            (Some(inode), OpenMode::Existing | OpenMode::ExistingOrNew) => Arc::clone(inode),
            (None, OpenMode::New | OpenMode::ExistingOrNew) => {
                let inode = Arc::new(Inode { number, body: Mutex::default() });
                directory.change(Change::Add(name, Arc::clone(&inode)));
                state.inodes_made += 1;
                inode
            }
        };
        Ok(Arc::new(SimFile { disk: self.clone(), generation, inode }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        for dir in path.ancestors() {
            state.directories.entry(dir.to_path_buf()).or_default();
        }
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        Ok(self.state.lock().directory(dir)?.seen.keys().cloned().collect())
    }

    fn list_dirs(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut state = self.state.lock();
        state.directory(dir)?;
        let below = state.directories.keys().filter(|path| path.parent() == Some(dir));
        Ok(below.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (dir, old) = split(from)?;
        let (dir_after, new) = split(to)?;
        if dir != dir_after {
            return Err(io::Error::new(io::ErrorKind::CrossesDevices, "a simulated rename stays in its directory"));
        }
        let mut state = self.state.lock();
        state.count_change()?;
        let directory = state.directory(dir)?;
        if !directory.seen.contains_key(&old) {
            return Err(not_found(from));
        }
        directory.change(Change::Rename(old, new));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let (dir, name) = split(path)?;
        let mut state = self.state.lock();
        state.count_change()?;
        if state.fatal_removal.take_if(|fatal| fatal == dir).is_some() {
            state.changes_left = Some(0);
        }
        let directory = state.directory(dir)?;
        if !directory.seen.contains_key(&name) {
            return Err(not_found(path));
        }
        directory.change(Change::Remove(name));
        Ok(())
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let ((dir, old), (other_dir, new)) = (split(from)?, split(to)?);
        let mut state = self.state.lock();
        state.count_change()?;
        let inode = state.directory(dir)?.seen.get(&old).cloned().ok_or_else(|| not_found(from))?;
        let directory = state.directory(other_dir)?;
        if directory.seen.contains_key(&new) {
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, label(to)));
        }
        directory.change(Change::Add(new, inode));
        Ok(())
    }

    fn names(&self, path: &Path) -> io::Result<u64> {
        let (dir, name) = split(path)?;
        let mut state = self.state.lock();
        let number = state.directory(dir)?.seen.get(&name).ok_or_else(|| not_found(path))?.number;
        let all = state.directories.values().flat_map(|directory| directory.seen.values());
        Ok(all.filter(|inode| inode.number == number).count() as u64)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.count_sync()?;
        let directory = state.directory(dir)?;
        directory.changes.clear();
        directory.durable.clone_from(&directory.seen);
        Ok(())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let state = self.state.lock();
        if state.directories.contains_key(path) {
            return Ok(true);
        }
        let (dir, name) = split(path)?;
        Ok(state.directories.get(dir).is_some_and(|directory| directory.seen.contains_key(&name)))
    }
}

#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    generation: u64,
    inode: Arc<Inode>,
}

impl SimFile {
    /// Locks the disk and then the file. Returns an error if the file was opened in an earlier generation.
    fn enter(&self) -> io::Result<(MutexGuard<'_, State>, MutexGuard<'_, Body>)> {
        let state = self.disk.state.lock();
        if state.generation != self.generation {
            return Err(io::Error::other(
                "this file was opened before the simulated disk crashed or its process ended",
            ));
        }
        Ok((state, self.inode.body.lock()))
    }
}

impl File for SimFile {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let (_state, body) = self.enter()?;
        if offset + buffer.len() as u64 > body.seen.len() {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "read beyond the end of a simulated file"));
        }
        body.seen.read(buffer, offset);
        Ok(())
    }

    fn read_ahead(&self, _offset: u64, len: u64) {
        if let Ok((mut state, _)) = self.enter() {
            state.bytes_read_ahead = state.bytes_read_ahead.saturating_add(len);
        }
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let (mut state, mut body) = self.enter()?;
        state.count_change()?;
        state.reserve(&mut body, offset + bytes.len() as u64)?;
        state.bytes_written += bytes.len() as u64;
        body.seen.write(bytes, offset);
        body.unsynced.push(Unsynced::Write { offset, bytes: bytes.to_vec() });
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let (mut state, mut body) = self.enter()?;
        if let Err(error) = state.count_sync() {
            if !state.power_failed {
                body.unsynced.clear(); // the kernel forgets that these pages were dirty
            }
            return Err(error);
        }
        if state.full_at_sync && !body.unsynced.is_empty() {
            body.unsynced.clear();
            state.syncs_failed += 1;
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the simulated disk is full"));
        }
        body.sync();
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let (mut state, mut body) = self.enter()?;
        state.count_change()?;
        state.reserve(&mut body, len)?;
        if len > body.seen.len() {
            body.resize(len);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let (mut state, mut body) = self.enter()?;
        state.count_change()?;
        body.reserved = body.reserved.min(len);
        body.resize(len);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.enter()?.1.seen.len())
    }
}

fn split(path: &Path) -> io::Result<(&Path, String)> {
    match (path.parent(), path.file_name()) {
        (Some(dir), Some(name)) => Ok((dir, name.to_string_lossy().into_owned())),
        _ => Err(io::Error::new(io::ErrorKind::InvalidInput, label(path))),
    }
}

fn not_found(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, label(path))
}

fn label(path: &Path) -> String {
    path.display().to_string()
}

#[cfg(test)]
mod tests;
