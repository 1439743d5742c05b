//! The operations that clients can do, as calls to a member.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use kontiki_api::rpc::compare::{CompareResult, CompareTarget, TargetUnion};
use kontiki_api::rpc::kv_client::KvClient;
use kontiki_api::rpc::lease_client::LeaseClient;
use kontiki_api::rpc::request_op::Request;
use kontiki_api::rpc::{
    Compare, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use kontiki_etcd_client::trouble::describe;
use kontiki_etcd_client::{Connection, Link};
use tonic::Status;

use super::keys::KeySpace;
use super::pace::Turn;
use super::stamp::Stamps;
use super::tally::Kind;
use crate::Operation;

/// Seconds until a lease expires if the run ends before it is revoked.
const TTL: i64 = 60;

/// A finished operation.
#[derive(Clone, Copy, Debug)]
pub struct Done {
    /// The kind of operation.
    pub kind: Kind,
    /// True if it was a transaction whose key had changed since it was read.
    pub conflict: bool,
}

impl Done {
    fn of(kind: Kind) -> Done {
        Done { kind, conflict: false }
    }
}

/// Does one operation after the other.
pub trait Operate: Send + 'static {
    /// Does one operation. An error is the text under which it is counted.
    fn operate(&mut self, turn: Turn, since: Instant) -> impl Future<Output = Result<Done, String>> + Send;
}

/// What is the same for all clients of a run.
#[derive(Debug)]
pub struct Work {
    /// The operation that they repeat.
    pub operation: Operation,
    /// The keys that they use.
    pub keys: KeySpace,
    /// The value that they write.
    pub value: Bytes,
    /// Number of keys in the response to a range request.
    pub limit: u32,
    /// Percentage of the operations of a mixed load that read.
    pub reads: u8,
    /// Stamps for values that are watched.
    pub stamps: Stamps,
}

/// One client.
pub struct Client {
    work: Arc<Work>,
    connection: Arc<Connection>,
    kv: KvClient<Link>,
    lease: LeaseClient<Link>,
    /// The first key and the revision of the next request for a list. None if the next request begins a new list.
    next_page: Option<(Bytes, i64)>,
}

impl Client {
    /// A client that shares a connection.
    pub fn new(work: Arc<Work>, connection: Arc<Connection>) -> Client {
        let (kv, lease) = (connection.kv(), connection.lease());
        Client { work, connection, kv, lease, next_page: None }
    }

    async fn call(&mut self, turn: Turn, since: Instant) -> Result<Done, Status> {
        let key = self.work.keys.of_turn(turn.number);
        match self.work.operation {
            Operation::Put => self.put(key, self.work.value.clone(), 0).await,
            Operation::Watch => {
                let value = self.work.stamps.stamp(&self.work.value, since, turn.measured);
                self.put(key, value, 0).await
            }
            Operation::Get => self.read(RangeRequest { key, ..Default::default() }).await,
            Operation::Sget => self.read(RangeRequest { key, serializable: true, ..Default::default() }).await,
            Operation::Range => {
                let (range_end, limit) = (self.work.keys.bounds().1, i64::from(self.work.limit));
                self.read(RangeRequest { key, range_end, limit, ..Default::default() }).await
            }
            Operation::List => self.list().await,
            Operation::Cas => self.compare_and_set(key).await,
            Operation::Mixed if self.work.keys.reads(turn.number, self.work.reads) => {
                self.read(RangeRequest { key, ..Default::default() }).await
            }
            Operation::Mixed => self.put(key, self.work.value.clone(), 0).await,
            Operation::Lease => self.lease(key).await,
            Operation::Kubernetes
            | Operation::Groups
            | Operation::Shards
            | Operation::ShardFaults
            | Operation::Tenants => {
                unreachable!("it has clients of its own")
            }
        }
    }

    async fn put(&mut self, key: Bytes, value: Bytes, lease: i64) -> Result<Done, Status> {
        self.kv.put(PutRequest { key, value, lease, ..Default::default() }).await?;
        Ok(Done::of(Kind::Write))
    }

    async fn read(&mut self, request: RangeRequest) -> Result<Done, Status> {
        self.kv.range(request).await?;
        Ok(Done::of(Kind::Read))
    }

    /// Reads the next keys of the current list, or the first keys of a new one.
    async fn list(&mut self) -> Result<Done, Status> {
        let (first, range_end) = self.work.keys.bounds();
        let (key, revision) = self.next_page.take().unwrap_or((first, 0));
        let limit = i64::from(self.work.limit);
        let request = RangeRequest { key, range_end, limit, revision, ..Default::default() };
        let answer = self.kv.range(request).await?.into_inner();
        if let Some(last) = answer.kvs.last().filter(|_| answer.more) {
            let behind_last = [&last.key[..], &[0]].concat().into();
            let read_at = if revision == 0 { answer.header.unwrap_or_default().revision } else { revision };
            self.next_page = Some((behind_last, read_at));
        }
        Ok(Done::of(Kind::Read))
    }

    async fn compare_and_set(&mut self, key: Bytes) -> Result<Done, Status> {
        let found = self.kv.range(RangeRequest { key: key.clone(), ..Default::default() }).await?.into_inner();
        let revision = found.kvs.first().map_or(0, |pair| pair.mod_revision);
        let unchanged = Compare {
            result: CompareResult::Equal as i32,
            target: CompareTarget::Mod as i32,
            key: key.clone(),
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Default::default()
        };
        let put = PutRequest { key, value: self.work.value.clone(), ..Default::default() };
        let put = RequestOp { request: Some(Request::RequestPut(put)) };
        let request = TxnRequest { compare: vec![unchanged], success: vec![put], failure: Vec::new() };
        let answer = self.kv.txn(request).await?.into_inner();
        Ok(Done { kind: Kind::Write, conflict: !answer.succeeded })
    }

    async fn lease(&mut self, key: Bytes) -> Result<Done, Status> {
        let id = self.lease.lease_grant(LeaseGrantRequest { ttl: TTL, id: 0 }).await?.into_inner().id;
        let put = self.put(key, self.work.value.clone(), id).await;
        self.lease.lease_revoke(LeaseRevokeRequest { id }).await?;
        put
    }
}

impl Operate for Client {
    async fn operate(&mut self, turn: Turn, since: Instant) -> Result<Done, String> {
        let outcome = self.call(turn, since).await;
        outcome.map_err(|status| describe(&status, &self.connection.endpoint))
    }
}
