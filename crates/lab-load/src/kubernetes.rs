//! The load of a Kubernetes API server. `docs/bench.md` lists its rates.
//!
//! [`objects`] names the keys, [`storage`] makes an API server's calls, [`nodes`] has the writers, and [`background`] the watches,
//! lists and compactions. The load is an open loop: latency counts from the time at which a write was due.

mod background;
mod nodes;
mod objects;
mod storage;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kontiki_etcd_client::Connection;
use kontiki_sync::Mutex;
use tokio::task::JoinSet;
use tonic::Status;

use self::nodes::Node;
pub use self::objects::OBJECTS_PER_NODE;
use self::objects::Objects;
use self::storage::Storage;
use crate::etcd::tally::{Latencies, latencies};

/// How long the watches may take to deliver the last events.
const LAST_EVENTS: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(10);

/// The size of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub nodes: u32,
    /// All keys begin with it.
    pub prefix: String,
    pub duration: Duration,
    pub compaction_interval: Duration,
    /// Limits the time of one call.
    pub time_limit: Duration,
}

/// What a run has measured.
#[derive(Clone, Debug)]
pub struct Results {
    /// All successful writes, including the heartbeats.
    pub writes: Latencies,
    pub heartbeats: Latencies,
    pub list_pages: Latencies,
    pub counts: Latencies,
    /// From sending a put until a watch has delivered it.
    pub watch_lag: Latencies,
    pub compactions: u64,
    /// Successful writes to watched keys, and the events that have arrived.
    pub events_expected: u64,
    pub events_received: u64,
    /// Heartbeats and pod replacements that were due, but had not begun when the run ended.
    pub not_sent: u64,
    pub errors: u64,
    pub first_error: Option<String>,
}

/// A store that has all objects of the nodes.
pub struct Filled {
    plan: Plan,
    storage: Arc<Storage>,
    nodes: Vec<Node>,
}

/// Writes the objects of all nodes. `progress` gets numbers of objects.
pub fn fill<'a>(
    plan: Plan,
    connections: Vec<Arc<Connection>>,
    progress: &'a (dyn Fn(u64) + Sync),
) -> BoxFuture<'a, Result<Filled, Status>> {
    Box::pin(async move {
        let results = Results {
            writes: latencies(),
            heartbeats: latencies(),
            list_pages: latencies(),
            counts: latencies(),
            watch_lag: latencies(),
            compactions: 0,
            events_expected: 0,
            events_received: 0,
            not_sent: 0,
            errors: 0,
            first_error: None,
        };
        let at_once = 2 * connections.len();
        let objects = Objects::new(&plan.prefix, plan.nodes);
        let storage = Arc::new(Storage::new(objects, connections, plan.time_limit, Mutex::new(results)));
        let created = stream::iter(0..plan.nodes).map(|number| Node::create(&storage, number)).buffered(at_once);
        let nodes = created.inspect_ok(|_| progress(OBJECTS_PER_NODE.into())).try_collect().await?;
        Ok(Filled { plan, storage, nodes })
    })
}

impl Filled {
    /// Runs the load until the planned time is over or `stop` completes.
    pub fn run<'a>(self, stop: BoxFuture<'a, ()>) -> BoxFuture<'a, Result<Results, Status>> {
        Box::pin(async move {
            let Filled { plan, storage, nodes } = self;
            let _background = background::start(&storage, plan.compaction_interval).await?;
            let began = Instant::now();
            let mut writers = JoinSet::new();
            for node in nodes {
                node.start(&storage, began..began + plan.duration, &mut writers);
            }
            let finished = async {
                while writers.join_next().await.is_some() {}
                tokio::time::sleep_until((began + plan.duration).into()).await;
            };
            tokio::select! {
                () = finished => {}
                () = stop => {}
            }
            writers.shutdown().await;
            let deadline = Instant::now() + LAST_EVENTS;
            while storage.count(|it| it.events_received < it.events_expected) && Instant::now() < deadline {
                tokio::time::sleep(POLL).await;
            }
            Ok(storage.count(|results| results.clone()))
        })
    }
}
