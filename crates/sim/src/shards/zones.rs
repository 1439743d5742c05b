//! Checks that placement spreads the ranges of a large cluster over its zones and stores, and then leaves them alone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::{Descriptor, Operation, Placement, Request, Response, Settings, Span, StoreId};

use super::checks::layout;
use super::clients::operator;
use super::clients::worker::Worker;
use super::driver::Driver;
use super::habits::Habits;
use super::{ending, subject};
use crate::marks::SharedMarks;
use crate::observation::Violation;
use crate::swarm::Plan;

/// Placement has this long to spread the ranges.
const SPREADING: Duration = Duration::from_secs(600);
/// Nothing may have changed for the first time before the cluster counts as settled, and nothing may change for the second after it.
const SETTLED: Duration = Duration::from_secs(10);
const REST: Duration = Duration::from_secs(30);

/// Runs stores in three zones without faults. Returns the fewest and the most replicas of a store.
///
/// # Errors
/// If a range or placement is not in all zones, or if replicas or leaders keep moving.
pub fn spread_over_zones(stores: u64, ranges: u64) -> Result<(usize, usize), Violation> {
    let settings = Settings { range_load: 0, merge_after: SPREADING * 10, ..Settings::default() };
    let mut plan = Plan::calm(1, stores);
    plan.settings = settings.engine;
    let habits = Habits { has_zones: true, ..Habits::calm(&plan, settings) };
    let (cluster, site) = subject::start(plan, habits, &SharedMarks::default())?;
    let mut driver = Driver::new(cluster, site.clone(), None);
    let admitted = driver.spawn(operator::admit(Worker::new(&site, 1)));
    driver.wait(admitted, SPREADING)?;
    driver.until("a new cluster replicates itself", SPREADING, ending::replicate)?;
    driver.until("liveness", SPREADING, move |worker: Arc<Worker>| async move {
        let bounds =
            |_: &Descriptor| Operation::Split((1..ranges).map(|range| format!("k{range:05}").into()).collect());
        worker.client.at_key(b"k", bounds).await.map(drop).map_err(|error| error.to_string())
    })?;
    let settled = driver.until("ranges are spread", SPREADING, async |worker: Arc<Worker>| {
        let before = look(worker.clone()).await?;
        worker.site.spawner.sleep(SETTLED).await;
        Some(look(worker).await?).filter(|now| *now == before).ok_or_else(|| "replicas or leaders move".to_owned())
    })?;
    driver.cluster.run_for(REST)?;
    if driver.until("ranges are spread", SETTLED, look)? != settled {
        return Err(
            driver.violation("balancing comes to rest", format!("something has moved after {SETTLED:?} of rest"))
        );
    }
    let counts: Vec<usize> = site.stores.replicas().values().map(Vec::len).collect();
    Ok((counts.iter().copied().min().unwrap_or(0), counts.iter().copied().max().unwrap_or(0)))
}

/// The ranges, and the term of each replica, if everything is in all zones and nothing is under way.
async fn look(worker: Arc<Worker>) -> Result<BTreeMap<StoreId, Vec<(Descriptor, u64)>>, String> {
    let ranges = worker.client.ranges(Span::default()).await.map_err(|error| error.to_string())?;
    let status = worker.client.call(Request::Placement(Placement::Cluster)).await;
    let Ok(Response::Cluster(status)) = status else { return Err(format!("the status is {status:?}")) };
    let stores = worker.site.stores.replicas();
    layout::is_settled(&ranges, &stores)?;
    ranges.iter().chain([&status.placement]).try_for_each(|range| ending::is_spread(&worker, range))?;
    Ok(stores
        .into_iter()
        .map(|(store, replicas)| (store, replicas.into_iter().map(|it| (it.descriptor, it.term)).collect()))
        .collect())
}
