//! PD's calls about the safe point of garbage collection, and about the services that hold it back.
//!
//! The newer calls have other words for the same things: a barrier is the entry of a service, and the transaction safe point
//! is the one that was announced.
//!
//! A call can stand for [several keyspaces](Session::scopes). It then does the same in each, and answers with the worst result.

use bytes::Bytes;
use futures_util::future::try_join_all;
use kontiki_shards::{GcManagement, Hold, Policy, Right, SafePoints, Scope};
use kontiki_tikv_api::pdpb::{self, GcBarrierInfo, KeyspaceScope};
use kontiki_txn::Timestamp;
use prost::Message as _;
use tonic::Status;

use crate::access::Session;
use crate::services::outcome::status;
use crate::services::placement::header::checked;

/// The number that stands for all keyspaces.
const ALL_KEYSPACES: u32 = u32::MAX;

/// The scopes whose safe points a call is about. A call for the whole cluster leaves out the keyspaces that manage their own.
fn collected_scopes(
    server: &Session<'_>,
    keyspace: Option<u32>,
    right: fn(Scope) -> Right,
) -> Result<Vec<Scope>, Status> {
    let scopes = server.scopes(keyspace, right)?;
    let has_exceptions = scopes == [Scope::All] && server.store.policy().has_keyspace_level_gc(Scope::All);
    Ok(if has_exceptions { server.store.unified_scopes() } else { scopes })
}

/// The same for a call that advances safe points.
fn advanced_scopes(server: &Session<'_>, keyspace: Option<u32>) -> Result<Vec<Scope>, Status> {
    let scopes = collected_scopes(server, keyspace, Right::Write)?;
    if let Some(id) = keyspace.filter(|id| server.store.policy().gc_management(*id) == Some(GcManagement::Unified)) {
        return Err(Status::failed_precondition(format!(
            "cannot advance the safe point of keyspace {id}, because its gc_management_type is unified: advance the \
             safe point of the cluster instead"
        )));
    }
    Ok(scopes)
}

/// The state of one scope, or of the one among several that has come least far.
async fn state(server: &Session<'_>, keyspace: Option<u32>) -> Result<SafePoints, Status> {
    least_advanced(server, collected_scopes(server, keyspace, Right::Read)?).await
}

async fn least_advanced(server: &Session<'_>, scopes: Vec<Scope>) -> Result<SafePoints, Status> {
    let states = scopes.into_iter().map(|scope| server.store.safe_points_in(scope));
    let states = try_join_all(states).await.map_err(status)?;
    Ok(states.into_iter().min_by_key(|state| state.collected).expect("there is a scope"))
}

/// Raises the safe point as far as the services allow, and returns it.
pub(crate) async fn advance(
    server: &Session<'_>,
    keyspace: Option<u32>,
    wanted: Timestamp,
) -> Result<Timestamp, Status> {
    let work = collect_up_to(server, keyspace, wanted);
    server.audit_work("AdvanceGCSafePoint", arguments(server, keyspace, wanted), work).await
}

/// What the audit log records about a change of a safe point.
fn arguments(server: &Session<'_>, keyspace: Option<u32>, wanted: Timestamp) -> Vec<(&'static str, String)> {
    let name = keyspace.map(|id| ("keyspace", server.store.keyspace_name(id).unwrap_or_else(|| id.to_string())));
    [("safe_point", wanted.to_string())].into_iter().chain(name).collect()
}

async fn collect_up_to(server: &Session<'_>, keyspace: Option<u32>, wanted: Timestamp) -> Result<Timestamp, Status> {
    let scopes = advanced_scopes(server, keyspace)?;
    let SafePoints { now, collected, .. } = least_advanced(server, scopes.clone()).await?;
    if wanted > now {
        let text = format!(
            "the safe point {wanted} is in the future and would block all new transactions: the current timestamp is \
             {now}"
        );
        return Err(Status::invalid_argument(text));
    }
    if wanted <= collected {
        return Ok(collected);
    }
    // A client resolves only the locks of its own keyspace, which may not be all that are in the way. With many ranges this may
    // take longer than the client waits, so it has its own task.
    let (store, client) = (server.store.clone(), server.client.clone());
    let failed = |error: &dyn std::fmt::Display| Status::unavailable(format!("cannot advance the safe point: {error}"));
    let raised = tokio::spawn(async move { store.collect_garbage_in_each(&scopes, wanted, &client).await }).await;
    raised.map_err(|error| failed(&error))?.map_err(|error| failed(&error))
}

/// Permissions outlive their keyspace, which must not keep a client from protecting its other keyspaces. If there are no
/// others, the scopes stay, so that the client is told of the deletion.
fn without_removed(mut scopes: Vec<Scope>, policy: &Policy) -> Vec<Scope> {
    let exists = |scope: &Scope| {
        let Scope::Keyspace(id) = scope else { return true };
        policy.deletions.get(id).is_none_or(|deletion| deletion.expired.is_none())
    };
    if scopes.iter().any(exists) {
        scopes.retain(exists);
    }
    scopes
}

