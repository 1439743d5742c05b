//! The marker file `member/under-replicated`, which tells the remains of a larger cluster from a cluster that is meant to
//! be small. Health is degraded while the file exists.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use kontiki_world::{DirectoryLock, Disk, OpenMode};

use crate::data_dir::Paths;
use crate::duties::FAULT_TOLERANT_VOTERS;
use crate::store::Store;
use crate::upkeep::Task;

/// Creates the marker if the cluster was large enough to tolerate a failure before its forced recovery.
pub(crate) fn record(disk: &dyn Disk, paths: &Paths, members_before: usize) -> io::Result<()> {
    if members_before < FAULT_TOLERANT_VOTERS {
        return Ok(());
    }
    disk.open(&paths.under_replicated, OpenMode::ExistingOrNew)?;
    disk.sync_dir(&paths.member)
}

/// If the marker exists, returns the task that removes it once the cluster has enough voters.
pub(super) fn resume(store: &Store, paths: &Paths, lock: Arc<DirectoryLock>) -> Option<Task> {
    let disk = store.0.environment.disk.clone();
    let marker = paths.under_replicated.clone();
    if !disk.exists(&marker).unwrap_or(false) {
        return None;
    }
    store.0.link.duties.is_rebuilding.store(true, Relaxed);
    let store = store.clone();
    Some(Box::pin(async move {
        // Until the member has caught up, it has the configuration from before the recovery.
        if store.caught_up().wait_for(|caught_up| *caught_up).await.is_err() {
            return;
        }
        let mut configuration = store.0.link.configuration.subscribe();
        if configuration.wait_for(|current| current.voters.len() >= FAULT_TOLERANT_VOTERS).await.is_err() {
            return;
        }
        store.0.link.duties.is_rebuilding.store(false, Relaxed);
        (store.0.environment.aside)(Box::new(move || {
            let _ = disk.remove(&marker); // if it stays, the next start removes it
            drop(lock);
        }));
    }))
}
