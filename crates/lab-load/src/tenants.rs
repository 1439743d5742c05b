//! Clients of tenants.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use kontiki_api::rpc::kv_client::KvClient;
use kontiki_api::rpc::watch_client::WatchClient;
use kontiki_api::rpc::watch_request::RequestUnion;
use kontiki_api::rpc::{PutRequest, RangeRequest, TxnRequest, WatchCreateRequest, WatchRequest};
use tokio::task::JoinSet;
use tonic::Status;
use tonic::transport::{Channel, Uri};

/// Reads and writes the keys of one tenant, and discards the responses.
#[derive(Clone)]
pub struct Client(KvClient<Channel>);

impl Client {
    pub fn new(channel: Channel, origin: Uri) -> Client {
        Client(KvClient::with_origin(channel, origin))
    }

    pub fn put(&mut self, request: PutRequest) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async { self.0.put(request).await.map(drop) })
    }

    pub fn range(&mut self, request: RangeRequest) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async { self.0.range(request).await.map(drop) })
    }

    /// Returns the revision after the transaction.
    pub fn txn(&mut self, request: TxnRequest) -> BoxFuture<'_, Result<i64, Status>> {
        Box::pin(async { Ok(self.0.txn(request).await?.into_inner().header.unwrap_or_default().revision) })
    }
}

/// Clients that run until they are dropped, or fail.
#[derive(Default)]
pub struct Load {
    pub tasks: JoinSet<Result<(), Status>>,
    /// Events that have arrived.
    pub events: Arc<AtomicU64>,
}

impl Load {
    /// Watches a key on a stream of its own.
    pub fn watch(&mut self, channel: &Channel, origin: &Uri, key: String, times: usize) {
        let (mut client, events) =
            (WatchClient::with_origin(channel.clone(), origin.clone()), Arc::clone(&self.events));
        let create = WatchCreateRequest { key: key.into(), ..WatchCreateRequest::default() };
        let requests = vec![WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }; times];
        self.tasks.spawn(async move {
            let mut responses = client.watch(stream::iter(requests).chain(stream::pending())).await?.into_inner();
            while let Some(response) = responses.message().await? {
                events.fetch_add(response.events.len() as u64, Relaxed);
            }
            Err(Status::aborted("a watch stream closed"))
        });
    }

    /// A failure of any client.
    pub fn check(&mut self) -> Result<(), String> {
        self.tasks.try_join_next().map_or(Ok(()), |ended| Err(format!("a client failed: {ended:?}")))
    }
}
