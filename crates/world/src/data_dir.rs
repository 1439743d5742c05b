//! What the data directories of all products share: how small files are read and replaced, and the names by which one
//! product recognises the files of another. This is internal to Kontiki.

use std::io;
use std::path::Path;

use crate::DirectoryLock;
use crate::disk::{Disk, OpenMode, is_full};

/// The file that says whose data the directory of a sharded store has.
pub const STORE_IDENTITY: &str = "store-identity";
/// The first bytes of a snapshot of the etcd store.
pub const SNAPSHOT_MAGIC: &[u8; 16] = b"kontiki-snapshot";

/// True for the data directory of a sharded store.
pub fn is_store_dir(dir: &Path) -> bool {
    dir.join(STORE_IDENTITY).is_file()
}

/// The directory that contains a path; the current one for a bare name.
pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Locks a data directory at startup, and makes its name and the names in it durable.
pub fn take_over(disk: &dyn Disk, dir: &Path) -> io::Result<DirectoryLock> {
    let lock = disk.lock(dir)?;
    sync_inherited_names(disk, dir)?;
    // The parent may belong to somebody else, who does not let this process open it.
    let _ = disk.sync_dir(directory_of(dir));
    Ok(lock)
}

/// Syncs a directory at startup. The previous process may have been killed between a rename and its sync. This process would
/// then rely on a name that a power failure can still undo.
pub fn sync_inherited_names(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    match disk.sync_dir(dir) {
        Err(error) if is_full(&error) => Ok(()), // a full disk must not prevent a start
        result => result,
    }
}

/// Reads a file, or its first `bytes_max` bytes if it is longer.
pub fn read_file(disk: &dyn Disk, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = disk.open(path, OpenMode::Existing)?;
    let mut bytes = vec![0; file.len()?.min(bytes_max) as usize];
    file.read_exact_at(&mut bytes, 0).map(|()| bytes)
}

/// Replaces a file, atomically and durably. The content is first written to a file with the extension `new`.
pub fn replace_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = path.with_extension("new");
    write_file(disk, &new, bytes)?;
    give_name(disk, &new, path)
}

/// Writes a file and makes its content durable, but not its name.
pub fn write_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = disk.open(path, OpenMode::ExistingOrNew)?;
    file.set_len(0)?; // an interrupted attempt may have left a longer one
    file.write_all_at(bytes, 0)?;
    file.sync_data()
}

/// Gives a durable file its name, in place of the old file, and makes that durable.
pub fn give_name(disk: &dyn Disk, new: &Path, path: &Path) -> io::Result<()> {
    disk.rename(new, path)?;
    disk.sync_dir(directory_of(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimDisk;

    #[test]
    fn a_rename_by_a_killed_process_survives_a_power_failure_after_the_restart() {
        let dir = Path::new("/data/member");
        let path = dir.join("identity");
        let new = path.with_extension("new");
        for seed in 0..20 {
            let disk = SimDisk::new(seed);
            disk.create_dir_all(dir).unwrap();
            replace_file(&disk, &path, b"old").unwrap();
            write_file(&disk, &new, b"new").unwrap();
            disk.rename(&new, &path).unwrap();
            disk.close_files();

            let _lock = take_over(&disk, dir).unwrap();
            disk.crash();
            assert_eq!(read_file(&disk, &path, 10).unwrap(), b"new", "seed {seed}");
        }
    }
}
