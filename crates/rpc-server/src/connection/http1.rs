//! HTTP/1.1 connections.

use std::convert::Infallible;

use futures_util::FutureExt;
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;

use crate::body::Body;
use crate::connection::head_timer::HeadTimer;
use crate::connection::port::Port;
use crate::connection::socket::Socket;
use crate::service::Arrival;

/// The largest head of a request.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// Serves the connection until it ends. When the server stops, the current request is still answered.
pub(crate) async fn serve(io: Box<Socket>, port: &Port, arrival: &Arrival) {
    let service = service_fn(|mut request: Request<Incoming>| {
        // An upgraded connection leaves this task, so its new owner has to close it.
        if request.headers().contains_key(http::header::UPGRADE) {
            request.extensions_mut().insert(arrival.trust.clone());
        }
        port.service.respond(arrival, request.map(Body::Http1)).map(Ok::<_, Infallible>)
    });
    let head = port.settings.limits.head;
    let mut connection = Builder::new()
        .timer(HeadTimer::new(port.settings.http1_idle, head, io.heard()))
        .header_read_timeout(head)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(io), service)
        .with_upgrades(); // WebSockets
    // Errors at the end of a connection concern only the client.
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = port.stopped() => {
            std::pin::Pin::new(&mut connection).graceful_shutdown();
            return drop(connection.await);
        }
    };
    if let Some(parts) = connection.into_parts().filter(|_| ended.is_ok()) {
        tokio::select! {
            () = kontiki_tls::linger(parts.io.into_inner()) => {}
            () = port.stopped() => {}
        }
    }
}
