//! Reads leases and users, which etcd does not return in one call.

use futures_util::future::try_join_all;
use kontiki_kv::Accounts;
use kontiki_kv::standby::{Request, Response};

use super::pair::unexpected;
use super::remote::{CallError, Remote, Snapshot};

/// The number of leases that etcd is asked about at the same time.
pub(super) const LEASES_AT_ONCE: usize = 64;

/// Which leases etcd is asked about. Its list has only their IDs.
#[derive(Clone, Copy)]
pub(super) enum Ask {
    /// Those whose time to live the standby does not know.
    New,
    /// All, unless there are more than this. An ID can be used again with another time to live.
    AllUpTo(usize),
}

impl Ask {
    pub(super) fn includes_known(self, leases: usize) -> bool {
        matches!(self, Ask::AllUpTo(most) if leases <= most)
    }
}

/// The time to live that each of these leases was granted, or zero.
pub(super) async fn granted_ttls(store: &impl Remote, ids: &[i64]) -> Result<Vec<(i64, i64)>, CallError> {
    let mut ttls = Vec::with_capacity(ids.len());
    for ids in ids.chunks(LEASES_AT_ONCE) {
        let leases = try_join_all(ids.iter().map(|id| store.lease(*id, false))).await?;
        ttls.extend(ids.iter().copied().zip(leases.iter().map(|lease| lease.granted_ttl)));
    }
    Ok(ttls)
}

/// A store's users, with the hashes of their passwords, and its roles. etcd reveals the hashes only in a snapshot.
pub(super) async fn accounts_of(store: &impl Remote) -> Result<Accounts, CallError> {
    match store.standby(&Request::Accounts).await {
        Ok(Response::Accounts(accounts)) => Ok(accounts),
        Ok(_) => Err(unexpected()),
        Err(CallError::Unsupported) => {
            let listed = store.listed_accounts().await?;
            if listed.users.is_empty() {
                return Ok(listed);
            }
            Ok(store.snapshot().await?.contents().accounts.clone())
        }
        Err(error) => Err(error),
    }
}
