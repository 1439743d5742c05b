//! `GET /debug/top`: counts for a moment which clients and key prefixes load this member most, in all tenants.

use http::request::Parts;
use http::{Method, Response, StatusCode};
use kontiki_rpc_server::Body;
use kontiki_rpc_server::observe::{TopError, TopQuery};
use serde_json::Value;
use tonic::Status;

use super::gateway_error;
use super::responses::{get_expected, json as json_response};
use crate::access;
use crate::shared::Server;

pub(super) async fn serve(server: &Server, head: Parts) -> Response<Body> {
    if head.method != Method::GET {
        return get_expected();
    }
    match sample(server, &head).await {
        Ok(sample) => json_response(StatusCode::OK, sample.to_string()),
        Err(status) => gateway_error::response(&status),
    }
}

fn refusal(error: TopError) -> Status {
    match error {
        TopError::Parameter { .. } => Status::invalid_argument(error.to_string()),
        TopError::Busy => Status::resource_exhausted(error.to_string()),
    }
}

async fn sample(server: &Server, head: &Parts) -> Result<Value, Status> {
    let query = TopQuery::parse(head.uri.query().unwrap_or_default()).map_err(refusal)?;
    let caller = access::web_caller(&head.headers, &head.extensions);
    // Any site can make a browser send a plain request, and `--cors` may let it read the names of every tenant's keys.
    if caller.via_gateway {
        return Err(Status::invalid_argument("this endpoint requires the header `Kontiki-Identity: token`"));
    }
    let server = server.called(caller);
    access::administrator(&server, &head.method, head.uri.path()).await?;
    let report = tokio::select! {
        report = query.sample(&server.settings.observers.busiest) => report.map_err(refusal)?,
        status = server.stopped() => return Err(status),
    };
    // The caller may have lost its role meanwhile.
    access::administrator(&server, &head.method, head.uri.path()).await?;
    Ok(report)
}
