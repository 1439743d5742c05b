//! PD's calls about the safe point of garbage collection, and about the services that hold it back.
//!
//! The newer calls have other words for the same things: a barrier is the entry of a service, and the transaction safe point
//! is the one that was announced.

use kontiki_shards::{Hold, SafePoints};
use kontiki_tikv_api::pdpb::{self, GcBarrierInfo, KeyspaceScope};
use kontiki_txn::Timestamp;
use tonic::Status;

use crate::services::outcome::{fresh_cluster, status};
use crate::services::placement::header::checked;
use crate::shared::Server;

/// The number that stands for all keyspaces.
const ALL_KEYSPACES: u32 = u32::MAX;

async fn state(server: &Server) -> Result<SafePoints, Status> {
    server.store.safe_points().await.map_err(status)
}

/// Raises the safe point as far as the services allow, and returns it.
pub(crate) async fn advance(server: &Server, wanted: Timestamp) -> Result<Timestamp, Status> {
    let state = state(server).await?;
    let SafePoints { now, collected, .. } = state;
    if wanted > now {
        let text = format!("the safe point {wanted} is in the future, where no transaction could begin: now is {now}");
        return Err(Status::invalid_argument(text));
    }
    // The store looks at the services again in the end. This spares the transactions that the safe point will not reach.
    let wanted = state.allowed(wanted);
    if wanted <= collected {
        return Ok(collected);
    }
    // A client resolves only the locks of its own keyspace, but the safe point is for all. With many ranges this may take
    // longer than the client waits, so it has its own task.
    let client = server.client.clone();
    let failed = |error: &dyn std::fmt::Display| Status::unavailable(format!("cannot raise the safe point: {error}"));
    let raised = tokio::spawn(async move { client.collect_garbage(wanted).await }).await;
    raised.map_err(|error| failed(&error))?.map_err(|error| failed(&error))
}

pub(crate) async fn get(
    server: &Server,
    request: pdpb::GetGcSafePointRequest,
) -> Result<pdpb::GetGcSafePointResponse, Status> {
    let header = checked(server, request.header)?;
    Ok(pdpb::GetGcSafePointResponse { header, safe_point: fresh_cluster(server).await?.safe_point.0 })
}

pub(crate) async fn raise(
    server: &Server,
    request: pdpb::UpdateGcSafePointRequest,
) -> Result<pdpb::UpdateGcSafePointResponse, Status> {
    let header = checked(server, request.header)?;
    let new_safe_point = advance(server, Timestamp(request.safe_point)).await?.0;
    Ok(pdpb::UpdateGcSafePointResponse { header, new_safe_point })
}

/// Sets or removes the entry of a service, and returns the lowest entry. A service that comes too late gets no entry,
/// and sees that the lowest one is higher than its own.
pub(crate) async fn hold(
    server: &Server,
    request: pdpb::UpdateServiceGcSafePointRequest,
) -> Result<pdpb::UpdateServiceGcSafePointResponse, Status> {
    let header = checked(server, request.header)?;
    let held = server.store.hold_safe_point(request.service_id, Timestamp(request.safe_point), request.ttl);
    let state = held.await.map_err(status)?;
    let lowest = state.lowest();
    let (ttl, min_safe_point) = (lowest.seconds_left(state.now), lowest.safe_point.0);
    Ok(pdpb::UpdateServiceGcSafePointResponse { header, service_id: lowest.service, ttl, min_safe_point })
}

/// The keyspace that a request names, if it is not for all.
fn keyspace(scope: Option<KeyspaceScope>) -> Result<Option<u32>, Status> {
    if scope.as_ref().is_some_and(|scope| scope.keyspace_identity.is_some()) {
        return Err(Status::invalid_argument("keyspaces of API version 3 are not supported: use a keyspace ID"));
    }
    Ok(scope.map(|scope| scope.keyspace_id).filter(|id| id >> 24 == 0))
}

/// A collector that means only one keyspace must not remove the versions of the others.
fn check_all_keyspaces(scope: Option<KeyspaceScope>) -> Result<(), Status> {
    let Some(id) = keyspace(scope)? else { return Ok(()) };
    Err(Status::invalid_argument(format!(
        "keyspace {id} has no safe point of its own: advance that of all keyspaces, with the ID {ALL_KEYSPACES}"
    )))
}

