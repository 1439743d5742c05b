//! The data directory of a store: what may be in it, its permissions, its lock, and its identity file.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_engine::level::{LevelRecord, SUPPORTED_LEVEL};
use kontiki_sync::Mutex;
use kontiki_world::data_dir::{STORE_IDENTITY as IDENTITY, give_name, take_over, write_file};
use kontiki_world::{DirectoryLock, DirectoryWatch, Disk, Place, RealDisk, Tightened, make_private};

use super::error::{NodeError, REPLACE, io};
use super::identity::{Identity, Unreadable};

/// The next version of the identity, while it is written.
const NEW_IDENTITY: &str = "store-identity.new";
/// What the store itself keeps in the directory.
const DATA: [&str; 2] = ["log", "state"];
/// The rows that `state` lists. A store of an earlier release has them in that file.
const TABLES: &str = "tables";
/// A longer file is not an identity.
const IDENTITY_BYTES_MAX: u64 = 16 << 20;

/// A data directory that this process has locked.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    lock: DirectoryLock,
    /// What the identity file contains. Locked while the file is replaced, because the engine saves the level in it.
    saved: Mutex<Identity>,
}

impl Directory {
    /// Checks and locks a directory, and creates it if necessary. Also returns its identity, unless it is new.
    pub fn open(path: &Path) -> Result<(Directory, Option<Identity>), NodeError> {
        // Nothing is changed in a directory that belongs to somebody else.
        let names = names(path)?;
        if !names.iter().any(|name| name == IDENTITY) {
            refuse_content(path, &names)?;
        }
        let (log, tables) = (path.join("log"), path.join(TABLES));
        for Tightened { path, .. } in make_private(&[path, &log, &tables].map(|dir| Place { dir, with_files: true }))? {
            tracing::warn!(
                path = %path.display(),
                "this path was accessible to other users; tightened its permissions"
            );
        }
        RealDisk.create_dir_all(path).map_err(io("create", path))?;
        let lock = take_over(&RealDisk, path).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => NodeError::Locked { dir: path.to_owned(), holder: DirectoryLock::holder(path) },
            _ => io("lock", path)(error),
        })?;
        let identity = read_identity(path)?;
        if let Some(identity) = &identity {
            check_data(path, identity)?;
        }
        let saved = Mutex::new(identity.clone().unwrap_or_default());
        Ok((Directory { path: path.to_owned(), disk: lock.fence(Arc::new(RealDisk)), lock, saved }, identity))
    }

    /// True if no store has got its ID in this directory yet.
    pub fn is_new(path: &Path) -> bool {
        read_identity(path).is_ok_and(|identity| identity.is_none_or(|identity| identity.store.is_none()))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The disk for its files.
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk)
    }

    /// Watches whether the files of a store that has data stay in their places.
    pub fn watch(&self) -> Result<DirectoryWatch, NodeError> {
        let needed = DATA.into_iter().chain([IDENTITY, TABLES]).map(|name| self.path.join(name)).collect();
        let problem =
            "the store's files were deleted or moved while it was running: run `kontiki ranges` for the next steps";
        self.lock.watch(needed, problem).map_err(io("start a thread to monitor", &self.path))
    }

    /// Empties a directory that was empty when this process opened it, and whose store has never run. With its identity,
    /// the next start would ignore `--join` and bootstrap a cluster of its own.
    pub fn undo_bootstrap(&self) -> Result<(), NodeError> {
        let is_own = |name: &str| DATA.contains(&name) || [TABLES, "state.new", "reserve"].contains(&name);
        for name in names(&self.path)?.iter().filter(|name| is_own(name)) {
            let path = self.path.join(name);
            let removed = if path.is_dir() { self.disk.clear_dir(&path) } else { self.disk.remove(&path) };
            removed.map_err(io("remove", &path))?;
        }
        // Files without an identity are refused, so the identity goes last.
        self.disk.sync_dir(&self.path).map_err(io("sync", &self.path))?;
        let identity = self.path.join(IDENTITY);
        self.disk.remove(&identity).and_then(|()| self.disk.sync_dir(&self.path)).map_err(io("remove", &identity))
    }

    /// Replaces the identity, atomically and durably, but keeps the level that was saved last.
    pub fn save(&self, identity: &Identity) -> Result<(), NodeError> {
        let saved = self.change(|saved| Identity { level: saved.level.clone(), ..identity.clone() });
        saved.map_err(io("write", &self.path.join(IDENTITY)))
    }

    /// Replaces the level in the identity, atomically and durably.
    pub fn save_level(&self, level: &LevelRecord) -> io::Result<()> {
        self.change(|saved| Identity { level: level.clone(), ..saved.clone() })
    }

    fn change(&self, change: impl FnOnce(&Identity) -> Identity) -> io::Result<()> {
        let mut saved = self.saved.lock();
        let identity = change(&saved);
        replace(&*self.disk, &self.path, &identity.encode())?;
        *saved = identity;
        Ok(())
    }
}

