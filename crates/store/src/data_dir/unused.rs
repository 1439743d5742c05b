//! The files of a member that has never held any data.
//!
//! A member needs an identity and a log before it can talk to its peers, so it has both by the time that they refuse it.
//! Those files would take precedence over the flags of the next start, and keep the member's replacement from joining.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use kontiki_kv::{Kv, Options as KvOptions};
use kontiki_log::{Contents, remove_log};
use kontiki_world::{DirectoryLock, Disk, RealDisk};

use super::content::NOT_ETCDS;
use super::paths::{Paths, lock};
use super::state_file::StateDir;
use crate::error::{StartError, StopReason};

/// What the member's log has recorded. This needs no lock.
pub fn logged(disk: &Arc<dyn Disk>, paths: &Paths) -> Contents {
    match Contents::of(disk, &paths.log) {
        // The member had a log, which is lost or in another directory.
        Contents::Nothing if disk.exists(&paths.started).unwrap_or(true) => Contents::Entries,
        contents => contents,
    }
}

/// True if the member has no checkpoint and no tenants, and its log has recorded at most `dispensable`.
pub fn has_at_most(disk: &Arc<dyn Disk>, paths: &Paths, lock: &Arc<DirectoryLock>, dispensable: Contents) -> bool {
    logged(disk, paths) <= dispensable && has_no_state(disk, paths, lock).unwrap_or(false)
}

fn has_no_state(disk: &Arc<dyn Disk>, paths: &Paths, lock: &Arc<DirectoryLock>) -> io::Result<bool> {
    if disk.exists(&paths.member.join("tenants"))? {
        return Ok(false);
    }
    let state = StateDir::open(disk.clone(), &paths.state, lock.clone())?;
    // This also removes the beginning of a snapshot.
    let file = state.open_current()?;
    let is_only_file = disk.list(&paths.state)?.len() == 1;
    Ok(is_only_file
        && (redb::StorageBackend::len(&file)? == 0
            || Kv::open(file, KvOptions::default()).is_ok_and(|kv| kv.applied().0 == 0)))
}

/// Removes the member's files, which [`has_at_most`] must have allowed.
pub fn remove(disk: &dyn Disk, paths: &Paths) -> Result<(), StartError> {
    // After a crash, the member must be able to start with what is left. It refuses a marker without a log, and any
    // file without an identity. So the marker goes first, and the identity last.
    remove_file(disk, &paths.started)?;
    remove_log(disk, &paths.log).map_err(not_removed(&paths.log))?;
    remove_file(disk, &paths.log.join(NOT_ETCDS))?;
    for name in ["state/state.redb", "commits", "history", "history.new"] {
        remove_file(disk, &paths.member.join(name))?;
    }
    remove_file(disk, &paths.identity)
}

fn remove_file(disk: &dyn Disk, path: &Path) -> Result<(), StartError> {
    let removed = match disk.remove(path) {
        Ok(()) => disk.sync_dir(kontiki_world::data_dir::directory_of(path)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    };
    removed.map_err(not_removed(path))
}

fn not_removed(path: &Path) -> impl FnOnce(io::Error) -> StartError {
    move |source| StartError::Io { action: "remove", path: path.to_owned(), source }
}

/// Removes what a failed first start has created, unless the member has voted or received data. The member must have
/// stopped. `reason` is why it did, if it ran at all.
///
/// # Errors
/// If the directory is in use, or a file cannot be removed.
#[doc(hidden)]
pub fn undo_first_start(
    data_dir: &Path,
    wal_dir: Option<&Path>,
    reason: Option<&StopReason>,
) -> Result<(), StartError> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let paths = Paths::at(data_dir.join("member"), wal_dir.map(Path::to_owned));
    if !paths.identity.exists() {
        return Ok(());
    }
    // A member that knows a term has answered a leader, which may have recorded its incarnation and then accepts no
    // other. That is ruled out only if the cluster has rejected this incarnation.
    let dispensable = match reason {
        Some(StopReason::Bootstrapped { .. } | StopReason::Removed { .. }) => Contents::Terms,
        Some(StopReason::Disagreement { .. } | StopReason::Engine(_)) | None => Contents::Nothing,
    };
    if logged(&disk, &paths) > dispensable {
        return Ok(());
    }
    let lock = Arc::new(lock(&*disk, data_dir, &paths.member)?);
    if !has_at_most(&disk, &paths, &lock, dispensable) {
        return Ok(());
    }
    remove(&*disk, &paths)?;
    remove_file(&*disk, lock.path())?;
    // Start scripts take `member` as a sign of data. Links, mount points and directories with other files stay.
    for name in ["wal", "state", "snap"] {
        let _ = fs::remove_dir(paths.member.join(name));
    }
    let _ = fs::remove_dir(&paths.member);
    Ok(())
}
