//! `Lease`, except for the stream of renewals.

use kontiki_api::rpc;
use kontiki_kv::{Command, Reply};
use tonic::Status;

use crate::errors;
use crate::services::propose::{mismatch, propose};
use crate::shared::Server;
use crate::shared::memory::Reservation;

/// Creates a lease. The response shows its actual ID and time to live.
pub(crate) async fn grant(server: &Server, request: rpc::LeaseGrantRequest) -> Result<rpc::LeaseGrantResponse, Status> {
    server.check_lease_limit().await?;
    let applied = server.store.lease_grant(request.id, request.ttl).await.map_err(errors::store)?;
    let header = Some(server.header_at(applied.revision, applied.term));
    match applied.reply {
        Reply::LeaseGrant { id, ttl } => Ok(rpc::LeaseGrantResponse { header, id, ttl, error: String::new() }),
        other => mismatch(&other),
    }
}

/// Revokes a lease and deletes its keys.
pub(crate) async fn revoke(
    server: &Server,
    request: rpc::LeaseRevokeRequest,
) -> Result<rpc::LeaseRevokeResponse, Status> {
    let applied = propose(server, Command::LeaseRevoke { id: request.id }).await?;
    Ok(rpc::LeaseRevokeResponse { header: Some(server.header_at(applied.revision, applied.term)) })
}

/// The remaining time to live: −1, and no error, if the lease does not exist.
pub(crate) async fn time_to_live(
    server: &Server,
    request: rpc::LeaseTimeToLiveRequest,
) -> Result<rpc::LeaseTimeToLiveResponse, Status> {
    let answer = server.store.lease_time_to_live(request.id, request.keys).await.map_err(errors::store)?;
    Ok(rpc::LeaseTimeToLiveResponse {
        header: Some(server.current_header()),
        id: request.id,
        ttl: answer.ttl,
        granted_ttl: answer.granted_ttl,
        keys: answer.keys,
    })
}

/// All leases.
pub(crate) async fn leases(
    server: &Server,
    _request: rpc::LeaseLeasesRequest,
    reservation: &mut Reservation,
) -> Result<rpc::LeaseLeasesResponse, Status> {
    server.begin_bulk().await?;
    reservation.take(server).await?;
    server.store.read_barrier().await.map_err(errors::store)?;
    let reader = server.store.reader();
    let leases = reader.leases().map_err(|error| server.read_failed(error.into()))?;
    Ok(rpc::LeaseLeasesResponse {
        header: Some(server.header(reader.revision())),
        leases: leases.into_iter().map(|(id, _)| rpc::LeaseStatus { id }).collect(),
    })
}
