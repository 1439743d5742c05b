//! `grpc.health.v1.Health`: reports that the process is serving. `/health` reports whether there is a leader.

use kontiki_api::health::health_check_response::ServingStatus;
use kontiki_api::health::{HealthCheckRequest, HealthCheckResponse};
use kontiki_etcd_health::peers::PEER_SERVICE;
use kontiki_etcd_health::tenants::TENANTS_SERVICE;
use kontiki_raft::NodeId;
use kontiki_store::tenants::Tenants;
use tonic::Status;

use crate::grpc::{self, MessageReader, ResponseStream};
use crate::metrics;
use crate::services::exchange::only_request;
use crate::shared::Server;

/// Adds the services that exist only for clients of the default tenant: [`TENANTS_SERVICE`] and [`PEER_SERVICE`].
pub(crate) fn check_at(server: &Server, request: HealthCheckRequest) -> Result<HealthCheckResponse, Status> {
    // Commands ask in order to warn that they leave tenants out, so unknown tenants count.
    let may_serve =
        |tenants: Tenants| tenants.are_unknown() || tenants.running().is_some_and(|host| host.serves_tenants());
    if request.service == TENANTS_SERVICE && server.store.tenants().is_some_and(may_serve) {
        return Ok(HealthCheckResponse { status: ServingStatus::Serving as i32 });
    }
    if let Some(is_connected) = is_connected(server, &request.service) {
        let status = if is_connected { ServingStatus::Serving } else { ServingStatus::NotServing };
        return Ok(HealthCheckResponse { status: status as i32 });
    }
    check(request)
}

/// Whether there is a connection, in either direction, with the peer that a service names. `None` if it names none.
fn is_connected(server: &Server, service: &str) -> Option<bool> {
    let id = u64::from_str_radix(service.strip_prefix(PEER_SERVICE)?, 16).ok()?;
    let peers = server.store.transport().filter(|_| server.tenant.is_none())?.statistics();
    Some(peers.get(&NodeId(id)).is_some_and(|peer| peer.connected || peer.accepted))
}

/// Only the empty service name exists. It means the whole server.
fn check(request: HealthCheckRequest) -> Result<HealthCheckResponse, Status> {
    if request.service.is_empty() {
        Ok(HealthCheckResponse { status: ServingStatus::Serving as i32 })
    } else {
        Err(Status::not_found("unknown service"))
    }
}

/// Sends the status once; it does not change while the server runs.
pub(crate) async fn serve(
    counters: &metrics::Call,
    requests: &mut MessageReader,
    responses: &mut ResponseStream,
) -> Result<(), Status> {
    let request: HealthCheckRequest = only_request(counters, requests).await?;
    let status = check(request).map_or(ServingStatus::ServiceUnknown as i32, |response| response.status);
    let message = grpc::encode(&HealthCheckResponse { status })?;
    counters.sent(1, message.len());
    responses.send(message)?;
    Err(responses.gone().await.into())
}
