//! A gRPC call from its headers to its status.

mod batch;
mod command;
mod in_order;

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use h2::RecvStream;
use h2::server::SendResponse;
use http::Request;
use tonic::Status;

use crate::grpc::{self, Incoming, MESSAGE_BYTES_MAX, Message, Outgoing};
use crate::services;
use crate::shared::{Method, Server};

/// Time in which the request of a single call must arrive.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Serves a call until it has ended.
pub(crate) async fn serve(server: &Server, request: Request<RecvStream>, respond: SendResponse<Bytes>) {
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    let method = Method::at(path).filter(|_| head.method == http::Method::POST);
    let Some(method) = method else { return grpc::refuse(respond, &services::unsupported(path)) };
    let incoming = match Incoming::new(&head.headers, body, MESSAGE_BYTES_MAX, &server.budget) {
        Ok(incoming) => incoming,
        Err(status) => return grpc::refuse(respond, &status),
    };
    if matches!(method, Method::BatchCommands | Method::Tso | Method::QueryRegion) {
        return Box::pin(stream(server, method, incoming, respond)).await;
    }
    match single(server, method, incoming).await {
        Ok(frame) => {
            let Some(mut outgoing) = Outgoing::begin(respond) else { return };
            outgoing.send(frame);
            outgoing.finish(Ok(()));
        }
        Err(status) => grpc::refuse(respond, &status),
    }
}

async fn single(server: &Server, method: Method, mut incoming: Incoming) -> Result<Bytes, Status> {
    let mut only = pin!(incoming.only());
    // Most requests have arrived together with their headers, and need no timer.
    let Message { bytes, charge: _charge } = match only.as_mut().now_or_never() {
        Some(message) => message?,
        None => tokio::time::timeout(REQUEST_TIMEOUT, only)
            .await
            .map_err(|_| Status::deadline_exceeded(format!("the request has not arrived in {REQUEST_TIMEOUT:?}")))??,
    };
    services::answer(server, method, bytes).await?.finish()
}

async fn stream(server: &Server, method: Method, mut incoming: Incoming, respond: SendResponse<Bytes>) {
    // The Rust client waits for the headers before it sends its first request.
    let Some(mut outgoing) = Outgoing::begin(respond) else { return };
    let result = match method {
        Method::BatchCommands => batch::serve(server, &mut incoming, &mut outgoing).await,
        _ => in_order::serve(server, method, &mut incoming, &mut outgoing).await,
    };
    outgoing.finish(result);
}
