//! What the calls do.

mod etcd;
mod extensions;
pub(crate) mod keys;
mod outcome;
pub(crate) mod placement;

use std::sync::OnceLock;
use std::time::Instant;

use bytes::Bytes;
use kontiki_api::health::health_check_response::ServingStatus;
use kontiki_api::health::{HealthCheckRequest, HealthCheckResponse};
use kontiki_shards::rescue::Step;
use kontiki_shards::{Error, Placement, Request, Response, Right};
use kontiki_tikv_api::kvrpcpb as pb;
use tonic::Status;

use crate::access::{Caller, Session};
use crate::envelope;
use crate::grpc::{Frame, decode};
use crate::introduction::Introduction;
use crate::method::Method;
use crate::observe::{self, Key, Subject};
use crate::services::keys::{at_range, range_call, whole};
use crate::services::outcome::Outcome;
use crate::services::placement::{members, regions, safe_points};
use crate::shared::{Server, Share};

/// Answers one request, and counts it. The code of the error is `Unknown` if, and only if, a request for a region may
/// have taken effect.
pub(crate) async fn answer(
    server: &Server,
    share: &Share,
    caller: &Caller,
    method: Method,
    request: Bytes,
) -> Result<Frame, Status> {
    let (began, again) = (Instant::now(), method.only_reads().then(|| request.clone()));
    let first_key = server.observers.busiest.is_active().then(Box::<OnceLock<Key>>::default);
    let request_bytes = request.len();
    let mut outcome = admit(server, caller, method, request, first_key.as_deref()).await;
    let bytes = outcome.as_ref().map_or(0, |outcome| outcome.frame.message().len());
    if let Some(first_key) = first_key {
        observe::count(server, caller.origin(server), first_key.get(), request_bytes + bytes);
    }
    let mut room = share.unsent.room(bytes);
    if let (None, Some(request)) = (&room, again) {
        drop(outcome);
        room = Some(share.unsent.until_room(bytes).await);
        outcome = Box::pin(admit(server, caller, method, request, None)).await;
    }
    server.calls.record(method, began.elapsed(), outcome.as_ref().map_or(true, |outcome| outcome.failed));
    outcome?.frame.charged(&share.budget, room.unwrap_or_default())
}

async fn admit(
    server: &Server,
    caller: &Caller,
    method: Method,
    bytes: Bytes,
    first_key: Option<&OnceLock<Key>>,
) -> Result<Outcome, Status> {
    match method {
        Method::Call => {
            let result = own_call(server, caller, &bytes, first_key).await;
            Ok(Outcome { frame: envelope::pack_response(&result), failed: result.is_err() })
        }
        // Probes need no right.
        Method::Check => Ok(Outcome { frame: Frame::of(&health(server, &decode(bytes)?)?), failed: false }),
        _ => dispatch(&session(server, caller).await?.noting_first_key(first_key), method, bytes).await,
    }
}

/// The session of a caller that has any right.
pub(crate) async fn session<'s>(server: &'s Server, caller: &'s Caller) -> Result<Session<'s>, Status> {
    let session = caller.admit(server).await.map_err(outcome::status)?;
    session.need_any()?;
    Ok(session)
}

