//! How a new store gets its ID from a cluster.
//!
//! A store that has joined is given replicas, and they are lost if it never runs. So everything that can be checked is
//! checked before: the addresses, and a connection to another store with the TLS settings of this one.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use kontiki_code_size::CollectTree;
use kontiki_tls::Connector;
use kontiki_transport::{AskError, AskFailure, Dialer};
use kontiki_world::entropy;

use super::directory::Directory;
use super::error::{NodeError, io};
use super::greeting;
use super::identity::Identity;
use super::reception::Claim;
use crate::api::{Error, Placement, Request, Response, Steer, StoreId, StoreInfo, StoreState};
use crate::service::Service;
use crate::store::Store;

const REMOVE_AGAIN: Duration = Duration::from_secs(1);
/// With the default settings, placement notices in a third of this time that a store has stopped.
const MISSED_WITHIN: Duration = Duration::from_secs(12);

/// A store that wants to join.
pub struct Applicant<'a> {
    pub directory: &'a Arc<Directory>,
    pub client_url: &'a str,
    pub peer_url: &'a str,
    pub connector: Option<&'a Connector>,
    /// The cluster that calls this store's address.
    pub claim: Option<Claim>,
    pub replaces: Option<StoreId>,
}

/// Why an attempt has failed.
pub enum Setback {
    /// The next one may succeed.
    Wait(String),
    /// An operator must change something.
    Final(NodeError),
}

fn refused(reason: String) -> Setback {
    Setback::Final(NodeError::Join(reason))
}

fn unexpected() -> Setback {
    refused("unexpected response: check that --join lists stores that run a compatible release".to_owned())
}

impl From<Error> for Setback {
    fn from(error: Error) -> Setback {
        match error {
            Error::Invalid(reason) => refused(reason),
            other => Setback::Wait(other.to_string()),
        }
    }
}

