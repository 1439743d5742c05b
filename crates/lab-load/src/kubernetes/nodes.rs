//! The writes that one node causes: its heartbeats and status, and the replacement of its pods.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kontiki_api::rpc::request_op::Request;
use kontiki_api::rpc::{PutRequest, RequestOp, TxnRequest};
use tokio::task::JoinSet;
use tonic::Status;

use super::objects::{OTHERS_PER_NODE, Object, PODS_PER_NODE, Resource};
use super::storage::{ABSENT, Storage, Write};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// A kubelet reports an unchanged status every five minutes.
const HEARTBEATS_PER_STATUS: u32 = 30;
/// 100,000 nodes replace 500 pods per second.
const REPLACEMENT_INTERVAL: Duration = Duration::from_secs(200);
/// A pod is marked as terminating, its grace period is ended, and it is deleted. Its successor is created, bound to the node, and
/// reports its status twice.
const POD_WRITES: [Write; 7] = [Write::Put, Write::Put, Write::Delete, Write::Put, Write::Put, Write::Put, Write::Put];
/// The first two stem from DELETE requests, which read the pod. For the others, the API server uses its watch cache.
const POD_WRITES_AFTER_A_READ: usize = 2;
/// Killing, Scheduled, Pulled, Created and Started.
const EVENTS_PER_REPLACEMENT: u32 = 5;

/// A node whose objects exist.
#[derive(Clone, Copy, Debug)]
pub struct Node {
    number: u32,
    /// The revision of all its objects.
    created: i64,
}

impl Node {
    /// Writes all objects in one transaction, which stays within etcd's default limits.
    pub async fn create(storage: &Storage, node: u32) -> Result<Node, Status> {
        let counts = [
            (Resource::Leases, 1),
            (Resource::Nodes, 1),
            (Resource::Pods, PODS_PER_NODE),
            (Resource::ConfigMaps, OTHERS_PER_NODE),
        ];
        let mut success = Vec::new();
        for (resource, count) in counts {
            for object in (0..count).map(|number| Object { resource, node, number }) {
                let key = storage.objects.key(object);
                let value = storage.objects.value(object);
                let put = Request::RequestPut(PutRequest { key, value, ..Default::default() });
                success.push(RequestOp { request: Some(put) });
            }
        }
        let response =
            storage.call(storage.connection(node).kv().txn(TxnRequest { success, ..Default::default() })).await?;
        Ok(Node { number: node, created: response.header.unwrap_or_default().revision })
    }

    /// Starts the tasks, which end with the last write that is due in this time.
    pub fn start(self, storage: &Arc<Storage>, time: Range<Instant>, tasks: &mut JoinSet<()>) {
        // The nodes are spread evenly over each interval.
        let schedule = |interval: Duration| Schedule {
            next: time.start + interval * self.number / storage.objects.nodes,
            interval,
            end: time.end,
        };
        tasks.spawn(self.send_heartbeats(Arc::clone(storage), schedule(HEARTBEAT_INTERVAL)));
        tasks.spawn(self.replace_pods(Arc::clone(storage), schedule(REPLACEMENT_INTERVAL)));
    }

    fn object(self, resource: Resource, number: u32) -> Object {
        Object { resource, node: self.number, number }
    }

    async fn send_heartbeats(self, storage: Arc<Storage>, mut schedule: Schedule) {
        let mut lease_revision = self.created;
        let mut node_revision = self.created;
        for round in self.number.. {
            let Some(due) = schedule.wait(&storage).await else { return };
            storage.write(self.object(Resource::Leases, 0), Write::Put, &mut lease_revision, due).await;
            if round.is_multiple_of(HEARTBEATS_PER_STATUS) {
                storage.write(self.object(Resource::Nodes, 0), Write::Put, &mut node_revision, Instant::now()).await;
            }
        }
    }

    async fn replace_pods(self, storage: Arc<Storage>, mut schedule: Schedule) {
        let mut revisions = [self.created; PODS_PER_NODE as usize];
        for round in 0.. {
            let Some(mut due) = schedule.wait(&storage).await else { return };
            let pod = round % PODS_PER_NODE;
            for (number, write) in POD_WRITES.into_iter().enumerate() {
                if number < POD_WRITES_AFTER_A_READ {
                    storage.read(self.object(Resource::Pods, pod)).await;
                }
                storage.write(self.object(Resource::Pods, pod), write, &mut revisions[pod as usize], due).await;
                due = Instant::now();
            }
            for event in 0..EVENTS_PER_REPLACEMENT {
                let event = self.object(Resource::Events, round * EVENTS_PER_REPLACEMENT + event);
                let mut revision = ABSENT;
                storage.write(event, Write::Put, &mut revision, Instant::now()).await;
            }
        }
    }
}

/// The times at which something is due, however long the previous rounds have taken.
#[derive(Debug)]
struct Schedule {
    next: Instant,
    interval: Duration,
    end: Instant,
}

impl Schedule {
    /// Returns the time at which the next round is due, once it has come. `None` after the end of the run.
    async fn wait(&mut self, storage: &Storage) -> Option<Instant> {
        let due = Some(self.next).filter(|due| *due < self.end)?;
        if Instant::now() >= self.end {
            let missed = (self.end - due).div_duration_f64(self.interval).ceil() as u64;
            storage.count(|results| results.not_sent += missed);
            return None;
        }
        tokio::time::sleep_until(due.into()).await;
        self.next += self.interval;
        Some(due)
    }
}
