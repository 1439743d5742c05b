//! A gRPC call from its headers to its status.
//!
//! At the client's deadline, the work of a call is dropped, as it is when its connection ends. The store allows that at any
//! moment: a write that waits for its latches gives them up, and one that was proposed keeps them until its fate is known.
//! So it may still take effect, and the client gets a status of gRPC, never an error of the region, which would deny that.

mod batch;
mod command;
mod feed;
mod in_order;
mod spread;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use h2::RecvStream;
use h2::server::SendResponse;
use http::Request;
use kontiki_rpc_server::Arrival;
use kontiki_rpc_server::grpc::{timeout, within};
use tonic::{Code, Status};

use crate::access::Caller;
use crate::grpc::{self, BATCH_BYTES_MAX, MESSAGE_BYTES_MAX, Message, MessageReader, ResponseStream};
use crate::method::Method;
use crate::remote::relay::{self, FORWARDED_HOST};
use crate::services;
use crate::shared::{OpenRequests, Server, Share};

/// Time in which the request of a single call must arrive.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Serves a call until it has ended.
pub(crate) async fn serve(
    server: &Arc<Server>,
    share: Arc<Share>,
    arrival: &Arrival,
    mut request: Request<RecvStream>,
    respond: SendResponse<Bytes>,
) {
    let caller = &Caller::new(arrival, request.headers());
    match request.headers().get(&FORWARDED_HOST).map_or(Ok(None), |host| relay::target(&server.store, host)) {
        Ok(None) => {}
        Ok(Some(target)) => {
            caller.sign(server, request.headers_mut());
            return Box::pin(share.relay.forward(target, request, respond)).await;
        }
        Err(status) => return grpc::respond(respond, Err(status)),
    }
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    let method = Method::at(path).filter(|_| head.method == http::Method::POST);
    let Some(method) = method else { return grpc::respond(respond, Err(services::unsupported(path))) };
    let bytes_max = if method == Method::BatchCommands { BATCH_BYTES_MAX } else { MESSAGE_BYTES_MAX };
    let incoming = match grpc::incoming(&head.headers, body, bytes_max, &share.budget) {
        Ok(incoming) => incoming,
        Err(status) => return grpc::respond(respond, Err(status)),
    };
    let limit = timeout(&head.headers);
    if matches!(method, Method::BatchCommands | Method::Tso | Method::QueryRegion | Method::EventFeed) {
        return Box::pin(stream(server, &share, caller, method, limit, incoming, respond)).await;
    }
    // Pinned here, because `within` would hold the large future twice.
    let result = within(limit, pin!(single(server, &share, caller, method, incoming))).await;
    if let (Some(limit), Err(status)) = (limit, &result)
        && status.code() == Code::DeadlineExceeded
    {
        // Work that was dropped has not counted itself.
        server.calls.record(method, limit.min(REQUEST_TIMEOUT), true);
    }
    grpc::respond(respond, result);
}

async fn single(
    server: &Arc<Server>,
    share: &Arc<Share>,
    caller: &Caller,
    method: Method,
    mut incoming: MessageReader,
) -> Result<Bytes, Status> {
    let mut only = pin!(grpc::only(&mut incoming));
    // Most requests have arrived together with their headers, and need no timer.
    let Message { bytes, charge: _charge } = match only.as_mut().now_or_never() {
        Some(message) => message?,
        None => tokio::time::timeout(REQUEST_TIMEOUT, only).await.map_err(|_| {
            Status::deadline_exceeded(format!("the request was not received within {REQUEST_TIMEOUT:?}"))
        })??,
    };
    // HTTP/2 limits the number of single calls, so they are only counted.
    let mut counted = OpenRequests::of(share);
    counted.may_grow_from(1);
    if spread::is_worthwhile(server, share) {
        return spread::answer(Arc::clone(server), Arc::clone(share), caller.clone(), method, bytes).await?.finish();
    }
    services::answer(server, share, caller, method, bytes).await?.finish()
}

async fn stream(
    server: &Arc<Server>,
    share: &Arc<Share>,
    caller: &Caller,
    method: Method,
    limit: Option<Duration>,
    mut incoming: MessageReader,
    respond: SendResponse<Bytes>,
) {
    // The Rust client waits for the headers before it sends its first request.
    let Ok(mut outgoing) = ResponseStream::open(respond) else { return };
    let work = async {
        services::session(server, caller).await?;
        match method {
            Method::BatchCommands => batch::serve(server, share, caller, &mut incoming, &mut outgoing).await,
            Method::EventFeed => Box::pin(feed::serve(server, share, caller, &mut incoming, &mut outgoing)).await,
            _ => in_order::serve(server, share, caller, method, &mut incoming, &mut outgoing).await,
        }
    };
    let result = within(limit, work).await;
    outgoing.finish(result.map_err(grpc::shortened));
}
