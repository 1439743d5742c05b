//! Tells the backups of the two stores by their first bytes, so that neither replaces a file of the other, or live data.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

/// The first bytes of a snapshot of the etcd store.
const SNAPSHOT_MAGIC: &[u8; 16] = b"kontiki-snapshot";
/// The first bytes of a backup of the sharded store.
pub const RANGES_MAGIC: &[u8; 16] = b"kontiki-ranges\n\0";

/// The first bytes of a file, which contain the header of either kind.
pub fn start(path: &Path) -> Option<Vec<u8>> {
    let mut start = Vec::new();
    File::open(path).ok()?.take(512).read_to_end(&mut start).ok()?;
    Some(start)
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
        dir.join("LOCK").exists() && ["identity", "store-identity"].iter().any(|name| dir.join(name).exists())
    };
    let is_written = path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0);
    is_written && path.ancestors().skip(1).take(2).any(is_data_dir) && !is_snapshot(&path) && !is_ranges_backup(&path)
}
