//! Limits for the parts of a tenant's state that a member keeps in memory: leases, users and roles, and alarms. The
//! storage quota alone would allow gigabytes of them.
//!
//! The member that receives a request checks them, so requests that run at the same time can exceed a limit slightly.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tonic::Status;

use super::Server;

/// A tenant may have one lease for this many bytes of its memory budget. A lease takes about a tenth of that.
const BUDGET_BYTES_PER_LEASE: usize = 1 << 10;
/// Leases are counted again after this many grants.
const GRANTS_PER_COUNT: usize = 4_096;
/// Users and roles may take the memory budget divided by this.
const AUTH_DIVISOR: usize = 16;
/// Each member can have two real alarms. A client can raise more by naming members that do not exist.
const ALARMS_MAX: usize = 64;

/// The number of leases that a tenant may be granted before its leases are counted again.
#[derive(Debug, Default)]
pub(crate) struct LeaseAllowance(AtomicUsize);

impl Server {
    /// Fails if the tenant may have no more leases.
    pub(crate) async fn check_lease_limit(&self) -> Result<(), Status> {
        let Some(scope) = &self.tenant else { return Ok(()) };
        let allowance = &scope.leases.0;
        if allowance.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok() {
            return Ok(());
        }
        let most = self.settings.budgets.bytes / BUDGET_BYTES_PER_LEASE;
        let count = Box::pin(self.count_leases(most)).await?;
        if count >= most {
            return Err(Status::resource_exhausted(format!(
                "kontiki: this tenant has reached its limit of {most} leases; revoke some, or raise \
                 --tenant-request-memory"
            )));
        }
        allowance.store((most - count - 1).min(GRANTS_PER_COUNT), Relaxed);
        Ok(())
    }

    async fn count_leases(&self, most: usize) -> Result<usize, Status> {
        let reader = self.store.reader();
        // Most tenants have few leases, and need not wait for a background thread.
        let first = reader.lease_rows(i64::MIN, GRANTS_PER_COUNT).map_err(|error| self.read_failed(error.into()))?;
        if first.len() < GRANTS_PER_COUNT {
            return Ok(first.len());
        }
        drop(first);
        self.apart(move || Ok(reader.lease_rows(i64::MIN, most)?.len())).await
    }

    /// Fails if the tenant's users and roles may not grow.
    pub(crate) fn check_auth_limit(&self) -> Result<(), Status> {
        if self.tenant.is_some() { self.check_auth_bytes(self.store.reader().auth_bytes()) } else { Ok(()) }
    }

    /// Fails if the tenant's users and roles may not take this much memory.
    pub(crate) fn check_auth_bytes(&self, bytes: usize) -> Result<(), Status> {
        let bytes_max = self.settings.budgets.bytes / AUTH_DIVISOR;
        if bytes >= bytes_max {
            return Err(Status::resource_exhausted(format!(
                "kontiki: this tenant's users and roles have reached their limit of {} MiB; delete some, or raise \
                 --tenant-request-memory",
                bytes_max >> 20
            )));
        }
        Ok(())
    }

    /// Fails if a standby's revision of this size would not fit into the tenant's memory budget when it is applied.
    pub(crate) fn check_staged_bytes(&self, bytes: u64) -> Result<(), Status> {
        let bytes_max = self.settings.budgets.bytes;
        if bytes > bytes_max as u64 {
            return Err(Status::resource_exhausted(format!(
                "kontiki: a revision replicated from the source is larger than this tenant's memory budget of {} MiB; \
                 raise --tenant-request-memory",
                bytes_max >> 20
            )));
        }
        Ok(())
    }

    /// Fails if the tenant's clients may raise no more alarms.
    pub(crate) fn check_alarm_limit(&self) -> Result<(), Status> {
        if self.tenant.is_none() {
            return Ok(());
        }
        let alarms = self.store.reader().alarms().map_err(|error| self.read_failed(error.into()))?;
        if alarms.len() >= ALARMS_MAX {
            return Err(Status::resource_exhausted(format!(
                "kontiki: this tenant has reached its limit of {ALARMS_MAX} alarms; clear them with `kontiki ctl alarm \
                 disarm`"
            )));
        }
        Ok(())
    }
}
