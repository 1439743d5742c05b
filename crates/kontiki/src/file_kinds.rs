//! Tells the backups of the two stores by their first bytes, so that neither replaces a file of the other, or live data.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use kontiki_store::{HistoryId, SnapshotHeader};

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

/// The history of such a snapshot, if it names one.
pub fn snapshot_history(path: &Path) -> Option<HistoryId> {
    SnapshotHeader::history_at_start_of(&start(path)?)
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
    is_written
        && path.ancestors().skip(1).take(2).any(is_data_dir)
        && snapshot_header(&path).is_none()
        && !is_ranges_backup(&path)
}
