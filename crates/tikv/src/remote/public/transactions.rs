//! Calls for transactional keys.

use bytes::Bytes;
use kontiki_shards::Error;
use kontiki_tikv_api::kvrpcpb::{self as pb, Action, Op};
use kontiki_txn::{
    CheckStatus, Isolation, KeyError, Mutation, MutationKind, Pair, Prewrite, Read, Reply, Secondaries, Status,
    Timestamp, Write,
};

use super::errors::{key_error, lock_info, unsupported};
use super::regions::Replica;
use crate::method::Method;

/// The reply to a request that has no result.
fn done_unless(errors: impl IntoIterator<Item = pb::KeyError>) -> Result<Reply, Error> {
    let errors: Vec<KeyError> = errors.into_iter().map(key_error).collect::<Result<_, _>>()?;
    Ok(if errors.is_empty() { Reply::Done } else { Reply::Refused(errors) })
}

impl Replica<'_> {
    pub async fn read(&self, read: Read) -> Result<Reply, Error> {
        let Read::Scan { start, end, limit, reverse: false, keys_only: key_only, view } = read else {
            return Err(unsupported());
        };
        if view.isolation != Isolation::Snapshot || !view.committed.is_empty() {
            return Err(unsupported());
        }
        let resolved_locks = view.resolved.iter().map(|start| start.0).collect();
        let request = pb::ScanRequest {
            context: self.context().map(|context| pb::Context { resolved_locks, ..context }),
            start_key: start,
            end_key: self.scan_end(end, true),
            limit,
            version: view.at.0,
            key_only,
            ..Default::default()
        };
        scanned(self.call(Method::KvScan, &request, |it: &mut pb::ScanResponse| it.region_error.take()).await?)
    }

    pub async fn write(&self, write: Write) -> Result<Reply, Error> {
        let context = self.context();
        match write {
            Write::Prewrite(prewrite) => self.prewrite(prewrite).await,
            Write::Commit { keys, start, commit } => self.commit(keys, start, commit).await,
            Write::CheckStatus(check) => self.check_status(check).await,
            Write::CheckSecondaries { keys, start } => {
                let asked = keys.len();
                let request = pb::CheckSecondaryLocksRequest { context, keys, start_version: start.0 };
                let region_error = |it: &mut pb::CheckSecondaryLocksResponse| it.region_error.take();
                secondaries(self.call(Method::KvCheckSecondaryLocks, &request, region_error).await?, asked)
            }
            Write::Rollback { keys, start } => {
                let request = pb::BatchRollbackRequest { context, keys, start_version: start.0 };
                let region_error = |it: &mut pb::BatchRollbackResponse| it.region_error.take();
                done_unless(self.call(Method::KvBatchRollback, &request, region_error).await?.error)
            }
            // Without keys, the next two calls would affect all locks of the transaction in the region.
            Write::Release { keys, start, for_update } if !keys.is_empty() => {
                let request = pb::PessimisticRollbackRequest {
                    context,
                    keys,
                    start_version: start.0,
                    for_update_ts: for_update.0,
                };
                let region_error = |it: &mut pb::PessimisticRollbackResponse| it.region_error.take();
                done_unless(self.call(Method::KVPessimisticRollback, &request, region_error).await?.errors)
            }
            Write::Resolve { keys, fates } if !keys.is_empty() => {
                let [(start, commit)] = fates[..] else { return Err(unsupported()) };
                let request = pb::ResolveLockRequest {
                    context,
                    keys,
                    start_version: start.0,
                    commit_version: commit.unwrap_or_default().0,
                    ..Default::default()
                };
                let region_error = |it: &mut pb::ResolveLockResponse| it.region_error.take();
                done_unless(self.call(Method::KvResolveLock, &request, region_error).await?.error)
            }
            Write::Heartbeat { primary, start, ttl } => {
                let request = pb::TxnHeartBeatRequest {
                    context,
                    primary_lock: primary,
                    start_version: start.0,
                    advise_lock_ttl: ttl,
                };
                let region_error = |it: &mut pb::TxnHeartBeatResponse| it.region_error.take();
                let response = self.call(Method::KvTxnHeartBeat, &request, region_error).await?;
                if response.error.is_some() { done_unless(response.error) } else { Ok(Reply::Ttl(response.lock_ttl)) }
            }
            _ => Err(unsupported()),
        }
    }

    async fn prewrite(&self, prewrite: Prewrite) -> Result<Reply, Error> {
        if prewrite.for_update.is_some() || prewrite.secondaries.is_some() || prewrite.one_phase {
            return Err(unsupported());
        }
        let request = pb::PrewriteRequest {
            context: self.context().map(|context| pb::Context { is_retry_request: prewrite.is_retry, ..context }),
            mutations: prewrite.mutations.into_iter().map(mutation).collect::<Result<_, _>>()?,
            primary_lock: prewrite.primary,
            start_version: prewrite.start.0,
            lock_ttl: prewrite.ttl,
            txn_size: prewrite.size,
            min_commit_ts: prewrite.min_commit.0,
            ..Default::default()
        };
        let region_error = |it: &mut pb::PrewriteResponse| it.region_error.take();
        match done_unless(self.call(Method::KvPrewrite, &request, region_error).await?.errors)? {
            Reply::Done => Ok(Reply::Prewritten { min_commit: None, committed: None }),
            refused => Ok(refused),
        }
    }

    async fn commit(&self, keys: Vec<Bytes>, start: Timestamp, commit: Timestamp) -> Result<Reply, Error> {
        let key = keys.first().cloned().unwrap_or_default();
        let request =
            pb::CommitRequest { context: self.context(), keys, start_version: start.0, commit_version: commit.0 };
        let region_error = |it: &mut pb::CommitResponse| it.region_error.take();
        match self.call(Method::KvCommit, &request, region_error).await?.error {
            // The only retryable error of a commit is that another client has rolled the transaction back.
            Some(error) if !error.retryable.is_empty() => {
                Ok(Reply::Refused(vec![KeyError::LockNotFound { key, start }]))
            }
            error => done_unless(error),
        }
    }

    async fn check_status(&self, check: CheckStatus) -> Result<Reply, Error> {
        let request = pb::CheckTxnStatusRequest {
            context: self.context(),
            primary_key: check.primary,
            lock_ts: check.start.0,
            caller_start_ts: check.reader.0,
            current_ts: check.now.0,
            rollback_if_not_exist: check.rollback_if_missing,
            force_sync_commit: check.force_two_phases,
            resolving_pessimistic_lock: check.met_pessimistic,
            verify_is_primary: check.verify_primary,
        };
        let region_error = |it: &mut pb::CheckTxnStatusResponse| it.region_error.take();
        status(self.call(Method::KvCheckTxnStatus, &request, region_error).await?)
    }
}

