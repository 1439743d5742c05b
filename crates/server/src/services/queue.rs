//! The queue behind locks and elections, the same as in etcd's client library. Every client that wants to be first
//! creates a key with the same prefix, attached to a lease. The oldest key is first. When a client leaves or its lease
//! ends, its key is deleted.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_kv::{
    Command, Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeyRange, KeyValue, PutRequest, RangeRequest,
    Reply, RequestOp, ResponseOp, SortOrder, SortTarget, TxnReply, TxnRequest,
};
use kontiki_store::{WatchCreate, WatchKind, WatchResponse};
use tonic::Status;

use crate::errors;
use crate::memory::footprint::Extent;
use crate::queue_keys;
use crate::services::propose::{mismatch, propose};
use crate::shared::Server;

/// Time to live, in seconds, of the lease for a client that has none. Nobody renews it.
const LEASE_TTL: i64 = 60;

/// A place in a queue. It is given up when this is dropped, because the client has stopped waiting, unless it was
/// [kept](QueueEntry::keep).
pub(crate) struct QueueEntry {
    server: Arc<Server>,
    /// The key of this place.
    pub(crate) key: Bytes,
    /// The revision in which the key was created. It determines the order of the queue.
    pub(crate) created: i64,
    /// The lease that the key is attached to.
    pub(crate) lease: i64,
    prefix: Bytes,
    kept: bool,
}

impl QueueEntry {
    /// Joins the end of the queue, or finds the place that this lease already has. Also returns the key's former value.
    pub(crate) async fn take(
        server: &Arc<Server>,
        name: &[u8],
        lease: i64,
        value: Bytes,
    ) -> Result<(QueueEntry, Option<Bytes>), Status> {
        let lease = if lease == 0 { granted(server).await? } else { lease };
        let prefix = queue_keys::prefix(name);
        let key = queue_keys::key(&prefix, lease);
        let place =
            |created| QueueEntry { server: Arc::clone(server), key: key.clone(), created, lease, prefix, kept: false };
        let put = PutRequest { key: key.clone(), value, lease, ..PutRequest::default() };
        let request = TxnRequest {
            compare: vec![created_at(key.clone(), 0)],
            success: vec![RequestOp::Put(put)],
            failure: vec![RequestOp::Range(one(key.clone()))],
        };
        let _reservation = server.reserve(Extent::VALUE, 1).await?; // for the former value
        let (reply, revision) = transact(server, request).await?;
        if reply.succeeded {
            return Ok((place(revision), None));
        }
        match reply.responses.into_iter().next() {
            Some(ResponseOp::Range(found, _)) => match found.kvs.into_iter().next() {
                Some(kv) => Ok((place(kv.create_revision), Some(kv.value))),
                None => unreachable!("the key was there, and is read in the same transaction"),
            },
            other => unreachable!("a range is answered with a range, not with {other:?}"),
        }
    }

    /// Waits until this place is the first one. It reads this member's own state. That contains this place, and so
    /// everything that was created before it; at most it learns late that somebody has left.
    pub(crate) async fn reach_front(&self) -> Result<(), Status> {
        let before = RangeRequest {
            max_create_revision: self.created - 1,
            sort_order: SortOrder::Descend,
            sort_target: SortTarget::Create,
            limit: 1,
            ..all(&self.prefix)
        };
        loop {
            let (found, revision) =
                self.server.store.reader().range(&before).map_err(|failure| self.server.read_failed(failure))?;
            let Some(neighbour) = found.kvs.into_iter().next() else { return Ok(()) };
            tokio::select! {
                () = gone(&self.server, neighbour.key, revision) => {}
                error = self.server.store.until_replaced() => return Err(errors::store(error)),
            }
        }
    }

    /// Keeps the place after this is dropped, because the client knows now that it has it.
    pub(crate) fn keep(&mut self) {
        self.kept = true;
    }
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        if self.kept {
            return;
        }
        // Without a runtime the process is ending, and the lease will expire.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let (server, key) = (Arc::clone(&self.server), self.key.clone());
            runtime.spawn(async move { delete(&server, key).await });
        }
    }
}

/// Deletes a key. Returns the revision afterwards.
pub(crate) async fn delete(server: &Server, key: Bytes) -> Result<i64, Status> {
    let range = KeyRange { key, range_end: Bytes::new() };
    Ok(propose(server, Command::DeleteRange(DeleteRangeRequest { range, prev_kv: false })).await?.revision)
}

/// Runs an operation if a key was created at the given revision.
pub(crate) async fn if_created_at(
    server: &Server,
    key: Bytes,
    revision: i64,
    operation: RequestOp,
) -> Result<(bool, i64), Status> {
    let compare = vec![created_at(key, revision)];
    let request = TxnRequest { compare, success: vec![operation], failure: Vec::new() };
    let (reply, revision) = transact(server, request).await?;
    Ok((reply.succeeded, revision))
}

/// The first key in a queue, and the revision of the read.
pub(crate) async fn first(server: &Server, prefix: &Bytes) -> Result<(Option<KeyValue>, i64), Status> {
    server.store.read_barrier().await.map_err(errors::store)?;
    let oldest =
        RangeRequest { sort_order: SortOrder::Ascend, sort_target: SortTarget::Create, limit: 1, ..all(prefix) };
    let (found, revision) = server.store.reader().range(&oldest).map_err(|failure| server.read_failed(failure))?;
    Ok((found.kvs.into_iter().next(), revision))
}

/// A request for a single key.
pub(crate) fn one(key: Bytes) -> RangeRequest {
    RangeRequest { range: KeyRange { key, range_end: Bytes::new() }, ..RangeRequest::default() }
}

fn all(prefix: &Bytes) -> RangeRequest {
    RangeRequest { range: queue_keys::all(prefix), ..RangeRequest::default() }
}

fn created_at(key: Bytes, revision: i64) -> Compare {
    let range = KeyRange { key, range_end: Bytes::new() };
    Compare { range, result: CompareResult::Equal, target: CompareTarget::CreateRevision(revision) }
}

async fn granted(server: &Server) -> Result<i64, Status> {
    server.check_lease_limit().await?;
    match server.store.lease_grant(0, LEASE_TTL).await.map_err(errors::store)?.reply {
        Reply::LeaseGrant { id, .. } => Ok(id),
        other => mismatch(&other),
    }
}

async fn transact(server: &Server, request: TxnRequest) -> Result<(TxnReply, i64), Status> {
    let applied = propose(server, Command::Txn(request)).await?;
    match applied.reply {
        Reply::Txn(reply) => Ok((reply, applied.revision)),
        other => mismatch(&other),
    }
}

/// Waits until a key that existed at a revision is deleted. Returns early if the watch fails.
async fn gone(server: &Server, key: Bytes, revision: i64) {
    let mut watch = server.store.watch_stream();
    watch.create(WatchCreate {
        range: KeyRange { key, range_end: Bytes::new() },
        start_revision: revision + 1,
        no_put: true,
        ..WatchCreate::default()
    });
    loop {
        match watch.next().await {
            WatchResponse { kind: WatchKind::Created | WatchKind::Progress, .. } => {}
            WatchResponse {
                kind: WatchKind::Events(_) | WatchKind::Canceled { .. } | WatchKind::Rejected(_), ..
            } => {
                return;
            }
        }
    }
}
