//! Tells the backups and the data directories of the two stores apart, so that a command leaves those of the other alone.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

pub use kontiki_world::data_dir::is_store_dir;
use kontiki_world::data_dir::{SNAPSHOT_MAGIC, STORE_IDENTITY};

use crate::Failure;

/// What to do with the data directory of a sharded store.
pub const STORE_COMMANDS: &str = "Start the store with `kontiki store`. You can then check its health with `kontiki \
                                  ranges` and back it up with `kontiki ranges backup`.";

/// The first bytes of a backup of the sharded store.
pub const RANGES_MAGIC: &[u8; 16] = b"kontiki-ranges\n\0";

/// The beginning of the directory that a sharded cluster has at a backup destination.
pub const RANGES_DIRECTORY: &str = "ranges-";

/// The first bytes of a file, which contain the header of either kind.
pub fn start(path: &Path) -> Option<Vec<u8>> {
    let mut start = Vec::new();
    File::open(path).ok()?.take(512).read_to_end(&mut start).ok()?;
    Some(start)
}

/// Fails for a file that exists and cannot be read. It may be the last backup of another cluster.
pub fn check_replaceable(path: &Path) -> Result<(), Failure> {
    match File::open(path).and_then(|mut file| file.read(&mut [0; 512])) {
        Err(error) if path.is_file() => Err(Failure::error(format!(
            "refusing to overwrite {}, which cannot be read ({error}) and may be another backup. Remove it, or choose \
             another file name",
            path.display()
        ))),
        _ => Ok(()),
    }
}

/// True for a snapshot of the etcd store.
pub fn is_snapshot(path: &Path) -> bool {
    start(path).is_some_and(|start| start.starts_with(SNAPSHOT_MAGIC))
}

/// True for a backup of the sharded store.
pub fn is_ranges_backup(path: &Path) -> bool {
    start(path).is_some_and(|start| start.starts_with(RANGES_MAGIC))
}

/// True for a file that a member or a store keeps in its data directory. People also save their backups there.
pub fn is_live_data(path: &Path) -> bool {
    let Ok(path) = path.canonicalize() else { return false };
    let is_data_dir = |dir: &Path| {
        dir.join("LOCK").exists() && ["identity", STORE_IDENTITY].iter().any(|name| dir.join(name).exists())
    };
    let is_written = path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0);
    is_written && path.ancestors().skip(1).take(2).any(is_data_dir) && !is_snapshot(&path) && !is_ranges_backup(&path)
}

/// Refuses the data directory of a sharded store, for a command of the etcd store.
pub fn refuse_store_dir(dir: &Path) -> Result<(), Failure> {
    if !is_store_dir(dir) {
        return Ok(());
    }
    let text =
        format!("{} is the data directory of a sharded store, but this command is for the etcd store", dir.display());
    Err(Failure::error(text).advising(Some(STORE_COMMANDS.to_owned())))
}

/// Refuses a backup of the sharded store, for a command of the etcd store.
pub fn refuse_ranges_backup(path: &Path) -> Result<(), Failure> {
    if !path.is_file() || !is_ranges_backup(path) {
        return Ok(());
    }
    let text = format!("{} is a backup of a sharded store, but this command is for the etcd store", path.display());
    Err(Failure::error(text).advising(Some("Use `kontiki ranges check` or `kontiki ranges restore`.".to_owned())))
}
