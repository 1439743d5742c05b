//! Lets a caller get past locks that it may not change.
//!
//! A reader that meets a lock has to finish the transaction of a client that has died. But the requests for that say what has
//! become of the transaction, or that it has expired, and a false word would tear it apart. So the store finds that out itself.
//! At worst, a reader can make a transaction fail that has not yet written all its locks.

use bytes::Bytes;
use kontiki_shards::{Error, Operation, Placement, Request, Response, Right, Scope, Target, TxnError};
use kontiki_txn::{CheckStatus, Kind, LockInfo, Read, Reply, Timestamp, Write};

use crate::access::Session;
use crate::access::requests::scope_of;

/// The locks of a range are read in portions of so many.
const LOCKS_AT_A_TIME: u32 = 1_024;

/// The transactions that an operation would end. `None` if it is of another kind.
fn transactions(operation: &Operation) -> Option<Vec<Timestamp>> {
    match operation {
        Operation::ResolveAll(fates) | Operation::Write(Write::Resolve { fates, .. }) => {
            Some(fates.iter().map(|(start, _)| *start).collect())
        }
        Operation::ReleaseAll { start, .. }
        | Operation::Write(
            Write::Release { start, .. }
            | Write::Cleanup { start, .. }
            | Write::CheckSecondaries { start, .. }
            | Write::CheckStatus(CheckStatus { start, .. }),
        ) => Some(vec![*start]),
        _ => None,
    }
}

fn keys(operation: &Operation) -> Vec<&Bytes> {
    if let Operation::Write(write) = operation { write.keys() } else { Vec::new() }
}

impl Session<'_> {
    /// True if [`Session::resolve`] can carry out this operation for the caller.
    pub(super) fn may_resolve(&self, operation: &Operation) -> bool {
        let reads = self.may(Right::Read(Scope::All)) || self.keyspaces().next().is_some();
        reads
            && transactions(operation).is_some()
            && self.need_keys(Right::Read, Scope::TRANSACTIONAL, keys(operation)).is_ok()
    }

    pub(super) async fn resolve(&self, target: Target, operation: Operation) -> Result<Response, Error> {
        let call = |operation| self.store.call(Request::Range(target, operation));
        let (starts, named) = (transactions(&operation).unwrap_or_default(), keys(&operation));
        let mut start = named.iter().min().map(|key| (*key).clone()).unwrap_or_default();
        let end: Bytes = named.iter().max().map(|key| [key, &[0][..]].concat().into()).unwrap_or_default();
        loop {
            let until = starts.iter().copied().max().unwrap_or_default();
            let read = Read::Locks { start, end: end.clone(), until, limit: LOCKS_AT_A_TIME };
            let Response::Txn(Reply::Locks(mut locks)) = call(Operation::Read(read)).await? else { break };
            let next = locks
                .last()
                .filter(|_| locks.len() == LOCKS_AT_A_TIME as usize)
                .map(|last| [&last.key, &[0][..]].concat());
            locks.retain(|lock| {
                starts.contains(&lock.start) && self.may(Right::Read(scope_of(Scope::TRANSACTIONAL, &lock.key)))
            });
            if let refused @ Response::Txn(Reply::Refused(_)) = self.end_locks(target, &operation, locks).await? {
                return Ok(refused);
            }
            let Some(next) = next else { break };
            start = next.into();
        }
        // What has expired is gone by now, so these only have to tell what is left.
        match operation {
            Operation::Write(Write::CheckStatus(check)) => {
                let Response::Timestamp(now) = self.store.call(Request::Placement(Placement::Timestamps(1))).await?
                else {
                    return Err(Error::Unavailable("the placement service did not return a timestamp".to_owned()));
                };
                let reader = if check.reader == Timestamp::MAX { check.reader } else { check.reader.min(now) };
                let check = CheckStatus {
                    reader,
                    now: Timestamp::ZERO,
                    force_two_phases: false,
                    verify_primary: true,
                    ..check
                };
                call(Operation::Write(Write::CheckStatus(check))).await
            }
            Operation::Write(Write::Cleanup { key, start, .. }) => {
                call(Operation::Write(Write::Cleanup { key, start, now: Timestamp::ZERO.next() })).await
            }
            Operation::Write(Write::CheckSecondaries { .. }) => call(operation).await,
            _ => Ok(Response::Txn(Reply::Done)),
        }
    }

    /// An operation for a whole range does what it says with the locks that the caller may change. All others end only if their
    /// transaction is decided or has expired.
    async fn end_locks(&self, target: Target, operation: &Operation, locks: Vec<LockInfo>) -> Result<Response, Error> {
        let is_own = |lock: &LockInfo| {
            !matches!(operation, Operation::Write(_))
                && self.may(Right::Write(scope_of(Scope::TRANSACTIONAL, &lock.key)))
        };
        let (mut own, others): (Vec<_>, Vec<_>) = locks.into_iter().partition(is_own);
        self.client.resolve(&others, false).await.map_err(|error| match error {
            TxnError::Store(error @ (Error::Busy | Error::Unknown(_))) => error,
            error => Error::Unavailable(format!("cannot resolve a lock at the moment: {error}")),
        })?;
        own.retain(|lock| lock.kind == Kind::Pessimistic || matches!(operation, Operation::ResolveAll(_)));
        let keys: Vec<Bytes> = own.into_iter().map(|lock| lock.key).collect();
        let write = match operation {
            Operation::ResolveAll(fates) if !keys.is_empty() => Write::Resolve { keys, fates: fates.clone() },
            Operation::ReleaseAll { start, for_update } if !keys.is_empty() => {
                Write::Release { keys, start: *start, for_update: *for_update }
            }
            _ => return Ok(Response::Done),
        };
        self.store.call(Request::Range(target, Operation::Write(write))).await
    }
}