fn mutation(mutation: Mutation) -> Result<pb::Mutation, Error> {
    let op = match mutation.kind {
        MutationKind::Put => Op::Put,
        MutationKind::Delete => Op::Del,
        MutationKind::Lock | MutationKind::Insert | MutationKind::CheckAbsent => return Err(unsupported()),
    };
    Ok(pb::Mutation { op: op.into(), key: mutation.key, value: mutation.value, ..Default::default() })
}

fn scanned(response: pb::ScanResponse) -> Result<Reply, Error> {
    // If the whole scan has failed, its pairs mean nothing. The error can be a lock, which the client then resolves.
    let pairs = match response.error {
        Some(error) => vec![pb::KvPair { error: Some(Box::new(error)), ..Default::default() }],
        None => response.pairs,
    };
    let pair = |pair: pb::KvPair| -> Result<Pair, Error> {
        let found = match pair.error {
            Some(error) => Err(Box::new(key_error(*error)?)),
            None => Ok((pair.value, Timestamp(pair.commit_ts))),
        };
        Ok(Pair { key: pair.key, found })
    };
    pairs.into_iter().map(pair).collect::<Result<_, _>>().map(Reply::Pairs)
}

/// Whatever is not reported as alive or committed gets rolled back, so nothing else may be taken for a rollback.
fn status(response: pb::CheckTxnStatusResponse) -> Result<Reply, Error> {
    if response.error.is_some() {
        return done_unless(response.error);
    }
    let action = Action::try_from(response.action)
        .map_err(|_| Error::Invalid(format!("a transaction has the unknown status {}", response.action)))?;
    let status = match (response.lock_info, action) {
        (Some(lock), _) => Status::Locked { lock: lock_info(lock)?, pushed: action == Action::MinCommitTsPushed },
        (None, _) if response.commit_version != 0 => Status::Committed(Timestamp(response.commit_version)),
        (None, _) if response.lock_ttl != 0 => {
            return Err(Error::Invalid(
                "this version of TiKV is too old: it does not return the details of primary locks".to_owned(),
            ));
        }
        (None, Action::NoAction | Action::MinCommitTsPushed) => Status::RolledBack,
        (None, Action::TtlExpireRollback) => Status::Expired,
        (None, Action::TtlExpirePessimisticRollback) => Status::ExpiredPessimistic,
        (None, Action::LockNotExistRollback) => Status::Missing,
        (None, Action::LockNotExistDoNothing) => Status::MissingPessimistic,
    };
    Ok(Reply::Status(status))
}