async fn dispatch(server: &Session<'_>, method: Method, bytes: Bytes) -> Result<Outcome, Status> {
    let decode_call = match method {
        Method::RawGet => range_call::<pb::RawGetRequest>,
        Method::RawBatchGet => range_call::<pb::RawBatchGetRequest>,
        Method::RawPut => range_call::<pb::RawPutRequest>,
        Method::RawBatchPut => range_call::<pb::RawBatchPutRequest>,
        Method::RawDelete => range_call::<pb::RawDeleteRequest>,
        Method::RawBatchDelete => range_call::<pb::RawBatchDeleteRequest>,
        Method::RawDeleteRange => range_call::<pb::RawDeleteRangeRequest>,
        Method::RawScan => range_call::<pb::RawScanRequest>,
        Method::RawBatchScan => range_call::<pb::RawBatchScanRequest>,
        Method::RawGetKeyTTL => range_call::<pb::RawGetKeyTtlRequest>,
        Method::RawCompareAndSwap => range_call::<pb::RawCasRequest>,
        Method::RawChecksum => range_call::<pb::RawChecksumRequest>,
        Method::KvGet => range_call::<pb::GetRequest>,
        Method::KvBatchGet => range_call::<pb::BatchGetRequest>,
        Method::KvScan => range_call::<pb::ScanRequest>,
        Method::KvScanLock => range_call::<pb::ScanLockRequest>,
        Method::MvccGetByKey => range_call::<pb::MvccGetByKeyRequest>,
        Method::KvPrewrite => range_call::<pb::PrewriteRequest>,
        Method::KvCommit => range_call::<pb::CommitRequest>,
        Method::KvBatchRollback => range_call::<pb::BatchRollbackRequest>,
        Method::KvCleanup => range_call::<pb::CleanupRequest>,
        Method::KvPessimisticLock => range_call::<pb::PessimisticLockRequest>,
        Method::KVPessimisticRollback => range_call::<pb::PessimisticRollbackRequest>,
        Method::KvTxnHeartBeat => range_call::<pb::TxnHeartBeatRequest>,
        Method::KvCheckTxnStatus => range_call::<pb::CheckTxnStatusRequest>,
        Method::KvCheckSecondaryLocks => range_call::<pb::CheckSecondaryLocksRequest>,
        Method::KvResolveLock => range_call::<pb::ResolveLockRequest>,
        Method::KvDeleteRange => range_call::<pb::DeleteRangeRequest>,
        Method::SplitRegion => range_call::<pb::SplitRegionRequest>,
        // These are rare, and their futures are large.
        _ => return Box::pin(dispatch_rare(server, method, bytes)).await.map(|frame| Outcome { frame, failed: false }),
    };
    at_range(server, decode_call(bytes.clone())?, bytes).await
}

async fn dispatch_rare(server: &Session<'_>, method: Method, bytes: Bytes) -> Result<Frame, Status> {
    macro_rules! run {
        ($function:path) => {
            Frame::of(&$function(server, decode(bytes)?).await?)
        };
    }
    extensions::check(method, &bytes)?;
    Ok(match method {
        Method::KvGC => run!(whole::collect_garbage),
        Method::UnsafeDestroyRange => run!(whole::destroy),
        Method::GetStoreSafeTS => Frame::of(&whole::safe_timestamp(server, decode(bytes)?)),
        Method::GetLockWaitInfo => run!(whole::lock_waits),
        Method::GetHealthFeedback => {
            let health_feedback = Some(keys::health_feedback(server));
            Frame::of(&pb::GetHealthFeedbackResponse { health_feedback, ..Default::default() })
        }
        // This fills a cache of TiKV. The primary lock has the same information.
        Method::BroadcastTxnStatus => Frame::of(&pb::BroadcastTxnStatusResponse {}),
        Method::GetMembers => run!(members::members),
        Method::GetClusterInfo => Frame::of(&members::cluster_info(server)),
        Method::IsBootstrapped => Frame::of(&members::is_bootstrapped(server, decode(bytes)?)?),
        Method::AllocID => run!(members::new_id),
        Method::GetStore => run!(members::store),
        Method::GetAllStores => run!(members::stores),
        Method::LoadKeyspace => run!(members::keyspace),
        Method::GetAllKeyspaces => run!(members::keyspaces),
        Method::GetMinTS => run!(placement::min_timestamp),
        Method::GetRegion => run!(regions::with_key),
        Method::GetPrevRegion => run!(regions::before_key),
        Method::GetRegionByID => run!(regions::with_id),
        Method::ScanRegions => run!(regions::scan),
        Method::BatchScanRegions => run!(regions::scan_many),
        Method::QueryRegion => run!(regions::query),
        Method::SplitRegions => run!(regions::split),
        Method::ScatterRegion => Frame::of(&regions::scatter(server, decode(bytes)?)?),
        Method::GetOperator => run!(regions::operator),
        Method::GetGCSafePoint => run!(safe_points::get),
        Method::UpdateGCSafePoint => run!(safe_points::raise),
        Method::UpdateServiceGCSafePoint => run!(safe_points::hold),
        Method::AdvanceTxnSafePoint => run!(safe_points::announce),
        Method::AdvanceGCSafePoint => run!(safe_points::raise_announced),
        Method::SetGCBarrier => run!(safe_points::set_barrier),
        Method::DeleteGCBarrier => run!(safe_points::delete_barrier),
        Method::GetGCState => run!(safe_points::describe),
        Method::Range => run!(etcd::range),
        Method::Put => run!(etcd::put),
        Method::DeleteRange => run!(etcd::delete),
        Method::MemberList => run!(etcd::members),
        _ => return Err(unsupported(method.names().1)),
    })
}

