//! Frees large files in steps.
//!
//! ext4 frees a file's blocks when its last name and its last descriptor are gone. With the `discard` mount option, every sync
//! on that file system then waits until the disk has been told about all of them, which takes seconds for a few gigabytes. So
//! the *owner* of a large file without a name truncates it step by step, on a thread.
//!
//! **Invariant: a file is truncated only if it has an owner and no name, and no other [`SharedFile`] has it open.** Each
//! `SharedFile` holds a shared `flock`, and truncating needs the exclusive one. A reader with a plain descriptor is not
//! protected, so only Kontiki's private files get an owner: never backups, exports or an application's files.
//!
//! ext4's journal commits in order, so a crash cannot bring back the name of a truncated file. Without a journal, that relies on
//! syncing the directory before the owner is dropped.

use std::fs::{self, File, TryLockError};
use std::io;
use std::ops::Deref;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use kontiki_sync::Mutex;
use rustix::fs::fstatvfs;

use crate::platform;
use crate::real::own_file;

const STEP_BYTES: u64 = 32 << 20;
/// A smaller file is freed at once.
const LARGE_BYTES: u64 = 4 * STEP_BYTES;
/// A disk is short of space if less than one part in this many is available.
const RESERVE_DIVISOR: u64 = 20;
/// How often an owner checks whether the last reader has gone.
const POLL: Duration = Duration::from_millis(100);

static THREADS: Mutex<Vec<JoinHandle<()>>> = Mutex::new(Vec::new());
/// A holder could not get its shared lock, so the exclusive lock proves nothing, and this process truncates no more files.
static HAS_UNLOCKED_HOLDER: AtomicBool = AtomicBool::new(false);
/// Somebody waits for the threads, so they must not wait for readers.
static IS_FINISHING: AtomicBool = AtomicBool::new(false);

/// An open file that is not truncated while this value exists. Do not let a duplicate of its descriptor outlive it.
#[derive(Debug)]
pub struct SharedFile {
    file: File,
    is_owner: bool,
}

impl SharedFile {
    /// Becomes the owner of a temporary file that the caller has just created.
    #[must_use]
    pub fn new(file: File) -> SharedFile {
        let is_owner = platform::current().is_ext4(&file) && file.try_lock_shared().is_ok();
        SharedFile { file, is_owner }
    }

    /// Opens a file for reading.
    ///
    /// # Errors
    /// Errors of the operating system.
    pub fn open(path: &Path) -> io::Result<SharedFile> {
        SharedFile::open_with(path, |path| File::open(path))
    }

    pub(crate) fn open_with(path: &Path, open: impl Fn(&Path) -> io::Result<File>) -> io::Result<SharedFile> {
        loop {
            let file = open(path)?;
            if !platform::current().is_ext4(&file) {
                return Ok(SharedFile { file, is_owner: false });
            }
            // A file that lost its name before it was locked may already be truncated, so the path is opened again. A path
            // that still leads to it goes through the descriptor of another holder.
            let is_current = || -> io::Result<bool> {
                let opened = file.metadata()?;
                Ok(opened.nlink() > 0 || fs::metadata(path).is_ok_and(|named| named.ino() == opened.ino()))
            };
            if file.try_lock_shared().is_err() && is_current()? {
                HAS_UNLOCKED_HOLDER.store(true, SeqCst);
            }
            if is_current()? {
                return Ok(SharedFile { file, is_owner: false });
            }
        }
    }

    /// Owns the file at `path`, or the files directly in that directory, if they are large. Keep the result until they have
    /// been removed or replaced. A file that cannot be opened is left out, and will be freed at once.
    #[must_use]
    pub fn hold_large(path: &Path) -> Vec<SharedFile> {
        let paths = match fs::read_dir(path) {
            Ok(entries) => entries.flatten().map(|entry| entry.path()).collect(),
            Err(_) => vec![path.to_owned()],
        };
        let hold = |path: &Path| {
            path.symlink_metadata().ok().filter(|found| found.is_file() && found.len() >= LARGE_BYTES)?;
            // On some network file systems, even opening a file for writing has effects.
            File::open(path).ok().filter(|file| platform::current().is_ext4(file))?;
            let mut held = SharedFile::open_with(path, |path| own_file().open(path)).ok()?;
            held.is_owner = true;
            Some(held)
        };
        paths.iter().filter_map(|path| hold(path)).collect()
    }
}

