//! `KV.Txn`.

use std::time::Instant;

use kontiki_api::rpc;
use kontiki_kv::{ANSWER_BYTES_MAX, Command, Failure, OperationError, Reply, RequestOp, TxnReply, TxnRequest, check};
use kontiki_store::StoreError;
use kontiki_store::tenants::Breadth;
use tonic::Status;

use crate::services::propose::mismatch;
use crate::services::range;
use crate::shared::Server;
use crate::shared::memory::{Reservation, too_large};
use crate::shared::refused_compaction::begins_compaction;
use crate::{convert, errors};

/// Transactions that only read, and at most this many keys, are read by the connection's own task.
const SHORT: i64 = 1_000;
/// The most memory for the response to a transaction that only reads. No message of gRPC is longer.
const READ_BYTES_MAX: u64 = i32::MAX as u64;

/// Reads and writes atomically. A transaction that only reads needs no log entry.
pub(crate) async fn txn(
    server: &Server,
    request: rpc::TxnRequest,
    reservation: &mut Reservation,
) -> Result<rpc::TxnResponse, Status> {
    server.traffic.note_txn(&request);
    let (reads, short) = (Reads::of(&request), keys_max(&request) <= SHORT);
    let request = convert::txn_request(request, server.settings.txn_ops_max).map_err(errors::operation)?;
    check(&request, server.settings.txn_ops_max).map_err(errors::operation)?;
    let breadth = server.tenant.as_ref().and_then(|_| Breadth::of_txn(&request));
    if let Some(breadth) = breadth {
        server.begin_ranges(breadth).await?;
    }
    if reads != Reads::No {
        // Even a range with a small limit may count or skip any number of keys.
        return read(server, request, reads, short && breadth.is_none(), reservation).await;
    }
    let nested_reads = (!writes(&request)).then(|| request.clone());
    // The default tenant stays full until an operator acts, as in etcd.
    let is_compaction = server.tenant.is_some() && begins_compaction(&request);
    let turn = server.range_write_turn(breadth).await;
    reservation.take(server).await?;
    let applied = match (server.propose_in_turn(Command::Txn(request), turn).await, nested_reads) {
        // Nothing was written, so the transaction can be carried out again, where there is more room.
        (Err(StoreError::Operation(OperationError::AnswerTooLarge)), Some(request)) => {
            return read(server, request, Reads::Linearizable, false, reservation).await;
        }
        (Err(error @ StoreError::Operation(OperationError::NoSpace)), _) if is_compaction => {
            Box::pin(server.refused_compaction.make_up(&server.store)).await;
            return Err(errors::store(error));
        }
        (applied, _) => applied.map_err(errors::store)?,
    };
    let header = server.header_at(applied.revision, applied.term);
    match applied.reply {
        Reply::Txn(reply) => Ok(response(header, reply)),
        other => mismatch(&other),
    }
}

/// Carries out a transaction that only reads. A `short` one is read at once, unless its values are very large.
/// Others are read on a thread that serves no requests.
async fn read(
    server: &Server,
    request: TxnRequest,
    reads: Reads,
    short: bool,
    reservation: &mut Reservation,
) -> Result<rpc::TxnResponse, Status> {
    let began = Instant::now();
    if reads == Reads::Linearizable {
        server.store.read_barrier().await.map_err(errors::store)?;
    } else {
        server.store.check_state().map_err(errors::store)?;
    }
    let (at_once, request) = if short {
        reservation.take(server).await?;
        let reader = server.store.reader();
        server.short_read(move || (within_limit(reader.txn_read(&request)), request)).await?
    } else {
        (Ok(None), request)
    };
    let (reply, request) = match at_once.map_err(|failure| server.read_failed(failure))? {
        Some(reply) => (reply, request),
        None => read_apart(server, request, reservation).await?,
    };
    server.store.slow_applies().read_only_txn(began.elapsed(), &request);
    Ok(response(server.header(reply.revision), reply))
}

/// A transaction may read all that a range can. But a small request that repeats a range a hundred times must not take
/// a hundred times the size of the store.
async fn read_apart(
    server: &Server,
    request: TxnRequest,
    reservation: &mut Reservation,
) -> Result<(TxnReply, TxnRequest), Status> {
    reservation.release(); // the turns can take long
    let breadth = server.tenant.as_ref().and_then(|_| Breadth::of_txn(&request)).unwrap_or(Breadth::Wide);
    let turn = if breadth == Breadth::Wide { server.turns.sort().await } else { None };
    let reader = server.store.reader();
    let bytes_max = (ANSWER_BYTES_MAX as u64 + 2 * reader.size().0).min(READ_BYTES_MAX);
    let budgeted = server.result_bytes_max();
    let bytes_max = budgeted.map_or(bytes_max, |budgeted| bytes_max.min(budgeted as u64));
    let read = move || {
        let _turn = turn; // lasts until the read ends, even if the client does not wait for it
        Ok(within_limit(reader.txn_read_within(&request, bytes_max as usize))?.map(|reply| (reply, request)))
    };
    let reply = server.apart_with(breadth, reservation, read).await?;
    server.allow_blocking().await; // the response can be large
    reply.ok_or_else(|| {
        if budgeted == Some(bytes_max as usize) {
            return too_large(bytes_max as usize);
        }
        Status::resource_exhausted(format!(
            "etcdserver: the response is larger than {} MiB; read the ranges in separate requests at the same revision",
            bytes_max >> 20
        ))
    })
}

