//! What the data directories of all products share: how small files are read and replaced, and the names by which one
//! product recognises the files of another. This is internal to Kontiki.

use std::io;
use std::path::Path;

use crate::disk::{Disk, OpenMode};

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
