//! Transactions in the tenant directory. Each is planned with this member's catalog, and fails if the catalog was stale. It is then
//! planned again.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_kv::{
    Command, Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeyRange, PutRequest, Reply, RequestOp,
    TxnRequest,
};
use kontiki_world::before;
use serde::Serialize;

use super::error::TenantError;
use super::host::Host;
use crate::catalog::{Catalog, Key, Record};
use crate::error::StoreError;

/// A change needs new fences whenever another change of the same tenant has overtaken it. It gives up after this many rounds.
const FENCE_ROUNDS_MAX: usize = 5;

/// A transaction in the directory.
#[derive(Default)]
pub(super) struct Plan {
    txn: TxnRequest,
    /// Encoded last, because a fence changes their epoch.
    records: Vec<Record>,
    /// Tenants that lose clients although their records do not show it.
    revoked: BTreeSet<u64>,
}

impl Plan {
    /// The key must have this revision. Zero means that it does not exist.
    pub fn expect(&mut self, key: &Key, revision: i64) {
        let range = KeyRange { key: key.bytes(), ..KeyRange::default() };
        let target = CompareTarget::ModRevision(revision);
        self.txn.compare.push(Compare { range, result: CompareResult::Equal, target });
    }

    pub fn put(&mut self, key: &Key, value: &impl Serialize) {
        let value = serde_json::to_vec(value).expect("these are numbers and texts").into();
        self.txn.success.push(RequestOp::Put(PutRequest { key: key.bytes(), value, ..PutRequest::default() }));
    }

    pub fn delete(&mut self, key: &Key) {
        let range = KeyRange { key: key.bytes(), ..KeyRange::default() };
        self.txn.success.push(RequestOp::DeleteRange(DeleteRangeRequest { range, prev_kv: false }));
    }

    /// Writes a record that had this revision.
    pub fn write(&mut self, record: &Record, revision: i64) {
        self.expect(&Key::Tenant(record.id), revision);
        self.records.push(record.clone());
    }

    /// Requires a fence for a tenant. The plan must also write the tenant's record.
    pub fn revoke(&mut self, id: u64) {
        self.revoked.insert(id);
    }

    /// The tenants for which [`Plan::revoke`] was called.
    pub fn revoked(&self) -> BTreeSet<u64> {
        self.revoked.clone()
    }

    /// The records that it writes.
    pub fn records_mut(&mut self) -> &mut [Record] {
        &mut self.records
    }

    pub fn into_request(mut self) -> TxnRequest {
        for record in std::mem::take(&mut self.records) {
            self.put(&Key::Tenant(record.id), &record);
        }
        self.txn
    }
}

impl Host {
    /// Plans and makes a change until it succeeds, after fencing the tenants from which it takes access away. Returns when the
    /// catalog shows it.
    pub(super) async fn transact<T>(
        &self,
        plan: impl Fn(&Catalog, &mut Plan) -> Result<T, TenantError>,
    ) -> Result<T, TenantError> {
        for _ in 0..FENCE_ROUNDS_MAX {
            let attempt = self.commit(|catalog, planned| {
                let result = plan(catalog, planned)?;
                let missing = self.attach_fences(catalog, planned);
                if missing.is_empty() {
                    return Ok(Ok(result));
                }
                *planned = Plan::default();
                Ok(Err(missing))
            });
            let missing = match attempt.await? {
                Ok(result) => return Ok(result),
                Err(missing) => missing,
            };
            self.request_fences(&missing).await?;
        }
        Err(StoreError::Timeout.into())
    }

    /// The same for a change that takes no access away.
    pub(super) async fn transact_unfenced(&self, plan: impl Fn(&Catalog, &mut Plan)) -> Result<(), TenantError> {
        self.commit(|catalog, planned| {
            plan(catalog, planned);
            Ok(())
        })
        .await
    }

    async fn commit<T>(&self, plan: impl Fn(&Catalog, &mut Plan) -> Result<T, TenantError>) -> Result<T, TenantError> {
        let deadline = self.site.now() + self.site.template.request_timeout;
        loop {
            self.catch_up().await?;
            let mut planned = Plan::default();
            let result = plan(&self.catalog(), &mut planned)?;
            let request = planned.into_request();
            if request.success.is_empty() {
                return Ok(result);
            }
            let applied = self.directory().await?.store.propose(Command::Txn(request)).await?;
            if matches!(applied.reply, Reply::Txn(reply) if reply.succeeded) {
                return self.until_seen(applied.revision).await.map(|()| result);
            }
            if self.site.now() > deadline {
                return Err(StoreError::Timeout.into());
            }
        }
    }

    /// Waits until the catalog has a property. False after the timeout.
    pub(super) async fn until_catalog(&self, timeout: Duration, holds: impl Fn(&Catalog) -> bool) -> bool {
        let deadline = self.site.now() + timeout;
        let mut changes = self.changes();
        loop {
            changes.borrow_and_update();
            if holds(&self.catalog()) {
                return true;
            }
            if before(&*self.site.environment.clock, deadline, changes.changed()).await.is_none() {
                return false;
            }
        }
    }
}
