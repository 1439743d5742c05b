//! The traits for disks and files.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::lock::DirectoryLock;

/// Background work moves this many bytes in a second of pauses, when it may use half of the disk's time.
const BYTES_PER_PAUSED_SECOND: f64 = (128 << 20) as f64;
/// However slow the log is, a smaller sync would gain it nothing.
const SYNC_BYTES_MIN: u64 = 128 << 10;

/// True if an error means that there was no space for the data: the disk is full, a quota is used up, or the file would
/// exceed the length that this process may write (`ulimit -f`). What was on the disk before is unchanged then, and
/// space may become free.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

/// What an operator can do about an error of the operating system.
#[must_use]
pub fn remedy(error: &io::Error) -> &'static str {
    #[cfg(unix)]
    if matches!(rustix::io::Errno::from_io_error(error), Some(rustix::io::Errno::MFILE | rustix::io::Errno::NFILE)) {
        return "raise the open file limit (ulimit -n, or LimitNOFILE= in the systemd unit), then restart";
    }
    match error.kind() {
        io::ErrorKind::StorageFull => {
            "free up space on this disk without deleting anything in the data directory, then restart"
        }
        io::ErrorKind::QuotaExceeded => "raise the disk quota or free up space, then restart",
        io::ErrorKind::FileTooLarge => {
            "raise the file size limit (ulimit -f, or LimitFSIZE= in the systemd unit), then restart"
        }
        io::ErrorKind::PermissionDenied => {
            "grant the required permission to the user that runs this process, then restart"
        }
        io::ErrorKind::ReadOnlyFilesystem => {
            "the file system is read-only: remount it read-write, or check the kernel log for the cause"
        }
        _ => "check disk and permissions, then restart",
    }
}

/// How a file is opened. All files are opened for reading and writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// The file must exist.
    Existing,
    /// The file must not exist. It is created with mode 0600.
    New,
    /// The file is created if it does not exist.
    ExistingOrNew,
}

/// The size of a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// What this process can still write.
    pub available: u64,
    /// What the file system holds in all.
    pub capacity: u64,
}

/// A file system. Paths are absolute, or relative to a directory that the implementation chooses.
pub trait Disk: Send + Sync + std::fmt::Debug {
    /// Opens a file.
    ///
    /// # Errors
    /// Errors of the operating system; `AlreadyExists` and `NotFound` depending on `mode`.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;

    /// Creates a directory and its parents with mode 0700. Does nothing if it exists.
    ///
    /// # Errors
    /// Errors of the operating system.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Names of the files in a directory, sorted.
    ///
    /// # Errors
    /// `NotFound` if the directory does not exist.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Names of the directories in a directory, sorted.
    ///
    /// # Errors
    /// As [`Disk::list`], and `Unsupported` if the disk cannot tell.
    fn list_dirs(&self, _dir: &Path) -> io::Result<Vec<String>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Renames `from` to `to` and replaces `to` atomically. Durable only after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// Errors of the operating system.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file. Durable only after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Call this before removing or replacing a file that may be large, or the files in a directory, and keep the result until
    /// then. Their space is then freed in steps, which does not stall other writers. Whoever reads such a file without a
    /// [`Disk`] may find it truncated after the removal.
    #[must_use]
    fn hold_large(&self, _path: &Path) -> Vec<Arc<dyn File>> {
        Vec::new()
    }

    /// Removes everything in a directory, durably, and perhaps the directory itself. Does nothing if there is none.
    ///
    /// # Errors
    /// Errors of the operating system.
    fn clear_dir(&self, dir: &Path) -> io::Result<()> {
        if !self.exists(dir)? {
            return Ok(());
        }
        self.list(dir)?.iter().try_for_each(|name| self.remove(&self.join(dir, name)))?;
        self.sync_dir(dir)
    }

    /// Adds a name (a hard link) to a file, perhaps in another directory. The file exists until its last name is
    /// removed. Durable only after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// `AlreadyExists` if there is a file with the new name; other errors if the file system has no hard links, or
    /// allows none between these directories.
    fn link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// How many names a file has.
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    fn names(&self, _path: &Path) -> io::Result<u64> {
        Ok(1)
    }

    /// The size of the file system that has a directory. `None` if it has no limit, or does not tell.
    fn space(&self, _dir: &Path) -> Option<DiskSpace> {
        None
    }

