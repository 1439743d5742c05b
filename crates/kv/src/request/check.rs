//! Checks of requests that do not need the state, so that they can be made before a command is proposed; and the cost
//! of a command.

use std::collections::BTreeMap;

use crate::error::OperationError;
use crate::request::codec::DEPTH_MAX;
use crate::request::{Command, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, Span, TxnRequest, span};

/// The longest time to live of a lease, in seconds.
pub const LEASE_TTL_MAX: i64 = 9_000_000_000;
/// Revisions and versions from another store must be below this, so that they can grow.
pub(crate) const NUMBER_MAX: i64 = 1 << 62;

/// Checks a range.
///
/// # Errors
/// `EmptyKey`.
pub fn check_range(request: &RangeRequest) -> Result<(), OperationError> {
    if request.range.key.is_empty() { Err(OperationError::EmptyKey) } else { Ok(()) }
}

/// Checks a put.
///
/// # Errors
/// `EmptyKey`, `ValueProvided`, `LeaseProvided`.
pub fn check_put(request: &PutRequest) -> Result<(), OperationError> {
    if request.key.is_empty() {
        return Err(OperationError::EmptyKey);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(OperationError::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(OperationError::LeaseProvided);
    }
    Ok(())
}

/// Checks a deletion.
///
/// # Errors
/// `EmptyKey`.
pub fn check_delete_range(request: &DeleteRangeRequest) -> Result<(), OperationError> {
    if request.range.key.is_empty() { Err(OperationError::EmptyKey) } else { Ok(()) }
}

/// Checks the requested time to live of a lease.
///
/// # Errors
/// `LeaseTtlTooLarge`.
pub fn check_lease_ttl(ttl: i64) -> Result<(), OperationError> {
    if ttl > LEASE_TTL_MAX { Err(OperationError::LeaseTtlTooLarge) } else { Ok(()) }
}

/// Checks a transaction: the number of operations, each operation, and that no key is written twice, whichever branches
/// are taken. As in etcd, a deletion without an upper end may cover keys that are put.
///
/// # Errors
/// `TooManyOps`, `EmptyKey`, `ValueProvided`, `LeaseProvided`, `DuplicateKey`.
pub fn check(request: &TxnRequest, operations_max: usize) -> Result<(), OperationError> {
    check_operations(request, operations_max, DEPTH_MAX)?;
    for branch in [&request.success, &request.failure] {
        Written::of(branch)?;
    }
    Ok(())
}

/// True if a transaction can be answered by reads alone: all operations of both branches are ranges. As in etcd, one
/// that contains another transaction goes through the log, even if that only reads.
#[must_use]
pub fn is_read_only(request: &TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).all(|operation| matches!(operation, RequestOp::Range(_)))
}

/// Bytes that a command may add to the database, estimated as etcd does for its quota. Zero for commands that are
/// allowed even when the quota is used up.
#[must_use]
pub fn cost(command: &Command) -> u64 {
    match command {
        Command::Put(put) => put_cost(put),
        Command::Txn(txn) => txn_cost(txn),
        Command::LeaseGrant { .. } => 64,
        Command::DeleteRange(_)
        | Command::Compact { .. }
        | Command::LeaseRevoke { .. }
        | Command::Alarm { .. }
        | Command::MemberAttributes(_)
        | Command::LeaseCheckpoint { .. }
        | Command::LeaseExpire { .. }
        | Command::ClusterVersion(_)
        | Command::Downgrade(_)
        | Command::Auth(_)
        | Command::Membership(_) => 0,
    }
}

fn put_cost(put: &PutRequest) -> u64 {
    256 + put.key.len() as u64 + put.value.len() as u64
}

fn txn_cost(txn: &TxnRequest) -> u64 {
    let branch = |operations: &[RequestOp]| {
        let cost = |operation: &RequestOp| match operation {
            RequestOp::Put(put) => put_cost(put),
            RequestOp::Txn(txn) => txn_cost(txn),
            RequestOp::Range(_) | RequestOp::DeleteRange(_) => 0,
        };
        operations.iter().map(cost).sum::<u64>()
    };
    branch(&txn.success).max(branch(&txn.failure))
}

/// A nested transaction gets the part of the budget that the outer one and earlier nested ones leave. So whichever
/// branches are taken, no more operations than the budget are carried out. Returns the rest of the budget.
fn check_operations(request: &TxnRequest, operations_max: usize, depth: usize) -> Result<usize, OperationError> {
    let depth = depth.checked_sub(1).ok_or(OperationError::TooManyOps)?;
    let largest = request.compare.len().max(request.success.len()).max(request.failure.len());
    let left = operations_max.checked_sub(largest).ok_or(OperationError::TooManyOps)?;
    if request.compare.iter().any(|compare| compare.range.key.is_empty()) {
        return Err(OperationError::EmptyKey);
    }
    let check_branch = |branch: &[RequestOp]| {
        branch.iter().try_fold(left, |left, operation| {
            match operation {
                RequestOp::Range(range) => check_range(range)?,
                RequestOp::Put(put) => check_put(put)?,
                RequestOp::DeleteRange(delete) => check_delete_range(delete)?,
                RequestOp::Txn(txn) => return check_operations(txn, left, depth),
            }
            Ok(left)
        })
    };
    Ok(check_branch(&request.success)?.min(check_branch(&request.failure)?))
}

/// The keys that a branch may write.
#[derive(Default)]
struct Written<'a> {
    /// Each key that is put, and whether the put needs the key's value or lease.
    puts: BTreeMap<&'a [u8], bool>,
    deletes: Vec<Span<'a>>,
}

impl<'a> Written<'a> {
    /// Collects the writes of a branch. Refuses a put of a key that something else in the branch writes. Only one of
    /// the two branches of a nested transaction is carried out, so both may write the same key.
    fn of(operations: &'a [RequestOp]) -> Result<Written<'a>, OperationError> {
        let mut all = Written::default();
        for operation in operations {
            if let RequestOp::DeleteRange(delete) = operation {
                all.deletes.push(span(&delete.range));
            }
        }
        for operation in operations {
            if let RequestOp::Txn(txn) = operation {
                let success = Written::of(&txn.success)?;
                let failure = Written::of(&txn.failure)?;
                let puts = || success.puts.iter().chain(&failure.puts);
                for (key, keeps) in puts() {
                    all.refuse_if_written(key, *keeps)?;
                }
                for (key, keeps) in puts() {
                    *all.puts.entry(key).or_default() |= keeps;
                }
                all.deletes.extend(success.deletes.into_iter().chain(failure.deletes));
            }
        }
        for operation in operations {
            if let RequestOp::Put(put) = operation {
                let keeps = put.ignore_value || put.ignore_lease;
                all.refuse_if_written(&put.key, keeps)?;
                all.puts.insert(&put.key, keeps);
            }
        }
        Ok(all)
    }

    fn refuse_if_written(&self, key: &[u8], keeps: bool) -> Result<(), OperationError> {
        // etcd's check takes a range without an upper end for an empty one, and programs use that to replace all keys.
        // A put that keeps a part of its key is refused all the same, because the key may be gone by then.
        let conflicts = |span: &Span<'_>| span.contains(key) && (keeps || !matches!(span, Span::Many(_, None)));
        if self.puts.contains_key(key) || self.deletes.iter().any(conflicts) {
            return Err(OperationError::DuplicateKey);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
