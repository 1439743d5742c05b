//! The port for clients while a new store waits for its cluster. It answers probes and other new stores, and tells all others why
//! it cannot serve them.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use h2::RecvStream;
use h2::server::SendResponse;
use http::{Request, Response, header};
use http_body_util::Full;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kontiki_shards::{Error, Waiting};
use kontiki_tls::Acceptor;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Status;

use crate::connection::READ_TIMEOUT;
use crate::connection::socket::Socket;
use crate::grpc::{self, Budget, CONTENT_TYPE, Incoming, Outgoing};
use crate::introduction::Introduction;
use crate::{envelope, web};

const STREAMS_MAX: u32 = 64;
/// No request that is answered here is longer.
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// Serves a connection until it ends.
pub(crate) async fn serve(stream: TcpStream, tls: Option<&Acceptor>, waiting: &watch::Receiver<Waiting>) {
    let Ok(Ok(socket)) = timeout(READ_TIMEOUT, Socket::open(stream, tls)).await else { return };
    if !socket.is_http2() {
        let service = service_fn(|request: Request<_>| {
            let response = web::while_waiting(request.uri().path(), &reason(waiting));
            std::future::ready(Ok::<_, Infallible>(response.map(Full::new)))
        });
        let mut builder = hyper::server::conn::http1::Builder::new();
        // Errors at the end of a connection concern only the client.
        return drop(
            timeout(READ_TIMEOUT, builder.keep_alive(false).serve_connection(TokioIo::new(socket), service)).await,
        );
    }
    let handshake = h2::server::Builder::new().max_concurrent_streams(STREAMS_MAX).handshake::<_, Bytes>(socket);
    let Ok(Ok(mut connection)) = timeout(READ_TIMEOUT, handshake).await else { return };
    let mut calls = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = connection.accept() => match accepted {
                Some(Ok((request, respond))) => calls.push(timeout(READ_TIMEOUT, answer(request, respond, waiting))),
                Some(Err(_)) | None => return,
            },
            Some(_) = calls.next() => {}
        }
    }
}

fn reason(waiting: &watch::Receiver<Waiting>) -> String {
    let reason = &waiting.borrow().reason;
    format!("this store waits for its cluster{}{reason}", if reason.is_empty() { "" } else { ": " })
}

/// Sending fails only if the client has gone.
async fn answer(
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    waiting: &watch::Receiver<Waiting>,
) -> Option<()> {
    let (head, body) = request.into_parts();
    let kind = head.headers.get(header::CONTENT_TYPE);
    if !kind.is_some_and(|kind| kind.as_bytes().starts_with(CONTENT_TYPE.as_bytes())) {
        let (head, body) = web::while_waiting(head.uri.path(), &reason(waiting)).into_parts();
        return respond.send_response(Response::from_parts(head, ()), false).ok()?.send_data(body, true).ok();
    }
    if head.uri.path() != envelope::PATH {
        grpc::refuse(respond, &Status::unavailable(reason(waiting)));
        return Some(());
    }
    let mut incoming = Incoming::new(&head.headers, body, REQUEST_BYTES_MAX, &Budget::new(usize::MAX)).ok()?;
    let result = match incoming.only().await.ok().and_then(|message| envelope::unpack_inquiry(&message.bytes)) {
        Some(_) => {
            let standing = waiting.borrow().standing.clone();
            Ok(envelope::pack_introduction(&Introduction { standing, ..Introduction::default() }))
        }
        None => Err(Error::Unavailable(reason(waiting))),
    };
    let mut outgoing = Outgoing::begin(respond)?;
    outgoing.send(envelope::pack_response(&result).finish().ok()?);
    outgoing.finish(Ok(()));
    Some(())
}
