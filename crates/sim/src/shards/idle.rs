//! Checks that a change feed lets idle ranges sleep.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use kontiki_raft::NodeId;
use kontiki_shards::{Descriptor, Operation, Settings, Span, TxnOptions};
use kontiki_txn::{Timestamp, key};

use super::clients::operator;
use super::clients::worker::Worker;
use super::driver::Driver;
use super::habits::Habits;
use super::{ending, subject};
use crate::marks::SharedMarks;
use crate::observation::Violation;
use crate::swarm::Plan;

const STORES: u64 = 3;
const RANGES: u64 = 30;
/// The ranges have this long to spread and to fall asleep, and are then watched for so many steps.
const SETTLING: Duration = Duration::from_secs(60);
const STEPS: u32 = 200;

/// Follows idle ranges with a feed. Returns the most groups that were awake on a store, and the longest time by which the resolved
/// timestamp was behind.
///
/// # Errors
/// If the cluster or the feed fails.
pub fn awake_under_a_feed() -> Result<(usize, Duration), Violation> {
    let settings = Settings { merge_after: SETTLING * 100, ..Settings::default() };
    let mut plan = Plan::calm(1, STORES);
    plan.settings = settings.engine;
    let habits = Habits::calm(&plan, settings);
    let (cluster, site) = subject::start(plan, habits, &SharedMarks::default())?;
    let mut driver = Driver::new(cluster, site.clone(), None);
    site.spawner.spawn(operator::admit(Worker::new(&site, 1)));
    driver.until("a new cluster replicates itself", SETTLING, ending::replicate)?;
    driver.until("liveness", SETTLING, async |worker: Arc<Worker>| {
        let bounds =
            |_: &Descriptor| Operation::Split((1..RANGES).map(|range| key::encode(&[range as u8]).into()).collect());
        worker.client.at_key(b"", bounds).await.map_err(|error| error.to_string())?;
        let mut transaction = worker.client.begin(TxnOptions::default()).await.map_err(|error| error.to_string())?;
        transaction.put("key", "value").await.map_err(|error| error.to_string())?;
        transaction.commit().await.map_err(|error| error.to_string())
    })?;
    let (resolved, reader) = (Arc::new(AtomicU64::new(0)), Worker::new(&site, 2));
    let reached = Arc::clone(&resolved);
    site.spawner.spawn(async move {
        let mut feed = reader.client.feed(&Span::default(), Timestamp::ZERO);
        loop {
            match feed.next().await {
                Ok(changes) => reached.store(changes.resolved.physical(), Relaxed),
                Err(error) => return reader.site.fail("liveness", format!("a feed fails without any fault: {error}")),
            }
        }
    });
    driver.cluster.run_for(SETTLING)?;
    let (mut awake, mut behind) = (0, 0);
    for _ in 0..STEPS {
        driver.step()?;
        let engines = (1..=STORES).filter_map(|store| driver.cluster.engine(NodeId(store)));
        awake = engines.map(|engine| engine.awake()).fold(awake, usize::max);
        let now = site.stores.get(subject::FOUNDER).and_then(|store| store.time_of_day_ms()).unwrap_or(u64::MAX);
        behind = behind.max(now.saturating_sub(resolved.load(Relaxed)));
    }
    Ok((awake, Duration::from_millis(behind)))
}
