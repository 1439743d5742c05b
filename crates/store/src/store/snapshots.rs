//! Snapshots of a running member, which clients save.

use std::time::Duration;

use tokio::sync::oneshot;

use super::Store;
use crate::backups::BackupFigures;
use crate::error::StoreError;
use crate::snapshot_file::{Hold, SnapshotHeader, SnapshotOrigin, SnapshotStream};

/// The longest time to wait for a checkpoint. It can take long if the disk is full or does not answer, or if the member
/// is being repaired.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

impl Store {
    /// The state of this member's backups, for the metrics.
    #[must_use]
    pub fn backups(&self) -> &BackupFigures {
        &self.0.link.backups
    }

    /// The random numbers of the members' data directories, as far as they are known, beginning with this member's. A
    /// cluster that was restored from a snapshot has none of its former numbers, even if it has the same ID. `None` if
    /// the replica takes no part in its group now.
    pub async fn incarnations(&self) -> Option<Vec<u64>> {
        let configuration = self.raft_status().await?.configuration;
        let known = configuration.members().into_iter().filter_map(|id| configuration.attributes(id).incarnation);
        Some([self.0.identity.incarnation].into_iter().chain(known).map(|incarnation| incarnation.0).collect())
    }

    /// Creates a snapshot that contains everything that was acknowledged before the call. If there is no leader, it
    /// contains the state of this member. That is how the data of a broken cluster can be saved. The header tells which
    /// of the two it is.
    ///
    /// # Errors
    /// If too many snapshots are being sent, if no checkpoint was written in time, or if the member stops.
    pub async fn snapshot_stream(&self) -> Result<SnapshotStream, StoreError> {
        let parts = &*self.0;
        let permit =
            parts.link.snapshot_permits.clone().try_acquire_owned().map_err(|_| StoreError::TooManyRequests)?;
        let origin = match self.read_barrier().await {
            Ok(()) => SnapshotOrigin::Confirmed,
            Err(StoreError::Stopped) => return Err(StoreError::Stopped),
            Err(error) if parts.link.leadership.borrow().leader.is_some() => return Err(error),
            Err(error) => {
                tracing::warn!(
                    %error,
                    "there is no leader, so the snapshot is taken from this member's local data, which may be stale"
                );
                SnapshotOrigin::Alone
            }
        };
        let (sender, answer) = oneshot::channel();
        parts.link.request_snapshot(sender);
        let awaits = parts.link.await_checkpoint();
        let answer = parts.within(SNAPSHOT_TIMEOUT, answer).await.ok_or(StoreError::Timeout)?;
        drop(awaits);
        let source = answer.map_err(|_| StoreError::Stopped)?;
        let (index, term) = source.applied();
        let header = SnapshotHeader {
            cluster_id: parts.identity.cluster_id,
            member_id: parts.identity.member_id,
            index,
            term,
            revision: source.revision(),
            taken_ms: parts.environment.clock.time_of_day_ms(),
            origin,
        };
        Ok(SnapshotStream::new(source, header, self.history(), Hold::Permit(permit, parts.environment.disk.clone())))
    }
}