impl Applicant<'_> {
    /// Makes the checks, and saves and returns the identity with which the store will ask. `begun` is what an earlier
    /// attempt has saved.
    pub async fn prepare(&self, service: &dyn Service, begun: &mut Option<Identity>) -> Result<Identity, Setback> {
        let Response::Cluster(status) = service.call(None, Request::Placement(Placement::Cluster)).await? else {
            return Err(unexpected());
        };
        let cluster = status.cluster;
        if let Some(claim) = self.claim.as_ref().filter(|claim| claim.cluster != cluster) {
            // The other cluster may be an old one whose stores are being replaced one by one.
            let Claim { cluster: other, store, address } = claim;
            return Err(Setback::Wait(format!(
                "--join points to cluster {cluster}, but cluster {other} is still connecting from {address} to reach \
                 its store {store} at this address. This store joins once that cluster has been stopped or has \
                 removed store {store}. If this store was meant to be store {store}, stop it, and correct --data-dir \
                 and --join"
            )));
        }
        // The same token gets the same ID, so a crash after the request leaves no store behind that never runs.
        let token = begun.as_ref().filter(|begun| begun.cluster == cluster).map_or_else(entropy, |begun| begun.token);
        if let Some(old) = self.replaces.filter(|old| !status.stores.iter().any(|store| store.info.id == *old)) {
            return Err(refused(format!("--replace {old}: there is no such store; see `kontiki ranges stores`")));
        }
        let stores = status.stores.into_iter().map(|store| store.info);
        let others: Vec<StoreInfo> =
            stores.filter(|store| store.state != StoreState::Removed && store.token != token).collect();
        others.iter().try_for_each(|other| self.check_addresses(other)).map_err(refused)?;
        self.check_rivals(cluster, &others).await?;
        self.reach_any(cluster, &others).await?;
        if let Some(old) = others.iter().find(|other| Some(other.id) == self.replaces) {
            if self.reach(cluster, old).await.is_ok() {
                return Err(refused(format!(
                    "--replace {}: that store is still running at {}; stop it first",
                    old.id, old.peer_url
                )));
            }
            until_missed(service, old.id, MISSED_WITHIN).await?;
            service.call(None, Request::Steer(Steer::Drain(old.id))).await?;
        }

        let peers = others.into_iter().map(|store| (store.id, store.peer_url)).collect_map();
        let identity = Identity { cluster, token, peers, ..Identity::default() };
        if begun.as_ref() != Some(&identity) {
            *begun = Some(save(self.directory, identity.clone()).await.map_err(Setback::Final)?);
        }
        Ok(identity)
    }

    /// Asks the cluster for an ID.
    pub async fn request(&self, service: &dyn Service, identity: Identity) -> Result<Identity, Setback> {
        let token = identity.token;
        let (client_url, peer_url) = (self.client_url.to_owned(), self.peer_url.to_owned());
        match service.call(None, Request::Steer(Steer::Join { token, id: None, client_url, peer_url })).await? {
            Response::Number(store) if store != 0 => Ok(Identity { store: Some(StoreId(store)), ..identity }),
            _ => Err(unexpected()),
        }
    }

    /// Checks that this store and another one can reach each other and the same clients, as far as their URLs show it.
    fn check_addresses(&self, other: &StoreInfo) -> Result<(), String> {
        let store = other.id;
        for (own_url, other_url, callers, prefix) in [
            (self.peer_url, &other.peer_url, "other stores", "peer-"),
            (self.client_url, &other.client_url, "clients", ""),
        ] {
            if is_secure(other_url) && !is_secure(own_url) {
                return Err(format!(
                    "store {store} uses TLS for connections from {callers} ({other_url}), but this store does not: set \
                     --{prefix}cert-file, --{prefix}key-file and --{prefix}trusted-ca-file"
                ));
            }
            if is_secure(own_url) && !is_secure(other_url) {
                return Err(format!(
                    "this store uses TLS for connections from {callers}, but store {store} does not ({other_url}): set \
                     --{prefix}cert-file and --{prefix}key-file on all stores or on none"
                ));
            }
            if is_loopback(own_url) && !is_loopback(other_url) {
                return Err(format!(
                    "store {store} is at {other_url}, but this store would advertise the loopback address {own_url} to \
                     {callers}: set --{prefix}listen or --{prefix}advertise to an address that other machines can \
                     reach"
                ));
            }
        }
        Ok(())
    }

    /// Refuses an address that a running store has. Placement allows that of a draining one, which may have lost its disk.
    async fn check_rivals(&self, cluster: u64, others: &[StoreInfo]) -> Result<(), Setback> {
        for other in others {
            let (url, flag) = if other.peer_url == self.peer_url {
                (self.peer_url, "--peer-advertise")
            } else if other.client_url == self.client_url {
                (self.client_url, "--advertise")
            } else {
                continue;
            };
            if self.reach(cluster, other).await.is_ok() {
                let store = other.id;
                return Err(refused(format!(
                    "store {store} is already running at {url}: give each store its own {flag}"
                )));
            }
        }
        Ok(())
    }

    /// Checks that at least one store accepts a connection from this one.
    async fn reach_any(&self, cluster: u64, others: &[StoreInfo]) -> Result<(), Setback> {
        let others = others.iter().filter(|other| other.peer_url != self.peer_url);
        let mut attempts: FuturesUnordered<_> = others.map(|other| self.reach(cluster, other)).collect();
        let (mut refusal, mut wait) = (None, None);
        while let Some(attempt) = attempts.next().await {
            match attempt {
                Ok(()) => return Ok(()),
                Err(setback @ Setback::Final(_)) => refusal = Some(setback),
                Err(setback @ Setback::Wait(_)) => wait = Some(setback),
            }
        }
        Err(refusal.or(wait).unwrap_or_else(|| Setback::Wait("no other store is known yet".to_owned())))
    }

    async fn reach(&self, cluster: u64, other: &StoreInfo) -> Result<(), Setback> {
        let StoreInfo { id, peer_url, .. } = other;
        let problem = match Dialer::new(self.connector, None).ask_in_detail(peer_url, greeting::TIMEOUT).await {
            Ok(answer) if greeting::read(&answer, cluster, *id).is_some() => return Ok(()),
            Ok(_) => "a different store or another process is listening at that address".to_owned(),
            Err(error) if is_about_certificates(&error) => {
                return Err(refused(format!(
                    "cannot establish a TLS connection to store {id} at {peer_url}: {error}. Check --peer-cert-file \
                     and --peer-trusted-ca-file on both stores"
                )));
            }
            Err(error) => error.to_string(),
        };
        if is_loopback(peer_url) && !is_loopback(self.peer_url) {
            return Err(refused(format!(
                "store {id} advertises the loopback address {peer_url} to other stores: restart it with --peer-listen \
                 or --peer-advertise set to an address that this machine can reach"
            )));
        }
        Err(Setback::Wait(format!("cannot reach store {id} at {peer_url}: {problem}")))
    }
}

