//! A disk that stops working after a number of changes. With a crash of the simulated disk this is a power failure at
//! any point.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use kontiki_sync::Mutex;
use kontiki_world::{DirectoryLock, Disk, File, OpenMode, SimDisk};

/// A file, and the range in it that cannot be read.
type BadRange = (String, Range<u64>);

#[derive(Clone, Debug)]
pub(super) struct FragileDisk {
    below: SimDisk,
    changes_left: Arc<AtomicI64>,
    unreadable: Arc<Mutex<Vec<BadRange>>>,
    nameless: Arc<AtomicBool>,
}

impl FragileDisk {
    pub(super) fn new(below: SimDisk) -> FragileDisk {
        let changes_left = Arc::new(AtomicI64::new(i64::MAX));
        FragileDisk { below, changes_left, unreadable: Arc::default(), nameless: Arc::default() }
    }

    /// From now on the number of a file's names is unknown.
    pub(super) fn fail_names(&self) {
        self.nameless.store(true, Ordering::Relaxed);
    }

    /// The power fails after this many changes.
    pub(super) fn fail_after(&self, changes: i64) {
        self.changes_left.store(changes, Ordering::Relaxed);
    }

    /// From now on this range of a file cannot be read.
    pub(super) fn fail_reads(&self, name: &str, range: Range<u64>) {
        self.unreadable.lock().push((name.to_owned(), range));
    }

    /// True if all changes so far were made.
    pub(super) fn has_power(&self) -> bool {
        self.changes_left.load(Ordering::Relaxed) >= 0
    }

    /// Everything can be read again.
    pub(super) fn heal(&self) {
        self.unreadable.lock().clear();
    }

    /// The power fails if it has not yet, and comes back.
    pub(super) fn crash(&self) {
        self.below.crash();
        self.fail_after(i64::MAX);
    }

    fn change(&self) -> io::Result<()> {
        if self.changes_left.fetch_sub(1, Ordering::Relaxed) > 0 { Ok(()) } else { Err(io::Error::other("no power")) }
    }
}

impl Disk for FragileDisk {
    fn lock(&self, dir: &Path) -> io::Result<DirectoryLock> {
        self.below.lock(dir)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.change()?;
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        Ok(Arc::new(FragileFile { disk: self.clone(), name, file: self.below.open(path, mode)? }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.below.create_dir_all(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.below.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change()?;
        self.below.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.change()?;
        self.below.remove(path)
    }

    fn names(&self, path: &Path) -> io::Result<u64> {
        if self.nameless.load(Ordering::Relaxed) { Err(io::Error::other("stale")) } else { self.below.names(path) }
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.change()?;
        self.below.sync_dir(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.below.exists(path)
    }
}

#[derive(Debug)]
struct FragileFile {
    disk: FragileDisk,
    name: String,
    file: Arc<dyn File>,
}

impl FragileFile {
    fn check(&self, bytes: usize, offset: u64) -> io::Result<()> {
        let end = offset + bytes as u64;
        let unreadable = self.disk.unreadable.lock();
        let meets = |(name, range): &BadRange| *name == self.name && range.start < end && offset < range.end;
        if unreadable.iter().any(meets) { Err(io::Error::other("a bad sector")) } else { Ok(()) }
    }
}

impl File for FragileFile {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.check(buffer.len(), offset)?;
        self.file.read_exact_at(buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.disk.change()?;
        // To write a part of a page, the system must first read the page.
        self.check(bytes.len(), offset)?;
        self.file.write_all_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.change()?;
        self.file.sync_data()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.disk.change()?;
        self.file.allocate(len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disk.change()?;
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}
