//! The lock of a directory. `real.rs` acquires it on a real disk.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::Disk;

/// Name of the lock file.
pub(crate) const LOCK_NAME: &str = "LOCK";

/// A lock on a directory. It is released when it is dropped, and by the operating system when the process ends.
#[derive(Debug)]
pub struct DirectoryLock {
    /// The open file that holds the lock; `None` if no other process can see the directory.
    #[cfg_attr(not(unix), allow(dead_code, reason = "only the simulated world exists there"))]
    file: Option<fs::File>,
    path: PathBuf,
}

impl DirectoryLock {
    /// The lock that this open file holds.
    #[cfg(unix)]
    pub(crate) fn held(file: fs::File, path: PathBuf) -> DirectoryLock {
        DirectoryLock { file: Some(file), path }
    }

    /// The lock of a directory on a simulated disk, which only this process can see.
    #[must_use]
    pub fn unshared(dir: &Path) -> DirectoryLock {
        DirectoryLock { file: None, path: dir.join(LOCK_NAME) }
    }

    #[cfg(unix)]
    pub(crate) fn file(&self) -> Option<&fs::File> {
        self.file.as_ref()
    }

    /// A disk for the files of the locked directory. It refuses all paths while another data directory is in its place, as after
    /// a restore for which the process was not stopped. Files that are open go on working.
    #[must_use]
    pub fn fence(&self, disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
        #[cfg(unix)]
        return self.fence_real(disk);
        #[cfg(not(unix))]
        disk
    }

    /// The path of the lock file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Closing the file is not enough. A child process that another thread is starting has a copy of the descriptor until it
/// executes its program, and would keep the directory locked for that long.
#[cfg(unix)]
impl Drop for DirectoryLock {
    fn drop(&mut self) {
        if let Some(file) = &self.file {
            // If this fails, the lock ends with the last descriptor.
            _ = rustix::fs::flock(file, rustix::fs::FlockOperation::Unlock);
        }
    }
}
