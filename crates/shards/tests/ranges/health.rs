//! What the health status says when an answer is missing.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kontiki_health::State;
use kontiki_shards::health::{Absence, Checkup, Examiner, Health};
use kontiki_shards::{Client, Decision, Error, Placement, Request, Response, Right, Service, StoreId, StoreInfo};
use kontiki_world::RealClock;

use crate::support::{Cluster, settings, until};

/// Fails every request for settings.
struct WithoutSettings(Arc<dyn Service>);

impl Service for WithoutSettings {
    fn call(&self, store: Option<StoreId>, request: Request) -> BoxFuture<'_, Result<Response, Error>> {
        match request {
            Request::Placement(Placement::Settings(_)) => Box::pin(async { Err(Error::Storage("injected".into())) }),
            request => self.0.call(store, request),
        }
    }
}

struct Direct(kontiki_shards::Store, Client);

impl Examiner for Direct {
    fn examine<'a>(&'a self, _: u64, _: &'a StoreInfo) -> BoxFuture<'a, Result<Checkup, Absence>> {
        Box::pin(async move { Ok(Checkup::of(&self.0, &self.1).await) })
    }
}

async fn look(cluster: &Cluster, client: &Client) -> Health {
    let examiner = Direct(cluster.stores.store(StoreId(1)), cluster.client.clone());
    Health::look(cluster.status().await, client, &examiner).await
}

async fn healthy_store() -> Cluster {
    let cluster = Cluster::start(1, settings()).await;
    until("it is healthy", async || look(&cluster, &cluster.client).await.verdict.state == State::Healthy).await;
    cluster
}

#[tokio::test]
async fn a_cluster_whose_settings_cannot_be_read_is_not_called_healthy() {
    let cluster = healthy_store().await;
    let client = Client::new(Arc::new(WithoutSettings(cluster.stores.service())), Arc::new(RealClock::default()));
    until("its health is unknown", async || {
        let state = look(&cluster, &client).await.verdict.state;
        assert_ne!(state, State::Healthy);
        state == State::Unknown
    })
    .await;
}

#[tokio::test]
async fn a_store_that_has_not_said_that_it_enforces_the_permissions_is_a_problem() {
    let cluster = healthy_store().await;
    cluster.client.decide(&Decision::Grant("admin".to_owned(), Right::Steer)).await.unwrap();
    until("it is reported", async || {
        let found = look(&cluster, &cluster.client).await.findings;
        found.iter().any(|finding| finding.is_problem && finding.what.contains("may not enforce"))
    })
    .await;
}