impl Deref for SharedFile {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

impl Drop for SharedFile {
    fn drop(&mut self) {
        let is_unwanted = |found: fs::Metadata| found.nlink() == 0 && found.len() >= LARGE_BYTES;
        // On a full disk, the caller relies on having the space when this returns.
        if !self.is_owner || !self.file.metadata().is_ok_and(is_unwanted) || is_space_needed(&self.file) {
            return;
        }
        // However the thread ends, closing the file frees the rest.
        let Ok(file) = self.file.try_clone() else { return };
        let free = move || {
            if wait_for_readers(&file) {
                drop(shrink(&file, is_space_needed));
            }
        };
        if let Ok(thread) = thread::Builder::new().name("kontiki-free".to_owned()).spawn(free) {
            let mut threads = THREADS.lock();
            threads.retain(|thread| !thread.is_finished());
            threads.push(thread);
        }
    }
}

/// Waits until the files without readers have been freed. If the process exits before that, the kernel frees the rest at once.
pub fn wait_until_freed() {
    let threads = std::mem::take(&mut *THREADS.lock());
    IS_FINISHING.store(true, SeqCst);
    threads.into_iter().for_each(|thread| drop(thread.join()));
    IS_FINISHING.store(false, SeqCst);
}

/// Returns true if the invariant allows truncating a file that has no name.
fn wait_for_readers(file: &File) -> bool {
    loop {
        let is_last_attempt = IS_FINISHING.load(SeqCst) || is_space_needed(file);
        match file.try_lock() {
            Ok(()) => return !HAS_UNLOCKED_HOLDER.load(SeqCst),
            Err(TryLockError::WouldBlock) if !is_last_attempt => thread::sleep(POLL),
            Err(_) => return false,
        }
    }
}

/// A full disk would be worse than a slow one, so there must be room for another file of this size.
fn is_space_needed(file: &File) -> bool {
    let Ok(space) = fstatvfs(file) else { return true };
    let Ok(found) = file.metadata() else { return true };
    space.f_bavail < space.f_blocks / RESERVE_DIVISOR
        || space.f_bavail.saturating_mul(space.f_frsize) < found.blocks().saturating_mul(512)
}

fn shrink(file: &File, mut should_stop: impl FnMut(&File) -> bool) -> io::Result<()> {
    let mut length = file.metadata()?.len();
    while length > 0 && !should_stop(file) {
        let began = Instant::now();
        length = length.saturating_sub(STEP_BYTES);
        file.set_len(length)?;
        // The blocks are freed only when the journal commits.
        file.sync_data()?;
        // This leaves half of the disk's time to others.
        thread::sleep(began.elapsed());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::path::PathBuf;

    use super::*;
    use crate::{Disk, OpenMode, RealDisk};

    /// A sparse file, and a plain descriptor through which a test sees what happens to it.
    struct Large {
        dir: tempfile::TempDir,
        path: PathBuf,
        observer: File,
    }

    impl Large {
        fn new() -> Large {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("large");
            let observer = File::create(&path).unwrap();
            observer.set_len(LARGE_BYTES).unwrap();
            Large { dir, path, observer }
        }

        /// Tests take turns, because each must wait for its own threads.
        fn length_after(&self, action: impl FnOnce()) -> u64 {
            static TURN: Mutex<()> = Mutex::new(());
            let _turn = TURN.lock();
            action();
            wait_until_freed();
            self.observer.metadata().unwrap().len()
        }

        /// The length after the last holder is gone, which depends on the file system of the temporary directory.
        fn freed_length(&self) -> u64 {
            let is_truncated = platform::current().is_ext4(&self.observer) && !is_space_needed(&self.observer);
            if is_truncated { 0 } else { LARGE_BYTES }
        }
    }

    #[test]
    fn an_owner_truncates_a_removed_file_after_its_last_reader_has_gone() {
        let large = Large::new();
        let reader = RealDisk.open(&large.path, OpenMode::Existing).unwrap();
        let held = RealDisk.hold_large(large.dir.path());
        RealDisk.remove(&large.path).unwrap();
        let length = large.length_after(|| {
            drop(held);
            thread::sleep(POLL);
            assert_eq!(reader.len().unwrap(), LARGE_BYTES);
            drop(reader);
        });
        assert_eq!(length, large.freed_length());
    }

    #[test]
    fn a_file_without_an_owner_is_not_truncated() {
        let large = Large::new();
        let writer = RealDisk.open(&large.path, OpenMode::Existing).unwrap();
        RealDisk.remove(&large.path).unwrap();
        assert_eq!(large.length_after(|| drop(writer)), LARGE_BYTES);
    }

    #[test]
    fn a_reader_protects_a_removed_file() {
        let large = Large::new();
        let _reader = SharedFile::open(&large.path).unwrap();
        let held = SharedFile::hold_large(&large.path);
        fs::remove_file(&large.path).unwrap();
        assert_eq!(large.length_after(|| drop(held)), LARGE_BYTES);
    }

    #[test]
    fn a_file_with_another_name_is_not_truncated() {
        let large = Large::new();
        let link = large.dir.path().join("link");
        fs::hard_link(&large.path, &link).unwrap();
        for (name, length) in [(&large.path, LARGE_BYTES), (&link, large.freed_length())] {
            let held = SharedFile::hold_large(name);
            fs::remove_file(name).unwrap();
            assert_eq!(large.length_after(|| drop(held)), length);
        }
    }

    #[test]
    fn a_file_that_is_replaced_before_it_is_locked_is_opened_again() {
        let large = Large::new();
        let newer = large.dir.path().join("newer");
        fs::write(&newer, "new").unwrap();
        let open_and_replace = |path: &Path| {
            let file = File::open(path);
            let _ = fs::rename(&newer, path);
            file
        };
        let opened = SharedFile::open_with(&large.path, open_and_replace).unwrap();
        assert_eq!(opened.metadata().unwrap().len() == 3, platform::current().is_ext4(&opened));
    }

    #[test]
    fn a_file_shrinks_by_steps_until_it_is_told_to_stop() {
        let large = Large::new();
        let mut lengths = Vec::new();
        let should_stop = |file: &File| {
            lengths.push(file.metadata().unwrap().len() / STEP_BYTES);
            lengths.len() == 3
        };
        shrink(&large.observer, should_stop).unwrap();
        assert_eq!(lengths, [4, 3, 2]);
        assert_eq!(large.observer.metadata().unwrap().len(), 2 * STEP_BYTES);
    }
}
