//! What transactions read.

use std::mem::take;

use bytes::Bytes;
use kontiki_shards::{Error, Operation, Response, Span};
use kontiki_tikv_api::kvrpcpb::{self as pb, Context, IsolationLevel, KvPair};
use kontiki_txn::{Isolation, Pair, Read, Reply, Timestamp, View};

use crate::convert;
use crate::services::keys::keyspace::{check_prefix, confine};
use crate::services::keys::range_call::{RangeCall, first, refused_read, reply, span};

fn view(context: &Context, version: u64) -> View {
    let timestamps = |numbers: &[u64]| numbers.iter().copied().map(Timestamp).collect();
    let isolation = match context.isolation_level() {
        IsolationLevel::Si => Isolation::Snapshot,
        IsolationLevel::Rc => Isolation::ReadCommitted,
        IsolationLevel::RcCheckTs => Isolation::CheckNewer,
    };
    let (resolved, committed) = (timestamps(&context.resolved_locks), timestamps(&context.committed_locks));
    View { at: Timestamp(version), isolation, resolved, committed }
}

fn get(context: &Context, keys: Vec<Bytes>, version: u64, need_commit_ts: bool) -> Result<Operation, Error> {
    check_prefix(context, b'x', &keys)?;
    let mut view = view(context, version);
    if need_commit_ts {
        // A lock does not know when its transaction has committed, so the client has to resolve it.
        view.committed.clear();
    }
    Ok(Operation::Read(Read::Get { keys, view }))
}

fn pair(Pair { key, found }: Pair, need_commit_ts: bool) -> KvPair {
    match found {
        Ok((value, commit)) => KvPair { key, value, commit_ts: if need_commit_ts { commit.0 } else { 0 }, error: None },
        Err(error) => KvPair { key, error: Some(Box::new(convert::key_error(*error))), ..Default::default() },
    }
}

/// The pairs, and the error of the whole read.
fn pairs(response: Response, need_commit_ts: bool) -> Option<(Vec<KvPair>, Option<pb::KeyError>)> {
    match reply(response)? {
        Ok(Reply::Pairs(pairs)) => Some((pairs.into_iter().map(|found| pair(found, need_commit_ts)).collect(), None)),
        Ok(_) => None,
        Err(errors) => Some(refused_read(first(errors))),
    }
}

impl RangeCall for pb::GetRequest {
    type Response = pb::GetResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        get(context, vec![take(&mut self.key)], self.version, self.need_commit_ts)
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let found = pairs(response, self.need_commit_ts)?.0.pop();
        let not_found = found.is_none();
        let KvPair { error, value, commit_ts, .. } = found.unwrap_or_default();
        Some(pb::GetResponse { error: error.map(|error| *error), value, not_found, commit_ts, region_error: None })
    }
}

impl RangeCall for pb::BatchGetRequest {
    type Response = pb::BatchGetResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        get(context, take(&mut self.keys), self.version, self.need_commit_ts)
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let (pairs, error) = pairs(response, self.need_commit_ts)?;
        Some(pb::BatchGetResponse { pairs, error, region_error: None })
    }
}

impl RangeCall for pb::ScanRequest {
    type Response = pb::ScanResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        let Self { reverse, key_only: keys_only, .. } = *self;
        let mut span = span(&self.start_key, &self.end_key, reverse);
        confine(context, b'x', &mut span)?;
        let Span { start, end } = span;
        let (limit, view) = (self.limit.saturating_mul(self.sample_step.max(1)), view(context, self.version));
        Ok(Operation::Read(Read::Scan { start, end, limit, reverse, keys_only, view }))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let (mut pairs, error) = pairs(response, false)?;
        if self.sample_step > 1 {
            pairs = pairs.into_iter().step_by(self.sample_step as usize).collect();
        }
        Some(pb::ScanResponse { pairs, error, region_error: None })
    }
}

impl RangeCall for pb::ScanLockRequest {
    type Response = pb::ScanLockResponse;

    fn operation(&mut self, _: &Context) -> Result<Operation, Error> {
        let (start, end) = (take(&mut self.start_key), take(&mut self.end_key));
        let limit = if self.limit == 0 { u32::MAX } else { self.limit };
        Ok(Operation::Read(Read::Locks { start, end, until: Timestamp(self.max_version), limit }))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let mut out = pb::ScanLockResponse::default();
        match reply(response)? {
            Ok(Reply::Locks(locks)) => out.locks = locks.into_iter().map(convert::lock_info).collect(),
            Ok(_) => return None,
            Err(errors) => out.error = first(errors),
        }
        Some(out)
    }
}

impl RangeCall for pb::MvccGetByKeyRequest {
    type Response = pb::MvccGetByKeyResponse;

    fn operation(&mut self, _: &Context) -> Result<Operation, Error> {
        Ok(Operation::Read(Read::History(take(&mut self.key))))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let (lock, versions) = match reply(response)? {
            Ok(Reply::History(lock, versions)) => (lock, versions),
            Ok(_) => return None,
            Err(errors) => return Some(Self::Response { error: errors.first()?.to_string(), ..Default::default() }),
        };
        let lock = lock.map(convert::lock_info).map(|lock| pb::MvccLock {
            r#type: lock.lock_type,
            start_ts: lock.lock_version,
            primary: lock.primary_lock,
            ttl: lock.lock_ttl,
            for_update_ts: lock.lock_for_update_ts,
            txn_size: lock.txn_size,
            use_async_commit: lock.use_async_commit,
            secondaries: lock.secondaries,
        });
        let writes = versions.into_iter().map(|version| pb::MvccWrite {
            r#type: convert::operation(version.kind),
            start_ts: version.start.0,
            commit_ts: version.commit.0,
            short_value: version.value,
        });
        Some(Self::Response { info: Some(pb::MvccInfo { lock, writes: writes.collect() }), ..Default::default() })
    }
}
