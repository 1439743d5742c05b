//! The state file for the storage library (redb), on any [`kontiki_world::File`], so tests can use a simulated disk.
//!
//! redb doubles its file when it is full, and the unwritten part takes no space. If the disk is full, the write waits,
//! and the checkpoint with it. The same data is in the log, and reads and elections continue. If a snapshot is being
//! received, it fails instead, and is requested again later.
//!
//! Some file systems report only at a sync that they are full: over a network, with a quota, or if they write
//! everything to a new place. The system may then have dropped data that it could not write, and a second sync would
//! not report that. So everything that was written since the last sync is kept in memory, and is written again before
//! the next attempt.
//!
//! Data is synced in small parts. If the disk received a checkpoint of many megabytes at once, the next sync of the log
//! would have to wait for it, and all clients with it. The parts get smaller while the log is slow.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kontiki_kv::KeptSegments;
use kontiki_raft::planted::planted;
use kontiki_sync::{Condvar, Mutex, MutexGuard, RwLock};
use kontiki_world::{DirectoryLock, Disk, File, OpenMode, is_full};

use super::copies::Copies;
use super::kept::{self, KeptFiles};
use crate::bug;

/// How long a file that cannot grow waits before it tries again.
const GROW_AGAIN: Duration = Duration::from_millis(100);

/// Most bytes that are written to the current state before a sync.
const UNSYNCED_BYTES_MAX: u64 = 2 << 20;
/// The same for a state that is being received. It is larger because no client waits for the log meanwhile.
const INCOMING_UNSYNCED_BYTES_MAX: u64 = 16 << 20;

/// Counts the writes that wait for space, and ends their waiting.
#[derive(Debug, Default)]
struct Space {
    state: Mutex<SpaceState>,
    changed: Condvar,
    copies: Copies,
}

#[derive(Debug, Default)]
struct SpaceState {
    waiting: usize,
    closed: bool,
}

impl Space {
    fn state(&self) -> MutexGuard<'_, SpaceState> {
        self.state.lock()
    }

    /// Repeats an attempt until there is space, or until the wait is ended.
    fn wait_for(&self, mut attempt: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        let full = |result: &io::Result<()>| result.as_ref().is_err_and(is_full);
        let mut result = attempt();
        if !full(&result) {
            return result;
        }
        let mut state = self.state();
        state.waiting += 1;
        if state.waiting == 1 && !state.closed {
            tracing::warn!(
                "the disk that holds the state file is full; new data stays in the write-ahead log until you free up \
                 space"
            );
        }
        while full(&result) && !state.closed {
            state = self.changed.wait_timeout(state, GROW_AGAIN).0;
            drop(state); // an attempt may take long, and others read this state
            self.copies.give_up_all();
            result = attempt();
            state = self.state();
        }
        state.waiting -= 1;
        result
    }
}

/// Data that was written since the last sync.
#[derive(Debug, Default)]
struct Unsynced {
    /// With their offsets, in the order in which they were written. Empty if a full disk is an error.
    writes: Vec<(u64, Vec<u8>)>,
    bytes: u64,
}

impl Unsynced {
    /// Drops what is beyond the new end of the file, so that it is not written again.
    fn cut(&mut self, len: u64) {
        for (offset, data) in &mut self.writes {
            data.truncate(usize::try_from(len.saturating_sub(*offset)).unwrap_or(usize::MAX));
        }
        self.writes.retain(|(_, data)| !data.is_empty());
    }
}

/// A file for redb's pages. It also holds the lock of its directory, because redb writes when it closes.
#[derive(Debug)]
pub struct StateFile {
    file: Arc<dyn File>,
    disk: Arc<dyn Disk>,
    /// Where to wait for space. None if a full disk is an error.
    space_to_wait_for: Option<Arc<Space>>,
    /// A write takes this lock for reading, and a sync for writing, so a sync covers everything that is recorded here.
    unsynced: RwLock<Mutex<Unsynced>>,
    /// How many bytes may be written before a sync.
    unsynced_max: u64,
    _lock: Arc<DirectoryLock>,
}

