//! Requests about whole spans, regions and stores.

use std::iter::once;
use std::mem::take;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use kontiki_code_size::ColdSort;
use kontiki_shards::{Error, Operation, Request, Response, Span};
use kontiki_tikv_api::kvrpcpb::{self as pb, ApiVersion, Context};
use kontiki_txn::{Timestamp, key};
use tonic::Status;

use crate::access::Session;
use crate::convert;
use crate::observe::Subject;
use crate::services::keys::keyspace::confine;
use crate::services::keys::range_call::{RangeCall, check_cluster, span};
use crate::services::outcome::{mismatch, status};
use crate::services::placement::safe_points;
use crate::shared::Server;

/// Limit for the ranges that one request clears at the same time.
const DESTROYED_AT_ONCE: usize = 64;

impl RangeCall for pb::DeleteRangeRequest {
    type Response = pb::DeleteRangeResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        let mut span = span(&self.start_key, &self.end_key, false);
        confine(context, b'x', &mut span)?;
        // A mere notice is for TiKV's column store. As an empty span, it still gets the errors of its region.
        Ok(Operation::Destroy(if self.notify_only { Span::new("\0", "\0") } else { span }))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        matches!(response, Response::Done).then(Self::Response::default)
    }
}

impl RangeCall for pb::SplitRegionRequest {
    type Response = pb::SplitRegionResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        let mut keys = take(&mut self.split_keys);
        if keys.is_empty() {
            keys.push(take(&mut self.split_key));
        }
        if keys.iter().any(Bytes::is_empty) {
            return Err(Error::Invalid("a region cannot be split at an empty key".into()));
        }
        keys.cold_sort();
        keys.dedup();
        if !self.is_raw_kv || context.api_version() == ApiVersion::V2 {
            keys = keys.iter().map(|key| key::encode(key).into()).collect();
        }
        Ok(Operation::Split(keys))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let Response::Ranges(parts) = response else { return None };
        let regions: Vec<_> = parts.iter().map(|part| convert::region(&part.descriptor)).collect();
        let (left, right) = match &regions[..] {
            [left, right] => (Some(left.clone()), Some(right.clone())),
            _ => (None, None),
        };
        Some(pb::SplitRegionResponse { left, right, regions, region_error: None })
    }
}

/// Old clients send this to every region. The first of these requests raises the safe point, and the stores then collect
/// by themselves.
pub(crate) async fn collect_garbage(server: &Session<'_>, request: pb::GcRequest) -> Result<pb::GcResponse, Status> {
    check_cluster(server, &request.context.unwrap_or_default()).map_err(status)?;
    let raised = safe_points::advance(server, None, Timestamp(request.safe_point)).await;
    let error = raised.err().map(|status| convert::abort(status.message().to_owned()));
    Ok(pb::GcResponse { error, region_error: None })
}

/// Clients send this to every store, and expect each to clear its own disk. Here each store asks the leaders of all
/// ranges, so that the replicas stay equal.
pub(crate) async fn destroy(
    server: &Session<'_>,
    request: pb::UnsafeDestroyRangeRequest,
) -> Result<pb::UnsafeDestroyRangeResponse, Status> {
    let span = Span::new(request.start_key, request.end_key);
    let audited = server.audit(|| Some(Subject::destruction(server, "UnsafeDestroyRange", &span)));
    let destroyed = async {
        check_cluster(server, &request.context.unwrap_or_default())?;
        if span.start.is_empty() || span.end.is_empty() {
            return Err(Error::Invalid("UnsafeDestroyRange needs both a start key and an end key".into()));
        }
        server.check(&Operation::Destroy(span.clone()))?;
        let whole = span.encoded();
        if whole.is_empty() {
            return Ok(());
        }
        // Clients wait only two seconds, which is too short for one range after the other.
        let ranges = server.client.ranges(whole.clone()).await?;
        let inner = ranges.into_iter().map(|range| range.descriptor.span.start).filter(|start| whole.contains(start));
        let bounds: Vec<Bytes> = once(whole.start.clone()).chain(inner).chain(once(whole.end.clone())).collect();
        let parts: Vec<_> = bounds.windows(2).map(|pair| Span::new(pair[0].clone(), pair[1].clone())).collect();
        let steps = stream::iter(parts).map(|part| destroy_in(server, &span, part));
        steps.buffer_unordered(DESTROYED_AT_ONCE).try_collect().await
    };
    let result = destroyed.await;
    if let Some(mut audited) = audited {
        audited.finish_with(server.check(&Operation::Destroy(span)).is_ok(), &result);
    }
    let error = result.err().map(|error| error.to_string()).unwrap_or_default();
    Ok(pb::UnsafeDestroyRangeResponse { error, region_error: None })
}

/// Removes the keys of `span` from all ranges that overlap `rest`, a span of encoded keys.
async fn destroy_in(server: &Session<'_>, span: &Span, mut rest: Span) -> Result<(), Error> {
    while !rest.is_empty() {
        let (range, _) = server.client.at_key(&rest.start, |_| Operation::Destroy(span.clone())).await?;
        if range.span.end.is_empty() {
            break;
        }
        rest.start = range.span.end;
    }
    Ok(())
}

/// This needs no other store, because clients rely on it during a network partition. As in TiKV, zero means that there is no safe
/// timestamp yet.
pub(crate) fn safe_timestamp(server: &Session<'_>, request: pb::StoreSafeTsExtension) -> pb::StoreSafeTsResponse {
    let bounds = request.key_range.map(|range| Span::new(range.start_key, range.end_key)).unwrap_or_default();
    pb::StoreSafeTsResponse { safe_ts: server.store.safe_timestamp(&bounds).unwrap_or_default().0 }
}

pub(crate) async fn lock_waits(
    server: &Session<'_>,
    _: pb::GetLockWaitInfoRequest,
) -> Result<pb::GetLockWaitInfoResponse, Status> {
    let Response::Waits(waits) = server.call(Request::Waits).await?.map_err(status)? else {
        return Err(status(mismatch()));
    };
    let entries = waits.into_iter().map(|(wait, millis)| convert::wait_entry(wait, millis)).collect();
    Ok(pb::GetLockWaitInfoResponse { entries, ..Default::default() })
}

/// A store never reports itself as slow. The number of the report should grow, also across restarts.
pub(crate) fn health_feedback(server: &Server) -> pb::HealthFeedback {
    let feedback_seq_no = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64;
    pb::HealthFeedback { store_id: server.store.id().0, feedback_seq_no, slow_score: 1 }
}
