//! Many pessimistic transactions that increment one key.
//!
//! The order in which waiters get a lock depends on timeouts, so only virtual time gives a repeatable answer.

use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::{Client, Request, Response, Settings, TxnError, TxnOptions};

use super::clients::operator;
use super::clients::worker::Worker;
use super::driver::Driver;
use super::habits::Habits;
use super::subject;
use crate::marks::SharedMarks;
use crate::observation::Violation;
use crate::swarm::Plan;

const KEY: &str = "hot";
/// Long enough that no waiter takes the holder of the lock for dead.
const LOCK_TTL: Duration = Duration::from_secs(3);
/// Each step of the run must finish within this much virtual time.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// How the clients shared the key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contention {
    /// For each client, how many commits preceded each of its transactions.
    pub turns: Vec<Vec<u64>>,
    /// How many times a request waited for a lock in the store.
    pub lock_waits: u64,
}

/// Runs one store without faults, in which each of `clients` increments the same key `commits` times.
///
/// # Errors
/// If a transaction fails or does not finish.
pub fn contend_for_one_key(clients: u64, commits: u64) -> Result<Contention, Violation> {
    let settings = Settings::default();
    let mut plan = Plan::calm(1, 1);
    plan.settings = settings.engine;
    let habits = Habits { lock_ttl: LOCK_TTL, ..Habits::calm(&plan, settings) };
    let (cluster, site) = subject::start(plan, habits, &SharedMarks::default())?;
    let mut driver = Driver::new(cluster, site.clone(), None);
    site.spawner.spawn(operator::admit(Worker::new(&site, 1)));
    driver.until("liveness", STEP_TIMEOUT, async |worker: Arc<Worker>| {
        worker.client.latest(KEY).await.map_err(|error| error.to_string())
    })?;

    let mut tasks = Vec::new();
    for number in 0..clients {
        let client = Worker::new(&site, 2 + number).client;
        tasks.push(driver.spawn(increment(client, commits)));
    }
    let deadline = driver.cluster.now() + STEP_TIMEOUT;
    let mut turns = Vec::new();
    for task in tasks {
        match driver.wait(task, deadline)? {
            Some(Ok(turns_of_client)) => turns.push(turns_of_client),
            Some(Err(error)) => return Err(driver.violation("liveness", format!("a transaction failed: {error}"))),
            None => return Err(driver.violation("liveness", "a transaction never got the lock".to_owned())),
        }
    }

    let lock_waits = driver.until("liveness", STEP_TIMEOUT, async |worker: Arc<Worker>| {
        match worker.client.call(Request::Counters).await {
            Ok(Response::Counters(counters)) => Ok(counters.lock_waits),
            other => Err(format!("the store did not report its counters: {other:?}")),
        }
    })?;
    Ok(Contention { turns, lock_waits })
}

/// The counter is the length of the key's value. Returns the counts that the transactions read.
async fn increment(client: Client, commits: u64) -> Result<Vec<u64>, TxnError> {
    let mut counts = Vec::new();
    for _ in 0..commits {
        let mut transaction = client.begin(TxnOptions { pessimistic: true, ..TxnOptions::default() }).await?;
        let count = transaction.get_for_update(KEY).await?.map_or(0, |value| value.len());
        transaction.put(KEY, vec![0; count + 1]).await?;
        transaction.commit().await?;
        counts.push(count as u64);
    }
    Ok(counts)
}
