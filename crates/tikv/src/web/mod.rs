//! Plain HTTP on the port of the clients.
//!
//! - `/health` and `/livez` are for probes, and [`metrics`] is for Prometheus;
//! - [`pd`] and [`keyspaces`] have what TiKV's clients and their tests fetch from PD and from a store;
//! - `console` serves the page under `/ui/`, its data and its buttons;
//! - [`top`] ranks the busiest clients;
//! - [`guard`] keeps pages of other sites from changing anything.

#[cfg(feature = "console")]
mod buttons;
#[cfg(feature = "console")]
pub(crate) mod console;
mod guard;
mod keyspaces;
mod metrics;
#[cfg(feature = "console")]
mod page;
mod pd;
mod responses;
mod top;

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use kontiki_rpc_server::metrics::CONTENT_TYPE as METRICS_TYPE;
use kontiki_shards::{Placement, Request as StoreRequest, Right, Scope};
use serde_json::{Value, json};
use tonic::Code;

use crate::access::{Caller, Denied};
use crate::observe::{Audited, Subject};
use crate::shared::Server;
use responses::{Refusal, expect};

/// How long `/health` waits for placement.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(3);

/// Answers a request that is not gRPC.
pub(crate) async fn respond(server: &Server, caller: &Caller, request: Request<Bytes>) -> Response<Bytes> {
    let audited = audit(server, caller, &request);
    let answer = async {
        authorize(server, caller, &request).await?;
        let response = route(server, &request).await?;
        if request.uri().path() == top::PATH {
            authorize(server, caller, &request).await?; // the caller may have lost its right while the calls were counted
        }
        Ok(response)
    };
    let response = answer.await.unwrap_or_else(Refusal::into_response);
    if let Some(mut audited) = audited {
        audited.finish(match response.status() {
            status if status.is_success() => Code::Ok,
            StatusCode::FORBIDDEN => Code::PermissionDenied,
            status if status.is_client_error() => Code::InvalidArgument,
            _ => Code::Unavailable,
        });
    }
    response
}

/// A body could contain anything, including a password, so only the fields that name the subject are recorded.
fn audit<'s>(server: &'s Server, caller: &'s Caller, request: &Request<Bytes>) -> Option<Box<Audited<'s>>> {
    server.observers.audit.as_ref()?;
    let path = request.uri().path();
    if is_read(request) || path != "/ui/change" && !path.starts_with("/pd/api/v2/keyspaces") {
        return None;
    }
    let body: Value = serde_json::from_slice(request.body()).unwrap_or_default();
    let field = |name: &'static str| match &body[name] {
        Value::String(text) => Some((name, text.clone())),
        value @ (Value::Number(_) | Value::Bool(_)) => Some((name, value.to_string())),
        _ => None,
    };
    let arguments = ["action", "range", "store", "from", "to", "on", "name", "state"].into_iter().filter_map(field);
    let method = format!("{} {path}", request.method());
    caller.audit(server, || Some(Subject::administration(&method, arguments.collect())))
}

fn is_read(request: &Request<Bytes>) -> bool {
    [Method::GET, Method::HEAD].contains(request.method())
}

async fn authorize(server: &Server, caller: &Caller, request: &Request<Bytes>) -> Result<(), Refusal> {
    let Some(right) = right_for(request) else { return Ok(()) };
    // Monitoring must work during an outage of placement.
    let session = if right == Right::Monitor { caller.at_once(server) } else { caller.admit(server).await? };
    session.need(right).map_err(|Denied(text)| Refusal::new(StatusCode::FORBIDDEN, text))
}

/// The right that a request needs. Probes need none, and neither does what clients ask before they connect.
fn right_for(request: &Request<Bytes>) -> Option<Right> {
    match request.uri().path() {
        _ if !is_read(request) => Some(Right::Steer),
        top::PATH => Some(Right::Steer),
        "/health" | "/livez" | "/status" | "/config" | "/pd/ping" | "/pd/api/v1/ping" => None,
        "/ui/locks" => Some(Right::Read(Scope::All)),
        _ => Some(Right::Monitor),
    }
}

async fn route(server: &Server, request: &Request<Bytes>) -> Result<Response<Bytes>, Refusal> {
    let path = request.uri().path();
    if path == "/" || path == "/ui" || path.starts_with("/ui/") {
        #[cfg(feature = "console")]
        if server.console {
            return console::respond(server, request).await;
        }
        let reason =
            if server.console { "this binary was built without the console" } else { "it is disabled by --no-console" };
        return Err(Refusal::new(StatusCode::NOT_FOUND, format!("this store has no console: {reason}")));
    }
    if let Some(rest) = path.strip_prefix("/pd/api/v2/keyspaces") {
        return keyspaces::answer(server, request, rest).await;
    }
    let get = || expect(request, Method::GET);
    match path {
        "/health" => {
            get()?;
            Ok(health(server).await)
        }
        // TiKV has the second name.
        "/livez" | "/status" => get().map(|()| responses::typed(StatusCode::OK, "text/plain; charset=utf-8", "ok\n")),
        "/metrics" => {
            get()?;
            Ok(responses::typed(StatusCode::OK, METRICS_TYPE, metrics::text(server).await))
        }
        top::PATH => {
            get()?;
            top::answer(server, request.uri().query().unwrap_or_default()).await
        }
        "/config" => get().map(|()| pd::config()),
        // Older releases of PD have these two without the version.
        "/pd/health" | "/pd/ping" => {
            get()?;
            pd::answer(server, &path["/pd/".len()..], "").await
        }
        _ => {
            let rest = path.strip_prefix("/pd/api/v1/").ok_or_else(Refusal::not_found)?;
            get()?;
            pd::answer(server, rest, request.uri().query().unwrap_or_default()).await
        }
    }
}

/// Answers for a store that has no cluster yet.
pub(crate) fn while_waiting(path: &str, reason: &str) -> Response<Bytes> {
    match path {
        "/livez" | "/status" => responses::typed(StatusCode::OK, "text/plain; charset=utf-8", "ok\n"),
        "/metrics" => responses::typed(StatusCode::OK, METRICS_TYPE, metrics::while_waiting()),
        "/health" => responses::json(StatusCode::SERVICE_UNAVAILABLE, &json!({ "health": "false", "reason": reason })),
        _ => Refusal::new(StatusCode::SERVICE_UNAVAILABLE, reason).into_response(),
    }
}

/// A store is healthy if it can get a timestamp: then it reaches a leader of placement. The body is that of etcd and PD.
async fn health(server: &Server) -> Response<Bytes> {
    let asked = server.store.call(StoreRequest::Placement(Placement::Timestamps(1)));
    let reason = match tokio::time::timeout(HEALTH_TIMEOUT, asked).await {
        Ok(Ok(_)) if !server.store.is_recorded() => {
            "the placement service has not recorded this store's addresses yet".to_owned()
        }
        Ok(Ok(_)) => match server.store.closure() {
            Some(closure) => closure.to_string(),
            None => return responses::json(StatusCode::OK, &json!({ "health": "true", "reason": "" })),
        },
        Ok(Err(error)) => error.to_string(),
        Err(_) => "this store cannot reach the leader of the placement service".to_owned(),
    };
    responses::json(StatusCode::SERVICE_UNAVAILABLE, &json!({ "health": "false", "reason": reason }))
}
