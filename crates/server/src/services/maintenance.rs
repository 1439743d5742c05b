//! `Maintenance`: this member's status, checksums, alarms, and the transfer of leadership.

use kontiki_api::rpc;
use kontiki_api::rpc::alarm_request::AlarmAction;
use kontiki_api::rpc::downgrade_request::DowngradeAction as RequestedAction;
use kontiki_etcd_health::status::MemberStatus;
use kontiki_kv::{Alarm, Command, Reply};
use kontiki_store::DowngradeAction;
use tonic::Status;

use crate::duties::{DutyReport, standby_notices};
use crate::services::propose::{mismatch, propose};
use crate::shared::Server;
use crate::{convert, errors};

/// The status as this member knows it, without contacting others.
pub(crate) fn status(server: &Server) -> MemberStatus {
    let status = server.store.status();
    let versions = &server.settings.versions;
    let downgrade = server.store.downgrade_target().map(|target| format!("{target}.0"));
    let mut notices = server.store.notices();
    notices.extend(server.refusals.borrow().iter().cloned());
    if server.tenant.is_none() {
        let is_opening_overdue = *server.is_opening_overdue.borrow();
        let mut of_tenants = server.tenant_status.borrow().notices(&server.store, is_opening_overdue);
        of_tenants.retain(|notice| !notices.contains(notice)); // both may report the same disk
        notices.extend(of_tenants);
    }
    let message = rpc::StatusResponse {
        header: Some(server.current_header()),
        version: versions.server.clone(),
        db_size: status.db_size.max(1), // clients divide by it
        leader: status.leader.unwrap_or(0),
        raft_index: status.raft_index,
        raft_term: status.term,
        raft_applied_index: status.applied_index,
        errors: Vec::new(),
        db_size_in_use: status.db_size_in_use,
        is_learner: status.is_learner,
        storage_version: downgrade.clone().unwrap_or_else(|| versions.storage.clone()),
        db_size_quota: status.quota,
        downgrade_info: Some(rpc::DowngradeInfo {
            enabled: downgrade.is_some(),
            target_version: downgrade.unwrap_or_default(),
        }),
    };
    MemberStatus::new(message, notices, None)
}

/// The same with the [overdue duties](kontiki_etcd_health::duties), the standbys and the feature level.
pub(crate) fn status_with_duties(server: &Server) -> MemberStatus {
    let mut status = status(server);
    status.notices.extend(DutyReport::of(server).notices());
    status.notices.extend(standby_notices(server));
    // The clients of a tenant cannot upgrade the members.
    status.level = server.tenant.is_none().then(|| server.store.level_report());
    status
}

/// Makes the state file smaller in the background. Neither the response nor any other call waits for it. Space that
/// compactions free is also reused without it. As in etcd, the response has no header.
pub(crate) fn defragment(server: &Server) -> rpc::DefragmentResponse {
    // All tenants share one thread for this and for their checkpoints, so they may use it only if it gains something.
    if server.tenant.is_some() {
        server.store.defragment_if_gainful();
    } else {
        server.store.defragment();
    }
    rpc::DefragmentResponse { header: None }
}

/// A checksum of the current state. It can be compared between members of one cluster at the same revision, but not
/// with etcd.
pub(crate) async fn hash(server: &Server) -> Result<rpc::HashResponse, Status> {
    server.begin_bulk().await?;
    let reader = server.store.reader();
    let header = server.header(reader.revision());
    let hash = server.apart(move || reader.hash()).await?;
    Ok(rpc::HashResponse { header: Some(header), hash })
}

/// A checksum of everything that is readable up to a revision. It is equal on members with equal data. A checksum that
/// was reported once stays the same after a compaction.
pub(crate) async fn hash_kv(server: &Server, request: rpc::HashKvRequest) -> Result<rpc::HashKvResponse, Status> {
    server.begin_bulk().await?;
    let reader = server.store.reader();
    let header = server.header(reader.revision());
    let hashes = server.hashes.clone();
    let sum = move || hashes.settle(request.revision, reader.hash_kv(request.revision));
    let sum = server.apart(sum).await?;
    Ok(rpc::HashKvResponse {
        header: Some(header),
        hash: sum.hash,
        compact_revision: sum.compact_revision,
        hash_revision: if request.revision < 0 { request.revision } else { sum.hash_revision }, // as in etcd
    })
}