/// If any of the `asked` keys has no lock, the transaction is decided.
fn secondaries(response: pb::CheckSecondaryLocksResponse, asked: usize) -> Result<Reply, Error> {
    if response.error.is_some() {
        return done_unless(response.error);
    }
    Ok(Reply::Secondaries(if response.commit_ts != 0 {
        Secondaries::Committed(Timestamp(response.commit_ts))
    } else if response.locks.len() < asked {
        Secondaries::RolledBack
    } else {
        Secondaries::Locked(response.locks.into_iter().map(lock_info).collect::<Result<_, _>>()?)
    }))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn lock() -> pb::LockInfo {
        pb::LockInfo { key: "k".into(), lock_version: 5, ..Default::default() }
    }

    #[test]
    fn a_lock_that_fails_the_whole_scan_reaches_the_client_as_a_locked_key() {
        let error = Some(pb::KeyError { locked: Some(lock()), ..Default::default() });
        let pairs = vec![pb::KvPair { key: "a".into(), ..Default::default() }];
        let Reply::Pairs(pairs) = scanned(pb::ScanResponse { error, pairs, region_error: None }).unwrap() else {
            panic!("a scan returns pairs");
        };
        let locked = KeyError::Locked(lock_info(lock()).unwrap());
        assert_eq!(pairs, [Pair { key: Bytes::new(), found: Err(Box::new(locked)) }]);
    }

    #[test]
    fn an_unclear_status_is_not_taken_for_a_rollback() {
        assert_eq!(status(pb::CheckTxnStatusResponse::default()), Ok(Reply::Status(Status::RolledBack)));
        assert!(status(pb::CheckTxnStatusResponse { lock_ttl: 3_000, ..Default::default() }).is_err());
        assert!(status(pb::CheckTxnStatusResponse { action: 99, ..Default::default() }).is_err());
    }

    #[test]
    fn an_asynchronous_commit_needs_a_lock_on_every_key() {
        let response = pb::CheckSecondaryLocksResponse { locks: vec![lock()], ..Default::default() };
        assert_eq!(secondaries(response.clone(), 2), Ok(Reply::Secondaries(Secondaries::RolledBack)));
        assert!(matches!(secondaries(response, 1), Ok(Reply::Secondaries(Secondaries::Locked(_)))));
    }
}
