//! The real file system, and the lock that prevents two processes from using the same directory.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use kontiki_sync::Mutex;
use rustix::fs::{FlockOperation, OFlags, flock, statvfs};
use rustix::io::Errno;

use crate::clock::count_read_wait;
use crate::data_dir::directory_of;
use crate::disk::{Disk, DiskSpace, File, OpenMode, is_full};
use crate::freeing::SharedFile;
use crate::lock::{DirectoryLock, LOCK_NAME};
use crate::platform::{self, Advice, Direct};

/// The file system of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn lock(&self, dir: &Path) -> io::Result<DirectoryLock> {
        DirectoryLock::acquire(dir)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut options = own_file();
        match mode {
            OpenMode::Existing => {}
            OpenMode::New => {
                options.create_new(true);
            }
            OpenMode::ExistingOrNew => {
                options.create(true).truncate(false);
            }
        }
        Ok(Arc::new(RealFile::new(SharedFile::open_with(path, |path| options.open(path).map_err(explain_link))?)))
    }

    fn hold_large(&self, path: &Path) -> Vec<Arc<dyn File>> {
        SharedFile::hold_large(path).into_iter().map(|file| Arc::new(RealFile::new(file)) as Arc<dyn File>).collect()
    }

    fn clear_dir(&self, dir: &Path) -> io::Result<()> {
        match std::fs::remove_dir_all(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| self.sync_dir(directory_of(dir))),
        }
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        if path.is_dir() {
            return Ok(());
        }
        let parent = directory_of(path);
        self.create_dir_all(parent)?;
        match DirBuilder::new().mode(DIRECTORY_MODE).create(path) {
            Ok(()) => self.sync_dir(parent), // or a crash could lose the directory and everything in it
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        names_in(dir, false)
    }

    fn list_dirs(&self, dir: &Path) -> io::Result<Vec<String>> {
        names_in(dir, true)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn names(&self, path: &Path) -> io::Result<u64> {
        Ok(path.symlink_metadata()?.nlink())
    }

    fn space(&self, dir: &Path) -> Option<DiskSpace> {
        let space = statvfs(dir).ok().filter(|space| space.f_blocks > 0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(space.f_frsize);
        Some(DiskSpace { available: bytes(space.f_bavail), capacity: bytes(space.f_blocks) })
    }

    fn background_share(&self) -> f64 {
        crate::congestion::background_share()
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir)?.sync_all()
    }

    /// A link counts as existing, even if its target is missing.
    fn exists(&self, path: &Path) -> io::Result<bool> {
        match path.symlink_metadata() {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}

fn names_in(dir: &Path, of_dirs: bool) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() == of_dirs {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    names.sort_unstable();
    Ok(names)
}

#[derive(Debug)]
pub(crate) struct RealFile {
    file: SharedFile,
    /// For direct appends, once there was one; `None` inside if they are not supported.
    direct: OnceLock<Option<Mutex<Direct>>>,
}

impl RealFile {
    pub(crate) fn new(file: SharedFile) -> RealFile {
        RealFile { file, direct: OnceLock::new() }
    }
}

impl File for RealFile {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        count_read_wait(|| self.file.read_exact_at(buffer, offset))
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> bool {
        platform::current().read_cached_at(&self.file, buffer, offset)
    }

    fn expect_random_reads(&self) {
        platform::current().advise(&self.file, Advice::Random);
    }

    fn read_ahead(&self, offset: u64, len: u64) {
        platform::current().advise(&self.file, Advice::WillNeed { offset, len });
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        if let Some(Some(direct)) = self.direct.get() {
            direct.lock().forget();
        }
        self.file.write_all_at(bytes, offset)
    }

    fn append(&self, bytes: &[u8], offset: u64) -> io::Result<bool> {
        let direct = self.direct.get_or_init(|| platform::current().open_direct(&self.file).map(Mutex::new));
        let Some(direct) = direct else { return Ok(false) };
        direct.lock().append(&self.file, bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        platform::current().allocate(&self.file, len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}

impl DirectoryLock {
    /// Locks `dir`, which must exist, with its file `LOCK`, and writes the id of this process to that file.
    ///
    /// # Errors
    /// `WouldBlock` while another process holds the lock ([`DirectoryLock::holder`] returns its id); other errors of
    /// the operating system.
    pub fn acquire(dir: &Path) -> io::Result<DirectoryLock> {
        let path = dir.join(LOCK_NAME);
        let file = own_file().create(true).truncate(false).open(&path).map_err(explain_link)?;
        flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        match note_holder(&file) {
            Err(error) if is_full(&error) => {} // the lock is valid without it: a full disk must not prevent a start
            result => result?,
        }
        Ok(DirectoryLock::held(file, path))
    }

    /// Keeps writers out of `dir` while it is read, and changes nothing. Several readers may hold this lock at the same
    /// time. Returns `None` if the directory was never locked, so that reading leaves no file behind.
    ///
    /// # Errors
    /// `WouldBlock` while a process holds the lock for writing; other errors of the operating system.
    pub fn observe(dir: &Path) -> io::Result<Option<DirectoryLock>> {
        let path = dir.join(LOCK_NAME);
        match open_to_read(&path) {
            Ok(file) => {
                flock(&file, FlockOperation::NonBlockingLockShared)?;
                Ok(Some(DirectoryLock::held(file, path)))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The id of the process that locked `dir` last, if it can be read. That process may have ended since.
    #[must_use]
    pub fn holder(dir: &Path) -> Option<u32> {
        let mut text = String::new();
        let file = open_to_read(&dir.join(LOCK_NAME)).ok()?;
        file.take(32).read_to_string(&mut text).ok()?;
        text.trim().parse().ok()
    }
}

/// Overwrites the id of the previous process. The file is never emptied first, because on a full disk its space could
/// be lost.
fn note_holder(file: &fs::File) -> io::Result<()> {
    let text = format!("{}\n", std::process::id());
    file.write_all_at(text.as_bytes(), 0)?;
    file.set_len(text.len() as u64)
}

/// Only the owner may read the data of a member.
const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o700;
/// A link instead of a file is not followed, because it could lead to a file of another user.
const NO_FOLLOW: i32 = OFlags::NOFOLLOW.bits() as i32;

/// Options for opening files of a member: for reading and writing, with permissions for the owner alone if the file is
/// created, and never through a link.
pub(crate) fn own_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(FILE_MODE).custom_flags(NO_FOLLOW);
    options
}

/// Opens a file only for reading, and not through a link.
pub(crate) fn open_to_read(path: &Path) -> io::Result<fs::File> {
    OpenOptions::new().read(true).custom_flags(NO_FOLLOW).open(path).map_err(explain_link)
}

/// The message of the operating system for a link that is not followed ("too many levels") does not mention links.
fn explain_link(error: io::Error) -> io::Error {
    match Errno::from_io_error(&error) {
        Some(Errno::LOOP) => {
            io::Error::new(error.kind(), "refusing to follow a symbolic link; replace the link with the file itself")
        }
        _ => error,
    }
}

/// The time of day in milliseconds since 1970, only for people to read. No decision may depend on it, because it can
/// jump.
#[must_use]
pub fn time_of_day_ms() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Gives other threads priority over the calling one, for work that is not urgent. If the system does not allow it,
/// or is not Linux, nothing changes.
///
/// The priority is only a little lower, because the allocator and the cache of the state file have locks that this
/// thread shares with the others. If it loses the processor while it holds such a lock, the others wait until it runs
/// again. With ten runnable threads on each processor, that took 0.3 to 0.8 s at a niceness of 10, and leaders lost
/// their leadership. At 3 the thread still gets half as much time as the others.
pub fn lower_thread_priority() {
    const NICE: i32 = 3;
    platform::current().lower_thread_priority(NICE);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn files_are_written_read_and_sized() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path().join("a/b");
        RealDisk.create_dir_all(&dir).unwrap();
        RealDisk.create_dir_all(&dir).unwrap();
        let path = RealDisk.join(&dir, "file");
        assert_eq!(RealDisk.open(&path, OpenMode::Existing).unwrap_err().kind(), io::ErrorKind::NotFound);
        let file = RealDisk.open(&path, OpenMode::New).unwrap();
        assert_eq!(RealDisk.open(&path, OpenMode::New).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert!(file.is_empty().unwrap());
        file.allocate(8192).unwrap();
        file.allocate(10).unwrap(); // never shrinks
        assert_eq!(file.len().unwrap(), 8192);
        file.write_all_at(b"hello", 4000).unwrap();
        file.sync_data().unwrap();
        let mut buffer = [1u8; 6];
        RealDisk.open(&path, OpenMode::ExistingOrNew).unwrap().read_exact_at(&mut buffer, 3999).unwrap();
        assert_eq!(&buffer, b"\0hello");
        assert_eq!(file.read_exact_at(&mut buffer, 8190).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        file.set_len(3).unwrap();
        assert_eq!(file.len().unwrap(), 3);
    }

    #[test]
    fn names_are_listed_moved_and_removed() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path();
        RealDisk.create_dir_all(&dir.join("below")).unwrap();
        for name in ["b", "a", "c"] {
            RealDisk.open(&dir.join(name), OpenMode::New).unwrap();
        }
        RealDisk.rename(&dir.join("c"), &dir.join("a")).unwrap();
        RealDisk.sync_dir(dir).unwrap();
        assert_eq!(RealDisk.list(dir).unwrap(), ["a", "b"]);
        RealDisk.remove(&dir.join("b")).unwrap();
        assert!(!RealDisk.exists(&dir.join("b")).unwrap());
        assert!(RealDisk.exists(&dir.join("below")).unwrap());
        assert_eq!(RealDisk.remove(&dir.join("b")).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_file_is_there_until_its_last_name_goes() {
        let temporary = tempfile::tempdir().unwrap();
        let [one, other] = ["one", "other"].map(|name| temporary.path().join(name));
        RealDisk.open(&one, OpenMode::New).unwrap().write_all_at(b"x", 0).unwrap();
        assert_eq!(RealDisk.names(&one).unwrap(), 1);
        RealDisk.link(&one, &other).unwrap();
        assert_eq!(RealDisk.link(&one, &other).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(RealDisk.names(&one).unwrap(), 2);
        RealDisk.remove(&one).unwrap();
        assert_eq!((RealDisk.names(&other).unwrap(), fs::read(&other).unwrap()), (1, b"x".to_vec()));
        assert_eq!(RealDisk.names(&one).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn only_the_owner_may_look() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path().join("data");
        RealDisk.create_dir_all(&dir).unwrap();
        RealDisk.open(&dir.join("file"), OpenMode::New).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o077;
        assert_eq!(mode(&dir), 0);
        assert_eq!(mode(&dir.join("file")), 0);
    }

    #[test]
    fn links_are_not_followed() {
        let temporary = tempfile::tempdir().unwrap();
        let (file, link) = (temporary.path().join("file"), temporary.path().join("link"));
        fs::write(&file, "precious").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        std::os::unix::fs::symlink(&file, temporary.path().join("LOCK")).unwrap();
        for mode in [OpenMode::Existing, OpenMode::ExistingOrNew] {
            let error = RealDisk.open(&link, mode).unwrap_err();
            assert!(error.to_string().contains("symbolic link"), "{error}");
        }
        assert_eq!(RealDisk.open(&link, OpenMode::New).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert!(DirectoryLock::acquire(temporary.path()).unwrap_err().to_string().contains("symbolic link"));
        assert_eq!(fs::read(&file).unwrap(), b"precious");
    }

    #[test]
    fn a_locked_directory_stays_locked() {
        let temporary = tempfile::tempdir().unwrap();
        assert_eq!(DirectoryLock::holder(temporary.path()), None);
        let lock = DirectoryLock::acquire(temporary.path()).unwrap();
        assert_eq!(DirectoryLock::acquire(temporary.path()).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        assert_eq!(DirectoryLock::holder(temporary.path()), Some(std::process::id()));
        assert!(lock.path().ends_with("LOCK"));
        assert_eq!(DirectoryLock::observe(temporary.path()).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        drop(lock);
        DirectoryLock::acquire(temporary.path()).unwrap();
    }

    #[test]
    fn a_descriptor_that_a_child_process_has_inherited_does_not_keep_the_lock() {
        let temporary = tempfile::tempdir().unwrap();
        let lock = DirectoryLock::acquire(temporary.path()).unwrap();
        let _inherited = lock.file().unwrap().try_clone().unwrap();
        drop(lock);
        DirectoryLock::acquire(temporary.path()).unwrap();
    }

    #[test]
    fn looking_keeps_writers_out_and_leaves_nothing_behind() {
        let temporary = tempfile::tempdir().unwrap();
        assert!(DirectoryLock::observe(temporary.path()).unwrap().is_none());
        assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 0);
        drop(DirectoryLock::acquire(temporary.path()).unwrap());
        let first = DirectoryLock::observe(temporary.path()).unwrap();
        let second = DirectoryLock::observe(temporary.path()).unwrap();
        assert!(first.is_some() && second.is_some());
        assert_eq!(DirectoryLock::acquire(temporary.path()).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        assert_eq!(DirectoryLock::holder(temporary.path()), Some(std::process::id()), "as it was");
    }
}
