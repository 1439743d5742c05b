//! Measures how many writes a sharded cluster takes, depending on the number of its stores.
//!
//! Every store has the same disk, and the disks are the bottleneck. The clients and the ranges are the same in every
//! cluster. So the result shows how well placement spreads the replicas, and what a write costs in all logs together. It says
//! nothing about processors: a turn of a simulated engine takes the same short time, whatever it does.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::{Descriptor, Operation, Settings, Space, Span};

use super::checks::layout::{self, REPLICAS};
use super::clients::operator;
use super::clients::worker::Worker;
use super::driver::Driver;
use super::habits::Habits;
use super::{ending, subject};
use crate::marks::SharedMarks;
use crate::observation::Violation;
use crate::quality::Pace;
use crate::swarm::Plan;

const RANGES: u64 = 96;
const KEYS_IN_A_RANGE: u64 = 16;
const VALUE_BYTES: usize = 1_000;
const WRITERS: u64 = 768;
/// A write of the log takes this long, and a second more for each `DISK_BYTES`. So slow a disk keeps the run short.
const DISK_MICROS: u32 = 200;
const DISK_BYTES: u64 = 4_000_000;
/// Placement has this long to spread the ranges.
const SPREADING: Duration = Duration::from_secs(600);
/// Writes are counted after this time, in which the writers find the ranges.
const WARM_UP: Duration = Duration::from_secs(1);

/// What a cluster has achieved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Throughput {
    /// Acknowledged writes in a virtual second.
    pub writes_per_second: u64,
    /// What the disks would allow if they wrote nothing but three copies of each value.
    pub limit: u64,
    /// The fewest and the most replicas of a store.
    pub replicas: (usize, usize),
}

/// Runs a cluster of three or more stores without faults, and counts its writes during this virtual time.
///
/// # Errors
/// If the cluster does not spread its ranges, or a write fails.
pub fn throughput(stores: u64, time: Duration) -> Result<Throughput, Violation> {
    let settings = Settings { range_load: 0, merge_after: SPREADING * 10, ..Settings::default() };
    let mut plan = Plan::calm(1, stores);
    (plan.settings, plan.log.cache_bytes) = (settings.engine, 16 << 20);
    plan.disk = Pace { log_us: (DISK_MICROS, 0), background_us: (1_000, 0) };
    let habits = Habits::calm(&plan, settings);
    let (cluster, site) = subject::start(plan, habits, &SharedMarks::default())?;
    let mut driver = Driver::new(cluster, site.clone(), None);
    site.spawner.spawn(operator::admit(Worker::new(&site, 1)));
    driver.until("a new cluster replicates itself", SPREADING, ending::replicate)?;
    driver.until("liveness", SPREADING, split)?;
    let replicas = driver.until("ranges are spread", SPREADING, spread)?;

    driver.cluster.limit_disks(DISK_BYTES);
    let written = Arc::new(AtomicU64::new(0));
    let client = Worker::new(&site, 2).client;
    for number in 0..WRITERS {
        site.spawner.spawn(write(Worker { client: client.clone(), ..Worker::new(&site, 3 + number) }, written.clone()));
    }
    driver.cluster.run_for(WARM_UP)?;
    written.store(0, Ordering::Relaxed);
    driver.cluster.run_for(time)?;
    let writes_per_second = (written.load(Ordering::Relaxed) as f64 / time.as_secs_f64()) as u64;
    driver.step()?;
    Ok(Throughput { writes_per_second, limit: stores * DISK_BYTES / (REPLICAS * VALUE_BYTES) as u64, replicas })
}

fn key(number: u64) -> Bytes {
    format!("k{number:05}").into()
}

async fn split(worker: Arc<Worker>) -> Result<(), String> {
    let bounds = |_: &Descriptor| Operation::Split((1..RANGES).map(|range| key(range * KEYS_IN_A_RANGE)).collect());
    worker.client.at_key(&key(0), bounds).await.map(drop).map_err(|error| error.to_string())
}

/// Nothing moves any more, and no store has far more or fewer replicas than the others. Returns the fewest and the most.
async fn spread(worker: Arc<Worker>) -> Result<(usize, usize), String> {
    let ranges = worker.client.ranges(Span::default()).await.map_err(|error| error.to_string())?;
    let before = worker.site.stores.replicas();
    worker.site.spawner.sleep(Duration::from_secs(5)).await;
    let stores = worker.site.stores.replicas();
    layout::is_settled(&ranges, &before).and_then(|()| layout::is_settled(&ranges, &stores))?;
    let counts = || stores.values().map(Vec::len);
    let (fewest, most) = (counts().min().unwrap_or(0), counts().max().unwrap_or(0));
    if 2 * most <= 3 * fewest { Ok((fewest, most)) } else { Err(format!("stores have {fewest} to {most} replicas")) }
}

async fn write(mut worker: Worker, written: Arc<AtomicU64>) {
    let raw = worker.client.raw(Space::Plain);
    loop {
        if let Err(error) = raw.put(key(worker.random.below(RANGES * KEYS_IN_A_RANGE)), [b'v'; VALUE_BYTES]).await {
            return worker.site.fail("liveness", format!("a write fails without any fault: {error}"));
        }
        written.fetch_add(1, Ordering::Relaxed);
    }
}
