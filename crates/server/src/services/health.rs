//! `grpc.health.v1.Health`: reports that the process is serving. `/health` reports whether there is a leader.

use kontiki_api::health::health_check_response::ServingStatus;
use kontiki_api::health::{HealthCheckRequest, HealthCheckResponse};
use kontiki_etcd_health::tenants::TENANTS_SERVICE;
use tonic::Status;

use crate::grpc::{self, MessageReader, ResponseStream};
use crate::metrics;
use crate::services::exchange::only_request;
use crate::shared::Server;

/// Adds a service that exists only for clients of the default tenant, in a cluster that has other tenants.
pub(crate) fn check_at(server: &Server, request: HealthCheckRequest) -> Result<HealthCheckResponse, Status> {
    let host = || server.store.tenants().and_then(|tenants| tenants.running());
    if request.service == TENANTS_SERVICE && host().is_some_and(|host| host.serves_tenants()) {
        return Ok(HealthCheckResponse { status: ServingStatus::Serving as i32 });
    }
    check(request)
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
