//! The way to the cluster that a new store joins. A store waits for a cluster that does not run yet, but not for an
//! address that can never work.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use kontiki_shards::{Error, Request, Response, Service, StoreId};
use kontiki_tikv::Remote;
use kontiki_tls::{Connector, HandshakeError};
use kontiki_transport::ask;
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;

use super::ports::{Ports, address};
use crate::client::Address;
use crate::client::probe::{Spoken, look};
use crate::url::{Url, joined};

/// Longest time for one step of the search for a mistake.
const PATIENCE: Duration = Duration::from_millis(700);

/// The stores of `--join`.
struct Contacts {
    remote: Remote,
    urls: Vec<Url>,
    tls: Option<Arc<Connector>>,
}

/// Reads `--join`. It may include this store, so that all stores but the first can have the same list.
pub fn service(given: &[String], ports: &Ports, tls: Option<Arc<Connector>>) -> Result<Arc<dyn Service>, String> {
    let urls = given.iter().map(|text| address("join", text, tls.is_some(), "cert-file"));
    let mut urls = urls.collect::<Result<Vec<Url>, String>>()?;
    if let Some(url) = urls.iter().find(|url| url.port == 0 || url.is_every_address()) {
        return Err(format!("--join {url}: no store can be reached there; give the --advertise of a store"));
    }
    urls.retain(|url| !ports.client.is_at(url) && !ports.peer.is_at(url));
    if urls.is_empty() {
        return Err(format!(
            "--join {} names only this store itself: name a store that runs already, or leave --join out to found a \
             new cluster",
            given.join(",")
        ));
    }
    let endpoints: Vec<String> = urls.iter().map(Url::to_string).collect();
    let remote = Remote::new(&endpoints, tls.clone()).map_err(|error| format!("--join: {error}"))?;
    Ok(Arc::new(Contacts { remote, urls, tls }))
}

impl Service for Contacts {
    fn call(&self, store: Option<StoreId>, request: Request) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(async move {
            let reason = match self.remote.call(store, request).await {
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
        let address = Address::parse(&url.to_string()).ok()?;
        let plain = format!("http://{}", url.to_string().split_once("://")?.1);
        let problem = match (look(&address).await?, &self.tls) {
            (Spoken::Http2, None) => return None,
            (Spoken::Tls, Some(tls)) => format!(
                "{}. Check --cert-file, --trusted-ca-file and --cacert on both stores",
                refusal(&address, tls).await?
            ),
            (Spoken::Tls, None) => {
                "the store there uses TLS, and this one does not: give --cert-file, --key-file and --trusted-ca-file"
                    .to_owned()
            }
            (Spoken::Http2, Some(_)) => {
                "this store uses TLS, and the one there does not: give --cert-file and --key-file to all stores, or to \
                 none"
                    .to_owned()
            }
            (Spoken::Http1, _) => "a web server answers there, not a store: give the --advertise of a store".to_owned(),
            (Spoken::Nothing, _) => {
                ask(&plain, None, PATIENCE).await.ok()?;
                "this is the port for other stores: give the address for clients, usually with port 2379".to_owned()
            }
        };
        Some(format!("--join {url}: {problem}"))
    }
}

/// Why one side of a TLS connection does not accept the other, if that is so.
async fn refusal(address: &Address, tls: &Connector) -> Option<String> {
    let wire = timeout(PATIENCE, address.open(None)).await.ok()?.ok()?;
    match tls.connect(address.host(), wire, PATIENCE).await {
        // With TLS 1.3, a client learns only after the handshake that its certificate was refused.
        Ok(mut stream) => kontiki_tls::explain(&timeout(PATIENCE, stream.read_u8()).await.ok()?.err()?),
        Err(error @ (HandshakeError::Failed(_) | HandshakeError::Name(_))) => Some(error.to_string()),
        Err(_) => None,
    }
}