pub(crate) async fn announce(
    server: &Server,
    request: pdpb::AdvanceTxnSafePointRequest,
) -> Result<pdpb::AdvanceTxnSafePointResponse, Status> {
    let (header, target) = (checked(server, request.header)?, Timestamp(request.target));
    check_all_keyspaces(request.keyspace_scope)?;
    let old = state(server).await?.announced;
    let new = server.store.announce_safe_point(target).await.map_err(status)?.max(old);
    let describe = |hold: &Hold| format!("service {:?} still needs {}", barrier_id(hold), hold.safe_point);
    let blocker = if new < target { state(server).await?.blocker(target).map(describe) } else { None };
    Ok(pdpb::AdvanceTxnSafePointResponse {
        header,
        old_txn_safe_point: old.0,
        new_txn_safe_point: new.0,
        blocker_description: blocker.unwrap_or_default(),
    })
}

pub(crate) async fn raise_announced(
    server: &Server,
    request: pdpb::AdvanceGcSafePointRequest,
) -> Result<pdpb::AdvanceGcSafePointResponse, Status> {
    let (header, target) = (checked(server, request.header)?, Timestamp(request.target));
    check_all_keyspaces(request.keyspace_scope)?;
    let SafePoints { collected, announced, .. } = state(server).await?;
    if target > announced {
        return Err(Status::failed_precondition(format!(
            "the safe point {target} is after the transaction safe point {announced}: call AdvanceTxnSafePoint first"
        )));
    }
    let new_gc_safe_point = advance(server, target).await?.0;
    Ok(pdpb::AdvanceGcSafePointResponse { header, old_gc_safe_point: collected.0, new_gc_safe_point })
}

fn barrier_id(hold: &Hold) -> String {
    String::from_utf8_lossy(&hold.service).into_owned()
}

fn barriers(state: &SafePoints) -> impl Iterator<Item = GcBarrierInfo> {
    state.holds.iter().filter(|hold| hold.service != Hold::COLLECTOR).map(|hold| GcBarrierInfo {
        barrier_id: barrier_id(hold),
        barrier_ts: hold.safe_point.0,
        ttl_seconds: if hold.expires == i64::MAX { i64::MAX } else { hold.seconds_left(state.now) },
    })
}

pub(crate) async fn set_barrier(
    server: &Server,
    request: pdpb::SetGcBarrierRequest,
) -> Result<pdpb::SetGcBarrierResponse, Status> {
    let pdpb::SetGcBarrierRequest { header, keyspace_scope, barrier_id, barrier_ts, ttl_seconds } = request;
    let header = checked(server, header)?;
    keyspace(keyspace_scope)?;
    if ttl_seconds <= 0 || barrier_id.as_bytes() == Hold::COLLECTOR {
        return Err(Status::invalid_argument("a barrier needs a positive time to live, and another ID than gc_worker"));
    }
    let held = server.store.hold_safe_point(barrier_id.clone().into(), Timestamp(barrier_ts), ttl_seconds);
    let lowest = held.await.map_err(status)?.lowest().safe_point;
    if lowest.0 > barrier_ts {
        let text = format!("the barrier at {barrier_ts} is too late: garbage may be collected up to {lowest} already");
        return Err(Status::failed_precondition(text));
    }
    Ok(pdpb::SetGcBarrierResponse {
        header,
        new_barrier_info: Some(GcBarrierInfo { barrier_id, barrier_ts, ttl_seconds }),
    })
}

pub(crate) async fn delete_barrier(
    server: &Server,
    request: pdpb::DeleteGcBarrierRequest,
) -> Result<pdpb::DeleteGcBarrierResponse, Status> {
    let header = checked(server, request.header)?;
    keyspace(request.keyspace_scope)?;
    let deleted_barrier_info = barriers(&state(server).await?).find(|barrier| barrier.barrier_id == request.barrier_id);
    server.store.hold_safe_point(request.barrier_id.into(), Timestamp::ZERO, 0).await.map_err(status)?;
    Ok(pdpb::DeleteGcBarrierResponse { header, deleted_barrier_info })
}

pub(crate) async fn describe(
    server: &Server,
    request: pdpb::GetGcStateRequest,
) -> Result<pdpb::GetGcStateResponse, Status> {
    let header = checked(server, request.header)?;
    keyspace(request.keyspace_scope)?;
    let state = state(server).await?;
    let gc_state = pdpb::GcState {
        keyspace_scope: Some(KeyspaceScope { keyspace_id: ALL_KEYSPACES, keyspace_identity: None }),
        txn_safe_point: state.announced.0,
        gc_safe_point: state.collected.0,
        gc_barriers: barriers(&state).filter(|_| !request.exclude_gc_barriers).collect(),
    };
    Ok(pdpb::GetGcStateResponse { header, gc_state: Some(gc_state) })
}
