//! The writes of an API server's storage layer. Each is a transaction that compares the key's revision.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kontiki_api::rpc::compare::{CompareResult, CompareTarget, TargetUnion};
use kontiki_api::rpc::request_op::Request;
use kontiki_api::rpc::response_op::Response;
use kontiki_api::rpc::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use kontiki_etcd_client::Connection;
use kontiki_sync::Mutex;
use tonic::Status;

use super::objects::{Object, Objects, Resource};
use super::results::Results;
use crate::etcd::tally::record;

/// Events live for an hour. They share a lease for a minute, or until it has a thousand of them.
const EVENT_TTL_SECONDS: i64 = 3_660;
const LEASE_REUSE: Duration = Duration::from_secs(60);
const EVENTS_PER_LEASE: u32 = 1_000;
/// The revision of a key that does not exist.
pub const ABSENT: i64 = 0;
/// No key has this revision, so the next write finds out the real one.
const UNKNOWN: i64 = -1;

/// What a write does to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Write {
    Put,
    Delete,
}

/// The lease to which new events are attached.
#[derive(Debug)]
struct EventLease {
    id: i64,
    granted: Instant,
    events: u32,
}

/// What all tasks of a run share.
pub struct Storage {
    pub objects: Objects,
    connections: Vec<Arc<Connection>>,
    time_limit: Duration,
    results: Mutex<Results>,
    lease: tokio::sync::Mutex<Option<EventLease>>,
}

impl Storage {
    pub fn new(objects: Objects, connections: Vec<Arc<Connection>>, time_limit: Duration) -> Storage {
        Storage { objects, connections, time_limit, results: Mutex::default(), lease: Default::default() }
    }

    pub fn connection(&self, number: u32) -> &Connection {
        &self.connections[number as usize % self.connections.len()]
    }

    pub fn count<T>(&self, count: impl FnOnce(&mut Results) -> T) -> T {
        count(&mut self.results.lock())
    }

    pub fn count_error(&self, action: &str, status: &Status) {
        self.count(|results| {
            results.errors += 1;
            results.first_error.get_or_insert_with(|| format!("cannot {action}: {}", status.message()));
        });
    }

    /// Waits for the response to a call, within the time limit.
    pub async fn call<T>(&self, call: impl Future<Output = Result<tonic::Response<T>, Status>>) -> Result<T, Status> {
        let response = tokio::time::timeout(self.time_limit, call).await;
        Ok(response.map_err(|_| Status::deadline_exceeded("no response within --command-timeout"))??.into_inner())
    }

    /// Reads an object, linearizably.
    pub async fn read(&self, object: Object) {
        let request = RangeRequest { key: self.objects.key(object), ..Default::default() };
        if let Err(status) = Box::pin(self.call(self.connection(object.node).kv().range(request))).await {
            self.count_error("read an object", &status);
        }
    }

    /// Writes an object that was due at this time, and counts the result. `revision` is the key's, before and after.
    pub async fn write(&self, object: Object, write: Write, revision: &mut i64, due: Instant) {
        // Most tasks are idle, and would otherwise take the memory of a call.
        if let Err(status) = Box::pin(self.write_until_done(object, write, revision)).await {
            *revision = UNKNOWN;
            return self.count_error("write an object", &status);
        }
        let latency = due.elapsed();
        self.count(|results| {
            record(&mut results.writes, latency);
            if object.resource == Resource::Leases {
                record(&mut results.heartbeats, latency);
            }
        });
    }

    async fn write_until_done(&self, object: Object, write: Write, revision: &mut i64) -> Result<(), Status> {
        let key = self.objects.key(object);
        let lease = if object.resource == Resource::Events { self.event_lease().await? } else { 0 };
        // The revision is wrong only after an error, and the failed comparison returns the right one.
        for _ in 0..2 {
            let key = key.clone();
            let change = match write {
                Write::Put => {
                    let value = self.objects.value(object);
                    Request::RequestPut(PutRequest { key: key.clone(), value, lease, ..Default::default() })
                }
                Write::Delete if *revision == ABSENT => return Ok(()),
                Write::Delete => {
                    Request::RequestDeleteRange(DeleteRangeRequest { key: key.clone(), ..Default::default() })
                }
            };
            let response =
                self.call(self.connection(object.node).kv().txn(conditional(key, *revision, change))).await?;
            if response.succeeded {
                *revision = if write == Write::Put { response.header.unwrap_or_default().revision } else { ABSENT };
                self.count(|results| results.events_expected += u64::from(object.resource.is_watched()));
                return Ok(());
            }
            *revision = revision_found(&response);
        }
        Err(Status::aborted("another client keeps changing the key"))
    }

    async fn event_lease(&self) -> Result<i64, Status> {
        let mut current = self.lease.lock().await;
        let is_usable = |lease: &EventLease| lease.events < EVENTS_PER_LEASE && lease.granted.elapsed() < LEASE_REUSE;
        let mut lease = match current.take().filter(is_usable) {
            Some(lease) => lease,
            None => {
                let request = LeaseGrantRequest { ttl: EVENT_TTL_SECONDS, id: 0 };
                let id = self.call(self.connection(0).lease().lease_grant(request)).await?.id;
                EventLease { id, granted: Instant::now(), events: 0 }
            }
        };
        lease.events += 1;
        Ok(current.insert(lease).id)
    }
}

/// Makes a change if the key has this revision. An update or a deletion otherwise reads the key.
pub fn conditional(key: Bytes, revision: i64, change: Request) -> TxnRequest {
    let is_unchanged = Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Mod as i32,
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Default::default()
    };
    let read = (revision != ABSENT).then(|| Request::RequestRange(RangeRequest { key, ..Default::default() }));
    let operation = |request| RequestOp { request: Some(request) };
    TxnRequest {
        compare: vec![is_unchanged],
        success: vec![operation(change)],
        failure: read.map(operation).into_iter().collect(),
    }
}

/// The key's revision, after a failed comparison.
fn revision_found(response: &TxnResponse) -> i64 {
    match response.responses.first().and_then(|first| first.response.as_ref()) {
        Some(Response::ResponseRange(range)) => range.kvs.first().map_or(ABSENT, |found| found.mod_revision),
        Some(_) | None => UNKNOWN,
    }
}
