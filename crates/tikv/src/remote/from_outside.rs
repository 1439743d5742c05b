//! Reaches all stores from a program that only knows some endpoints.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kontiki_shards::rescue::{Step, Survey};
use kontiki_shards::{
    ClusterStatus, Error, ExtendedRequest, ExtendedResponse, Placement, Request, Response, Service, Standing, StoreId,
    StoreInfo, StoreState,
};
use kontiki_sync::{Mutex, MutexGuard};
use kontiki_tls::Connector;
use tokio::time::Instant;

use crate::envelope::{self, Addressee};
use crate::introduction::Introduction;
use crate::remote::address::Address;
use crate::remote::connection::{Lost, OPEN_TIMEOUT};
use crate::remote::pool::{CALL_TIMEOUT, Pool};
use kontiki_shards::health::{Absence, Checkup, Examiner};

/// A [`Service`] over the network. It connects when a store is first needed, within a tokio runtime.
///
/// Requests for any store go to one that has responded, at first an endpoint. The addresses of the other stores come from
/// there, and are looked up again when a store cannot be reached.
#[derive(Debug)]
pub struct Remote {
    pool: Pool,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// The endpoints and the addresses that were learned, in the order in which they are tried.
    order: Vec<Address>,
    stores: BTreeMap<StoreId, Address>,
    cluster: Option<u64>,
}

impl Remote {
    /// Takes endpoints like `host:port`, `tikv://host:port`, `http://host:port` or `https://host:port`, also several with
    /// commas between them. The first two forms use TLS if there is a connector. Without one, `https` trusts the
    /// authorities of the system.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there is no endpoint, or a malformed one.
    pub fn new(endpoints: &[String], tls: Option<Arc<Connector>>) -> Result<Remote, Error> {
        let order = Address::parse_all(endpoints, tls.is_some())?;
        Ok(Remote { pool: Pool::new(tls), known: Mutex::new(Known { order, ..Known::default() }) })
    }

    /// Asks the store at the first endpoint about itself. A store that asks because it was told to join there names its own cluster
    /// and address as `joiner`, so that the other one notices, too, if they do not belong together.
    ///
    /// # Errors
    /// If no store answers there.
    pub async fn introduction(&self, joiner: Option<(u64, &str)>) -> Result<Introduction, Error> {
        let address = self.known().order[0].clone();
        self.introduction_at(address, joiner).await
    }

    /// For a store that judges its cluster. It can be asked only for checkups.
    pub(crate) fn without_endpoints(tls: Option<Arc<Connector>>) -> Remote {
        Remote { pool: Pool::new(tls), known: Mutex::default() }
    }

    /// Asks a store how it is. One of an earlier release has only its warnings to tell.
    async fn checkup(&self, cluster: u64, store: &StoreInfo) -> Result<Checkup, Error> {
        let (address, to) =
            (Address::parse(&store.client_url, false)?, Addressee { cluster: Some(cluster), store: Some(store.id) });
        let request =
            envelope::pack_checkup_request(to).finish().map_err(|it| Error::Invalid(it.message().to_owned()))?;
        let checkup = match self.pool.send(&address, request, OPEN_TIMEOUT).await? {
            Err(Error::Invalid(_)) => {
                let Introduction { standing, warnings, .. } = self.introduction_at(address, None).await?;
                (standing == Standing::Member(cluster)).then(|| Checkup { warnings, ..Checkup::default() })
            }
            response => envelope::unpack_checkup(&response?),
        };
        checkup.ok_or_else(|| Error::Unavailable(format!("store {} was not found at its advertised address", store.id)))
    }

    async fn introduction_at(&self, address: Address, joiner: Option<(u64, &str)>) -> Result<Introduction, Error> {
        let inquiry = envelope::pack_inquiry(joiner).finish().map_err(|it| Error::Invalid(it.message().to_owned()))?;
        let introduction = match self.pool.send(&address, inquiry, OPEN_TIMEOUT).await? {
            Ok(response) => envelope::unpack_introduction(&response),
            // A store of an earlier release answers only once it has a cluster.
            Err(Error::Invalid(_)) => {
                match self.pool.call(&address, Addressee::default(), &Request::Placement(Placement::Cluster)).await?? {
                    Response::Cluster(status) => {
                        Some(Introduction { standing: Standing::Member(status.cluster), ..Introduction::default() })
                    }
                    _ => None,
                }
            }
            Err(error) => return Err(error),
        };
        introduction.ok_or_else(|| {
            Error::Unknown(format!("unexpected response from {address}, which may be running a different release"))
        })
    }

    /// What a store has, for a [rescue](kontiki_shards::rescue).
    ///
    /// # Errors
    /// If it does not answer.
    pub async fn survey(&self, store: StoreId) -> Result<Survey, Error> {
        let survey = envelope::unpack_survey(&self.call_for_rescue(store, None).await?);
        // The store has answered, so this error must not look as if it were lost.
        survey.ok_or_else(|| {
            Error::Invalid("unexpected response; the store may be running a different release".to_owned())
        })
    }

    /// Has a store carry out a step of a rescue. **This can lose acknowledged writes.**
    ///
    /// # Errors
    /// If it does not answer, or cannot do that now.
    pub async fn rescue(&self, store: StoreId, step: &Step) -> Result<(), Error> {
        self.call_for_rescue(store, Some(step)).await.map(drop)
    }

