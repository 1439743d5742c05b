//! The sharded store as a subject of the [cluster health simulation](crate::health).

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all, select_ok};
use kontiki_health::ClusterHealth;
use kontiki_raft::NodeId;
use kontiki_shards::health::{Absence, Checkup, Examiner, Health};
use kontiki_shards::{
    Operation, Placement, Raw, RawPut, Request, Response, Settings, Space, StoreId, StoreInfo, Target, Warning,
};
use tokio::sync::oneshot;

use super::clients::operator;
use super::clients::worker::Worker;
use super::driver::Driver;
use super::habits::Habits;
use super::site::Site;
use super::{ending, subject};
use crate::health::{self, Product, VALUE, WRITE_TIMEOUT};
use crate::marks::SharedMarks;
use crate::observation::Violation;
use crate::swarm::Plan;

/// Each begins a range.
const KEYS: [&str; 4] = ["a", "g", "m", "t"];
const ATTEMPT: Duration = Duration::from_millis(700);

/// The site, and the voters of placement.
#[derive(Clone)]
struct Stores(Arc<Site>, Vec<StoreId>);

/// Tests the reported cluster health with three or five stores and several ranges. Returns the number of health
/// statuses that were checked.
///
/// # Errors
/// The first health status that is wrong, or whose advice does not help.
pub fn try_sharded_health(seed: u64) -> Result<usize, Violation> {
    let plan = Plan::calm(seed, 3 + seed % 2 * 2);
    let habits = Habits::calm(&plan, Settings::default());
    let (cluster, site) = subject::start(plan, habits, &SharedMarks::default())?;
    let mut driver = Driver::new(cluster, site.clone(), None);
    drop(driver.spawn(operator::admit(Worker::new(&site, 1))));
    driver.until("a new cluster replicates itself", Duration::from_secs(60), ending::replicate)?;
    driver.until("liveness", Plan::FOUNDING, async |worker: Arc<Worker>| {
        for key in &KEYS[1..] {
            let split = worker.client.at_key(key.as_bytes(), |_| Operation::Split(vec![key.as_bytes().into()]));
            split.await.map_err(|error| error.to_string())?;
        }
        Ok(())
    })?;
    driver.cluster.run_for(Duration::from_secs(30))?; // the ranges spread
    let placement = driver.until("liveness", Plan::FOUNDING, async |worker: Arc<Worker>| {
        match worker.client.call(Request::Placement(Placement::Cluster)).await {
            Ok(Response::Cluster(status)) => Ok(status.placement.descriptor.voters),
            other => Err(format!("the status is {other:?}")),
        }
    })?;
    health::run(&mut driver.cluster, &Stores(site, placement))
}

impl Stores {
    fn ids(&self) -> impl Iterator<Item = StoreId> + use<> {
        (1..=self.0.habits.stores).map(StoreId)
    }

    fn worker(&self) -> Worker {
        Worker::new(&self.0, 1 + self.0.serial())
    }
}

impl Examiner for Stores {
    fn is_listening<'a>(&'a self, store: &'a StoreInfo) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(self.0.stores.get(store.id).is_some()))
    }

    fn examine<'a>(&'a self, _cluster: u64, store: &'a StoreInfo) -> BoxFuture<'a, Result<Checkup, Absence>> {
        Box::pin(async move {
            let (store, scope) = self.0.stores.lock().running.get(&store.id).cloned().ok_or(Absence::Silent)?;
            let ((respond, response), client) = (oneshot::channel(), self.worker().client);
            self.0
                .spawner
                .spawn_in(scope, Box::pin(async move { drop(respond.send(Checkup::of(&store, &client).await)) }));
            response.await.map_err(|_| Absence::Silent)
        })
    }
}

impl Product for Stores {
    fn judge(&self) -> BoxFuture<'static, ClusterHealth> {
        let this = self.clone();
        Box::pin(async move {
            let client = this.worker().client;
            let ask = |id| Box::pin(client.call_store(id, Request::Placement(Placement::Cluster)));
            let Ok((Response::Cluster(status), _)) = select_ok(this.ids().map(ask)).await else {
                return kontiki_health::judge(&kontiki_health::Observation::default());
            };
            Health::look(*status, &client, &this).await.verdict
        })
    }

    fn write(&self) -> BoxFuture<'static, bool> {
        let this = self.clone();
        Box::pin(async move {
            let spawner = &this.0.spawner;
            let until = spawner.now() + WRITE_TIMEOUT;
            let client = this.worker().client;
            // All stores are asked at once, so that the result does not depend on how quickly a client finds the leader.
            let at_any = async |request: &(dyn Fn(StoreId) -> Request + Sync)| {
                let attempts = this.ids().map(|store| Box::pin(client.call_store(store, request(store))));
                matches!(spawner.timeout(ATTEMPT, select_ok(attempts)).await, Some(Ok(_)))
            };
            let write = async |key: &'static str| {
                let replicas = this.0.stores.replicas().into_values().flatten().map(|replica| replica.descriptor);
                let range = replicas
                    .filter(|range| range.span.contains(key.as_bytes()))
                    .max_by_key(|range| range.epoch.version);
                let Some(range) = range else { return false };
                let put = |store| {
                    let target = Target {
                        range: range.id,
                        version: range.epoch.version,
                        store: Some(store),
                        any_replica: false,
                    };
                    let put = RawPut { key: key.into(), value: VALUE.into(), ttl: None };
                    Request::Range(target, Operation::Raw(Space::Plain, Raw::Put(vec![put])))
                };
                while spawner.now() < until {
                    if at_any(&|_| Request::Placement(Placement::Timestamps(1))).await && at_any(&put).await {
                        return true;
                    }
                    spawner.sleep(ATTEMPT / 10).await;
                }
                false
            };
            join_all(KEYS.map(write)).await.into_iter().all(|is_written| is_written)
        })
    }

    fn is_full(&self, member: NodeId) -> bool {
        let full = Warning::DiskFull { store: StoreId(member.0) };
        self.0.stores.get(StoreId(member.0)).is_some_and(|store| store.warnings().contains(&full))
    }

    fn groups(&self) -> Vec<Vec<NodeId>> {
        let replicas = self.0.stores.replicas().into_values().flatten();
        let groups = replicas.map(|replica| replica.descriptor.voters).chain([self.1.clone()]);
        groups.map(|voters| voters.iter().map(|store| NodeId(store.0)).collect()).collect()
    }

    fn name(&self, member: NodeId) -> String {
        format!("store {}", member.0)
    }
}