fn replace(disk: &dyn Disk, dir: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = dir.join(NEW_IDENTITY);
    write_file(disk, &new, bytes)?;
    // The identity may say that the log and the state file exist, so their names must be durable before it is.
    disk.sync_dir(dir)?;
    give_name(disk, &new, &dir.join(IDENTITY))
}

/// The names in a directory, sorted, without those that file systems and desktops create everywhere.
fn names(dir: &Path) -> Result<Vec<String>, NodeError> {
    let listed = match kontiki_world::directory_content(dir) {
        Err(error) if error.kind() == ErrorKind::NotADirectory => {
            return Err(NodeError::Directory(format!("{} is not a directory: choose another path", dir.display())));
        }
        listed => listed.map_err(io("read", dir))?,
    };
    Ok(listed.iter().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect())
}

/// Refuses a directory without an identity, unless it is empty. A new store in it would look as if all data was lost.
fn refuse_content(path: &Path, names: &[String]) -> Result<(), NodeError> {
    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    let Some(first) = names.iter().find(|name| !["LOCK", NEW_IDENTITY].contains(&name.as_str())) else { return Ok(()) };
    let problem = if has("member") || has("wal") {
        "contains data from `kontiki server` or etcd, which a sharded store cannot read: use it with `kontiki server`, \
         or choose another directory"
            .to_owned()
    } else if DATA.into_iter().any(has) && !has("identity") {
        format!(
            "contains data, but the file {IDENTITY}, which identifies the store, is missing: put that file back. If \
             the file is lost, the store must be replaced: {REPLACE}"
        )
    } else {
        format!("is not empty (it contains {first:?}) and does not belong to a store: choose an empty or new directory")
    };
    Err(NodeError::Directory(format!("data directory {} {problem}", path.display())))
}

pub fn read_identity(dir: &Path) -> Result<Option<Identity>, NodeError> {
    let path = dir.join(IDENTITY);
    let decoded = match fs::metadata(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Ok(file) if !file.is_file() || file.len() > IDENTITY_BYTES_MAX => Err(Unreadable::Damaged),
        _ => Identity::decode(&fs::read(&path).map_err(io("read", &path))?),
    };
    if let Some(objection) = decoded.as_ref().ok().and_then(|identity| identity.level.objection(SUPPORTED_LEVEL)) {
        return Err(NodeError::Directory(format!("cannot use {}: {objection}", dir.display())));
    }
    decoded.map(Some).map_err(|problem| match problem {
        Unreadable::Damaged => NodeError::Damaged {
            dir: dir.to_owned(),
            reason: format!("the file {IDENTITY} is invalid or fails its checksum"),
        },
        Unreadable::Version(version) => NodeError::Directory(format!(
            "{} has format version {version} and was written by a later release of Kontiki: run that release",
            path.display()
        )),
    })
}

