//! The two phases of a commit, and rollbacks.

use std::mem::take;

use kontiki_shards::{Error, Operation, Response};
use kontiki_tikv_api::kvrpcpb::prewrite_request::PessimisticAction;
use kontiki_tikv_api::kvrpcpb::{self as pb, Assertion, AssertionLevel, Context, Op};
use kontiki_txn::{Guard, KeyError, Mutation, MutationKind, Prewrite, Reply, Timestamp, Write};

use crate::convert;
use crate::services::keys::keyspace::check_prefix;
use crate::services::keys::range_call::{RangeCall, first, known, optional, refusals, reply};

fn mutation(mutation: pb::Mutation) -> Result<Mutation, Error> {
    let kind = match Op::try_from(mutation.op) {
        Ok(Op::Put) => MutationKind::Put,
        Ok(Op::Del) => MutationKind::Delete,
        Ok(Op::Lock) => MutationKind::Lock,
        Ok(Op::Insert) => MutationKind::Insert,
        Ok(Op::CheckNotExists) => MutationKind::CheckAbsent,
        Ok(Op::Rollback | Op::PessimisticLock) | Err(_) => {
            return Err(Error::Invalid(format!(
                "a prewrite cannot have operation {}: use Put, Del, Lock, Insert or CheckNotExists",
                mutation.op
            )));
        }
    };
    let exists = match known(mutation.assertion, "assertion")? {
        Assertion::None => None,
        Assertion::Exist => Some(true),
        Assertion::NotExist => Some(false),
    };
    Ok(Mutation { kind, key: mutation.key, value: mutation.value, exists, guard: Guard::None, locked_at: None })
}

/// Notes in the mutations of a pessimistic transaction how their keys are protected.
fn guard(mutations: &mut [Mutation], request: &pb::PrewriteRequest) -> Result<(), Error> {
    let (count, actions) = (mutations.len(), request.pessimistic_actions.len());
    // The Rust client sends the actions of the whole transaction to each region. They are all the same.
    if actions < count {
        return Err(Error::Invalid(format!(
            "the prewrite must have a pessimistic action for each mutation (mutations: {count}, pessimistic actions: \
             {actions})"
        )));
    }
    for (mutation, action) in mutations.iter_mut().zip(&request.pessimistic_actions) {
        mutation.guard = match PessimisticAction::try_from(*action) {
            Ok(PessimisticAction::SkipPessimisticCheck) => Guard::None,
            Ok(PessimisticAction::DoPessimisticCheck) => Guard::Lock,
            Ok(PessimisticAction::DoConstraintCheck) => Guard::Check,
            Err(_) => return Err(Error::Invalid(format!("unknown pessimistic action {action}"))),
        };
    }
    for constraint in &request.for_update_ts_constraints {
        let index = constraint.index as usize;
        let missing = || {
            Error::Invalid(format!(
                "a for_update_ts constraint refers to mutation index {index}, which is out of range (mutations: \
                 {count})"
            ))
        };
        mutations.get_mut(index).ok_or_else(missing)?.locked_at = Some(Timestamp(constraint.expected_for_update_ts));
    }
    Ok(())
}

impl RangeCall for pb::PrewriteRequest {
    type Response = pb::PrewriteResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        if !self.txn_file_chunks.is_empty() {
            return Err(Error::Invalid(
                "file-based transactions are not supported: send the mutations in the request".into(),
            ));
        }
        check_prefix(context, b'x', self.mutations.iter().map(|mutation| &mutation.key))?;
        let mut mutations = take(&mut self.mutations).into_iter().map(mutation).collect::<Result<Vec<_>, _>>()?;
        if self.for_update_ts != 0 {
            guard(&mut mutations, self)?;
        }
        Ok(Operation::Write(Write::Prewrite(Prewrite {
            mutations,
            primary: take(&mut self.primary_lock),
            start: Timestamp(self.start_version),
            ttl: self.lock_ttl,
            size: self.txn_size,
            for_update: optional(self.for_update_ts),
            min_commit: Timestamp(self.min_commit_ts),
            max_commit: optional(self.max_commit_ts),
            secondaries: self.use_async_commit.then(|| take(&mut self.secondaries)),
            one_phase: self.try_one_pc,
            skip_conflict_check: self.skip_constraint_check,
            asserts: known::<AssertionLevel>(self.assertion_level, "assertion level")? != AssertionLevel::Off,
            is_retry: context.is_retry_request,
        })))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let mut out = pb::PrewriteResponse::default();
        match reply(response)? {
            Ok(Reply::Prewritten { min_commit, committed }) => {
                out.min_commit_ts = min_commit.unwrap_or_default().0;
                out.one_pc_commit_ts = committed.unwrap_or_default().0;
            }
            Ok(_) => return None,
            Err(errors) => out.errors = errors.into_iter().map(convert::key_error).collect(),
        }
        Some(out)
    }
}

impl RangeCall for pb::CommitRequest {
    type Response = pb::CommitResponse;

    fn operation(&mut self, _: &Context) -> Result<Operation, Error> {
        let (start, commit) = (Timestamp(self.start_version), Timestamp(self.commit_version));
        Ok(Operation::Write(Write::Commit { keys: take(&mut self.keys), start, commit }))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let error = refusals(response)?.into_iter().next();
        let commit_version = if error.is_none() { self.commit_version } else { 0 };
        Some(pb::CommitResponse { error, commit_version, region_error: None })
    }
}

impl RangeCall for pb::BatchRollbackRequest {
    type Response = pb::BatchRollbackResponse;

    fn operation(&mut self, _: &Context) -> Result<Operation, Error> {
        Ok(Operation::Write(Write::Rollback { keys: take(&mut self.keys), start: Timestamp(self.start_version) }))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        Some(pb::BatchRollbackResponse { error: refusals(response)?.into_iter().next(), region_error: None })
    }
}

impl RangeCall for pb::CleanupRequest {
    type Response = pb::CleanupResponse;

    fn operation(&mut self, _: &Context) -> Result<Operation, Error> {
        let (start, now) = (Timestamp(self.start_version), Timestamp(self.current_ts));
        Ok(Operation::Write(Write::Cleanup { key: take(&mut self.key), start, now }))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let mut out = pb::CleanupResponse::default();
        match reply(response)? {
            Ok(Reply::Done) => {}
            Ok(_) => return None,
            Err(errors) => match errors[..] {
                [KeyError::Committed { commit, .. }, ..] => out.commit_version = commit.0,
                _ => out.error = first(errors),
            },
        }
        Some(out)
    }
}