async fn own_call(
    server: &Server,
    caller: &Caller,
    bytes: &[u8],
    first_key: Option<&OnceLock<Key>>,
) -> Result<Response, Error> {
    if let Some(joiner) = envelope::unpack_inquiry(bytes) {
        let session = caller.at_once(server);
        if let Some((cluster, address)) = joiner.filter(|_| session.may(Right::Steer)) {
            server.store.joined_by(&address, cluster);
        }
        let mut introduction = Introduction::of(&server.store);
        introduction.warnings.retain(|_| session.may(Right::Monitor));
        return Ok(envelope::pack_introduction(&introduction));
    }
    if let Some(to) = envelope::unpack_checkup_request(bytes) {
        check_addressee(server, to)?;
        caller.at_once(server).need(Right::Monitor)?;
        return Ok(envelope::pack_checkup(&Box::pin(server.checkup()).await));
    }
    if let Some((to, step)) = envelope::unpack_rescue(bytes) {
        check_addressee(server, to)?;
        caller.at_once(server).need(Right::Steer)?;
        return match step {
            Some(step) => Box::pin(rescue(server, caller, step)).await.map(|()| Response::Done),
            None => Box::pin(server.store.survey()).await.map(|survey| envelope::pack_survey(&survey)),
        };
    }
    if let Some((to, request)) = envelope::unpack_extended(bytes) {
        check_addressee(server, to)?;
        let session = caller.admit(server).await?;
        return Box::pin(session.call_extended(request)).await.map(|response| envelope::pack_extension(&response));
    }
    let (to, request) = envelope::unpack_request(bytes)?;
    check_addressee(server, to)?;
    if matches!(request, Request::Steer(kontiki_shards::Steer::Join { id: None, .. })) {
        server.store.check_level_of_newcomer(caller.supported_level)?;
    }
    let is_status = matches!(
        request,
        Request::Counters | Request::Placement(Placement::Cluster | Placement::Ranges(..) | Placement::Range(_))
    );
    let session = if is_status { caller.admit_to_status(server).await? } else { caller.admit(server).await? };
    let session = session.noting_first_key(first_key);
    session.call(request).await?
}

async fn rescue(server: &Server, caller: &Caller, step: Step) -> Result<(), Error> {
    let audited =
        caller.audit(server, || Some(Subject::administration("Recover", vec![("step", format!("{step:?}"))])));
    let result = server.store.rescue(step).await;
    if let Some(mut audited) = audited {
        audited.finish_with(true, &result);
    }
    result
}

fn check_addressee(server: &Server, to: envelope::Addressee) -> Result<(), Error> {
    let (cluster, actual) = (server.store.cluster(), server.store.id());
    if let Some(asked) = to.cluster.filter(|asked| *asked != cluster) {
        return Err(Error::Unavailable(format!("the store belongs to cluster {cluster}, not to cluster {asked}")));
    }
    if let Some(asked) = to.store.filter(|asked| *asked != actual) {
        return Err(Error::StoreNotMatch { asked, actual });
    }
    Ok(())
}

/// A store that takes clients is healthy: they find out from each request whether its range has a quorum.
fn health(server: &Server, request: &HealthCheckRequest) -> Result<HealthCheckResponse, Status> {
    let name = &request.service;
    if !name.is_empty() && !Method::ALL.iter().any(|method| method.names().0 == name) {
        return Err(Status::not_found(format!("unknown gRPC service {name:?}")));
    }
    let status = if server.store.refusal().is_some() { ServingStatus::NotServing } else { ServingStatus::Serving };
    Ok(HealthCheckResponse { status: status.into() })
}

/// The error for a method that is not served.
pub(crate) fn unsupported(what: &str) -> Status {
    let help = if what.starts_with("/etcdserverpb.") || what.starts_with("/v3") {
        "it implements only Range, Put and DeleteRange from etcd's API, which TiKV clients use for their settings"
    } else if what.contains("SafePoint") || what.contains("GC") {
        "use UpdateGCSafePoint or AdvanceGCSafePoint to advance the safe point, and SetGCBarrier to hold it back"
    } else {
        "it serves raw keys and transactions, but not the coprocessor, pipelined transactions or TiKV's own tools"
    };
    Status::unimplemented(format!("Kontiki's sharded store does not support {what}: {help}"))
}

/// The end of a stream when the server stops.
pub(crate) fn stopping() -> Status {
    Status::unavailable("the store is stopping")
}