/// Removes a store that this one replaces, as soon as placement allows it. Ends if that store is not draining.
pub async fn remove_when_drained(store: Store, old: StoreId) {
    store.catch_up().await;
    let is_draining = |known: &StoreInfo| known.id == old && known.state == StoreState::Draining;
    while old != store.id() && store.stores().borrow().iter().any(is_draining) {
        if store.call(Request::Steer(Steer::Remove(old))).await.is_ok() {
            return tracing::info!(store = old.0, "removed the replaced store from the cluster");
        }
        tokio::time::sleep(REMOVE_AGAIN).await;
    }
}

/// Waits until placement misses the store that is to be replaced, which may be unreachable only from this machine. The
/// wait is limited, because otherwise the next restart of a healthy store would replace it.
async fn until_missed(service: &dyn Service, old: StoreId, limit: Duration) -> Result<(), Setback> {
    let deadline = tokio::time::Instant::now() + limit;
    while tokio::time::Instant::now() < deadline {
        let Response::Cluster(status) = service.call(None, Request::Placement(Placement::Cluster)).await? else {
            return Err(unexpected());
        };
        if !status.stores.iter().any(|store| store.info.id == old && store.is_up) {
            return Ok(());
        }
        tokio::time::sleep(MISSED_WITHIN / 60).await;
    }
    Err(refused(format!(
        "--replace {old}: this machine cannot reach that store, but it is still sending heartbeats to the placement \
         service; stop it first"
    )))
}

/// True if one side does not accept the certificate of the other. With TLS 1.3, the side that dials learns only after
/// the handshake that its own was refused.
fn is_about_certificates(failure: &AskFailure) -> bool {
    failure.is_tls_alert || matches!(failure.error, AskError::Tls(kontiki_tls::HandshakeError::Failed(_)))
}

/// Saves an identity without blocking the threads that run tasks, and returns it.
pub async fn save(directory: &Arc<Directory>, identity: Identity) -> Result<Identity, NodeError> {
    let writer = Arc::clone(directory);
    let saved = tokio::task::spawn_blocking(move || writer.save(&identity).map(|()| identity)).await;
    saved.map_err(|error| io("write to", directory.path())(error.into()))?
}

pub(super) fn is_secure(url: &str) -> bool {
    url.starts_with("https://")
}

fn is_loopback(url: &str) -> bool {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use futures_util::future::BoxFuture;

    use super::*;
    use crate::api::{ClusterStatus, StoreStatus};

    /// A placement service that hears store 1 until this moment.
    struct HearsUntil(tokio::time::Instant);

    impl Service for HearsUntil {
        fn call(&self, _: Option<StoreId>, _: Request) -> BoxFuture<'_, Result<Response, Error>> {
            let info = StoreInfo { id: StoreId(1), ..StoreInfo::default() };
            let store = StoreStatus { info, is_up: tokio::time::Instant::now() < self.0, ..StoreStatus::default() };
            let status = ClusterStatus { stores: vec![store], ..ClusterStatus::default() };
            Box::pin(std::future::ready(Ok(Response::Cluster(Box::new(status)))))
        }
    }

    #[tokio::test]
    async fn a_store_is_replaced_only_once_placement_misses_it() {
        let heard_for = |time| HearsUntil(tokio::time::Instant::now() + time);
        assert!(until_missed(&heard_for(Duration::from_millis(100)), StoreId(1), MISSED_WITHIN).await.is_ok());
        let outcome = until_missed(&heard_for(100 * MISSED_WITHIN), StoreId(1), Duration::from_millis(100)).await;
        assert!(matches!(outcome, Err(Setback::Final(_))));
    }

    #[test]
    fn addresses_that_cannot_work_together_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let directory = Arc::new(Directory::open(dir.path()).unwrap().0);
        let check = |own: [&str; 2], theirs: [&str; 2]| {
            let applicant = Applicant {
                directory: &directory,
                client_url: own[0],
                peer_url: own[1],
                connector: None,
                claim: None,
                replaces: None,
            };
            let [client_url, peer_url] = theirs.map(str::to_owned);
            applicant.check_addresses(&StoreInfo { client_url, peer_url, ..StoreInfo::default() })
        };
        let (far, near) = (["http://a:1", "http://a:2"], ["http://127.0.0.1:1", "http://[::1]:2"]);
        assert_eq!((check(far, far), check(near, near), check(far, near)), (Ok(()), Ok(()), Ok(())));
        for (own, theirs, words) in [
            (near, far, "--peer-advertise"),
            (["http://localhost:1", far[1]], far, "--advertise"),
            (far, [far[0], "https://a:2"], "set --peer-cert-file"),
            (["https://a:1", far[1]], far, "--key-file on all stores"),
        ] {
            let error = check(own, theirs).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
