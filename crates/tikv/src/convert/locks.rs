//! Locks, and the errors of transactions.

use kontiki_tikv_api::deadlock::WaitForEntry;
use kontiki_tikv_api::kvrpcpb::{self as pb, Op, write_conflict::Reason};
use kontiki_txn::{ConflictReason, KeyError, Kind, LockInfo, Wait};

use crate::convert::fingerprint::fingerprint;

pub(crate) fn operation(kind: Kind) -> i32 {
    i32::from(match kind {
        Kind::Put => Op::Put,
        Kind::Delete => Op::Del,
        Kind::Lock => Op::Lock,
        Kind::Pessimistic => Op::PessimisticLock,
        Kind::Rollback => Op::Rollback,
    })
}

pub(crate) fn lock_info(lock: LockInfo) -> pb::LockInfo {
    pb::LockInfo {
        primary_lock: lock.primary,
        lock_version: lock.start.0,
        key: lock.key,
        lock_ttl: lock.ttl,
        txn_size: lock.size,
        lock_type: operation(lock.kind),
        lock_for_update_ts: lock.for_update.unwrap_or_default().0,
        use_async_commit: lock.secondaries.is_some(),
        min_commit_ts: lock.min_commit.0,
        secondaries: lock.secondaries.unwrap_or_default(),
    }
}

pub(crate) fn wait_entry(wait: Wait, wait_time: u64) -> WaitForEntry {
    let key_hash = fingerprint(&wait.key);
    WaitForEntry { txn: wait.waiter.0, wait_for_txn: wait.holder.0, key_hash, key: wait.key, wait_time }
}

/// An error after which the client gives up the transaction.
pub(crate) fn abort(text: String) -> pb::KeyError {
    pb::KeyError { abort: text, ..Default::default() }
}

pub(crate) fn key_error(error: KeyError) -> pb::KeyError {
    let mut out = pb::KeyError::default();
    match error {
        KeyError::Locked(lock) => out.locked = Some(lock_info(lock)),
        KeyError::Conflict { ref key, ref primary, start, other_start, other_commit, reason } => {
            // Old clients only know the text.
            out.retryable = format!("WriteConflict: {error}");
            out.conflict = Some(pb::WriteConflict {
                start_ts: start.0,
                conflict_ts: other_start.0,
                key: key.clone(),
                primary: primary.clone(),
                conflict_commit_ts: other_commit.0,
                reason: conflict_reason(reason).into(),
            });
        }
        KeyError::Exists { key } => out.already_exist = Some(pb::AlreadyExist { key }),
        KeyError::Deadlock { wait, chain } => out.deadlock = Some(deadlock(wait, chain)),
        KeyError::CommitTooEarly { key, start, commit, min_commit } => {
            let (start_ts, attempted_commit_ts, min_commit_ts) = (start.0, commit.0, min_commit.0);
            out.commit_ts_expired = Some(pb::CommitTsExpired { start_ts, attempted_commit_ts, key, min_commit_ts });
        }
        KeyError::NotFound { primary, start } => {
            out.txn_not_found = Some(pb::TxnNotFound { start_ts: start.0, primary_key: primary });
        }
        KeyError::Assertion { key, start, exists, other_start, other_commit } => {
            out.assertion_failed = Some(pb::AssertionFailed {
                start_ts: start.0,
                key,
                assertion: if exists { pb::Assertion::Exist } else { pb::Assertion::NotExist }.into(),
                existing_start_ts: other_start.0,
                existing_commit_ts: other_commit.0,
            });
        }
        KeyError::NotPrimary(lock) => {
            out.primary_mismatch = Some(pb::PrimaryMismatch { lock_info: Some(lock_info(lock)) });
        }
        // Clients search these texts for the names that TiKV gives to the errors.
        KeyError::LockNotFound { .. } => out.retryable = format!("TxnLockNotFound: {error}"),
        KeyError::PessimisticLockLost { .. } => out.abort = format!("PessimisticLockNotFound: {error}"),
        KeyError::Committed { .. } => out.abort = format!("Committed: {error}"),
        KeyError::TooOld { .. } | KeyError::Invalid(_) => out.abort = error.to_string(),
    }
    out
}

fn conflict_reason(reason: ConflictReason) -> Reason {
    match reason {
        ConflictReason::Optimistic => Reason::Optimistic,
        ConflictReason::PessimisticRetry => Reason::PessimisticRetry,
        ConflictReason::SelfRolledBack => Reason::SelfRolledBack,
        ConflictReason::NewerVersion => Reason::RcCheckTs,
        ConflictReason::LazyCheck => Reason::LazyUniquenessCheck,
    }
}

/// The last wait of the chain is for a key of the transaction that has asked. If that key is one of those that it is just
/// trying to lock, the Go client releases them and tries again, without ending the transaction. It compares the hashes.
fn deadlock(wait: Wait, chain: Vec<Wait>) -> pb::Deadlock {
    let deadlock_key = chain.last().unwrap_or(&wait).key.clone();
    pb::Deadlock {
        lock_ts: wait.holder.0,
        lock_key: wait.key.clone(),
        deadlock_key_hash: fingerprint(&deadlock_key),
        deadlock_key,
        wait_chain: chain.into_iter().chain([wait]).map(|wait| wait_entry(wait, 0)).collect(),
    }
}
