//! Frees large files in steps.
//!
//! ext4 frees a file's blocks when its last name and its last descriptor are gone. With the `discard` mount option, every sync
//! on that file system then waits until the disk has been told about all of them, which takes seconds for a few gigabytes. So
//! the last [`SharedFile`] of a large file without a name truncates it step by step, on a thread.
//!
//! **Invariant: a file is truncated only if it has no name, and no other `SharedFile` in any process has it open.** Each
//! `SharedFile` holds a shared `flock`, and truncating needs the exclusive one. A reader with a plain descriptor is not
//! protected, so only Kontiki's private files are removed this way: never backups or exports, which other programs copy.
//!
//! ext4's journal commits in order, so a crash cannot bring back the name of a truncated file. Without a journal, that relies on
//! syncing the directory before the last holder is dropped.

use std::fs::{self, File};
use std::io;
use std::ops::Deref;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use kontiki_sync::Mutex;
use rustix::fs::fstatvfs;

use crate::platform;
use crate::real::own_file;

const STEP_BYTES: u64 = 32 << 20;
/// A smaller file is freed at once.
const LARGE_BYTES: u64 = 4 * STEP_BYTES;
/// A disk is short of space if less than one part in this many is available.
const RESERVE_DIVISOR: u64 = 20;

static THREADS: Mutex<Vec<JoinHandle<()>>> = Mutex::new(Vec::new());
/// A holder could not get its shared lock, so the exclusive lock proves nothing, and this process truncates no more files.
static HAS_UNLOCKED_HOLDER: AtomicBool = AtomicBool::new(false);

/// An open file that is not truncated while this value exists. Do not let a duplicate of its descriptor outlive it.
#[derive(Debug)]
pub struct SharedFile {
    file: File,
    /// False on other file systems, where this is an ordinary file.
    is_locked: bool,
}

impl SharedFile {
    /// For a file that the caller has just created, and that nobody else has open.
    #[must_use]
    pub fn new(file: File) -> SharedFile {
        let is_locked = platform::current().is_ext4(&file) && file.try_lock_shared().is_ok();
        SharedFile { file, is_locked }
    }

    /// Opens a file for reading. Such a holder protects the file, but cannot truncate it.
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
                return Ok(SharedFile { file, is_locked: false });
            }
            let is_locked = file.try_lock_shared().is_ok();
            // A file that lost its name before it was locked may already be truncated, so the path is opened again. A path
            // that still leads to it goes through the descriptor of another holder.
            let opened = file.metadata()?;
            if opened.nlink() > 0 || fs::metadata(path).is_ok_and(|named| named.ino() == opened.ino()) {
                HAS_UNLOCKED_HOLDER.fetch_or(!is_locked, SeqCst);
                return Ok(SharedFile { file, is_locked });
            }
        }
    }

    /// Opens the file at `path`, or the files directly in that directory, if they are large. Keep the result until they have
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
            SharedFile::open_with(path, |path| own_file().open(path)).ok()
        };
        paths.iter().filter_map(|path| hold(path)).collect()
    }

    /// Takes the exclusive lock if the invariant allows truncating the file.
    fn claim(&self) -> bool {
        self.is_locked
            && !HAS_UNLOCKED_HOLDER.load(SeqCst)
            && self.file.metadata().is_ok_and(|found| found.nlink() == 0 && found.len() >= LARGE_BYTES)
            && self.file.try_lock().is_ok()
    }
}

impl Deref for SharedFile {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

impl io::Read for SharedFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read(buffer)
    }
}

impl Drop for SharedFile {
    fn drop(&mut self) {
        // On a full disk, the caller relies on having the space when this returns.
        if !self.claim() || is_space_needed(&self.file) {
            return;
        }
        // However the steps end, closing the file frees the rest.
        let Ok(file) = self.file.try_clone() else { return };
        let free = move || drop(shrink(&file, is_space_needed));
        if let Ok(thread) = thread::Builder::new().name("kontiki-free".to_owned()).spawn(free) {
            let mut threads = THREADS.lock();
            threads.retain(|thread| !thread.is_finished());
            threads.push(thread);
        }
    }
}

/// Waits until all files have been freed. If the process exits before that, the kernel frees the rest at once.
pub fn wait_until_freed() {
    let threads = std::mem::take(&mut *THREADS.lock());
    threads.into_iter().for_each(|thread| drop(thread.join()));
}

/// A full disk would be worse than a slow one, so there must be room for another file of this size.
fn is_space_needed(file: &File) -> bool {
    let (Ok(space), Ok(found)) = (fstatvfs(file), file.metadata()) else { return true };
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
            static TURN: std::sync::Mutex<()> = std::sync::Mutex::new(());
            let _turn = TURN.lock().unwrap();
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
    fn only_the_last_holder_truncates_a_removed_file() {
        let large = Large::new();
        let writer = RealDisk.open(&large.path, OpenMode::Existing).unwrap();
        let reader = SharedFile::open(&large.path).unwrap();
        let held = RealDisk.hold_large(large.dir.path());
        RealDisk.remove(&large.path).unwrap();
        assert_eq!(large.length_after(|| drop(held)), LARGE_BYTES);
        assert_eq!(large.length_after(|| drop(reader)), LARGE_BYTES);
        assert_eq!(large.length_after(|| drop(writer)), large.freed_length());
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
