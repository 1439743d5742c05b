//! HTTP/2 connections: each request is a future in the connection's own task.
//!
//! The calls of a connection share one task and are not spawned. So the responses to one batch of commits leave with
//! one write, and one wake-up of the task serves all calls that are ready. Long ranges move to their own task (see
//! `call::dispatch`).

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use h2::RecvStream;
use h2::server::{Builder, Connection, SendResponse};
use http::Request;
use tonic::Status;

use crate::arrival::{Arrival, CommonName, ListenerKind};
use crate::connection::gathered::Gathered;
use crate::connection::keepalive::Keepalive;
use crate::connection::pings::PingGuard;
use crate::connection::socket::Socket;
use crate::connection_counters::count;
use crate::shared::Server;
use crate::{call, grpc, web};

/// Bytes that a client may send in advance on one stream.
const STREAM_WINDOW: u32 = 1 << 20;
/// Bytes that a client may send in advance on one connection.
const CONNECTION_WINDOW: u32 = 16 << 20;
/// Largest total size of a request's headers. The longest headers are tokens.
const HEADER_BYTES_MAX: u32 = 16 * 1024;
/// Streams that a client opened and reset at once. The connection ends if there are more. A client that cancels calls
/// under load resets a few, an attacker thousands.
const RESET_STREAMS_MAX: usize = 64;
/// Streams that the server reset because of protocol errors. The connection ends if there are more.
const FAULTY_STREAMS_MAX: usize = 256;
/// Calls continue until they are done even if their stream was reset. If there are so many of them in addition to the
/// allowed open streams, no new call is accepted. The library limits how many requests wait then.
const LEFT_CALLS_MAX: usize = 1024;
/// Time limit for the HTTP/2 handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);

/// Serves the connection until it ends. When the server stops, open calls are still completed.
pub(crate) async fn serve(mut io: Socket, server: Arc<Server>, arrival: Arrival, common_name: Option<CommonName>) {
    // As in etcd, the client receives nothing, not even the HTTP/2 settings, until this member can serve it. gRPC
    // clients then prefer another member.
    if server.until_caught_up().await.is_err() {
        return;
    }
    let calls = Arc::new(AtomicUsize::new(0));
    // With TLS, etcd serves gRPC through Go's HTTP server, which does not limit pings.
    let pings_min = (!arrival.secure || io.is_path() || arrival.listener_kind == ListenerKind::Grpc)
        .then_some(server.settings.keepalive_min);
    io.guard(PingGuard::new(pings_min, Arc::clone(&calls)));
    let heard = io.heard();
    let mut builder = Builder::new();
    builder
        .initial_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_concurrent_streams(server.settings.streams_max)
        .max_concurrent_reset_streams(RESET_STREAMS_MAX)
        .max_pending_accept_reset_streams(RESET_STREAMS_MAX)
        .max_local_error_reset_streams(Some(FAULTY_STREAMS_MAX));
    let io = Gathered::from(io);
    let handshake = tokio::time::timeout(HANDSHAKE, builder.handshake::<_, Bytes>(io.clone())).await;
    let Ok(Ok(connection)) = handshake else { return };
    io.hold();
    drive(connection, io, &server, &ConnectionActivity { calls, heard }, &ConnectionInfo { arrival, common_name })
        .await;
}

/// What all requests of a connection have in common.
struct ConnectionInfo {
    arrival: Arrival,
    common_name: Option<CommonName>,
}

/// What the connection's task shares with its socket.
struct ConnectionActivity {
    /// Number of open calls.
    calls: Arc<AtomicUsize>,
    /// Set when the client has sent something.
    heard: Arc<AtomicBool>,
}

async fn serve_one(
    server: &Arc<Server>,
    info: &ConnectionInfo,
    mut request: Request<RecvStream>,
    respond: SendResponse<Bytes>,
) {
    if let Some(name) = &info.common_name {
        request.extensions_mut().insert(name.clone());
    }
    if !call::is_grpc(request.headers()) {
        request.extensions_mut().insert(info.arrival);
        return Box::pin(web::over_http2(server, request, respond)).await;
    }
    if info.arrival.listener_kind == ListenerKind::Http {
        return grpc::refuse(
            respond,
            &Status::unimplemented("this port does not serve gRPC (--listen-client-http-urls)"),
        );
    }
    call::serve(server, request, respond).await;
}

async fn drive(
    mut connection: Connection<Gathered<Socket>, Bytes>,
    io: Gathered<Socket>,
    server: &Arc<Server>,
    shared: &ConnectionActivity,
    info: &ConnectionInfo,
) {
    let settings = &server.settings;
    let mut keepalive = connection
        .ping_pong()
        .map(|pings| Keepalive::new(pings, settings.keepalive_interval, settings.keepalive_timeout));
    let open = &shared.calls;
    let mut stop = std::pin::pin!(server.stopped());
    let mut stopping = false;
    let mut calls = FuturesUnordered::new();
    let calls_max = settings.streams_max as usize + LEFT_CALLS_MAX;
    poll_fn(|context| {
        loop {
            // Accept all requests that have arrived before polling the calls, so that their responses leave together.
            while calls.len() < calls_max {
                match connection.poll_accept(context) {
                    Poll::Ready(Some(Ok((request, respond)))) => {
                        calls.push(serve_one(server, info, request, respond));
                        open.store(calls.len(), Relaxed);
                    }
                    Poll::Ready(Some(Err(error))) => {
                        note_end(server, &error);
                        return Poll::Ready(());
                    }
                    Poll::Ready(None) => return Poll::Ready(()),
                    Poll::Pending => break,
                }
            }
            if calls.len() >= calls_max && connection.poll_closed(context).is_ready() {
                return Poll::Ready(());
            }
            if !stopping && stop.as_mut().poll(context).is_ready() {
                stopping = true;
                connection.graceful_shutdown();
                continue;
            }
            if keepalive.as_mut().is_some_and(|keepalive| keepalive.poll_dead(context, &shared.heard).is_ready()) {
                return Poll::Ready(());
            }
            let mut answered = false;
            while let Poll::Ready(Some(())) = calls.poll_next_unpin(context) {
                answered = true;
            }
            open.store(calls.len(), Relaxed);
            if !answered {
                let left = io.poll_send(context);
                return if matches!(left, Poll::Ready(Err(_))) { Poll::Ready(()) } else { Poll::Pending };
            }
        }
    })
    .await;
}

/// Counts connections that ended because of too many pings. Only the guard of pings uses this kind of error.
fn note_end(server: &Server, error: &h2::Error) {
    if error.get_io().is_some_and(|error| error.kind() == io::ErrorKind::ConnectionAborted) {
        count(&server.connection_counters.pings);
        tracing::info!("a client that pinged too often was disconnected");
    }
}
