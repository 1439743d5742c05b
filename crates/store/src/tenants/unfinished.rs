//! Removes the data of a restore that fails or is cancelled, as with Ctrl-C.

use std::sync::Arc;
use std::time::Duration;

use super::error::TenantError;
use super::host::Host;
use super::plan::Plan;
use crate::catalog::{Catalog, Key, Record, State};

/// The pause between two attempts to change the directory.
const RETRY: Duration = Duration::from_secs(1);

/// Guards a tenant whose snapshot is unpacked. If the tenant is not served when the guard is dropped, its record is marked as expired.
/// It is then removed from all members, like any other expired tenant.
pub(super) struct UnfinishedRestore {
    pub host: Arc<Host>,
    /// The first record of the tenant.
    pub record: Record,
    /// Whether the directory has confirmed that record.
    pub is_recorded: bool,
}

impl Drop for UnfinishedRestore {
    fn drop(&mut self) {
        let host = Arc::clone(&self.host);
        let expired = Record { state: State::Restoring { until_ms: 0 }, ..self.record.clone() };
        let is_recorded = self.is_recorded;
        (self.host.site.spawn)(Box::pin(async move {
            let expire = |catalog: &Catalog, plan: &mut Plan| match catalog.records.get(&expired.id) {
                Some((record, revision)) if matches!(record.state, State::Restoring { .. }) => {
                    plan.write(&expired, *revision);
                }
                // The restore has succeeded.
                Some(_) => {}
                // The tenant has been removed already.
                None if is_recorded => {}
                // Deleting the files here would be unsafe, because the first record may still be committed.
                None => plan.write(&expired, 0),
            };
            // The usual reason why a restore fails is that the directory has no quorum, so one attempt is not enough.
            while host.transact_unfenced(expire).await.is_err() && !host.has_stopped() {
                host.site.sleep(RETRY).await;
            }
        }));
    }
}

impl Host {
    /// Whether a tenant is being restored and has no leader, as after the loss of the member that had its snapshot.
    pub(super) fn is_stalled_restore(&self, id: u64) -> bool {
        self.is_restoring(id) && self.replica(id).leader.is_none()
    }

    pub(super) fn is_restoring(&self, id: u64) -> bool {
        self.record(id).is_some_and(|record| matches!(record.state, State::Restoring { .. }))
    }

    /// Removes tenants that are being restored. No client has used them, so nothing is lost.
    pub(super) async fn abandon_restores(&self, ids: &[u64]) -> Result<(), TenantError> {
        self.transact(|catalog, plan| {
            for (record, revision) in ids.iter().filter_map(|id| catalog.records.get(id)) {
                if !matches!(record.state, State::Restoring { .. }) {
                    return Err(TenantError::Invalid(format!(
                        "tenant {:?} has just finished restoring: try again",
                        record.name
                    )));
                }
                plan.expect(&Key::Tenant(record.id), *revision);
                plan.delete(&Key::Tenant(record.id));
            }
            Ok(())
        })
        .await
    }
}
