//! Examines this machine: the disks of a member's directories, and the limits of processes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::disk_speed::{self, Disk};
use futures_util::future::join_all;
use kontiki_world::platform::MemoryLimit;
use rustix::process::{Resource, getrlimit};
use serde::Serialize;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::mounts::{self, Mount};

/// Longest time for a directory. The measurement of its disk takes two seconds, and one more sync.
pub const TIMEOUT: Duration = Duration::from_secs(8);
/// The size of a typical write.
const APPEND_BYTES: usize = 2_048;
/// Limits for the list of files.
const FILES_MAX: usize = 2_000;
const DEPTH_MAX: usize = 4;

/// The facts about this machine.
#[derive(Debug)]
pub struct Machine {
    /// The highest limit of open files that a process started from here can set. None if there is no limit.
    pub open_files: Option<u64>,
    /// The memory available to a process started from here.
    pub memory: Option<MemoryLimit>,
    pub directories: Vec<(PathBuf, Result<Directory, Unusable>)>,
}

/// Why a directory could not be examined.
#[derive(Debug)]
pub enum Unusable {
    Hangs,
    Failed(String),
}

/// The facts about a directory.
#[derive(Debug, Serialize)]
pub struct Directory {
    pub mount: Result<Mount, String>,
    pub space: Space,
    pub syncs: Result<Disk, String>,
    /// Each file, with its permissions, its size and the time of its last change.
    #[serde(skip)]
    pub listing: Vec<(PathBuf, String)>,
}

/// The room in a file system.
#[derive(Debug, Serialize)]
pub struct Space {
    pub bytes: u64,
    pub free_bytes: u64,
    /// None if the file system has no fixed number of files.
    pub free_inodes: Option<u64>,
}

/// Examines the machine and these directories.
pub async fn look(directories: Vec<PathBuf>) -> Machine {
    let look = async |path: PathBuf| {
        let place = path.clone();
        let directory = match timeout(TIMEOUT, spawn_blocking(move || directory(&place))).await {
            Ok(Ok(directory)) => directory.map_err(|error| Unusable::Failed(error.to_string())),
            Ok(Err(error)) => Err(Unusable::Failed(error.to_string())),
            Err(_) => Err(Unusable::Hangs),
        };
        (path, directory)
    };
    let directories = join_all(directories.into_iter().map(look)).await;
    Machine { open_files: getrlimit(Resource::Nofile).maximum, memory: MemoryLimit::current(), directories }
}

fn directory(path: &Path) -> std::io::Result<Directory> {
    let path = path.canonicalize()?;
    if !path.is_dir() {
        return Err(std::io::ErrorKind::NotADirectory.into());
    }
    let system = rustix::fs::statvfs(&path)?;
    let space = Space {
        bytes: system.f_blocks.saturating_mul(system.f_frsize),
        free_bytes: system.f_bavail.saturating_mul(system.f_frsize),
        free_inodes: (system.f_files > 0).then_some(system.f_favail),
    };
    let mut listing = Vec::new();
    list(&path, Path::new(""), &mut listing);
    let syncs = disk_speed::measure(&path, APPEND_BYTES).map_err(|error| error.to_string());
    Ok(Directory { mount: mounts::of(&path), space, syncs, listing })
}

/// Lists permissions, size, time of the last change and name. Links are not followed, and no file is opened.
fn list(root: &Path, directory: &Path, lines: &mut Vec<(PathBuf, String)>) {
    use std::os::unix::fs::MetadataExt as _;
    let entries = match std::fs::read_dir(root.join(directory)) {
        Ok(entries) => entries,
        Err(error) => return lines.push((directory.to_owned(), format!("{error}:"))),
    };
    let mut entries: Vec<_> = entries.flatten().take(FILES_MAX).collect();
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let (Ok(data), true) = (entry.metadata(), lines.len() < FILES_MAX) else { continue };
        let path = directory.join(entry.file_name());
        lines.push((path.clone(), format!("{:06o} {:>12} {:>11}", data.mode(), data.len(), data.mtime())));
        if data.is_dir() && path.components().count() < DEPTH_MAX {
            list(root, &path, lines);
        }
    }
}