impl StateFile {
    fn new(file: Arc<dyn File>, space_to_wait_for: Option<Arc<Space>>, dir: &StateDir) -> StateFile {
        StateFile {
            file,
            disk: dir.disk(),
            space_to_wait_for,
            unsynced: RwLock::default(),
            unsynced_max: UNSYNCED_BYTES_MAX,
            _lock: dir.lock.clone(),
        }
    }

    /// Runs something that needs space on the disk. If there is none, it waits or fails.
    fn take_space(&self, mut attempt: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        let done = match &self.space_to_wait_for {
            Some(space) => space.wait_for(attempt),
            None => attempt(),
        };
        // The state expects this kind of error for every full disk.
        done.map_err(|error| if is_full(&error) { io::Error::new(io::ErrorKind::StorageFull, error) } else { error })
    }

    /// Writes, and records what was written. Returns how many bytes the next sync will cover.
    fn write_noted(&self, offset: u64, data: &[u8]) -> io::Result<u64> {
        let unsynced = self.unsynced.read();
        self.take_space(|| self.file.write_all_at(data, offset))?;
        let mut unsynced = unsynced.lock();
        if self.space_to_wait_for.is_some() {
            unsynced.writes.push((offset, data.to_vec()));
        }
        unsynced.bytes += data.len() as u64;
        Ok(unsynced.bytes)
    }
}

impl redb::StorageBackend for StateFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        crate::disk_waits::read_exact_at(&*self.file, out, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.take_space(|| self.file.set_len(len))?;
        self.unsynced.write().get_mut().cut(len);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut unsynced = self.unsynced.write();
        let unsynced = unsynced.get_mut();
        let mut failed = false;
        self.take_space(|| {
            if std::mem::replace(&mut failed, true) {
                unsynced.writes.iter().try_for_each(|(offset, data)| self.file.write_all_at(data, *offset))?;
            }
            self.file.sync_data()
        })?;
        *unsynced = Unsynced::default();
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let unsynced = self.write_noted(offset, data)?;
        if self.disk.is_sync_due(unsynced, self.unsynced_max) { self.sync_data() } else { Ok(()) }
    }
}

/// The directory of the state, with the current file and perhaps one that is being received.
#[derive(Clone, Debug)]
pub struct StateDir {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    lock: Arc<DirectoryLock>,
    space: Arc<Space>,
    kept: KeptSegments,
}