/// Lists, raises or clears alarms. The list is up to date: it contains every alarm that was raised before the call.
pub(crate) async fn alarm(server: &Server, request: rpc::AlarmRequest) -> Result<rpc::AlarmResponse, Status> {
    let action = AlarmAction::try_from(request.action)
        .map_err(|_| Status::invalid_argument(format!("etcdserver: unknown alarm action {}", request.action)))?;
    let wanted = wanted(request.alarm)?;
    let raise = match action {
        AlarmAction::Get => return list_alarms(server, wanted).await,
        AlarmAction::Activate => true,
        AlarmAction::Deactivate => false,
    };
    let Some(alarm) = wanted else {
        return Ok(response(server.current_header(), std::iter::empty())); // no alarm given, so nothing changes
    };
    if raise {
        server.check_alarm_limit()?;
    } else if alarm == Alarm::Corrupt && server.store.is_sealed_against(request.member_id) {
        return Err(Status::failed_precondition(
            "kontiki: cannot disarm this alarm: it blocks writes to this store after a cutover to its standby. To undo \
             an unfinished cutover, run `kontiki standby abort`. If the standby is lost, add --standby-is-gone",
        ));
    }
    let applied = propose(server, Command::Alarm { raise, member: request.member_id, alarm }).await?;
    let header = server.header_at(applied.revision, applied.term);
    match applied.reply {
        Reply::Alarm(changed) => Ok(response(header, changed.into_iter())),
        other => mismatch(&other),
    }
}

/// Lists all alarms, or those of one kind.
async fn list_alarms(server: &Server, wanted: Option<Alarm>) -> Result<rpc::AlarmResponse, Status> {
    server.store.read_barrier().await.map_err(errors::store)?;
    let reader = server.store.reader();
    let alarms = reader.alarms().map_err(|error| server.read_failed(error.into()))?.into_iter();
    let alarms = alarms.filter(|(_, alarm)| wanted.is_none_or(|wanted| wanted == *alarm));
    Ok(response(server.header(reader.revision()), alarms))
}

fn wanted(alarm: i32) -> Result<Option<Alarm>, Status> {
    match rpc::AlarmType::try_from(alarm) {
        Ok(rpc::AlarmType::None) => Ok(None),
        Ok(rpc::AlarmType::Nospace) => Ok(Some(Alarm::NoSpace)),
        Ok(rpc::AlarmType::Corrupt) => Ok(Some(Alarm::Corrupt)),
        Err(_) => Err(Status::invalid_argument(format!("etcdserver: unknown alarm type {alarm}"))),
    }
}

fn response(header: rpc::ResponseHeader, alarms: impl Iterator<Item = (u64, Alarm)>) -> rpc::AlarmResponse {
    let alarms =
        alarms.map(|(member_id, alarm)| rpc::AlarmMember { member_id, alarm: convert::alarm_type(alarm) }).collect();
    rpc::AlarmResponse { header: Some(header), alarms }
}

/// Transfers leadership to another member; only the leader can do this. As in etcd, the response has no header.
pub(crate) async fn move_leader(
    server: &Server,
    request: rpc::MoveLeaderRequest,
) -> Result<rpc::MoveLeaderResponse, Status> {
    server.store.move_leader(Some(request.target_id)).await.map_err(errors::store)?;
    Ok(rpc::MoveLeaderResponse { header: None })
}

/// Checks, enables or cancels a downgrade. As in etcd, the response has the cluster's version from before the call.
pub(crate) async fn downgrade(
    server: &Server,
    request: rpc::DowngradeRequest,
) -> Result<rpc::DowngradeResponse, Status> {
    let action = match RequestedAction::try_from(request.action) {
        Ok(RequestedAction::Validate) => DowngradeAction::Validate(request.version),
        Ok(RequestedAction::Enable) => DowngradeAction::Enable(request.version),
        Ok(RequestedAction::Cancel) => DowngradeAction::Cancel,
        Err(_) => return Err(Status::unknown("etcdserver: unknown method")), // as etcd sends it
    };
    let cluster = server.store.downgrade(action).await.map_err(errors::store)?;
    Ok(rpc::DowngradeResponse { header: Some(server.current_header()), version: cluster.to_string() })
}
