//! Removes deleted tenants after their retention period.
//!
//! A wall clock can be wrong, both where a tenant is deleted and where it is removed. So a lease in the tenant directory
//! measures the period too, because a lease never expires early (decision 26). The lease's ID is the time of day at which the
//! period ends, which the tenant's record already has.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kontiki_kv::OperationError;

use super::error::TenantError;
use super::host::Host;
use crate::catalog::{Key, Record, State};
use crate::error::StoreError;
use crate::store::leases::LEASE_TTL_MAX;

const PURGE_EVERY: Duration = Duration::from_secs(1);
/// The most tenants that one transaction removes.
const PURGED_MAX: usize = 1_000;

fn lease_of(until_ms: u64) -> i64 {
    i64::try_from(until_ms).unwrap_or(i64::MAX)
}

impl Host {
    /// Starts a retention period, and returns its end for the records of deleted tenants.
    pub(super) async fn begin_retention(&self, keep: Duration) -> Result<u64, TenantError> {
        let until_ms = self.time_of_day_ms(keep);
        if keep.is_zero() {
            return Ok(until_ms);
        }
        self.catch_up().await?;
        self.grant_lease(until_ms, keep).await.map(|()| until_ms)
    }

    async fn grant_lease(&self, until_ms: u64, keep: Duration) -> Result<(), TenantError> {
        let seconds = i64::try_from(keep.as_millis().div_ceil(1_000)).unwrap_or(i64::MAX).min(LEASE_TTL_MAX);
        match self.directory().await?.store.lease_grant(lease_of(until_ms), seconds).await {
            // Periods that end in the same millisecond share their lease.
            Ok(_) | Err(StoreError::Operation(OperationError::LeaseExists)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes tenants whose time is over, while this member leads the directory. Runs for as long as the host does.
    pub(super) async fn purge(self: Arc<Host>) {
        loop {
            self.site.sleep(PURGE_EVERY).await;
            if self.directory_replica().leader != Some(self.site.identity.member_id) {
                continue;
            }
            if let Err(error) = self.purge_expired().await {
                tracing::debug!(%error, "cannot purge deleted tenants; retrying");
            }
            if let Err(error) = self.grant_missing_leases().await {
                tracing::debug!(%error, "cannot measure the retention period of deleted tenants; retrying");
            }
        }
    }

    /// Releases before 0.1.4 delete a tenant without a lease.
    async fn grant_missing_leases(&self) -> Result<(), TenantError> {
        let now_ms = self.time_of_day_ms(Duration::ZERO);
        for record in self.records() {
            let State::Deleted { since_ms, until_ms, .. } = record.state else { continue };
            // A clock that is behind must not keep a tenant for longer than another period.
            let left_ms = until_ms.saturating_sub(now_ms.max(since_ms));
            if left_ms > 0 && !self.has_lease(until_ms).await? {
                self.grant_lease(until_ms, Duration::from_millis(left_ms)).await?;
            }
        }
        Ok(())
    }

    /// The lease is granted before the record is written, so a member that has the record needs no read barrier.
    async fn has_lease(&self, until_ms: u64) -> Result<bool, TenantError> {
        let directory = self.directory().await?.store;
        directory.check_state()?;
        Ok(directory.reader().lease(lease_of(until_ms)).map_err(StoreError::from)?.is_some())
    }

    async fn purge_expired(&self) -> Result<(), TenantError> {
        let expired = self.expired().await?;
        if expired.is_empty() {
            return Ok(());
        }
        self.transact(|catalog, plan| {
            let mut names = BTreeSet::new();
            for found in &expired {
                // A tenant that has been undeleted or deleted again has another state.
                let unchanged = catalog.records.get(&found.id).filter(|(record, _)| record.state == found.state);
                let Some((record, revision)) = unchanged else { continue };
                names.insert(record.name.as_str());
                plan.expect(&Key::Tenant(record.id), *revision);
                plan.delete(&Key::Tenant(record.id));
                plan.delete(&Key::Fence(record.id));
                plan.delete(&Key::BackupTokens(record.id));
                record.port.into_iter().for_each(|port| plan.delete(&Key::Port(port)));
            }
            plan.remember_names(catalog, &names);
            Ok(())
        })
        .await
    }

    /// The tenants whose time is over by both the wall clock and the lease.
    async fn expired(&self) -> Result<Vec<Arc<Record>>, TenantError> {
        let now_ms = self.time_of_day_ms(Duration::ZERO);
        let mut expired = Vec::new();
        for record in self.records() {
            let Some(until_ms) = record.expiry_ms().filter(|until_ms| *until_ms <= now_ms) else { continue };
            if !self.has_lease(until_ms).await? {
                expired.push(record);
            }
            if expired.len() == PURGED_MAX {
                break;
            }
        }
        Ok(expired)
    }
}

#[cfg(test)]
mod tests;
