//! Copies leases. They have the same IDs in the target, and are renewed there as long as they exist in the source.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_api::rpc::{
    LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use kontiki_cli::Failure;
use kontiki_etcd_client::messages::Refusal;
use kontiki_etcd_client::{Connection, Context, calls};
use tokio::time::{Instant, sleep};

/// Time between two requests for the leases of the source.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The copied leases.
pub struct Leases<'a> {
    source: &'a Context,
    target: &'a Context,
    /// Time to live in seconds, by ID.
    granted: RefCell<BTreeMap<i64, i64>>,
}

impl<'a> Leases<'a> {
    /// Grants all leases of the source in the target.
    pub async fn bring(source: &'a Context, target: &'a Context) -> Result<Leases<'a>, Failure> {
        let leases = Leases { source, target, granted: RefCell::default() };
        leases.add_new().await?;
        Ok(leases)
    }

    /// Grants the leases that the target does not have yet.
    pub async fn add_new(&self) -> Result<(), Failure> {
        for id in self.listed().await? {
            self.ensure(id).await?;
        }
        Ok(())
    }

    /// Number of leases.
    pub fn len(&self) -> usize {
        self.granted.borrow().len()
    }

    /// True if the target has this lease.
    pub fn contains(&self, id: i64) -> bool {
        self.granted.borrow().contains_key(&id)
    }

    async fn listed(&self) -> Result<BTreeSet<i64>, Failure> {
        let request = LeaseLeasesRequest {};
        let list = async |from: &Connection| Ok(from.lease().lease_leases(request).await?.into_inner());
        Ok(self.source.read(list).await?.leases.into_iter().map(|lease| lease.id).collect())
    }

    /// Grants the lease in the target if necessary. Returns false if it no longer exists in the source.
    pub async fn ensure(&self, id: i64) -> Result<bool, Failure> {
        if self.contains(id) {
            return Ok(true);
        }
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let ask = async |from: &Connection| Ok(from.lease().lease_time_to_live(request).await?.into_inner());
        let life: LeaseTimeToLiveResponse = self.source.read(ask).await?;
        if life.ttl < 0 || life.granted_ttl <= 0 {
            return Ok(false);
        }
        let request = LeaseGrantRequest { ttl: life.granted_ttl, id };
        let grant = async |to: &Connection| match to.lease().lease_grant(request).await {
            Err(status) if Refusal::of(&status) == Some(Refusal::LeaseExists) => Ok(()),
            other => other.map(|_| ()),
        };
        self.target.read(grant).await?; // may be repeated if a member is unavailable, because the ID is the same
        self.granted.borrow_mut().insert(id, life.granted_ttl);
        Ok(true)
    }

    /// Renews the leases in the target, and revokes those that no longer exist in the source. Runs until the import is
    /// complete.
    pub async fn keep(&self) -> Failure {
        let mut due = Instant::now();
        loop {
            sleep(LOOK_EVERY).await;
            let outcome = async {
                let listed = self.listed().await?;
                let lost: Vec<i64> = self.granted.borrow().keys().filter(|id| !listed.contains(id)).copied().collect();
                for id in lost {
                    self.end(id).await?;
                }
                if Instant::now() >= due {
                    self.renew().await?;
                    let shortest = self.granted.borrow().values().min().copied().unwrap_or(60);
                    due = Instant::now() + Duration::from_secs(shortest.unsigned_abs().clamp(3, 180)) / 3;
                }
                Ok::<(), Failure>(())
            };
            if let Err(failure) = outcome.await {
                return failure.within("cannot renew the imported leases");
            }
        }
    }

    async fn end(&self, id: i64) -> Result<(), Failure> {
        let request = LeaseRevokeRequest { id };
        self.granted.borrow_mut().remove(&id);
        let revoke = async |to: &Connection| match to.lease().lease_revoke(request).await {
            Err(status) if Refusal::of(&status) == Some(Refusal::LeaseNotFound) => Ok(()),
            other => other.map(|_| ()),
        };
        self.target.read(revoke).await
    }

    async fn renew(&self) -> Result<(), Failure> {
        let ids: Vec<i64> = self.granted.borrow().keys().copied().collect();
        let renew = async |to: &Connection| calls::renew_leases(to, &ids).await;
        if ids.is_empty() { Ok(()) } else { self.target.read(renew).await }
    }
}
