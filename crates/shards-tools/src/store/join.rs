//! The way to the cluster that a new store joins. A store waits for a cluster that does not run yet, but not for an
//! address that can never work. A store with data only checks that the list leads to its own cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use kontiki_cli::probe::{Spoken, look};
use kontiki_cli::url::{Url, joined};
use kontiki_shards::{Error, Node, Placement, Policy, Request, Response, Service, Standing, StoreId, Waiting};
use kontiki_sync::Mutex;
use kontiki_tikv::{Introduction, Remote};
use kontiki_tls::{Connector, HandshakeError};
use kontiki_transport::ask;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use super::ports::{Ports, address};

/// Longest time for one step of the search for a mistake.
const TIMEOUT: Duration = Duration::from_millis(700);
/// Longest wait for a store to say who it is.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time between two looks of a store with data at the stores of `--join`.
const LOOK_AGAIN: Duration = Duration::from_secs(4);

/// The stores of `--join`.
pub struct Contacts {
    /// The other stores.
    urls: Vec<Url>,
    /// The addresses that lead to this store itself.
    own: Vec<String>,
    waiting: watch::Receiver<Waiting>,
    /// The way to the cluster that has answered last.
    cluster: Mutex<Option<Arc<Remote>>>,
    tls: Option<Arc<Connector>>,
    /// True if this store knows who its clients are.
    can_enforce_permissions: bool,
}

impl Contacts {
    /// Reads `--join`. It may include this store, so that all stores can have the same list.
    pub fn read(
        given: &[String],
        ports: &Ports,
        tls: Option<Arc<Connector>>,
        waiting: watch::Receiver<Waiting>,
        can_enforce_permissions: bool,
    ) -> Result<Contacts, String> {
        let urls = given.iter().map(|text| address("join", text, tls.is_some(), "cert-file"));
        let mut urls = urls.collect::<Result<Vec<Url>, String>>()?;
        if let Some(url) = urls.iter().find(|url| url.port == 0 || url.is_every_address()) {
            return Err(format!(
                "--join {url}: a wildcard address or port 0 cannot be used to reach a store; use a store's --advertise \
                 address"
            ));
        }
        urls.retain(|url| !ports.peer.is_at(url));
        let (own, urls): (Vec<Url>, Vec<Url>) = urls.into_iter().partition(|url| ports.client.is_at(url));
        if urls.is_empty() {
            return Err(format!(
                "--join {} lists only this store: list a store that is already running, or omit --join to bootstrap a \
                 new cluster",
                given.join(",")
            ));
        }
        let own = own.iter().map(Url::to_string).collect();
        Ok(Contacts { urls, own, waiting, cluster: Mutex::default(), tls, can_enforce_permissions })
    }

    /// Tells a store with data, and the stores of its `--join`, if they belong to different clusters. If they do not, it hears where
    /// their ports for peers are now.
    pub async fn compare(&self, node: &Node, own_address: &str) {
        let store = node.store();
        let compare = async |url: &Url| {
            let (address, own) = (url.to_string(), Some((store.cluster(), own_address)));
            if let Ok(Introduction { standing: Standing::Member(cluster), peer_url, .. }) =
                self.meet(&address, own).await
            {
                store.joins_through(&address, cluster);
                if cluster == store.cluster() && !peer_url.is_empty() {
                    node.search_at(peer_url);
                }
            }
        };
        join_all(self.urls.iter().map(compare)).await;
    }

