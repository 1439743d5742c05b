//! One gRPC call, from its headers to its status.

pub(crate) mod dispatch;

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Instant;

use crate::services::txn::only_reads;
use bytes::Bytes;
use h2::RecvStream;
use h2::server::SendResponse;
use http::Request;
use kontiki_rpc_server::grpc::Unsent;
use tonic::{Code, Status};

use self::dispatch::{Binary, UnaryResponse};
use crate::access;
use crate::grpc::{self, MessageReader, Metadata, ResponseStream, within};
use crate::methods::{Kind, Method, MethodInfo};
use crate::metrics;
use crate::services::exchange::only_message;
use crate::services::long_range::LongRange;
use crate::services::{election, health, lease_keep_alive, range_stream, snapshot, watch};
use crate::shared::{Server, Terms};

/// Responses up to this size are compressed by the connection's own task.
const COMPRESSED_AT_ONCE_MAX: usize = 64 * 1024;

/// About what a long response leaves in its connection while the client does not read.
const LONG_ROOM_BYTES: usize = 256 * 1024;

/// Serves a gRPC call. The futures of unary calls stay small; those of rare and long-lived calls are boxed.
pub(crate) async fn serve(
    server: &Arc<Server>,
    unsent: Unsent,
    request: Request<RecvStream>,
    respond: SendResponse<Bytes>,
) {
    // The path is compared as it is, including a query, and is not decoded.
    let path = request.uri().path_and_query().map_or("", |path| path.as_str());
    let Some(info) = Method::at_path(path) else { return grpc::refuse(respond, &unknown(path)) };
    let span = server.settings.traces.as_ref().and_then(|traces| traces.begin(info.path, request.headers()));
    let code = call(server, &unsent, info, request, respond).await;
    if let Some(span) = span {
        span.end(code);
    }
}

/// Serves the call and counts it. Returns the status code of the response.
async fn call(
    server: &Arc<Server>,
    unsent: &Unsent,
    info: &'static MethodInfo,
    request: Request<RecvStream>,
    respond: SendResponse<Bytes>,
) -> Code {
    let began = server.metrics.extensive().then(Instant::now);
    let begun = server.metrics.call(info.method).begin();
    let code = handle(server, unsent, info, request, respond).await;
    begun.finish(code, began);
    code
}

async fn handle(
    server: &Arc<Server>,
    unsent: &Unsent,
    info: &'static MethodInfo,
    request: Request<RecvStream>,
    respond: SendResponse<Bytes>,
) -> Code {
    let admitted = Metadata::read(request.headers())
        .and_then(|metadata| server.admit(info, &metadata).map(|terms| (terms, metadata.gzip)));
    let (terms, gzip) = match admitted {
        Ok(admitted) => admitted,
        Err(status) => {
            grpc::refuse(respond, &status);
            return status.code();
        }
    };
    let called;
    // A stream may still be open when authentication is switched on.
    let server = if server.store.auth_enabled() || info.kind != Kind::Unary {
        called = server.called(access::caller(&request));
        &called
    } else {
        server
    };
    let requests = grpc::requests(request.into_body(), server.settings.message_bytes_max(), gzip);
    match info.kind {
        Kind::Unary if info.method.waits() => {
            Box::pin(unary_waiting(server, info.method, &terms, requests, respond)).await
        }
        Kind::Unary => unary(server, unsent, info.method, &terms, requests, respond).await,
        Kind::ServerStream | Kind::BidiStream => {
            Box::pin(streaming(server, info.method, &terms, requests, respond)).await
        }
    }
}

const RESPONSE_DROPPED: &str = "kontiki: the request was executed, but its response was dropped because the client is \
                                not reading responses on this connection";

async fn unary(
    server: &Arc<Server>,
    unsent: &Unsent,
    method: Method,
    terms: &Terms,
    mut requests: MessageReader,
    respond: SendResponse<Bytes>,
) -> Code {
    let counters = server.metrics.call(method);
    let began = Instant::now();
    let work = async {
        let message = only_message(counters, &mut requests).await?;
        let again = matches!(method, Method::Range | Method::Txn).then(|| message.clone());
        let response = dispatch::unary::<Binary>(server, method, message).await?;
        let bytes = match &response {
            UnaryResponse::Whole(message) => message.len(),
            UnaryResponse::Long(_) => LONG_ROOM_BYTES,
        };
        if let Some(room) = unsent.room(bytes) {
            return Ok((response, room));
        }
        match again.filter(|message| method == Method::Range || only_reads(message)) {
            Some(message) => {
                drop(response);
                let room = unsent.until_room(bytes).await;
                Ok((Box::pin(dispatch::unary::<Binary>(server, method, message)).await?, room))
            }
            // Clients take this code for an unknown outcome, and do not repeat the call.
            None => Ok((response, unsent.reserve(bytes).ok_or_else(|| Status::unknown(RESPONSE_DROPPED))?)),
        }
    };
    let result = match within(terms.timeout, work).await {
        Ok((UnaryResponse::Whole(message), room)) => Ok(room.hold(message)),
        Ok((UnaryResponse::Long(answer), _room)) => {
            return Box::pin(send_long(server, method, began, terms, *answer, respond)).await;
        }
        Err(status) => Err(status),
    };
    let code = if requests.is_gzip() {
        Box::pin(send_compressed(counters, respond, result)).await
    } else {
        send_response(counters, respond, result, false)
    };
    server.done(method, code, began);
    code
}

