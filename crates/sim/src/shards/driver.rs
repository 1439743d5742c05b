//! Lets time pass in a sharded cluster, and watches it meanwhile.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::{GroupId, Node, NodeId};
use kontiki_shards::RangeId;
use tokio::sync::oneshot;

use super::clients::worker::Worker;
use super::site::Site;
use super::subject::Shards;
use super::watch::Watch;
use crate::cluster::Cluster;
use crate::observation::Violation;
use crate::trace::Line;

/// Time between two looks at the cluster.
const POLL: Duration = Duration::from_millis(100);
/// The number of the client that makes the steps of [`Driver::until`].
const INSPECTOR: u64 = 1 << 32;

/// Receives the lines of the trace.
pub type OnLine<'a> = Option<&'a mut dyn FnMut(&Line)>;

/// A cluster with its clients.
pub struct Driver<'a> {
    pub cluster: Cluster<Shards>,
    pub site: Arc<Site>,
    inspector: Arc<Worker>,
    watch: Watch,
    on_line: OnLine<'a>,
}

impl<'a> Driver<'a> {
    pub fn new(cluster: Cluster<Shards>, site: Arc<Site>, on_line: OnLine<'a>) -> Driver<'a> {
        Driver { cluster, inspector: Arc::new(Worker::new(&site, INSPECTOR)), site, watch: Watch::default(), on_line }
    }

    /// Lets a moment pass.
    pub fn step(&mut self) -> Result<(), Violation> {
        let outcome = self.cluster.run_for(POLL);
        self.watch.look(&self.site, &self.site.stores.replicas());
        if let Some(on_line) = &mut self.on_line {
            let mut lines = self.cluster.take_lines();
            lines.append(&mut self.site.state().notes);
            lines.sort_by_key(|line| line.at_us);
            lines.iter().for_each(on_line);
        }
        self.site.state().violation.take().map_or(outcome, Err)
    }

    /// Starts a task. The receiver gets its result.
    pub fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        self.site.spawner.spawn(async move { drop(sender.send(task.await)) });
        receiver
    }

    /// Waits for the result of a task. `None` if it has not ended by this time.
    pub fn wait<T>(&mut self, mut task: oneshot::Receiver<T>, until: Duration) -> Result<Option<T>, Violation> {
        loop {
            match task.try_recv() {
                Ok(result) => return Ok(Some(result)),
                Err(_) if self.cluster.now() >= until => return Ok(None),
                Err(_) => self.step()?,
            }
        }
    }

    /// Repeats a step until it succeeds. If that takes too long, the property is violated.
    pub fn until<T: Send + 'static, F: Future<Output = Result<T, String>> + Send + 'static>(
        &mut self,
        property: &'static str,
        timeout: Duration,
        step: impl Fn(Arc<Worker>) -> F,
    ) -> Result<T, Violation> {
        let until = self.cluster.now() + timeout;
        let mut missing = "a request does not end".to_owned();
        while self.cluster.now() < until {
            let task = self.spawn(step(self.inspector.clone()));
            match self.wait(task, until)? {
                Some(Ok(result)) => return Ok(result),
                Some(Err(what)) => missing = what,
                None => {}
            }
        }
        Err(self.violation(property, format!("after {timeout:?} without faults, {missing}{}", self.unsettled_cores())))
    }

    /// The Raft cores of the groups whose replicas are not all at the same entry, in words.
    fn unsettled_cores(&self) -> String {
        let mut groups: BTreeMap<RangeId, Vec<(NodeId, &Node)>> = BTreeMap::new();
        for (store, replicas) in self.site.stores.replicas() {
            for range in replicas.iter().map(|replica| replica.descriptor.id).chain([RangeId::PLACEMENT]) {
                let node = self.cluster.engine(NodeId(store.0)).and_then(|engine| engine.node(GroupId(range.0)));
                groups.entry(range).or_default().extend(node.map(|node| (NodeId(store.0), node)));
            }
        }
        groups.retain(|_, cores| cores.iter().any(|(_, node)| node.applied() != cores[0].1.applied()));
        let cores =
            groups.iter().flat_map(|(range, cores)| cores.iter().map(move |(id, node)| (range, id, node.status())));
        cores.map(|(range, id, status)| format!("\n    range {range} at {id}: {status:?}")).collect()
    }

    pub fn violation(&self, property: &'static str, what: String) -> Violation {
        Violation { property, at: self.cluster.now(), what }
    }
}

impl Drop for Driver<'_> {
    /// A task that has not begun belongs to the spawner, and would keep it and all stores alive.
    fn drop(&mut self) {
        self.cluster.drop_tasks();
        self.site.stores.lock().running.clear();
    }
}
