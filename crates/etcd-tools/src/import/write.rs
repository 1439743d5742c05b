//! Writes the keys to the target, with one transaction for each revision of the source, in order.

use kontiki_api::kv::KeyValue;
use kontiki_api::rpc::request_op::Request;
use kontiki_api::rpc::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use kontiki_cli::Failure;
use kontiki_cli::progress::Progress;
use kontiki_etcd_client::Context;

use super::leases::Leases;
use super::spool::Spool;

/// Largest size of the keys and values in one transaction. Servers refuse requests above 1.5 MiB.
const TXN_BYTES: usize = 1 << 20;

/// Limits of a transaction.
#[derive(Clone, Copy, Debug)]
pub struct Cut {
    /// Largest number of revisions in one transaction.
    pub revisions: usize,
    /// Largest number of operations in one transaction.
    pub operations: usize,
}

/// The result of writing.
#[derive(Debug, Default)]
pub struct Written {
    pub keys: u64,
    pub transactions: u64,
    /// Revisions of the source that were too large for one transaction.
    pub split: u64,
    /// Keys whose lease has expired meanwhile.
    pub expired: u64,
}

/// Collects the operations of a transaction.
#[derive(Default)]
struct Txn {
    operations: Vec<RequestOp>,
    bytes: usize,
    revisions: usize,
}

/// Writes all keys that the target does not have yet.
pub async fn write(target: &Context, spool: &Spool, leases: &Leases<'_>, cut: Cut) -> Result<Written, Failure> {
    let mut written = Written::default();
    let mut txn = Txn::default();
    let progress = Progress::of_steps("keys written");
    for revision in spool.revisions() {
        let (mut own_bytes, mut pairs) = (0, Vec::new());
        for index in revision {
            let pair = spool.read(index)?;
            if pair.lease != 0 && !leases.contains(pair.lease) {
                written.expired += 1;
                continue;
            }
            own_bytes += pair.key.len() + pair.value.len();
            pairs.push(pair);
        }
        let full = txn.revisions >= cut.revisions.max(1)
            || txn.operations.len() + pairs.len() > cut.operations
            || txn.bytes + own_bytes > TXN_BYTES;
        if full {
            send(target, &mut txn, &mut written).await?;
        }
        if pairs.len() > cut.operations || own_bytes > TXN_BYTES {
            written.split += 1;
        }
        for pair in pairs {
            let bytes = pair.key.len() + pair.value.len();
            if txn.operations.len() >= cut.operations.max(1) || txn.bytes + bytes > TXN_BYTES {
                send(target, &mut txn, &mut written).await?;
            }
            txn.bytes += bytes;
            txn.operations.push(put(pair));
        }
        txn.revisions += 1;
        progress.reach(written.keys);
    }
    send(target, &mut txn, &mut written).await?;
    Ok(written)
}

async fn send(target: &Context, txn: &mut Txn, written: &mut Written) -> Result<(), Failure> {
    let Txn { operations, .. } = std::mem::take(txn);
    if operations.is_empty() {
        return Ok(());
    }
    written.keys += operations.len() as u64;
    written.transactions += 1;
    apply(target, operations).await
}

/// Runs a transaction without conditions. It may be repeated if a member is unavailable, because the result is the same
/// and no other client writes.
pub async fn apply(target: &Context, operations: Vec<RequestOp>) -> Result<(), Failure> {
    let request = TxnRequest { success: operations, ..Default::default() };
    target.read(async |to| to.kv().txn(request.clone()).await.map(|_| ())).await
}

/// The operation that writes a key.
pub fn put(pair: KeyValue) -> RequestOp {
    let put = PutRequest { key: pair.key, value: pair.value, lease: pair.lease, ..Default::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

/// The operation that deletes a key.
pub fn delete(key: bytes::Bytes) -> RequestOp {
    RequestOp { request: Some(Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() })) }
}
