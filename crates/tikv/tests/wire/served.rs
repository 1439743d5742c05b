//! Stores with their servers, and a client for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::{LocalCluster, Settings, StoreId};
use kontiki_tikv::{Limits, ServerOptions, serve, serve_with_limits};
use kontiki_tikv_api::kvrpcpb::{Context, SplitRegionRequest, SplitRegionResponse};
use kontiki_tikv_api::metapb::Region;
use kontiki_tikv_api::pdpb::{GetMinTsRequest, GetMinTsResponse, GetRegionRequest, GetRegionResponse};
use kontiki_tls::Acceptor;
use prost::Message;
use tempfile::TempDir;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

pub const FIRST: StoreId = StoreId(1);

/// A server that runs until it is stopped or dropped.
pub struct Running(oneshot::Sender<()>, JoinHandle<std::io::Result<()>>);

impl Running {
    pub async fn stop(self) {
        drop(self.0);
        self.1.await.unwrap().unwrap();
    }
}

pub struct Served {
    pub servers: BTreeMap<StoreId, Running>,
    pub cluster: LocalCluster,
    /// A client of the first store.
    pub wire: Wire,
    pub dir: TempDir,
}

impl Served {
    pub async fn start(stores: usize) -> Served {
        // The tests do not retry, so a burst of requests must not split their range.
        Served::with(stores, Settings { range_load: 0, ..LocalCluster::quick_settings() }).await
    }

    pub async fn with(stores: usize, settings: Settings) -> Served {
        let dir = tempfile::tempdir().unwrap();
        let cluster = LocalCluster::start(dir.path(), stores, settings).await.unwrap();
        let wire = Wire::to(cluster.client_url(FIRST));
        let mut served = Served { servers: BTreeMap::new(), cluster, wire, dir };
        for store in served.cluster.ids() {
            let running = served.serve(store, served.cluster.listener(store).unwrap(), None);
            served.servers.insert(store, running);
        }
        served
    }

    pub fn serve(&self, store: StoreId, listener: std::net::TcpListener, tls: Option<Arc<Acceptor>>) -> Running {
        let (stop, stopped) = oneshot::channel();
        let options = ServerOptions { listener, tls, connector: None, console: false };
        Running(stop, tokio::spawn(serve(self.cluster.store(store), options, async { drop(stopped.await) })))
    }

    /// Serves the first store on a further port, and returns its address.
    pub fn limited(&self, limits: Limits) -> (Running, String) {
        let ((listener, address), (stop, stopped)) = (port(), oneshot::channel());
        let options = ServerOptions { listener, tls: None, connector: None, console: false };
        let serving = serve_with_limits(self.cluster.store(FIRST), options, limits, async { drop(stopped.await) });
        (Running(stop, tokio::spawn(serving)), address)
    }

    /// The host and port of the first store.
    pub fn address(&self) -> &str {
        self.cluster.client_url(FIRST).strip_prefix("http://").unwrap()
    }
}

/// A port on loopback, and its address.
pub fn port() -> (std::net::TcpListener, String) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

/// Asks until there is an answer.
pub async fn until<T>(mut ask: impl AsyncFnMut() -> Option<T>) -> T {
    let asking = async {
        loop {
            match ask().await {
                Some(answer) => return answer,
                None => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(30), asking).await.expect("the condition comes true")
}

/// A gRPC client of one store.
#[derive(Clone)]
pub struct Wire(Channel, Option<String>);

impl Wire {
    pub fn to(url: &str) -> Wire {
        Wire(Channel::from_shared(url.to_owned()).unwrap().connect_lazy(), None)
    }

    /// The same connection, for calls that the store there is to forward to another address.
    pub fn forwarding(&self, url: &str) -> Wire {
        Wire(self.0.clone(), Some(url.trim_start_matches("http://").to_owned()))
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(host) = &self.1 {
            request.metadata_mut().insert("tikv-forwarded-host", host.parse().unwrap());
        }
        request
    }

    async fn ready(&self) -> Grpc<Channel> {
        let mut grpc = Grpc::new(self.0.clone()).max_decoding_message_size(usize::MAX);
        grpc.ready().await.unwrap();
        grpc
    }

    pub async fn call<A: Message + Default + 'static>(
        &self,
        path: &str,
        request: impl Message + 'static,
    ) -> Result<A, Status> {
        let response =
            self.ready().await.unary(self.request(request), path.parse().unwrap(), ProstCodec::default()).await;
        response.map(tonic::Response::into_inner)
    }

    pub async fn kv<A: Message + Default + 'static>(&self, method: &str, request: impl Message + 'static) -> A {
        self.call(&format!("/tikvpb.Tikv/{method}"), request).await.unwrap()
    }

    pub async fn pd<A: Message + Default + 'static>(&self, method: &str, request: impl Message + 'static) -> A {
        self.call(&format!("/pdpb.PD/{method}"), request).await.unwrap()
    }

    pub async fn stream<R: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &str,
    ) -> (mpsc::UnboundedSender<R>, Streaming<A>) {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let requests = self.request(futures_util::stream::poll_fn(move |context| receiver.poll_recv(context)));
        let responses = self.ready().await.streaming(requests, path.parse().unwrap(), ProstCodec::default()).await;
        (sender, responses.unwrap().into_inner())
    }

    pub async fn timestamp(&self) -> u64 {
        let parts = self.pd::<GetMinTsResponse>("GetMinTS", GetMinTsRequest::default()).await.timestamp.unwrap();
        (parts.physical << 18 | parts.logical) as u64
    }

    /// The context for the region that has this bound.
    pub async fn context(&self, bound: impl Into<Bytes>) -> Option<Context> {
        let request = GetRegionRequest { header: None, region_key: bound.into() };
        let GetRegionResponse { region, leader, .. } = self.pd("GetRegion", request).await;
        let region = region.unwrap();
        Some(Context { region_id: region.id, region_epoch: region.region_epoch, peer: leader, ..Default::default() })
    }

    /// Splits the first region, and waits until placement knows the parts.
    pub async fn split(&self, keys: &[&'static str], is_raw_kv: bool) -> Vec<Region> {
        let split_keys = keys.iter().map(|key| Bytes::from(*key)).collect();
        let request =
            SplitRegionRequest { context: self.context("").await, split_keys, is_raw_kv, ..Default::default() };
        let response: SplitRegionResponse = self.kv("SplitRegion", request).await;
        assert_eq!(response.region_error, None);
        for region in &response.regions {
            let is_known =
                |context: &Context| context.region_id == region.id && context.region_epoch == region.region_epoch;
            until(async || self.context(region.start_key.clone()).await.filter(is_known)).await;
        }
        response.regions
    }
}
