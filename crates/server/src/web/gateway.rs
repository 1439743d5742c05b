//! The JSON gateway: a POST with the request as JSON, and a response in JSON. For scripts and languages without gRPC.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Method as Verb, Request, Response, StatusCode, Version};
use kontiki_rpc_server::{Body, BodyError};
use tokio::sync::mpsc;
use tonic::Status;

use super::json::{Json, json_bytes_max};
use super::responses::{json, text};
use super::{gateway_error, gateway_stream, websocket};
use crate::access;
use crate::call::dispatch::{self, UnaryResponse};
use crate::grpc::{self, Metadata, within};
use crate::methods::{Kind, Method, MethodInfo};
use crate::observe::Operation;
use crate::shared::memory::Held;
use crate::shared::{Server, Terms};

/// The response to a client whose certificate would identify a user over gRPC, in etcd's words.
const IGNORED: &str =
    "CommonName of client sending a request against gateway will be ignored and not used as expected\n";

/// A tenant is charged this many times the length of a request: for the text, its decoded form and its log entry.
pub(super) const REQUEST_COPIES: usize = 3;

/// Marks a response whose body is charged to its tenant already.
#[derive(Clone, Copy, Debug)]
pub(super) struct Charged;

/// Serves a request below `/v3/` or `/v3beta/`. The body must be JSON, whatever its content type is (`curl -d` sends it
/// as a form).
pub(crate) async fn serve(server: &Arc<Server>, request: Request<Body>) -> Response<Body> {
    let path = match request.uri().path().strip_prefix("/v3beta/") {
        Some(rest) => format!("/v3/{rest}"),
        None => request.uri().path().to_owned(),
    };
    let Some(info) = Method::at_gateway(&path) else {
        return gateway_error::response(&Status::not_found("Not Found"));
    };
    // An operator must be able to read a member's status even if the cluster has no quorum.
    if info.method != Method::Status
        && let Err(status) = server.until_caught_up().await
    {
        return gateway_error::response(&status);
    }
    if request.version() == Version::HTTP_11 && websocket::is_asked_for(request.headers()) {
        return websocket::serve(server, info, request);
    }
    let (head, body) = request.into_parts();
    if head.method != Verb::POST {
        // grpc-gateway responds with this text and code, not with 405.
        return gateway_error::response(&Status::unimplemented("Method Not Allowed"));
    }
    let plain = plain_names(&head.headers);
    let admitted = Metadata::read(&plain).and_then(|metadata| server.admit(info, &metadata));
    let terms = match admitted {
        Ok(terms) => terms,
        Err(status) => return gateway_error::response(&status),
    };
    let mut caller = access::web_caller(&head.headers, &head.extensions);
    if caller.via_gateway && server.store.auth_enabled() && access::is_certified(&head.extensions) {
        return text(StatusCode::BAD_REQUEST, IGNORED);
    }
    caller.token = grpc::token(&plain).or(caller.token);
    let server = &server.observed(caller, server.observation_of(&head.extensions, Operation::Call(info.method)));
    match info.kind {
        Kind::Unary => unary(server, info, terms, body).await,
        Kind::ServerStream | Kind::BidiStream => gateway_stream::serve(server, info, terms, body),
    }
}

/// Converts the headers to gRPC metadata. Metadata has a prefix in its names, except the token and the time limit.
fn plain_names(headers: &HeaderMap) -> HeaderMap {
    let plain = headers.iter().filter_map(|(name, value)| {
        let name = match name.as_str() {
            "authorization" | "grpc-timeout" => name.clone(),
            prefixed => HeaderName::try_from(prefixed.strip_prefix("grpc-metadata-")?).ok()?,
        };
        Some((name, value.clone()))
    });
    plain.collect()
}

async fn unary(server: &Arc<Server>, info: &MethodInfo, terms: Terms, body: Body) -> Response<Body> {
    let counters = server.metrics.call(info.method);
    let began = server.metrics.extensive().then(std::time::Instant::now);
    let begun = counters.begin();
    let work = async {
        let mut held = server.request_memory();
        let body = read_whole(body, json_bytes_max(server), &mut held).await?;
        counters.received(body.len());
        dispatch::unary::<Json>(server, info.method, body).await
    };
    let result = within(terms.timeout, work).await;
    begun.finish(result.as_ref().map_or_else(Status::code, |_| tonic::Code::Ok), began);
    match result {
        Ok(UnaryResponse::Long(answer)) => {
            let (sender, pieces) = mpsc::channel(1);
            let asked = Arc::clone(server);
            server.spawn(async move {
                if let Ok(bytes) = answer.send_json(&asked, sender).await {
                    asked.metrics.call(Method::Range).sent(1, bytes);
                    asked.observe(|call| call.add_bytes(bytes));
                }
            });
            let mut response = json(StatusCode::OK, String::new());
            *response.body_mut() = Body::Long(pieces);
            response
        }
        Ok(UnaryResponse::Whole(body)) => {
            counters.sent(1, body.len());
            let mut response = json(StatusCode::OK, body);
            response.headers_mut().insert("grpc-metadata-content-type", HeaderValue::from_static("application/grpc"));
            response.extensions_mut().insert(Charged);
            response
        }
        Err(status) => gateway_error::response(&status),
    }
}

pub(super) async fn whole(body: Body, bytes_max: usize) -> Result<Bytes, Status> {
    read_whole(body, bytes_max, &mut Held::default()).await
}

/// The status for a body that has ended early.
pub(super) fn unreadable(error: BodyError) -> Status {
    match error {
        BodyError::Refused(status) => status,
        error => Status::cancelled(format!("cannot read the request body: {error}")),
    }
}

async fn read_whole(mut body: Body, bytes_max: usize, held: &mut Held) -> Result<Bytes, Status> {
    let mut read = BytesMut::new();
    while let Some(data) = body.next().await {
        let data = data.map_err(unreadable)?;
        if read.len() + data.len() > bytes_max {
            return Err(Status::resource_exhausted(format!(
                "the request is larger than the limit of {bytes_max} bytes"
            )));
        }
        held.resize(REQUEST_COPIES * (read.len() + data.len()))?;
        read.extend_from_slice(&data);
    }
    Ok(read.freeze())
}