/// Sets or removes the entry of a service. Returns the state in which it is least likely to hold.
async fn set_hold(
    server: &Session<'_>,
    keyspace: Option<u32>,
    service: Bytes,
    wanted: u64,
    ttl: i64,
) -> Result<SafePoints, Status> {
    let hold = |scope| server.store.hold_safe_point_in(scope, service.clone(), Timestamp(wanted), ttl);
    let work = async {
        let scopes = without_removed(server.scopes(keyspace, Right::Read)?, &server.store.policy());
        try_join_all(scopes.into_iter().map(hold)).await.map_err(status)
    };
    let mut arguments = arguments(server, keyspace, Timestamp(wanted));
    arguments.extend([("service", service.escape_ascii().to_string()), ("ttl", ttl.to_string())]);
    let states = server.audit_work("UpdateServiceGCSafePoint", arguments, work).await?;
    Ok(states.into_iter().max_by_key(|state| state.lowest().safe_point).expect("there is a scope"))
}

pub(crate) async fn get(
    server: &Session<'_>,
    request: pdpb::GetGcSafePointRequest,
) -> Result<pdpb::GetGcSafePointResponse, Status> {
    Ok(pdpb::GetGcSafePointResponse {
        header: checked(server, request.header)?,
        safe_point: state(server, None).await?.collected.0,
    })
}

pub(crate) async fn raise(
    server: &Session<'_>,
    request: pdpb::UpdateGcSafePointRequest,
) -> Result<pdpb::UpdateGcSafePointResponse, Status> {
    let header = checked(server, request.header)?;
    let new_safe_point = advance(server, None, Timestamp(request.safe_point)).await?.0;
    Ok(pdpb::UpdateGcSafePointResponse { header, new_safe_point })
}

/// Sets or removes the entry of a service, and returns the lowest entry. A service that comes too late gets no entry,
/// and sees that the lowest one is higher than its own.
pub(crate) async fn hold(
    server: &Session<'_>,
    request: pdpb::UpdateServiceGcSafePointRequest,
) -> Result<pdpb::UpdateServiceGcSafePointResponse, Status> {
    let header = checked(server, request.header)?;
    let state = set_hold(server, None, request.service_id, request.safe_point, request.ttl).await?;
    let lowest = state.lowest();
    let (ttl, min_safe_point) = (lowest.seconds_left(state.now), lowest.safe_point.0);
    Ok(pdpb::UpdateServiceGcSafePointResponse { header, service_id: lowest.service, ttl, min_safe_point })
}

/// The keyspace that a request names, if it is not for all.
fn keyspace(scope: Option<KeyspaceScope>) -> Result<Option<u32>, Status> {
    if scope.as_ref().is_some_and(|scope| scope.keyspace_identity.is_some()) {
        return Err(Status::invalid_argument("API version 3 keyspaces are not supported: use a keyspace ID"));
    }
    Ok(scope.map(|scope| scope.keyspace_id).filter(|id| id >> 24 == 0))
}

pub(crate) async fn announce(
    server: &Session<'_>,
    request: pdpb::AdvanceTxnSafePointRequest,
) -> Result<pdpb::AdvanceTxnSafePointResponse, Status> {
    let (header, target) = (checked(server, request.header)?, Timestamp(request.target));
    let keyspace = keyspace(request.keyspace_scope)?;
    let work = async {
        let (scopes, old) = (advanced_scopes(server, keyspace)?, state(server, keyspace).await?.announced_for_all);
        let announced =
            try_join_all(scopes.into_iter().map(|scope| server.store.announce_safe_point_in(scope, target)));
        Ok((old, announced.await.map_err(status)?.into_iter().min().unwrap_or_default().max(old)))
    };
    let (old, new) = server.audit_work("AdvanceTxnSafePoint", arguments(server, keyspace, target), work).await?;
    let describe =
        |hold: &Hold| format!("service {:?} is holding the safe point at {}", barrier_id(hold), hold.safe_point);
    let blocker = match new < target {
        true => state(server, keyspace)
            .await?
            .blocker(target)
            .map_or("a keyspace has a longer retention period".to_owned(), describe),
        false => String::new(),
    };
    Ok(pdpb::AdvanceTxnSafePointResponse {
        header,
        old_txn_safe_point: old.0,
        new_txn_safe_point: new.0,
        blocker_description: blocker,
    })
}

