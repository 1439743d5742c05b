//! A cluster, and short ways to ask it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kontiki_shards::{
    Client, ClusterStatus, Error, LocalCluster, Operation, Placement, RangeInfo, RawClient, Request, Response,
    Settings, Space, Span, Steer, Target,
};
use kontiki_world::RealClock;

pub struct Cluster {
    pub stores: LocalCluster,
    pub client: Client,
    pub raw: RawClient,
    pub dir: tempfile::TempDir,
}

pub fn settings() -> Settings {
    LocalCluster::quick_settings()
}

pub fn key(number: u32) -> Bytes {
    format!("key{number:05}").into()
}

pub fn target(range: &RangeInfo) -> Target {
    Target { range: range.descriptor.id, version: range.descriptor.epoch.version, ..Target::default() }
}

/// Looks again and again until something is true.
pub async fn until(what: &str, mut is_true: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !is_true().await {
        assert!(began.elapsed() < Duration::from_secs(60), "waited in vain until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

impl Cluster {
    pub async fn start(stores: usize, settings: Settings) -> Cluster {
        let dir = tempfile::tempdir().unwrap();
        let stores = LocalCluster::start(dir.path(), stores, settings).await.unwrap();
        let client = Client::new(stores.service(), Arc::new(RealClock::default()));
        Cluster { stores, raw: client.raw(Space::Plain), client, dir }
    }

    pub async fn ranges(&self) -> Vec<RangeInfo> {
        self.client.ranges(Span::default()).await.unwrap()
    }

    pub async fn status(&self) -> ClusterStatus {
        let Ok(Response::Cluster(status)) = self.client.call(Request::Placement(Placement::Cluster)).await else {
            panic!()
        };
        *status
    }

    pub async fn administer(&self, order: Steer) -> Result<Response, Error> {
        self.client.call(Request::Steer(order)).await
    }

    pub async fn at(&self, key: &[u8], operation: Operation) -> Result<Response, Error> {
        self.client.at_key(key, |_| operation.clone()).await.map(|(_, response)| response)
    }

    pub async fn split(&self, key: Bytes) {
        self.at(&key, Operation::Split(vec![key.clone()])).await.unwrap();
    }

    /// Writes keys whose values are the keys, repeated ten times.
    pub async fn fill(&self, numbers: std::ops::Range<u32>) {
        let put = |number| async move { self.raw.put(key(number), key(number).repeat(10)).await.unwrap() };
        futures_util::future::join_all(numbers.map(put)).await;
    }

    /// The cluster has just the keys that [`Cluster::fill`] writes for these numbers.
    pub async fn assert_has(&self, numbers: impl Iterator<Item = u32>) {
        let expected: Vec<(Bytes, Bytes)> =
            numbers.map(|number| (key(number), key(number).repeat(10).into())).collect();
        assert_eq!(self.raw.scan(Span::default(), u32::MAX).await.unwrap(), expected);
    }
}
