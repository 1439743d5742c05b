//! One gRPC call, from its headers to its status.

pub(crate) mod dispatch;
mod streaming;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use crate::services::txn::only_reads;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use h2::server::SendResponse;
use http::Request;
use kontiki_rpc_server::grpc::{Room, Unsent};
use kontiki_rpc_server::memory::{RequestStream, keep_with};
use tonic::{Code, Status};

use self::dispatch::{Binary, UnaryResponse};
use crate::access;
use crate::grpc::{self, MessageReader, Metadata, ResponseStream, within};
use crate::methods::{Kind, Method};
use crate::metrics;
use crate::observe::Operation;
use crate::services::exchange::only_message;
use crate::services::long_range::LongRange;
use crate::shared::{Server, StatusForm, Terms};

/// Responses up to this size are compressed by the connection's own task.
const COMPRESSED_AT_ONCE_MAX: usize = 64 * 1024;

/// About what a long response leaves in its connection while the client does not read.
const LONG_ROOM_BYTES: usize = 256 * 1024;

/// Paths are cut to this many characters in messages.
const SHOWN_PATH_MAX: usize = 256;

/// What is left to do of a call after its head has been read. None if the call was refused.
pub(crate) type Rest<'a> = Option<BoxFuture<'a, ()>>;

/// Begins a unary call, or opens a stream. This is not async, so that the call's future has no room for the request's
/// head.
pub(crate) fn begin(
    server: &Arc<Server>,
    unsent: Unsent,
    request: Request<RequestStream>,
    respond: SendResponse<Bytes>,
) -> Rest<'_> {
    // The path is compared as it is, including a query, and is not decoded.
    let path = request.uri().path_and_query().map_or("", |path| path.as_str());
    let Some(info) = Method::at_path(path) else {
        grpc::refuse(respond, &unknown(path));
        return None;
    };
    let span = server.settings.traces.as_ref().and_then(|traces| traces.begin(info.path, request.headers()));
    if info.kind != Kind::Unary {
        return streaming::open(server, info, span, request, respond);
    }
    let method = info.method;
    let began = server.metrics.extensive().then(Instant::now);
    let begun = server.metrics.call(method).begin();
    let finish = move |code| {
        begun.finish(code, began);
        if let Some(span) = span {
            span.end(code);
        }
    };
    let admitted = Metadata::read(request.headers())
        .and_then(|metadata| server.admit(info, &metadata).map(|terms| (terms, metadata.gzip)));
    let (terms, gzip) = match admitted {
        Ok(admitted) => admitted,
        Err(status) => {
            grpc::refuse(respond, &status);
            finish(status.code());
            return None;
        }
    };
    let called = for_caller(server, method, &request);
    let mut requests = grpc::requests(request.into_body(), server.settings.message_bytes_max(), gzip);
    Some(Box::pin(async move {
        let server = called.as_ref().unwrap_or(server);
        let code = if method.waits() {
            Box::pin(unary_waiting(server, method, &terms, &mut requests, respond)).await
        } else {
            unary(server, &unsent, method, &terms, &mut requests, respond).await
        };
        finish(code);
    }))
}

/// The caller's own copy of the shared state, if the call needs one.
fn for_caller(server: &Server, method: Method, request: &Request<RequestStream>) -> Option<Arc<Server>> {
    if method == Method::Status
        && let Some(wanted) = request.headers().get(kontiki_etcd_health::duties::HEADER)
    {
        let form =
            if wanted == kontiki_etcd_health::status::TYPED { StatusForm::Typed } else { StatusForm::WithDuties };
        return Some(server.reporting_status(form, access::caller(request)));
    }
    let observation = server.observation_of(request.extensions(), Operation::Call(method));
    (server.store.auth_enabled() || observation.is_some())
        .then(|| server.observed(access::caller(request), observation))
}

const RESPONSE_DROPPED: &str = "kontiki: the request was executed, but its response was dropped because the client is \
                                not reading responses on this connection";

