//! The files of a node that has neither voted nor received data. Its identity fixes its IDs and the initial members of
//! its groups, so after a refused start it would override the corrected settings.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kontiki_log::{Contents, remove_log};
use kontiki_raft::NodeId;
use kontiki_world::Disk;

use crate::error::StartError;
use crate::identity::Identity;
use crate::versions::FORMATS_FILE;

/// Runs `open`, which must not contact other nodes. If it fails in a new directory, the directory stays new.
pub fn undo_on_failure<T>(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    open: impl FnOnce() -> Result<T, StartError>,
) -> Result<T, StartError> {
    let is_new = || ["identity", "log"].iter().all(|name| disk.exists(&dir.join(name)).is_ok_and(|exists| !exists));
    let was_new = is_new();
    let opened = open();
    if opened.is_err()
        && was_new
        && !is_new()
        && let Ok(_lock) = disk.lock(dir)
        && Contents::of(disk, &dir.join("log")) == Contents::Nothing
        && let Err(error) = remove(&**disk, dir)
    {
        tracing::warn!(dir = %dir.display(), %error, "could not remove the files created by this failed startup");
    }
    opened
}

/// True if a node that joins with other IDs may take over the directory of `former`. A node that has lost its disk and
/// is restarted under its old ID leaves such a directory when its groups refuse it.
pub fn is_replaceable(disk: &Arc<dyn Disk>, dir: &Path, former: &Identity, cluster: u64, member: NodeId) -> bool {
    if former.cluster == cluster && former.member == member {
        return false;
    }
    let is_empty = |listed: io::Result<Vec<String>>| listed.is_ok_and(|names| names.is_empty());
    let states = dir.join("states");
    let log = dir.join("log");
    let has_no_checkpoint = is_empty(disk.list(&states)) && is_empty(disk.list_dirs(&states));
    // A log whose directory is missing may have had entries.
    has_no_checkpoint && disk.exists(&log).unwrap_or(false) && Contents::of(disk, &log) <= Contents::Terms
}

/// Removes the log and the identity from a locked directory. A log without an identity is refused, so the log goes first.
pub fn remove(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    remove_log(disk, &dir.join("log"))?;
    disk.clear_dir(&dir.join("log"))?;
    for path in ["commits", "addresses", FORMATS_FILE, "identity"].map(|name| dir.join(name)) {
        if disk.exists(&path)? {
            disk.remove(&path)?;
        }
    }
    disk.sync_dir(dir)
}
