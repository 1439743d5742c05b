//! A whole cluster in one process, for tests and examples.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_sync::RwLock;
use kontiki_world::RealClock;

use super::error::{NodeError, io};
use super::options::NodeOptions;
use super::running::Node;
use crate::Store;
use crate::api::{Error, ExtendedRequest, ExtendedResponse, Placement, Request, Response, Span, StoreId};
use crate::client::Client;
use crate::service::Service;
use crate::settings::Settings;

/// Longest wait for a cluster to be ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Takes requests to stores in this process, without a network.
#[derive(Debug, Default)]
pub struct LocalService {
    stores: RwLock<BTreeMap<StoreId, Store>>,
    /// Requests for any store go to one after the other.
    turn: AtomicUsize,
}

impl LocalService {
    /// Adds a store, or replaces the one with its ID.
    pub fn insert(&self, store: Store) {
        self.stores.write().insert(store.id(), store);
    }

    /// From now on, this store cannot be reached.
    pub fn remove(&self, store: StoreId) {
        self.stores.write().remove(&store);
    }

    fn find(&self, store: Option<StoreId>) -> Result<Store, Error> {
        let stores = self.stores.read();
        let found = match store {
            Some(store) => stores.get(&store),
            None => stores.values().nth(self.turn.fetch_add(1, Ordering::Relaxed) % stores.len().max(1)),
        };
        found.cloned().ok_or_else(|| Error::Unavailable("the store is not running".to_owned()))
    }
}

impl Service for LocalService {
    fn call(&self, store: Option<StoreId>, request: Request) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(async move { self.find(store)?.call(request).await })
    }

    fn call_extended(
        &self,
        store: StoreId,
        request: ExtendedRequest,
    ) -> BoxFuture<'_, Result<ExtendedResponse, Error>> {
        Box::pin(async move { self.find(Some(store))?.call_extended(request).await })
    }
}

/// Stores in this process, with real files, threads and connections on `127.0.0.1`. Their IDs begin with 1.
///
/// Each has a port for clients, on which nobody answers until you give [`LocalCluster::listener`] to a server. Methods
/// that take an ID panic if there is no such store.
#[derive(Debug)]
pub struct LocalCluster {
    dir: PathBuf,
    settings: Settings,
    service: Arc<LocalService>,
    stores: BTreeMap<StoreId, LocalStore>,
}

/// A store, which may be stopped. It keeps its port for clients, and gets a new one for peers at every start.
#[derive(Debug)]
struct LocalStore {
    dir: PathBuf,
    listener: TcpListener,
    client_url: String,
    node: Option<Node>,
}

impl LocalCluster {
    /// The usual settings, but with frequent reports, so that ranges get their replicas within a moment.
    #[must_use]
    pub fn quick_settings() -> Settings {
        Settings { report_interval: Duration::from_millis(50), ..Settings::default() }
    }

    /// Starts so many stores in new directories below `dir`, and waits until every range has its replicas.
    ///
    /// # Errors
    /// If a store does not start, or the cluster is not ready within a minute.
    pub async fn start(dir: &Path, stores: usize, settings: Settings) -> Result<LocalCluster, NodeError> {
        let mut cluster =
            LocalCluster { dir: dir.to_owned(), settings, service: Arc::default(), stores: BTreeMap::new() };
        for _ in 0..stores {
            cluster.add().await?;
        }
        cluster.until_replicated().await?;
        Ok(cluster)
    }

    /// Starts one more store, and returns its ID.
    ///
    /// # Errors
    /// If it does not start, or is not ready within a minute.
    pub async fn add(&mut self) -> Result<StoreId, NodeError> {
        let dir = self.dir.join(format!("store{}", self.stores.len() + 1));
        let listener = bind(&dir)?;
        let client_url =
            format!("http://{}", listener.local_addr().map_err(io("open a listening port for the store in", &dir))?);
        let node = self.start_node(&dir, &client_url).await?;
        self.patiently("a new store did not become ready", node.until_ready()).await?;
        let store = node.store().id();
        self.service.insert(node.store().clone());
        self.stores.insert(store, LocalStore { dir, listener, client_url, node: Some(node) });
        Ok(store)
    }