    /// Makes the names in a directory durable: created, renamed and removed files.
    ///
    /// # Errors
    /// Errors of the operating system. They are final: the call must never be repeated.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Whether a file or directory exists.
    ///
    /// # Errors
    /// Errors other than a missing file.
    fn exists(&self, path: &Path) -> io::Result<bool>;

    /// Locks a directory for this process, until the returned lock is dropped.
    ///
    /// # Errors
    /// `WouldBlock` while another process holds the lock; other errors of the operating system.
    fn lock(&self, dir: &Path) -> io::Result<DirectoryLock>;

    /// The share of its usual pace that background I/O should keep now: above zero, and 1 unless the log's writes are slow.
    fn background_share(&self) -> f64 {
        1.0
    }

    /// Blocks the calling thread for a moment if the log's writes are slow. Background work calls this after it has moved
    /// `bytes`, while it holds no lock that requests need.
    fn yield_to_log(&self, bytes: u64) {
        let share = self.background_share();
        if share < 1.0 {
            std::thread::sleep(Duration::from_secs_f64((1.0 / share - 1.0) * bytes as f64 / BYTES_PER_PAUSED_SECOND));
        }
    }

    /// True if a background writer should sync now. A write of the log queues behind a whole sync, so the limit shrinks while
    /// the log is slow. It shrinks faster than the share, because scattered pages cost a volume more than their bytes.
    fn is_sync_due(&self, unsynced: u64, usual_max: u64) -> bool {
        unsynced >= usual_max
            || unsynced >= SYNC_BYTES_MIN && unsynced as f64 >= usual_max as f64 * self.background_share().powi(2)
    }

    /// The path of a file in a directory.
    fn join(&self, dir: &Path, name: &str) -> PathBuf {
        dir.join(name)
    }
}

/// An open file. Offsets and lengths are in bytes.
pub trait File: Send + Sync + std::fmt::Debug {
    /// Reads exactly `buffer.len()` bytes at `offset`.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file is shorter.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;

    /// Reads exactly `buffer.len()` bytes at `offset` from the page cache, without waiting for the disk. Returns `false`
    /// if that is not possible for any reason. The caller then has to use [`File::read_exact_at`].
    fn read_cached_at(&self, _buffer: &mut [u8], _offset: u64) -> bool {
        false
    }

    /// Says that reads jump about, so the operating system should not read more than it is asked for. This is only a hint.
    fn expect_random_reads(&self) {}

    /// Says that these bytes will be read soon, and does not wait for them. This is only a hint.
    fn read_ahead(&self, _offset: u64, _len: u64) {}

    /// Writes all of `bytes` at `offset`. The file grows as needed.
    ///
    /// # Errors
    /// Errors of the operating system. Part of the bytes may have been written.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Makes the content durable, and the length as far as it is needed to read the content.
    ///
    /// # Errors
    /// Errors of the operating system. They are final: the call must never be repeated, because the unwritten data may
    /// be lost. The exception is [a full disk](is_full): then everything written since the last sync may be written and
    /// synced again.
    fn sync_data(&self) -> io::Result<()>;

    /// Writes `bytes` after all useful content, within the reserved space of the file, and makes them durable in the
    /// same step. Whatever was in the file after them may read as zeros afterwards. Returns `false` if this is not
    /// possible for these bytes; then nothing was written, and the caller has to use [`File::write_all_at`] and
    /// [`File::sync_data`].
    ///
    /// # Errors
    /// Errors of the operating system. They are final: nobody knows what was written. The exception is [a full
    /// disk](is_full): then the same bytes may be written to the same place again.
    fn append(&self, _bytes: &[u8], _offset: u64) -> io::Result<bool> {
        Ok(false)
    }

    /// Reserves space for the first `len` bytes and makes the file at least that long. New bytes read as zero.
    ///
    /// # Errors
    /// `StorageFull` and other errors of the operating system.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// Sets the length. New bytes read as zero, and have no space on the disk until it is reserved or they are written.
    ///
    /// # Errors
    /// Errors of the operating system.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// The length of the file.
    ///
    /// # Errors
    /// Errors of the operating system.
    fn len(&self) -> io::Result<u64>;

    /// True if the length is zero.
    ///
    /// # Errors
    /// Errors of the operating system.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}
