//! Tells the backups of the two stores by their first bytes, so that neither replaces a file of the other.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use kontiki_store::SnapshotHeader;

/// The first bytes of a backup of the sharded store.
pub const RANGES_MAGIC: &[u8; 16] = b"kontiki-ranges\n\0";

fn start(path: &Path) -> Option<Vec<u8>> {
    let mut start = Vec::new();
    File::open(path).ok()?.take(512).read_to_end(&mut start).ok()?;
    Some(start)
}

/// The header of a file that is a snapshot of the etcd store.
pub fn snapshot_header(path: &Path) -> Option<SnapshotHeader> {
    SnapshotHeader::at_start_of(&start(path)?)
}

/// True for a backup of the sharded store.
pub fn is_ranges_backup(path: &Path) -> bool {
    start(path).is_some_and(|start| start.starts_with(RANGES_MAGIC))
}
