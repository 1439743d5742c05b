//! A locked directory that is deleted, moved or replaced while its process runs.
//!
//! Open files go on working then, so nothing fails until the next start finds no data. And paths lead into the new directory,
//! where the process would overwrite the files of somebody else, such as a restored backup.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use crate::disk::{Disk, File, OpenMode};
use crate::lock::DirectoryLock;

const LOOKS_EVERY: Duration = Duration::from_secs(2);

/// The lock file that a process holds. No other file gets its inode while it is open.
#[derive(Clone, Debug)]
struct LockFile {
    path: PathBuf,
    inode: u64,
}

impl LockFile {
    fn of(lock: &DirectoryLock) -> Option<LockFile> {
        let file = LockFile { path: lock.path().to_owned(), inode: lock.file()?.metadata().ok()?.ino() };
        // Some network file systems make up their numbers.
        Some(file).filter(|file| !file.is_replaced())
    }

    /// True if another file is at the path.
    fn is_replaced(&self) -> bool {
        self.path.symlink_metadata().is_ok_and(|found| found.ino() != self.inode)
    }
}

/// Other errors are reported by those who write.
fn is_missing(path: &Path) -> bool {
    path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// True for a directory with segments of a log. Their names invite jobs that clean up `*.log`.
fn has_segments(dir: &Path) -> bool {
    let is_segment = |entry: std::fs::DirEntry| entry.path().extension().is_some_and(|extension| extension == "log");
    dir.read_dir().is_ok_and(|entries| entries.flatten().any(is_segment))
}

/// Looks at a locked directory every few seconds, until it is dropped. See [`DirectoryLock::watch`].
#[derive(Debug)]
pub struct DirectoryWatch {
    is_gone: Arc<AtomicBool>,
    _stop: mpsc::Sender<()>,
}

impl DirectoryWatch {
    /// True if the directory was not in its place at the last look.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        self.is_gone.load(Relaxed)
    }
}

impl DirectoryLock {
    /// Watches whether the directory, and the paths in `needed`, stay in their places, and whether a log among them keeps
    /// its segments. If not, `problem` is logged.
    ///
    /// # Errors
    /// If no thread can be started. It needs its own, because a disk may hang.
    pub fn watch(&self, needed: Vec<PathBuf>, problem: &'static str) -> io::Result<DirectoryWatch> {
        let (stop, stopped) = mpsc::channel();
        let watch = DirectoryWatch { is_gone: Arc::default(), _stop: stop };
        let Some(lock) = LockFile::of(self) else { return Ok(watch) };
        let shown = Arc::clone(&watch.is_gone);
        let mut logs: BTreeSet<PathBuf> = needed.iter().filter(|path| has_segments(path)).cloned().collect();
        std::thread::Builder::new().name("kontiki-files".to_owned()).spawn(move || {
            while stopped.recv_timeout(LOOKS_EVERY) == Err(RecvTimeoutError::Timeout) {
                let is_gone = lock.is_replaced() || needed.iter().any(|path| is_missing(path));
                let is_gone = is_gone || logs.iter().any(|log| log.read_dir().is_ok() && !has_segments(log));
                logs.extend(needed.iter().filter(|path| has_segments(path)).cloned());
                let was_gone = shown.swap(is_gone, Relaxed);
                if is_gone && !was_gone {
                    tracing::error!(dir = %lock.path.parent().unwrap_or(&lock.path).display(), "{problem}");
                }
            }
        })?;
        Ok(watch)
    }

    pub(crate) fn fence_real(&self, disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
        match LockFile::of(self) {
            Some(lock) => Arc::new(FencedDisk { disk, lock }),
            None => disk,
        }
    }
}

/// A disk that refuses all paths once the locked directory has been replaced.
#[derive(Debug)]
struct FencedDisk {
    disk: Arc<dyn Disk>,
    lock: LockFile,
}

impl FencedDisk {
    fn checked(&self) -> io::Result<&dyn Disk> {
        if self.lock.is_replaced() {
            return Err(io::Error::other(
                "the data directory was replaced while this process was running, and the process will not touch the \
                 new directory. Stop the process, move the correct directory to this path, and restart",
            ));
        }
        Ok(&*self.disk)
    }
}

impl Disk for FencedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.checked()?.open(path, mode)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.checked()?.create_dir_all(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.checked()?.list(dir)
    }

    fn list_dirs(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.checked()?.list_dirs(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.checked()?.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.checked()?.remove(path)
    }

    fn clear_dir(&self, dir: &Path) -> io::Result<()> {
        self.checked()?.clear_dir(dir)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.checked()?.link(from, to)
    }

    fn names(&self, path: &Path) -> io::Result<u64> {
        self.checked()?.names(path)
    }

    fn hold_large(&self, path: &Path) -> Vec<Arc<dyn File>> {
        self.checked().map(|disk| disk.hold_large(path)).unwrap_or_default()
    }

    fn background_share(&self) -> f64 {
        self.disk.background_share()
    }

    fn space(&self, dir: &Path) -> Option<crate::disk::DiskSpace> {
        self.disk.space(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.checked()?.sync_dir(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.checked()?.exists(path)
    }

    fn lock(&self, dir: &Path) -> io::Result<DirectoryLock> {
        self.checked()?.lock(dir)
    }

    fn join(&self, dir: &Path, name: &str) -> PathBuf {
        self.disk.join(dir, name)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::RealDisk;

    #[test]
    fn deleted_segments_are_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let (lock, segment) = (DirectoryLock::acquire(dir.path()).unwrap(), dir.path().join("1.log"));
        fs::write(&segment, "").unwrap();
        let watch = lock.watch(vec![dir.path().to_owned()], "gone").unwrap();
        fs::remove_file(&segment).unwrap();
        let began = std::time::Instant::now();
        while !watch.is_gone() {
            assert!(began.elapsed() < 30 * LOOKS_EVERY);
            std::thread::sleep(LOOKS_EVERY / 20);
        }
    }

    #[test]
    fn a_directory_that_has_taken_the_place_is_left_alone() {
        let place = tempfile::tempdir().unwrap();
        let (dir, moved) = (place.path().join("data"), place.path().join("moved"));
        fs::create_dir(&dir).unwrap();
        let lock = DirectoryLock::acquire(&dir).unwrap();
        let (disk, state) = (lock.fence(Arc::new(RealDisk)), dir.join("state"));
        disk.open(&state, OpenMode::New).unwrap();

        fs::rename(&dir, &moved).unwrap();
        fs::create_dir(&dir).unwrap();
        drop(DirectoryLock::acquire(&dir).unwrap());
        fs::write(&state, "restored").unwrap();
        assert!(disk.remove(&state).is_err() && disk.open(&state, OpenMode::Existing).is_err());
        assert!(disk.rename(&moved.join("state"), &state).is_err());
        assert_eq!(fs::read(&state).unwrap(), b"restored");
        fs::File::create(&state).unwrap().set_len(1 << 30).unwrap();
        assert!(disk.hold_large(&state).is_empty());

        fs::remove_dir_all(&dir).unwrap();
        fs::rename(&moved, &dir).unwrap();
        disk.remove(&state).unwrap();
    }
}