pub(crate) async fn raise_announced(
    server: &Session<'_>,
    request: pdpb::AdvanceGcSafePointRequest,
) -> Result<pdpb::AdvanceGcSafePointResponse, Status> {
    let (header, target) = (checked(server, request.header)?, Timestamp(request.target));
    let keyspace = keyspace(request.keyspace_scope)?;
    advanced_scopes(server, keyspace)?;
    let SafePoints { collected, announced_for_all: announced, .. } = state(server, keyspace).await?;
    if target > announced {
        return Err(Status::failed_precondition(format!(
            "the safe point {target} is after the transaction safe point {announced}: call AdvanceTxnSafePoint first"
        )));
    }
    let new_gc_safe_point = advance(server, keyspace, target).await?.0;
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
    server: &Session<'_>,
    request: pdpb::SetGcBarrierRequest,
) -> Result<pdpb::SetGcBarrierResponse, Status> {
    let pdpb::SetGcBarrierRequest { header, keyspace_scope, barrier_id, barrier_ts, ttl_seconds } = request;
    let header = checked(server, header)?;
    let keyspace = keyspace(keyspace_scope)?;
    if ttl_seconds <= 0 || barrier_id.as_bytes() == Hold::COLLECTOR {
        return Err(Status::invalid_argument("a GC barrier requires a positive TTL and an ID other than gc_worker"));
    }
    let lowest =
        set_hold(server, keyspace, barrier_id.clone().into(), barrier_ts, ttl_seconds).await?.lowest().safe_point;
    if lowest.0 > barrier_ts {
        let text = format!(
            "cannot set a GC barrier at {barrier_ts}: garbage collection may already have advanced to {lowest}"
        );
        return Err(Status::failed_precondition(text));
    }
    Ok(pdpb::SetGcBarrierResponse {
        header,
        new_barrier_info: Some(GcBarrierInfo { barrier_id, barrier_ts, ttl_seconds }),
    })
}

pub(crate) async fn delete_barrier(
    server: &Session<'_>,
    request: pdpb::DeleteGcBarrierRequest,
) -> Result<pdpb::DeleteGcBarrierResponse, Status> {
    let header = checked(server, request.header)?;
    let keyspace = keyspace(request.keyspace_scope)?;
    let named =
        |state: SafePoints| barriers(&state).filter(|it| it.barrier_id == request.barrier_id).collect::<Vec<_>>();
    let before = named(state(server, keyspace).await?);
    set_hold(server, keyspace, request.barrier_id.clone().into(), 0, 0).await?;
    let after = named(state(server, keyspace).await?);
    if !before.is_empty() && after.len() == before.len() {
        return Err(Status::failed_precondition(format!(
            "the GC barrier {:?} was not deleted, because it was set with a different key scope: delete it using the \
             same keyspace and permissions that were used to set it",
            request.barrier_id
        )));
    }
    let remains = |barrier: &GcBarrierInfo| after.iter().any(|other| other.barrier_ts == barrier.barrier_ts);
    let deleted_barrier_info = before.into_iter().min_by_key(remains);
    Ok(pdpb::DeleteGcBarrierResponse { header, deleted_barrier_info })
}

pub(crate) async fn describe(
    server: &Session<'_>,
    request: pdpb::GetGcStateRequest,
) -> Result<pdpb::DescribedGcState, Status> {
    let header = checked(server, request.header)?;
    let keyspace = keyspace(request.keyspace_scope)?;
    let state = state(server, keyspace).await?;
    let gc_state = pdpb::GcState {
        keyspace_scope: Some(KeyspaceScope { keyspace_id: keyspace.unwrap_or(ALL_KEYSPACES), keyspace_identity: None }),
        txn_safe_point: state.announced_for_all.0,
        gc_safe_point: state.collected.0,
        gc_barriers: barriers(&state).filter(|_| !request.exclude_gc_barriers).collect(),
    };
    let is_keyspace_level_gc =
        keyspace.is_some_and(|id| server.store.policy().has_keyspace_level_gc(Scope::Keyspace(id)));
    let more = pdpb::GcStateExtension { is_keyspace_level_gc };
    Ok(pdpb::DescribedGcState { header, gc_state: [gc_state.encode_to_vec(), more.encode_to_vec()].concat().into() })
}

#[cfg(test)]
mod tests {
    use kontiki_shards::Setting;

    use super::*;

    #[test]
    fn a_service_safe_point_skips_only_keyspaces_that_are_permanently_deleted() {
        let deletion = |id: u32, record: &'static str| Setting {
            key: format!("/kontiki/policy/deleted/{id}").into(),
            value: record.into(),
            ..Setting::default()
        };
        let policy = Policy::read(&[deletion(1, "5 0 6 expired"), deletion(2, "5 1000 - recoverable")]);
        assert_eq!(without_removed([1, 2, 3].map(Scope::Keyspace).to_vec(), &policy), [2, 3].map(Scope::Keyspace));
        assert_eq!(without_removed(vec![Scope::Keyspace(1)], &policy), [Scope::Keyspace(1)]);
    }
}
