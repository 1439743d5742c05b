//! HTTP/1 connections, which only ask for pages and metrics.

use std::convert::Infallible;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::time::timeout;

use crate::connection::socket::Socket;
use crate::connection::{BODY_BYTES_MAX, READ_TIMEOUT, bad_body};
use crate::shared::Server;
use crate::web;

const HEAD_BYTES_MAX: usize = 64 << 10;

/// Serves the connection until it ends. When the server stops, the current request is still answered.
pub(super) async fn serve(socket: Socket, server: &Server) {
    let service =
        service_fn(|request| Box::pin(async { Ok::<_, Infallible>(respond(server, request).await.map(Full::new)) }));
    let mut builder = Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
    let mut connection = builder.serve_connection(TokioIo::new(socket), service);
    // Errors at the end of a connection concern only the client.
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = server.stopping() => {
            std::pin::Pin::new(&mut connection).graceful_shutdown();
            return drop(connection.await);
        }
    };
    if ended.is_ok() {
        tokio::select! {
            () = kontiki_tls::linger(connection.into_parts().io.into_inner()) => {}
            () = server.stopping() => {}
        }
    }
}

async fn respond(server: &Server, request: Request<Incoming>) -> Response<Bytes> {
    let (head, body) = request.into_parts();
    let body = match timeout(READ_TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await {
        Ok(Ok(body)) => body.to_bytes(),
        Ok(Err(error)) if error.is::<LengthLimitError>() => return bad_body(StatusCode::PAYLOAD_TOO_LARGE),
        Ok(Err(_)) => return bad_body(StatusCode::BAD_REQUEST),
        Err(_) => return bad_body(StatusCode::REQUEST_TIMEOUT),
    };
    web::respond(server, Request::from_parts(head, body)).await
}