/// Refuses a store that was removed, or that has lost a part of its data.
pub fn check_data(dir: &Path, identity: &Identity) -> Result<(), NodeError> {
    if let Some(store) = identity.store.filter(|_| identity.removed) {
        return Err(NodeError::Removed { store, dir: dir.to_owned() });
    }
    let is_missing = |name: &&str| match fs::metadata(dir.join(name)) {
        Ok(found) if found.is_dir() => names(&dir.join(name)).is_ok_and(|names| names.is_empty()),
        Ok(found) => found.len() == 0,
        Err(error) => error.kind() == ErrorKind::NotFound,
    };
    match DATA.into_iter().chain(identity.has_tables.then_some(TABLES)).find(is_missing).filter(|_| identity.has_data) {
        Some(name) => Err(NodeError::Damaged { dir: dir.to_owned(), reason: format!("`{name}` is missing or empty") }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use kontiki_engine::level::Level;
    use kontiki_world::SimDisk;

    use super::*;
    use crate::api::StoreId;

    fn refusal(dir: &Path) -> String {
        Directory::open(dir).unwrap_err().to_string()
    }

    #[test]
    fn a_directory_is_private_and_has_one_user() {
        let place = tempfile::tempdir().unwrap();
        let dir = place.path().join("a/b");
        let (directory, identity) = Directory::open(&dir).unwrap();
        assert_eq!((identity, fs::metadata(&dir).unwrap().permissions().mode() & 0o777), (None, 0o700));
        assert!(refusal(&dir).contains(&format!("in use by process {}", std::process::id())));
        let identity = Identity { cluster: 3, store: Some(StoreId(1)), ..Identity::default() };
        assert!(Directory::is_new(&dir));
        directory.save(&identity).unwrap();
        drop(directory);
        assert!(!Directory::is_new(&dir));
        assert_eq!(Directory::open(&dir).unwrap().1, Some(identity));
    }

    #[test]
    fn saving_the_peers_keeps_the_level_and_a_later_level_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let (directory, _) = Directory::open(dir.path()).unwrap();
        let identity = Identity { store: Some(StoreId(1)), has_tables: true, ..Identity::default() };
        directory.save(&identity).unwrap();
        let level = |number| LevelRecord { promised: Level::number(number), committed: Level::default() };
        directory.save_level(&level(1)).unwrap();
        directory.save(&identity).unwrap();
        assert_eq!(read_identity(dir.path()).unwrap().unwrap().level, level(1));
        directory.save_level(&level(SUPPORTED_LEVEL + 1)).unwrap();
        drop(directory);
        assert!(refusal(dir.path()).contains("feature level"));
    }

    #[test]
    fn the_files_of_others_are_refused_and_left_alone() {
        for (name, words) in [("member", "kontiki server"), ("log", "is missing"), ("notes", "is not empty")] {
            let dir = tempfile::tempdir().unwrap();
            fs::create_dir(dir.path().join(name)).unwrap();
            assert!(refusal(dir.path()).contains(words), "{name}");
            assert_eq!(names(dir.path()).unwrap(), [name]);
        }
        assert!(refusal(tempfile::NamedTempFile::new().unwrap().path()).contains("is not a directory"));
    }

    #[test]
    fn a_store_that_was_removed_or_has_lost_data_does_not_start() {
        let store = Identity { store: Some(StoreId(4)), ..Identity::default() };
        for (bytes, words) in [
            (Identity { removed: true, ..store.clone() }.encode(), "store 4 was removed"),
            (Identity { has_data: true, ..store }.encode(), "`log` is missing"),
            (b"something else".to_vec(), "fails its check"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            replace(&RealDisk, dir.path(), &bytes).unwrap();
            assert!(refusal(dir.path()).contains(words), "{words}");
        }
    }

    #[test]
    fn a_power_failure_leaves_the_old_identity_or_the_new_one() {
        let dir = Path::new("/data");
        for seed in 0..200 {
            let disk = SimDisk::new(seed);
            disk.create_dir_all(dir).unwrap();
            replace(&disk, dir, b"the old one").unwrap();
            disk.lose_power_after(seed % 10);
            let saved = replace(&disk, dir, b"new").is_ok();
            disk.crash();
            let bytes = kontiki_world::data_dir::read_file(&disk, &dir.join(IDENTITY), u64::MAX).unwrap();
            assert!(bytes == b"new" || (!saved && bytes == b"the old one"), "seed {seed}");
        }
    }
}
