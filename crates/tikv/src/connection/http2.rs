//! HTTP/2 connections. Each request is a future in the task of its connection, so that one wake-up serves all calls that
//! are ready.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use h2::RecvStream;
use h2::server::{Builder, SendResponse};
use http::{HeaderValue, Request, Response, StatusCode, header};
use tokio::time::timeout;

use crate::connection::socket::Socket;
use crate::connection::{BODY_BYTES_MAX, READ_TIMEOUT, bad_body};
use crate::grpc::{CONNECTION_WINDOW, CONTENT_TYPE, STREAM_WINDOW};
use crate::shared::Server;
use crate::{call, web};

const STREAMS_MAX: u32 = 1024;
/// A call continues when its client resets the stream. With this many calls, the connection takes no new ones.
const CALLS_MAX: usize = 2 * STREAMS_MAX as usize;
const HEADER_BYTES_MAX: u32 = 16 << 10;
/// The connection ends if the client resets more streams than this before their calls have begun.
const RESET_STREAMS_MAX: usize = STREAMS_MAX as usize;

/// Serves the connection until it ends. When the server stops, open calls are still completed.
pub(super) async fn serve(socket: Socket, server: &Server) {
    let handshake = Builder::new()
        .initial_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(RESET_STREAMS_MAX)
        .handshake::<_, Bytes>(socket);
    let Ok(Ok(mut connection)) = timeout(READ_TIMEOUT, handshake).await else { return };
    let mut stop = pin!(server.stopping());
    let mut stopping = false;
    let mut calls = FuturesUnordered::new();
    poll_fn(|context| {
        if !stopping && stop.as_mut().poll(context).is_ready() {
            stopping = true;
            connection.graceful_shutdown();
        }
        // Polling the connection reads and writes. What the calls send afterwards wakes this task again.
        while calls.len() < CALLS_MAX {
            match connection.poll_accept(context) {
                // The runtime's limit for one turn of a task would make it poll all other calls in vain. Their work is
                // limited anyway, by what the connection has read.
                Poll::Ready(Some(Ok((request, respond)))) => {
                    calls.push(tokio::task::unconstrained(serve_one(server, request, respond)));
                }
                Poll::Ready(Some(Err(_)) | None) => return Poll::Ready(()),
                Poll::Pending => break,
            }
        }
        let was_full = calls.len() >= CALLS_MAX;
        if was_full && connection.poll_closed(context).is_ready() {
            return Poll::Ready(());
        }
        while let Poll::Ready(Some(())) = calls.poll_next_unpin(context) {}
        if was_full && calls.len() < CALLS_MAX {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    })
    .await;
}

async fn serve_one(server: &Server, request: Request<RecvStream>, respond: SendResponse<Bytes>) {
    let kind = request.headers().get(header::CONTENT_TYPE);
    if kind.is_some_and(|kind| kind.as_bytes().starts_with(CONTENT_TYPE.as_bytes())) {
        call::serve(server, request, respond).await;
    } else {
        Box::pin(serve_web(server, request, respond)).await;
    }
}

async fn serve_web(server: &Server, request: Request<RecvStream>, mut respond: SendResponse<Bytes>) {
    let (mut head, body) = request.into_parts();
    if let Some(Ok(host)) = head.uri.authority().map(|host| HeaderValue::from_str(host.as_str())) {
        head.headers.insert(header::HOST, host);
    }
    let without_body = head.method == http::Method::HEAD;
    let response = match timeout(READ_TIMEOUT, read_body(body)).await {
        Ok(Ok(body)) => web::respond(server, Request::from_parts(head, body)).await,
        Ok(Err(status)) => bad_body(status),
        Err(_) => bad_body(StatusCode::REQUEST_TIMEOUT),
    };
    let (head, body) = response.into_parts();
    // Sending fails only if the client has gone.
    if let (Ok(mut stream), false) = (respond.send_response(Response::from_parts(head, ()), without_body), without_body)
    {
        drop(stream.send_data(body, true));
    }
}

async fn read_body(mut stream: RecvStream) -> Result<Bytes, StatusCode> {
    // The window of a stream is larger than the limit, so it never has to be opened again.
    let mut body = Vec::new();
    while let Some(data) = stream.data().await {
        body.extend_from_slice(&data.map_err(|_| StatusCode::BAD_REQUEST)?);
        if body.len() > BODY_BYTES_MAX {
            return Err(StatusCode::PAYLOAD_TOO_LARGE);
        }
    }
    Ok(body.into())
}