    async fn start_node(&self, dir: &Path, client_url: &str) -> Result<Node, NodeError> {
        let mut options = NodeOptions::new(dir, client_url.to_owned(), bind(dir)?)
            .map_err(io("open a listening port for the store in", dir))?;
        options.settings = self.settings;
        options.listen_before_founding = Duration::ZERO; // the system has just chosen the port
        options.log = kontiki_log::Options { segment_bytes: 1 << 20, reserve: false, ..options.log };
        options.join = (!self.stores.is_empty()).then(|| self.service());
        let mut node = self.patiently("a store did not start", Node::start(options)).await??;
        node.spawn(node.store().tend(Client::new(self.service(), Arc::new(RealClock::default()))));
        Ok(node)
    }

    /// Takes requests to the stores that are running.
    #[must_use]
    pub fn service(&self) -> Arc<dyn Service> {
        self.service.clone()
    }

    /// The IDs of all stores, including stopped ones.
    #[must_use]
    pub fn ids(&self) -> Vec<StoreId> {
        self.stores.keys().copied().collect()
    }

    /// A store that is running.
    #[must_use]
    pub fn node(&self, store: StoreId) -> &Node {
        self.stores[&store].node.as_ref().expect("the store is running")
    }

    /// The handle of a store that is running.
    #[must_use]
    pub fn store(&self, store: StoreId) -> Store {
        self.node(store).store().clone()
    }

    /// The URL that a store has for clients.
    #[must_use]
    pub fn client_url(&self, store: StoreId) -> &str {
        &self.stores[&store].client_url
    }

    /// The port of that URL.
    ///
    /// # Errors
    /// If the process has too many open files.
    pub fn listener(&self, store: StoreId) -> std::io::Result<TcpListener> {
        self.stores[&store].listener.try_clone()
    }

    /// Stops a store, which first hands over the ranges that it leads.
    pub async fn stop(&mut self, store: StoreId) {
        self.service.remove(store);
        if let Some(node) = self.stores.get_mut(&store).expect("the store exists").node.take() {
            node.stop().await;
        }
    }

    /// Starts a store again, after stopping it if it runs. Earlier handles of it stay stopped.
    ///
    /// # Errors
    /// If it does not start.
    pub async fn restart(&mut self, store: StoreId) -> Result<(), NodeError> {
        self.stop(store).await;
        let node = self.start_node(&self.stores[&store].dir, &self.stores[&store].client_url).await?;
        self.service.insert(node.store().clone());
        self.stores.get_mut(&store).expect("the store exists").node = Some(node);
        Ok(())
    }

    /// Waits until placement and every range have a leader and as many voters as they can have.
    ///
    /// # Errors
    /// If that takes more than a minute.
    pub async fn until_replicated(&self) -> Result<(), NodeError> {
        let waiting = async {
            while !self.is_replicated().await {
                tokio::time::sleep(LOOK_AGAIN).await;
            }
        };
        self.patiently("the ranges were not fully replicated", waiting).await
    }

    async fn is_replicated(&self) -> bool {
        let ask = |request| self.service.call(None, Request::Placement(request));
        let Ok(Response::Cluster(status)) = ask(Placement::Cluster).await else { return false };
        let Ok(Response::Ranges(ranges)) = ask(Placement::Ranges(Span::default(), u32::MAX)).await else {
            return false;
        };
        let running = self.stores.values().filter(|store| store.node.is_some()).count();
        let wanted = running.min(status.replicas as usize);
        status.placement.descriptor.voters.len() >= running.min(3)
            && !ranges.is_empty()
            && ranges.iter().all(|range| range.leader.is_some() && range.descriptor.voters.len() >= wanted)
    }

    async fn patiently<T>(&self, problem: &str, future: impl Future<Output = T>) -> Result<T, NodeError> {
        let late =
            |_| NodeError::Failed { dir: self.dir.clone(), reason: format!("{problem} within {READY_TIMEOUT:?}") };
        tokio::time::timeout(READY_TIMEOUT, future).await.map_err(late)
    }
}

fn bind(dir: &Path) -> Result<TcpListener, NodeError> {
    TcpListener::bind("127.0.0.1:0").map_err(io("open a listening port for the store in", dir))
}