impl StateDir {
    /// Opens the directory, and creates it if necessary.
    ///
    /// # Errors
    /// If the operating system reports one.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, lock: Arc<DirectoryLock>) -> io::Result<StateDir> {
        disk.create_dir_all(dir)?;
        Ok(StateDir { disk, dir: dir.to_owned(), lock, space: Arc::default(), kept: KeptSegments::none() })
    }

    /// Another directory on the same disk, which may not exist yet. The writes of both wait for space together. Its files hold `lock`.
    #[must_use]
    pub fn sibling(&self, dir: PathBuf, lock: Arc<DirectoryLock>) -> StateDir {
        StateDir { dir, lock, kept: KeptSegments::none(), ..self.clone() }
    }

    /// Opens the current file, which must exist, and leaves a snapshot alone that is being received. Earlier changes of the directory
    /// become durable.
    ///
    /// # Errors
    /// If the operating system reports one.
    pub fn open_existing(&self) -> io::Result<StateFile> {
        self.installed()
    }

    /// Adds the directory of the log, so that segments with large values can be kept.
    #[must_use]
    pub fn beside_log(self, log: &Path) -> StateDir {
        let kept = KeptSegments::of(KeptFiles::new(self.disk.clone(), &self.dir, log));
        StateDir { kept, ..self }
    }

    /// The segments of the log that are kept.
    #[must_use]
    pub fn kept(&self) -> KeptSegments {
        self.kept.clone()
    }

    /// The path of the current file.
    #[must_use]
    pub fn current(&self) -> PathBuf {
        self.dir.join("state.redb")
    }

    pub(crate) fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk)
    }

    /// The files of the state, in the order in which reads are likely to need them. Newer segments have more current values.
    pub(super) fn files_by_use(&self) -> Vec<PathBuf> {
        let names = self.disk.list(&self.dir).unwrap_or_default();
        let segments = names.iter().rev().filter(|name| name.ends_with(kept::ENDING));
        std::iter::once(self.current()).chain(segments.map(|name| self.dir.join(name))).collect()
    }

    /// Returns a function that tells whether [`StateDir::close`] has been called.
    pub(super) fn closing(&self) -> impl Fn() -> bool + Send + use<> {
        let space = Arc::clone(&self.space);
        move || space.state().closed
    }

    /// True if the current state waits for space on a full disk.
    #[must_use]
    pub fn full(&self) -> bool {
        self.space.state().waiting > 0
    }

    /// Records that the state begins or ends to wait for space. This is for programs that hold back its writes
    /// themselves.
    pub fn hold(&self, held: bool) {
        if held {
            self.space.copies.give_up_all();
        }
        let mut state = self.space.state();
        state.waiting = if held { state.waiting + 1 } else { state.waiting.saturating_sub(1) };
    }

    /// Blocks the calling thread for this time, or until [`StateDir::close`].
    pub(crate) fn rest(&self, time: Duration) {
        drop(self.space.changed.wait_timeout_while(self.space.state(), time, |state| !state.closed));
    }

    /// Ends all waiting, now and later. A write that waits for space fails, so its thread can end.
    pub fn close(&self) {
        self.space.state().closed = true;
        self.space.changed.notify_all();
    }

    /// Renames a damaged state to `state.redb.damaged`, durably, and replaces an older file of this name. The next
    /// state is empty. The file must not be in use.
    ///
    /// # Errors
    /// If the operating system reports one.
    pub fn set_aside(&self) -> io::Result<()> {
        self.disk.rename(&self.current(), &self.dir.join("state.redb.damaged"))?;
        self.disk.sync_dir(&self.dir)
    }

    /// The current file, whose writes wait for space.
    fn file(&self, file: Arc<dyn File>) -> StateFile {
        StateFile::new(file, Some(self.space.clone()), self)
    }

    fn incoming(&self) -> PathBuf {
        self.dir.join("incoming.redb")
    }

    fn smaller(&self) -> PathBuf {
        self.dir.join("smaller.redb")
    }

    /// Opens the current file, or an empty one. Also removes unfinished files.
    ///
    /// # Errors
    /// If the operating system reports one.
    pub fn open_current(&self) -> io::Result<StateFile> {
        for left in [self.incoming(), self.smaller()] {
            self.remove(&left)?;
        }
        let file = self.disk.open(&self.current(), OpenMode::ExistingOrNew)?;
        self.disk.sync_dir(&self.dir)?;
        Ok(self.file(file))
    }

    /// Creates an empty file to receive a snapshot. A full disk is an error there.
    ///
    /// # Errors
    /// If the operating system reports one.
    pub fn create_incoming(&self) -> io::Result<StateFile> {
        Ok(StateFile { unsynced_max: INCOMING_UNSYNCED_BYTES_MAX, ..self.create(&self.incoming())? })
    }

    /// Creates an empty file for a smaller copy of the state. A full disk is an error there. The copy is destroyed if a
    /// checkpoint needs its space.
    ///
    /// # Errors
    /// If the operating system reports one.
    pub fn create_smaller(&self) -> io::Result<StateFile> {
        self.space.copies.take(&self.smaller());
        let copy = self.create(&self.smaller())?;
        self.space.copies.add(self.smaller(), self.disk(), &copy.file);
        Ok(copy)
    }

    /// False if the smaller copy has been destroyed.
    pub(crate) fn has_smaller(&self) -> bool {
        self.space.copies.contains(&self.smaller())
    }

    /// Protects a complete smaller copy from being destroyed. False if it is too late for that.
    pub(crate) fn keep_smaller(&self) -> bool {
        self.space.copies.take(&self.smaller())
    }

    fn create(&self, path: &Path) -> io::Result<StateFile> {
        self.remove(path)?;
        let file = self.disk.open(path, OpenMode::New)?;
        Ok(StateFile::new(file, None, self))
    }

    /// Removes an unfinished snapshot that will not be used, because a full disk needs its space.
    pub fn discard_incoming(&self) {
        self.discard(&self.incoming());
    }

    /// The same for an unfinished copy of the state.
    pub fn discard_smaller(&self) {
        self.space.copies.take(&self.smaller());
        self.discard(&self.smaller());
    }

    fn discard(&self, path: &Path) {
        if let Err(error) = self.remove(path) {
            tracing::warn!(
                path = %path.display(),
                %error,
                "could not remove an incomplete file; will retry at the next startup"
            );
        }
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let _held = self.disk.hold_large(path);
        if self.disk.exists(path)? { self.disk.remove(path) } else { Ok(()) }
    }

    /// Makes the received file the current one, durably, and opens it.
    ///
    /// # Errors
    /// If the operating system reports one.
    pub fn install_incoming(&self) -> io::Result<StateFile> {
        let _held = self.disk.hold_large(&self.current());
        self.disk.rename(&self.incoming(), &self.current())?;
        self.installed()
    }

    /// Makes the smaller copy the current file, durably, and opens it.
    ///
    /// # Errors
    /// If the operating system reports one.
    pub fn install_smaller(&self) -> io::Result<StateFile> {
        self.keep_smaller();
        let _held = self.disk.hold_large(&self.current());
        // A new name may also need space. Only checkpoints wait for this thread.
        self.space.wait_for(|| self.disk.rename(&self.smaller(), &self.current()))?;
        self.installed()
    }

    /// Makes the new name durable, and opens the file.
    fn installed(&self) -> io::Result<StateFile> {
        if !planted(bug::DIRECTORY_NOT_SYNCED) {
            self.disk.sync_dir(&self.dir)?;
        }
        self.disk.open(&self.current(), OpenMode::Existing).map(|file| self.file(file))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Instant;

    use kontiki_world::SimDisk;
    use redb::StorageBackend;

    use super::*;

    fn state_dir() -> (SimDisk, StateDir) {
        let dir = tempfile::tempdir().unwrap();
        let lock = Arc::new(DirectoryLock::acquire(dir.path()).unwrap());
        let disk = SimDisk::new(1);
        (disk.clone(), StateDir::open(Arc::new(disk), Path::new("/state"), lock).unwrap())
    }

    fn until(mut holds: impl FnMut() -> bool) {
        let begun = Instant::now();
        while !holds() {
            assert!(begun.elapsed() < Duration::from_secs(20), "waited in vain");
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_state_that_cannot_grow_waits_for_space() {
        let (disk, dir) = state_dir();
        let file = dir.open_current().unwrap();
        file.write(0, b"before").unwrap();
        file.set_len(4 << 20).unwrap();
        disk.full(Some(0));
        std::thread::scope(|scope| {
            let growing = scope.spawn(|| file.write(1 << 20, b"beyond"));
            until(|| dir.full());
            file.write(0, b"within").unwrap();
            disk.full(None);
            growing.join().unwrap().unwrap();
        });
        assert!(!dir.full());
        let mut found = [0; 6];
        file.read(1 << 20, &mut found).unwrap();
        assert_eq!(&found, b"beyond");
    }

    /// The system forgets what it could not write, and a later sync that succeeds does not report it.
    #[test]
    fn what_a_sync_had_no_room_for_is_written_again() {
        let (disk, dir) = state_dir();
        let file = dir.open_current().unwrap();
        file.write(0, b"first").unwrap();
        file.write(3, b"second and more").unwrap();
        file.set_len(9).unwrap();
        disk.full_at_sync(true);
        std::thread::scope(|scope| {
            let syncing = scope.spawn(|| file.sync_data());
            until(|| dir.full() && disk.syncs_failed() > 2);
            disk.full_at_sync(false);
            syncing.join().unwrap().unwrap();
        });
        disk.crash();
        let file = dir.open_current().unwrap();
        let mut found = [0; 9];
        file.read(0, &mut found).unwrap();
        assert_eq!((&found, file.len().unwrap()), (b"firsecond", 9));
        disk.full_at_sync(true);
        file.write(0, b"third").unwrap();
        dir.close();
        assert!(is_full(&file.sync_data().unwrap_err()), "nobody waits when everything ends");
    }

    #[test]
    fn a_longer_file_takes_no_space_until_it_is_written() {
        let (disk, dir) = state_dir();
        let file = dir.create_incoming().unwrap(); // fails where others wait
        disk.full(Some(4_096));
        file.set_len(1 << 30).unwrap();
        file.write(0, &[1; 4_096]).unwrap();
        assert!(is_full(&file.write(4_096, &[1; 4_096]).unwrap_err()));
    }

    #[test]
    fn a_state_that_cannot_grow_takes_the_space_of_a_smaller_copy() {
        let (disk, dir) = state_dir();
        let file = dir.open_current().unwrap();
        let copy = dir.create_smaller().unwrap();
        copy.write(0, &[1; 8_192]).unwrap();
        disk.full(Some(0));
        std::thread::scope(|scope| {
            scope.spawn(|| file.write(0, b"first").unwrap());
            until(|| !dir.has_smaller());
            disk.full(None);
        });
        assert_eq!((copy.len().unwrap(), dir.keep_smaller()), (0, false));
        assert_eq!(disk.list(Path::new("/state")).unwrap(), ["state.redb"]);
    }

    #[test]
    fn closing_ends_the_wait() {
        let (disk, dir) = state_dir();
        let file = dir.open_current().unwrap();
        disk.full(Some(0));
        std::thread::scope(|scope| {
            let growing = scope.spawn(|| file.write(0, b"first"));
            until(|| dir.full());
            dir.close();
            assert!(is_full(&growing.join().unwrap().unwrap_err()));
        });
        assert!(!dir.full());
    }

    #[test]
    fn closing_ends_a_rest() {
        let (_, dir) = state_dir();
        std::thread::scope(|scope| {
            let resting = scope.spawn(|| dir.rest(Duration::from_secs(600)));
            dir.close();
            resting.join().unwrap();
        });
    }

    #[test]
    fn a_snapshot_does_not_wait() {
        let (disk, dir) = state_dir();
        let file = dir.create_incoming().unwrap();
        disk.full(Some(0));
        let error = kontiki_kv::SnapshotSink::create(file, 1).unwrap_err();
        assert!(error.is_full() && !error.is_damage(), "{error}");
    }

    #[test]
    fn the_disk_has_what_was_written_but_for_a_little() {
        let (disk, dir) = state_dir();
        let file = dir.open_current().unwrap();
        let (before, block) = (disk.syncs(), vec![7; 64 << 10]);
        for place in 0..64 {
            file.write(place * block.len() as u64, &block).unwrap();
        }
        assert_eq!(disk.syncs() - before, 2, "4 MiB are two parts");
    }

    #[test]
    fn a_slow_log_makes_the_syncs_smaller() {
        let (disk, dir) = state_dir();
        let file = dir.open_current().unwrap();
        disk.congest(0.5);
        let before = disk.syncs();
        for block in 0..64 {
            file.write(block << 16, &[7; 1 << 16]).unwrap();
        }
        assert_eq!(disk.syncs() - before, 8);
    }

    #[test]
    fn a_damaged_state_makes_room_for_an_empty_one() {
        let (disk, dir) = state_dir();
        for round in 1..3 {
            dir.open_current().unwrap().set_len(round * 100).unwrap();
            dir.set_aside().unwrap();
            assert_eq!(dir.open_current().unwrap().len().unwrap(), 0);
            assert_eq!(disk.list(Path::new("/state")).unwrap(), ["state.redb", "state.redb.damaged"]);
        }
    }
}
