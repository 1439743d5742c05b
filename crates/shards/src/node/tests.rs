//! Whole stores in this process: how they join, return and leave.

use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_world::RealClock;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::{LocalCluster, Node, NodeError, NodeOptions};
use crate::api::{Error, Placement, Request, Response, Space, Steer, StoreId};
use crate::{Client, Service};

const TIMEOUT: Duration = Duration::from_secs(60);

async fn cluster(dir: &Path, stores: usize) -> (LocalCluster, Client) {
    let cluster = LocalCluster::start(dir, stores, LocalCluster::quick_settings()).await.unwrap();
    let client = Client::new(cluster.service(), Arc::new(RealClock::default()));
    (cluster, client)
}

fn options(dir: &Path, join: Option<Arc<dyn Service>>) -> NodeOptions {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut options = NodeOptions::new(dir, "http://127.0.0.1:1".to_owned(), listener).unwrap();
    (options.join, options.settings) = (join, LocalCluster::quick_settings());
    options.listen_before_founding = Duration::ZERO;
    options
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_store_returns_with_its_data_at_a_new_address() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, client) = cluster(dir.path(), 3).await;
    assert_eq!(cluster.ids(), [1, 2, 3].map(StoreId));
    let raw = client.raw(Space::Plain);
    for store in cluster.ids() {
        cluster.stop(store).await;
        raw.put(store.to_string(), "while it was away").await.unwrap();
        cluster.restart(store).await.unwrap();
        assert_eq!(cluster.store(store).id(), store);
        timeout(TIMEOUT, cluster.node(store).until_ready()).await.unwrap();
    }
    assert_eq!(raw.scan(Default::default(), 10).await.unwrap().len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_at_a_new_address_finds_a_leader_that_has_moved_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, client) = cluster(dir.path(), 3).await;
    cluster.stop(StoreId(3)).await;
    cluster.restart(StoreId(2)).await.unwrap();
    timeout(TIMEOUT, cluster.node(StoreId(2)).until_ready()).await.unwrap();
    let leading = async {
        let ask = || client.call(Request::Placement(Placement::Cluster));
        while !matches!(ask().await, Ok(Response::Cluster(status)) if status.placement.leader == Some(StoreId(2))) {
            cluster.store(StoreId(1)).hand_over().await;
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, leading).await.unwrap();
    cluster.restart(StoreId(3)).await.unwrap();
    timeout(TIMEOUT, cluster.node(StoreId(3)).until_ready()).await.unwrap();
}

/// Passes requests on, but never returns the response to a request to join.
struct LosesResponse(Arc<dyn Service>, Notify);

impl Service for LosesResponse {
    fn call(&self, store: Option<StoreId>, request: Request) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(async move {
            let joins = matches!(request, Request::Steer(Steer::Join { .. }));
            let response = self.0.call(store, request).await;
            if joins && response.is_ok() {
                self.1.notify_one();
                std::future::pending::<()>().await;
            }
            response
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_ends_while_it_joins_gets_the_same_id_again() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, _) = cluster(dir.path(), 1).await;
    let (new, lossy) = (dir.path().join("new"), Arc::new(LosesResponse(cluster.service(), Notify::new())));
    tokio::select! {
        started = Node::start(options(&new, Some(lossy.clone()))) => panic!("{started:?}"),
        () = lossy.1.notified() => {}
    }
    let error = Node::start(options(&new, None)).await.unwrap_err().to_string();
    assert!(error.contains("start it with --join again"), "{error}");
    let node = timeout(TIMEOUT, Node::start(options(&new, Some(cluster.service())))).await.unwrap().unwrap();
    timeout(TIMEOUT, node.until_ready()).await.unwrap();
    assert_eq!((node.store().id(), node.store().stores().borrow().len()), (StoreId(2), 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_with_the_address_of_a_running_one_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, _) = cluster(dir.path(), 1).await;
    let mut rival = options(&dir.path().join("new"), Some(cluster.service()));
    rival.client_url = cluster.client_url(StoreId(1)).to_owned();
    let error = Node::start(rival).await.unwrap_err().to_string();
    assert!(error.contains("store 1 is already running at") && error.contains("--advertise"), "{error}");
    assert_eq!(cluster.store(StoreId(1)).stores().borrow().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_store_ends_and_does_not_start_again() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, client) = cluster(dir.path(), 4).await;
    let store = StoreId(1);
    client.call(Request::Steer(Steer::Drain(store))).await.unwrap();
    let removing = async {
        while client.call(Request::Steer(Steer::Remove(store))).await.is_err() {
            sleep(Duration::from_millis(20)).await;
        }
        cluster.node(store).failed().await
    };
    assert!(matches!(timeout(TIMEOUT, removing).await.unwrap(), NodeError::Removed { .. }));
    assert!(matches!(cluster.restart(store).await, Err(NodeError::Removed { .. })));
    client.raw(Space::Plain).put("the others", "go on").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_whose_bootstrap_has_failed_can_join_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let new = dir.path().join("new");
    let mut alone = options(&new, None);
    alone.listen_before_founding = Duration::from_secs(1);
    let mut starting = Box::pin(Node::start(alone));
    // The start locks the empty directory, and gets no further until it is polled again.
    assert!(futures_util::FutureExt::now_or_never(&mut starting).is_none());
    let locking = async {
        while !new.join("LOCK").exists() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TIMEOUT, locking).await.unwrap();
    std::fs::write(new.join("tables"), "not a directory").unwrap();
    assert!(matches!(starting.await, Err(NodeError::Storage(_))));

    let (cluster, _) = cluster(dir.path(), 1).await;
    let node = timeout(TIMEOUT, Node::start(options(&new, Some(cluster.service())))).await.unwrap().unwrap();
    assert_eq!(node.store().id(), StoreId(2));
}
