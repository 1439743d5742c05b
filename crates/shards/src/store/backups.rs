//! What the part of a program that makes regular backups needs of its store.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kontiki_sync::MutexGuard;

use crate::api::{Error, RangeId};
use crate::backup::Status;
use crate::store::Store;

impl Store {
    /// Sets what answers [`ExtendedRequest::Backup`](crate::ExtendedRequest::Backup). Only the first handler counts. It must not own
    /// a handle of this store, which would then never be freed.
    pub fn handle_backups_with(
        &self,
        handler: impl Fn(Bytes) -> BoxFuture<'static, Result<Bytes, Error>> + Send + Sync + 'static,
    ) {
        self.0.backup_handler.get_or_init(|| Box::new(handler));
    }

    /// What the metrics and the status say about backups.
    #[doc(hidden)]
    pub fn backup_status(&self) -> MutexGuard<'_, Status> {
        self.0.backup_status.lock()
    }

    /// The [mark](crate::backup::Piece::mark) of a range in a capture.
    #[doc(hidden)]
    #[must_use]
    pub fn captured_mark(&self, capture: u64, range: RangeId) -> Option<(RangeId, u64, u64)> {
        let mut backups = self.0.backups.lock();
        let captured = backups.get_mut(&capture)?;
        captured.used = self.0.now();
        let captured = captured.ranges.get(&range).filter(|captured| captured.rows.is_some())?;
        // After a forced recovery, or a return to older disks, the same term and index can stand for other rows. Within one replica
        // in one process they cannot.
        let replica = self.0.boot ^ captured.replica.incarnation.0;
        Some((range, replica.wrapping_add(captured.term), captured.index))
    }
}