    /// Does so again and again, because the others may start later. Never returns.
    pub async fn keep_comparing(&self, node: &Node, own_address: &str) {
        loop {
            self.compare(node, own_address).await;
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }

    /// A new connection, because the store at an address may be another one by now.
    fn remote(&self, address: &str) -> Result<Remote, Error> {
        Remote::new(&[address.to_owned()], self.tls.clone())
    }

    async fn meet(&self, address: &str, joiner: Option<(u64, &str)>) -> Result<Introduction, String> {
        let asking = async { self.remote(address)?.introduction(joiner).await };
        match timeout(ANSWER_TIMEOUT, asking).await {
            Ok(Ok(introduction)) => Ok(introduction),
            Ok(Err(Error::Unavailable(reason) | Error::Unknown(reason))) => Err(reason),
            Ok(Err(error)) => Err(format!("{address}: {error}")),
            Err(_) => Err(format!("{address} is not responding")),
        }
    }

    /// Asks all at once, and keeps the way to the first that has a cluster.
    async fn find_cluster(&self) -> Result<Response, Error> {
        let ask = async |url: &Url| {
            let remote = self.remote(&url.to_string())?;
            let status = remote.call(None, Request::Placement(Placement::Cluster)).await?;
            // It would end a moment after it has joined, and leave its replicas behind.
            let rights = Request::Placement(Placement::Settings(Policy::span_of_rights()));
            if !self.can_enforce_permissions
                && self.tls.is_some()
                && matches!(remote.call(None, rights).await?, Response::Settings(_, rights) if !rights.is_empty())
            {
                return Err(Error::Invalid(super::CANNOT_ENFORCE.to_owned()));
            }
            Ok((status, remote))
        };
        let mut asking: FuturesUnordered<_> = self.urls.iter().map(ask).collect();
        let (mut reasons, mut refusal) = (Vec::new(), None);
        while let Some(result) = asking.next().await {
            match result {
                Ok((response, remote)) => {
                    *self.cluster.lock() = Some(Arc::new(remote));
                    return Ok(response);
                }
                Err(Error::Unavailable(reason) | Error::Unknown(reason)) => reasons.push(reason),
                Err(error) => refusal = Some(error),
            }
        }
        Err(refusal.unwrap_or_else(|| Error::Unavailable(reasons.join("; "))))
    }
}

impl kontiki_shards::Contacts for Contacts {
    fn list(&self) -> Vec<String> {
        let all: BTreeSet<String> = self.urls.iter().map(Url::to_string).chain(self.own.iter().cloned()).collect();
        all.into_iter().collect()
    }

    fn ask<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Standing, String>> {
        Box::pin(async move {
            if self.own.iter().any(|own| own == address) {
                return Ok(self.waiting.borrow().standing.clone());
            }
            Ok(self.meet(address, None).await?.standing)
        })
    }
}

impl Service for Contacts {
    fn call(&self, store: Option<StoreId>, request: Request) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(async move {
            let cluster = self.cluster.lock().clone();
            let result = match (request, cluster) {
                (Request::Placement(Placement::Cluster), _) => self.find_cluster().await,
                (request, Some(cluster)) => cluster.call(store, request).await,
                (_, None) => Err(Error::Unavailable("no store has responded yet".to_owned())),
            };
            let reason = match result {
                Err(Error::Unavailable(reason) | Error::Unknown(reason)) => reason,
                other => return other,
            };
            match join_all(self.urls.iter().map(|url| self.mistake(url))).await.into_iter().flatten().next() {
                Some(mistake) => Err(Error::Invalid(mistake)),
                None => Err(Error::Unknown(format!("--join {}: {reason}", joined(&self.urls)))),
            }
        })
    }
}

impl Contacts {
    /// Finds out whether what listens at an address does not fit the flags. Silence is no mistake: a store opens its
    /// ports before it answers on them.
    async fn mistake(&self, url: &Url) -> Option<String> {
        let plain = format!("http://{}", url.to_string().split_once("://")?.1);
        let problem = match (look(&url.host, || open(url)).await?, &self.tls) {
            (Spoken::Http2, None) => return None,
            (Spoken::Tls, Some(tls)) => format!(
                "{}. Check --cert-file, --trusted-ca-file and --cacert on both stores",
                refusal(url, tls).await?
            ),
            (Spoken::Tls, None) => {
                "the store at that address uses TLS, but this store does not: set --cert-file, --key-file and \
                 --trusted-ca-file"
                    .to_owned()
            }
            (Spoken::Http2, Some(_)) => {
                "this store uses TLS, but the store at that address does not: set --cert-file and --key-file on all \
                 stores or on none"
                    .to_owned()
            }
            (Spoken::Http1, _) => {
                "that address is a web server, not a store: use a store's --advertise address".to_owned()
            }
            (Spoken::Nothing, _) => {
                ask(&plain, None, TIMEOUT).await.ok()?;
                "that is a peer port: use the store's client address, usually on port 2379".to_owned()
            }
        };
        Some(format!("--join {url}: {problem}"))
    }
}

async fn open(url: &Url) -> Option<TcpStream> {
    TcpStream::connect((url.host.as_str(), url.port)).await.ok()
}

/// Why one side of a TLS connection does not accept the other, if that is so.
async fn refusal(url: &Url, tls: &Connector) -> Option<String> {
    let wire = timeout(TIMEOUT, open(url)).await.ok()??;
    match tls.connect(&url.host, wire, TIMEOUT).await {
        // With TLS 1.3, a client learns only after the handshake that its certificate was refused.
        Ok(mut stream) => kontiki_tls::explain(&timeout(TIMEOUT, stream.read_u8()).await.ok()?.err()?),
        Err(error @ (HandshakeError::Failed(_) | HandshakeError::Name(_))) => Some(error.to_string()),
        Err(_) => None,
    }
}