/// None if the response is too large.
fn within_limit(read: Result<TxnReply, Failure>) -> Result<Option<TxnReply>, Failure> {
    match read {
        Err(Failure::Operation(OperationError::AnswerTooLarge)) => Ok(None),
        read => read.map(Some),
    }
}

/// True if an encoded transaction can be carried out again.
pub(crate) fn only_reads(message: &bytes::Bytes) -> bool {
    <rpc::TxnRequest as prost::Message>::decode(message.clone()).is_ok_and(|request| Reads::of(&request) != Reads::No)
}

/// True if a transaction has a put or a deletion, at any depth.
fn writes(request: &TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).any(|operation| match operation {
        RequestOp::Range(_) => false,
        RequestOp::Put(_) | RequestOp::DeleteRange(_) => true,
        RequestOp::Txn(nested) => writes(nested),
    })
}

fn response(header: rpc::ResponseHeader, reply: TxnReply) -> rpc::TxnResponse {
    convert::txn_response(header, reply)
}

/// The largest number of keys that a read-only transaction reads.
fn keys_max(request: &rpc::TxnRequest) -> i64 {
    let compared = request.compare.iter().map(|compare| if compare.range_end.is_empty() { 1 } else { i64::MAX });
    let read = request.success.iter().chain(&request.failure).map(|op| match &op.request {
        Some(rpc::request_op::Request::RequestRange(range)) => range::keys_max(range),
        _ => 1,
    });
    compared.chain(read).fold(0, i64::saturating_add)
}

/// Whether a transaction only reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reads {
    /// It writes, or contains a transaction that might.
    No,
    /// It only reads, and at least one read must be linearizable.
    Linearizable,
    /// It only reads, and this member's own state is enough.
    Serializable,
}

impl Reads {
    /// If both branches contain only ranges, no log entry is needed. A nested transaction always needs one, even if it
    /// only reads. A transaction without any operation reads nothing that could be stale.
    fn of(request: &rpc::TxnRequest) -> Reads {
        let mut serializable = true;
        for op in request.success.iter().chain(&request.failure) {
            match &op.request {
                Some(rpc::request_op::Request::RequestRange(range)) => serializable &= range.serializable,
                _ => return Reads::No,
            }
        }
        if serializable { Reads::Serializable } else { Reads::Linearizable }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kontiki_api::rpc::request_op::Request;

    fn range(serializable: bool) -> rpc::RequestOp {
        let range = rpc::RangeRequest { serializable, ..rpc::RangeRequest::default() };
        rpc::RequestOp { request: Some(Request::RequestRange(range)) }
    }

    #[test]
    fn what_may_read_many_keys_is_read_apart() {
        let op = |range_end: &'static str, limit, sort_target| {
            let range = rpc::RangeRequest { range_end: range_end.into(), limit, sort_target, ..Default::default() };
            rpc::RequestOp { request: Some(Request::RequestRange(range)) }
        };
        let keys = |success| keys_max(&rpc::TxnRequest { success, ..rpc::TxnRequest::default() });
        assert_eq!(keys(vec![op("", 0, 0); 128]), 128);
        assert_eq!(keys(vec![op("z", 5, 0), op("", 0, 0)]), 6);
        assert!(keys(vec![op("z", 900, 0); 2]) > SHORT);
        assert!(keys(vec![op("z", 0, 0)]) > SHORT);
        assert!(keys(vec![op("z", 1, 2)]) > SHORT, "a sort looks at all");
        let compare = rpc::Compare { range_end: "z".into(), ..rpc::Compare::default() };
        assert!(keys_max(&rpc::TxnRequest { compare: vec![compare], ..rpc::TxnRequest::default() }) > SHORT);
    }

    #[test]
    fn only_ranges_need_no_entry() {
        let txn = |success, failure| Reads::of(&rpc::TxnRequest { compare: Vec::new(), success, failure });
        assert_eq!(txn(vec![range(true)], vec![range(true)]), Reads::Serializable);
        assert_eq!(txn(vec![range(true)], vec![range(false)]), Reads::Linearizable);
        let put = rpc::RequestOp { request: Some(Request::RequestPut(rpc::PutRequest::default())) };
        assert_eq!(txn(vec![range(true)], vec![put]), Reads::No);
        let nested = rpc::RequestOp { request: Some(Request::RequestTxn(rpc::TxnRequest::default())) };
        assert_eq!(txn(vec![nested], Vec::new()), Reads::No);
    }
}