async fn unary(
    server: &Arc<Server>,
    unsent: &Unsent,
    method: Method,
    terms: &Terms,
    requests: &mut MessageReader,
    respond: SendResponse<Bytes>,
) -> Code {
    let counters = server.metrics.call(method);
    let began = Instant::now();
    let executed = within(terms.timeout, pin!(execute(server, unsent, method, requests))).await;
    let result = match executed {
        Ok((UnaryResponse::Whole(message), room)) => Ok(server.keep_stream(room.hold(message))),
        Ok((UnaryResponse::Long(answer), _room)) => {
            return Box::pin(send_long(server, method, began, terms, *answer, respond)).await;
        }
        Err(status) => Err(status),
    };
    let code = if requests.is_gzip() {
        Box::pin(send_compressed(server, counters, respond, result)).await
    } else {
        send_response(counters, respond, result, false)
    };
    server.done(method, code, began);
    code
}

/// Reads and executes the request, and finds room for the response in the connection.
async fn execute(
    server: &Arc<Server>,
    unsent: &Unsent,
    method: Method,
    requests: &mut MessageReader,
) -> Result<(UnaryResponse, Room), Status> {
    let message = only_message(server.metrics.call(method), requests).await?;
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
}

/// Compresses a response and sends it. Large ones are compressed on their own task, so that the connection's other
/// calls are not delayed.
async fn send_compressed(
    server: &Server,
    counters: &metrics::Call,
    respond: SendResponse<Bytes>,
    result: Result<Bytes, Status>,
) -> Code {
    // A tenant's charges belong to the original, so that is kept.
    let original = server.memory().and(result.as_ref().ok()).cloned();
    let result = match result {
        Ok(message) if message.len() > COMPRESSED_AT_ONCE_MAX => {
            let packing = tokio::spawn(async move { grpc::pack(message) });
            packing.await.map_err(|_| Status::internal("internal error while compressing the response"))
        }
        result => result.map(grpc::pack),
    };
    let result = match original {
        Some(original) => result.map(|packed| keep_with(server.charge_sent(packed), original)),
        None => result,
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
    let Ok(mut responses) = ResponseStream::open(respond) else { return Code::Cancelled };
    if let Some(memory) = server.memory() {
        responses.charge_to(&memory.responses, memory.eviction());
    }
    let (asked, timeout) = (Arc::clone(server), terms.timeout.map(|timeout| timeout.saturating_sub(began.elapsed())));
    let sending = server.spawn(async move {
        let result = within(timeout, answer.send(&asked, &mut responses)).await;
        // This task counts the bytes, because the call is dropped if the client leaves as soon as it has the response.
        if let Ok(bytes) = &result {
            asked.metrics.call(method).sent(1, *bytes);
            asked.observe(|call| call.add_bytes(*bytes));
        }
        responses.finish(result.as_ref().map(|_| ()).map_err(Status::clone));
        result
    });
    let result = sending.await.unwrap_or_else(|_| Err(Status::internal("internal error while sending the response")));
    let code = result.as_ref().map_or_else(Status::code, |_| Code::Ok);
    server.done(method, code, began);
    code
}

/// A unary call that may wait for a long time. It ends early if the client goes away or the server stops.
async fn unary_waiting(
    server: &Arc<Server>,
    method: Method,
    terms: &Terms,
    requests: &mut MessageReader,
    mut respond: SendResponse<Bytes>,
) -> Code {
    let counters = server.metrics.call(method);
    let work = async {
        let message = only_message(counters, requests).await?;
        match dispatch::unary::<Binary>(server, method, message).await? {
            UnaryResponse::Whole(message) => Ok(server.keep_stream(message)),
            UnaryResponse::Long(_) => unreachable!("{method:?} is no range"),
        }
    };
    let result = tokio::select! {
        result = within(terms.timeout, work) => result,
        status = server.stopped() => Err(status),
        _ = poll_fn(|context| respond.poll_reset(context)) => Err(Status::cancelled("context canceled")),
    };
    if requests.is_gzip() {
        send_compressed(server, counters, respond, result).await
    } else {
        send_response(counters, respond, result, false)
    }
}

/// The status for an unknown path. Clients compare its text when they check whether the server has a feature.
fn unknown(path: &str) -> Status {
    let path = path.char_indices().nth(SHOWN_PATH_MAX).map_or(path, |(end, _)| &path[..end]);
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