/// Compresses a response and sends it. Large ones are compressed on their own task, so that the connection's other
/// calls are not delayed.
async fn send_compressed(
    counters: &metrics::Call,
    respond: SendResponse<Bytes>,
    result: Result<Bytes, Status>,
) -> Code {
    let result = match result {
        Ok(message) if message.len() > COMPRESSED_AT_ONCE_MAX => {
            let packing = tokio::spawn(async move { grpc::pack(message) });
            packing.await.map_err(|_| Status::internal("internal error while compressing the response"))
        }
        result => result.map(grpc::pack),
    };
    send_response(counters, respond, result, true)
}

/// Sends a response, and counts it if it could be sent. The connection writes the bytes later, when its task yields.
fn send_response(
    counters: &metrics::Call,
    respond: SendResponse<Bytes>,
    result: Result<Bytes, Status>,
    gzip: bool,
) -> Code {
    let bytes = result.as_ref().map_or(0, Bytes::len);
    let code = grpc::respond_unary(respond, result, gzip);
    if code == Code::Ok {
        counters.sent(1, bytes);
    }
    code
}

/// Sends a long response while it is read, on its own task, so that the connection's other calls are not delayed.
async fn send_long(
    server: &Arc<Server>,
    method: Method,
    began: Instant,
    terms: &Terms,
    answer: LongRange,
    respond: SendResponse<Bytes>,
) -> Code {
    let counters = server.metrics.call(method);
    let Ok(mut responses) = ResponseStream::open(respond) else { return Code::Cancelled };
    let (asked, timeout) = (Arc::clone(server), terms.timeout.map(|timeout| timeout.saturating_sub(began.elapsed())));
    let sending = server.spawn(async move {
        let result = within(timeout, answer.send(&asked, &mut responses)).await;
        responses.finish(result.as_ref().map(|_| ()).map_err(Status::clone));
        result
    });
    let result = sending.await.unwrap_or_else(|_| Err(Status::internal("internal error while sending the response")));
    if let Ok(bytes) = &result {
        counters.sent(1, *bytes);
    }
    let code = result.as_ref().map_or_else(Status::code, |_| Code::Ok);
    server.done(method, code, began);
    code
}

/// A unary call that may wait for a long time. It ends early if the client goes away or the server stops.
async fn unary_waiting(
    server: &Arc<Server>,
    method: Method,
    terms: &Terms,
    mut requests: MessageReader,
    mut respond: SendResponse<Bytes>,
) -> Code {
    let counters = server.metrics.call(method);
    let work = async {
        let message = only_message(counters, &mut requests).await?;
        match dispatch::unary::<Binary>(server, method, message).await? {
            UnaryResponse::Whole(message) => Ok(message),
            UnaryResponse::Long(_) => unreachable!("{method:?} is no range"),
        }
    };
    let result = tokio::select! {
        result = within(terms.timeout, work) => result,
        status = server.stopped() => Err(status),
        _ = poll_fn(|context| respond.poll_reset(context)) => Err(Status::cancelled("context canceled")),
    };
    if requests.is_gzip() {
        send_compressed(counters, respond, result).await
    } else {
        send_response(counters, respond, result, false)
    }
}

async fn streaming(
    server: &Arc<Server>,
    method: Method,
    terms: &Terms,
    mut requests: MessageReader,
    respond: SendResponse<Bytes>,
) -> Code {
    let counters = server.metrics.call(method);
    let headers =
        if method == Method::Snapshot { crate::services::snapshot::headers(server) } else { Default::default() };
    let Ok(mut responses) = ResponseStream::open_with(respond, headers) else { return Code::Cancelled };
    let work = async {
        tokio::select! {
            biased;
            status = server.leaderless(), if terms.needs_leader => Err(status),
            status = server.stopped() => Err(status),
            result = stream(server, method, counters, &mut requests, &mut responses) => result,
        }
    };
    let result = within(terms.timeout, work).await;
    let code = result.as_ref().map_or_else(Status::code, |()| Code::Ok);
    responses.finish(result);
    code
}

async fn stream(
    server: &Arc<Server>,
    method: Method,
    counters: &metrics::Call,
    requests: &mut MessageReader,
    responses: &mut ResponseStream,
) -> Result<(), Status> {
    access::enter(server, method).await?;
    if matches!(method, Method::RangeStream | Method::Snapshot) {
        server.begin_bulk().await?;
    }
    match method {
        Method::Watch => watch::serve(server, counters, requests, responses).await,
        Method::LeaseKeepAlive => lease_keep_alive::serve(server, counters, requests, responses).await,
        Method::RangeStream => range_stream::serve(server, counters, requests, responses).await,
        Method::HealthWatch => health::serve(counters, requests, responses).await,
        Method::Snapshot => snapshot::serve(server, counters, requests, responses).await,
        Method::Observe => election::observe(server, counters, requests, responses).await,
        _ => unreachable!("{method:?} is unary"),
    }
}

/// The status for an unknown path. Clients compare its text when they check whether the server has a feature.
fn unknown(path: &str) -> Status {
    match path.strip_prefix('/').and_then(|names| names.rsplit_once('/')) {
        None => Status::unimplemented(format!("malformed method name: {path:?}")),
        Some((service, method)) => {
            if crate::methods::METHODS.iter().any(|info| info.names().0 == service) {
                Status::unimplemented(format!("unknown method {method} for service {service}"))
            } else {
                Status::unimplemented(format!("unknown service {service}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_paths_are_named() {
        assert_eq!(unknown("/etcdserverpb.KV/Fly").message(), "unknown method Fly for service etcdserverpb.KV");
        assert_eq!(unknown("/a.B/C").message(), "unknown service a.B");
        assert_eq!(unknown("nothing").message(), "malformed method name: \"nothing\"");
    }
}
