//! HTTP/1.1 connections: the JSON gateway and the HTTP endpoints.

use std::convert::Infallible;
use std::sync::Arc;

use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;

use crate::arrival::{Arrival, CommonName};
use crate::connection::head_timer::HeadTimer;
use crate::connection::socket::Socket;
use crate::shared::Server;
use crate::web;

/// The largest head of a request.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// Serves the connection until it ends. When the server stops, the current request is still answered.
pub(crate) async fn serve(io: Socket, server: Arc<Server>, arrival: Arrival, common_name: Option<CommonName>) {
    let service = service_fn(|mut request: Request<Incoming>| {
        let server = Arc::clone(&server);
        request.extensions_mut().insert(arrival);
        if let Some(name) = &common_name {
            request.extensions_mut().insert(name.clone());
        }
        async move { Ok::<_, Infallible>(web::respond(&server, arrival.listener_kind, request).await) }
    });
    let head = server.settings.limits.head;
    let mut connection = Builder::new()
        .timer(HeadTimer::new(head, io.heard()))
        .header_read_timeout(head)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(io), service)
        .with_upgrades(); // WebSockets
    // Errors at the end of a connection concern only the client.
    let ended = tokio::select! {
        ended = &mut connection => ended,
        _ = server.stopped() => {
            std::pin::Pin::new(&mut connection).graceful_shutdown();
            return drop(connection.await);
        }
    };
    if let Some(parts) = connection.into_parts().filter(|_| ended.is_ok()) {
        tokio::select! {
            () = kontiki_tls::linger(parts.io.into_inner()) => {}
            _ = server.stopped() => {}
        }
    }
}
