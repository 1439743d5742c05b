//! Pessimistic locks, and what a transaction does about the locks of others.

use std::mem::take;

use kontiki_shards::{Error, Operation, Response};
use kontiki_tikv_api::kvrpcpb::{
    self as pb, Action, Assertion, Context, Op, PessimisticLockKeyResult as KeyResult,
    PessimisticLockKeyResultType as ResultType, PessimisticLockWakeUpMode as WakeUpMode,
};
use kontiki_txn::{Acquire, Acquired, CheckStatus, Reply, Secondaries, Status, Timestamp, Write};

use crate::convert;
use crate::services::keys::keyspace::check_prefix;
use crate::services::keys::range_call::{RangeCall, first, known, optional, refusals, reply};

/// The longest wait for a lock, as in TiKV. The client then looks whether the lock has expired, and asks again.
const WAIT_MS_MAX: u64 = 1000;

fn is_forced(request: &pb::PessimisticLockRequest) -> bool {
    request.wake_up_mode() == WakeUpMode::WakeUpModeForceLock
}

fn key_result(Acquired { exists, value, conflict }: Acquired) -> KeyResult {
    let kind = if conflict.is_some() { ResultType::LockResultLockedWithConflict } else { ResultType::LockResultNormal };
    KeyResult { r#type: kind.into(), value, existence: exists, locked_with_conflict_ts: conflict.unwrap_or_default().0 }
}

impl RangeCall for pb::PessimisticLockRequest {
    type Response = pb::PessimisticLockResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        if let Some(other) = self.mutations.iter().find(|mutation| mutation.op != i32::from(Op::PessimisticLock)) {
            let text = format!(
                "a pessimistic lock request cannot have operation {}: use PessimisticLock (shared locks are not \
                 supported)",
                other.op
            );
            return Err(Error::Invalid(text));
        }
        known::<WakeUpMode>(self.wake_up_mode, "wake-up mode")?;
        if is_forced(self) && self.mutations.len() != 1 {
            return Err(Error::Invalid("WakeUpModeForceLock locks exactly one key at a time".into()));
        }
        check_prefix(context, b'x', self.mutations.iter().map(|mutation| &mutation.key))?;
        let keys = take(&mut self.mutations).into_iter().map(|mutation| {
            let must_be_absent = known::<Assertion>(mutation.assertion, "assertion")? == Assertion::NotExist;
            Ok((mutation.key, must_be_absent))
        });
        let write = Write::Acquire(Acquire {
            keys: keys.collect::<Result<_, Error>>()?,
            primary: take(&mut self.primary_lock),
            start: Timestamp(self.start_version),
            ttl: self.lock_ttl,
            for_update: Timestamp(self.for_update_ts),
            min_commit: Timestamp(self.min_commit_ts),
            values: self.return_values,
            existence: self.check_existence,
            only_if_exists: self.lock_only_if_exists,
            force: is_forced(self),
        });
        Ok(match u64::try_from(self.wait_timeout) {
            Ok(0) => Operation::WriteWhenFree(write, WAIT_MS_MAX),
            Ok(millis) => Operation::WriteWhenFree(write, millis.min(WAIT_MS_MAX)),
            Err(_) => Operation::Write(write),
        })
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let mut out = pb::PessimisticLockResponse::default();
        match reply(response)? {
            Ok(Reply::Acquired(keys)) if is_forced(self) => out.results = keys.into_iter().map(key_result).collect(),
            Ok(Reply::Acquired(keys)) => {
                if self.return_values || self.check_existence {
                    out.not_founds = keys.iter().map(|key| !key.exists).collect();
                }
                if self.return_values {
                    out.values = keys.into_iter().map(|key| key.value).collect();
                }
            }
            Ok(_) => return None,
            Err(errors) => {
                out.errors = errors.into_iter().map(convert::key_error).collect();
                if is_forced(self) {
                    out.results = vec![KeyResult { r#type: ResultType::LockResultFailed.into(), ..Default::default() }];
                }
            }
        }
        Some(out)
    }
}

impl RangeCall for pb::PessimisticRollbackRequest {
    type Response = pb::PessimisticRollbackResponse;

    fn operation(&mut self, _: &Context) -> Result<Operation, Error> {
        let (start, for_update) = (Timestamp(self.start_version), Timestamp(self.for_update_ts));
        if self.keys.is_empty() {
            return Ok(Operation::ReleaseAll { start, for_update });
        }
        Ok(Operation::Write(Write::Release { keys: take(&mut self.keys), start, for_update }))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        Some(pb::PessimisticRollbackResponse { errors: refusals(response)?, region_error: None })
    }
}

impl RangeCall for pb::TxnHeartBeatRequest {
    type Response = pb::TxnHeartBeatResponse;

    fn operation(&mut self, _: &Context) -> Result<Operation, Error> {
        let (primary, start) = (take(&mut self.primary_lock), Timestamp(self.start_version));
        Ok(Operation::Write(Write::Heartbeat { primary, start, ttl: self.advise_lock_ttl }))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let mut out = pb::TxnHeartBeatResponse::default();
        match reply(response)? {
            Ok(Reply::Ttl(ttl)) => out.lock_ttl = ttl,
            Ok(_) => return None,
            Err(errors) => out.error = first(errors),
        }
        Some(out)
    }
}

impl RangeCall for pb::CheckTxnStatusRequest {
    type Response = pb::CheckTxnStatusResponse;

    fn operation(&mut self, _: &Context) -> Result<Operation, Error> {
        Ok(Operation::Write(Write::CheckStatus(CheckStatus {
            primary: take(&mut self.primary_key),
            start: Timestamp(self.lock_ts),
            reader: Timestamp(self.caller_start_ts),
            now: Timestamp(self.current_ts),
            rollback_if_missing: self.rollback_if_not_exist,
            force_two_phases: self.force_sync_commit,
            met_pessimistic: self.resolving_pessimistic_lock,
            verify_primary: self.verify_is_primary,
        })))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let mut out = pb::CheckTxnStatusResponse::default();
        match reply(response)? {
            Ok(Reply::Status(Status::Committed(commit))) => out.commit_version = commit.0,
            Ok(Reply::Status(Status::RolledBack)) => {}
            Ok(Reply::Status(Status::Locked { lock, pushed })) => {
                // Clients would take zero for a rollback.
                out.lock_ttl = lock.ttl.max(1);
                out.lock_info = Some(convert::lock_info(lock));
                out.set_action(if pushed { Action::MinCommitTsPushed } else { Action::NoAction });
            }
            Ok(Reply::Status(Status::Expired)) => out.set_action(Action::TtlExpireRollback),
            Ok(Reply::Status(Status::ExpiredPessimistic)) => out.set_action(Action::TtlExpirePessimisticRollback),
            Ok(Reply::Status(Status::Missing)) => out.set_action(Action::LockNotExistRollback),
            Ok(Reply::Status(Status::MissingPessimistic)) => out.set_action(Action::LockNotExistDoNothing),
            Ok(_) => return None,
            Err(errors) => out.error = first(errors),
        }
        Some(out)
    }
}

impl RangeCall for pb::CheckSecondaryLocksRequest {
    type Response = pb::CheckSecondaryLocksResponse;

    fn operation(&mut self, _: &Context) -> Result<Operation, Error> {
        let start = Timestamp(self.start_version);
        Ok(Operation::Write(Write::CheckSecondaries { keys: take(&mut self.keys), start }))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let mut out = pb::CheckSecondaryLocksResponse::default();
        match reply(response)? {
            Ok(Reply::Secondaries(Secondaries::Locked(locks))) => {
                out.locks = locks.into_iter().map(convert::lock_info).collect();
            }
            Ok(Reply::Secondaries(Secondaries::Committed(commit))) => out.commit_ts = commit.0,
            Ok(Reply::Secondaries(Secondaries::RolledBack)) => {}
            Ok(_) => return None,
            // The Go client does not look at the field `error`, and would take the response for a rollback.
            Err(errors) => out.region_error = Some(convert::final_error(errors.first()?.to_string())),
        }
        Some(out)
    }
}

impl RangeCall for pb::ResolveLockRequest {
    type Response = pb::ResolveLockResponse;

    fn operation(&mut self, _: &Context) -> Result<Operation, Error> {
        let fates = match optional(self.start_version) {
            Some(start) => vec![(start, optional(self.commit_version))],
            None => self.txn_infos.iter().map(|info| (Timestamp(info.txn), optional(info.status))).collect(),
        };
        if self.keys.is_empty() {
            return Ok(Operation::ResolveAll(fates));
        }
        Ok(Operation::Write(Write::Resolve { keys: take(&mut self.keys), fates }))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        Some(pb::ResolveLockResponse { error: refusals(response)?.into_iter().next(), region_error: None })
    }
}