    async fn call_for_rescue(&self, store: StoreId, step: Option<&Step>) -> Result<Response, Error> {
        let recorded = self.address_of(store).await?;
        let frame = envelope::pack_rescue(Addressee { cluster: self.known().cluster, store: Some(store) }, step);
        let frame = frame.finish().map_err(|it| Error::Invalid(it.message().to_owned()))?;
        self.pool.send(&recorded, frame, CALL_TIMEOUT).await?
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }

    /// Goes on to the next address only while the request has certainly not arrived.
    async fn call_any(&self, request: &Request) -> Result<Response, Error> {
        let (order, cluster) = {
            let known = self.known();
            (known.order.clone(), known.cluster)
        };
        let (began, mut reasons) = (Instant::now(), Vec::new());
        for address in order.iter().take_while(|_| began.elapsed() < 2 * OPEN_TIMEOUT) {
            let result = self.pool.call(address, Addressee { cluster, store: None }, request).await;
            match &result {
                // A store without a quorum may be cut off, so the next call begins with another one.
                Err(_) | Ok(Err(Error::Unavailable(_) | Error::Unknown(_))) => self.known().put_last(address),
                Ok(Ok(Response::Cluster(cluster))) => self.known().learn(cluster),
                Ok(_) => {}
            }
            match result {
                Err(Lost::Before(reason)) => reasons.push(reason),
                result => return result?,
            }
        }
        Err(Error::Unavailable(reasons.join("; ")))
    }

    async fn call_store(&self, store: StoreId, request: &Request) -> Result<Response, Error> {
        let known = self.known().stores.get(&store).cloned();
        let Some(address) = known else { return self.call_at(&self.look_up(store).await?, store, request).await? };
        let result = self.call_at(&address, store, request).await;
        // The store may have moved, and another one may have its address.
        let moved =
            matches!(result, Err(Lost::Before(_)) | Ok(Err(Error::StoreNotMatch { .. } | Error::Unavailable(_))));
        if moved && let Some(new) = self.look_up(store).await.ok().filter(|new| *new != address) {
            return self.call_at(&new, store, request).await?;
        }
        result?
    }

    async fn call_at(
        &self,
        address: &Address,
        store: StoreId,
        request: &Request,
    ) -> Result<Result<Response, Error>, Lost> {
        let to = Addressee { cluster: self.known().cluster, store: Some(store) };
        self.pool.call(address, to, request).await
    }

    async fn address_of(&self, store: StoreId) -> Result<Address, Error> {
        let known = self.known().stores.get(&store).cloned();
        if let Some(address) = known { Ok(address) } else { self.look_up(store).await }
    }

    /// Asks for the present address of a store.
    async fn look_up(&self, store: StoreId) -> Result<Address, Error> {
        match self.call_any(&Request::Placement(Placement::Cluster)).await {
            Ok(_) => {}
            // The caller's own request has not been sent.
            Err(Error::Unknown(reason)) => return Err(Error::Unavailable(reason)),
            Err(error) => return Err(error),
        }
        let address = self.known().stores.get(&store).cloned();
        address.ok_or_else(|| Error::Unavailable(format!("store {store} is not in the cluster")))
    }
}

impl Known {
    fn put_last(&mut self, address: &Address) {
        self.order.retain(|other| other != address);
        self.order.push(address.clone());
    }

    fn learn(&mut self, cluster: &ClusterStatus) {
        self.cluster = Some(cluster.cluster);
        for store in cluster.stores.iter().map(|store| &store.info) {
            match Address::parse(&store.client_url, false) {
                Ok(address) if store.state != StoreState::Removed => {
                    if !self.order.contains(&address) {
                        self.order.push(address.clone());
                    }
                    self.stores.insert(store.id, address);
                }
                Ok(_) | Err(_) => drop(self.stores.remove(&store.id)),
            }
        }
    }
}

impl Examiner for Remote {
    fn is_listening<'a>(&'a self, store: &'a StoreInfo) -> futures_util::future::BoxFuture<'a, bool> {
        Box::pin(async move {
            let Ok(address) = Address::parse(&store.client_url, false) else { return false };
            tokio::net::TcpStream::connect(address.socket()).await.is_ok()
        })
    }

    fn examine<'a>(
        &'a self,
        cluster: u64,
        store: &'a StoreInfo,
    ) -> futures_util::future::BoxFuture<'a, Result<Checkup, Absence>> {
        Box::pin(async move {
            if let Ok(checkup) = self.checkup(cluster, store).await {
                return Ok(checkup);
            }
            let address = Address::parse(&store.client_url, false).map_err(|_| Absence::Silent)?;
            tokio::net::TcpStream::connect(address.socket()).await.map_err(|_| Absence::Silent)?;
            // The first attempt may have had an old connection.
            self.checkup(cluster, store).await.map_err(|error| match error {
                Error::Unknown(reason) | Error::Unavailable(reason) => Absence::Refuses(reason),
                other => Absence::Refuses(other.to_string()),
            })
        })
    }
}

impl Service for Remote {
    fn call(&self, store: Option<StoreId>, request: Request) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(async move {
            match store {
                Some(store) => self.call_store(store, &request).await,
                None => self.call_any(&request).await,
            }
        })
    }

    fn call_extended(
        &self,
        store: StoreId,
        request: ExtendedRequest,
    ) -> BoxFuture<'_, Result<ExtendedResponse, Error>> {
        Box::pin(async move {
            let address = self.address_of(store).await?;
            let to = Addressee { cluster: self.known().cluster, store: Some(store) };
            let result = self.pool.call_extended(&address, to, &request).await;
            if matches!(result, Err(Error::StoreNotMatch { .. } | Error::Unavailable(_))) {
                drop(self.look_up(store).await); // it may have moved, and the caller tries again
            }
            result
        })
    }
}
