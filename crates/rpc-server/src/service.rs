//! What a server does with the requests of a connection.

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use h2::RecvStream;
use h2::server::SendResponse;
use http::{Request, Response};
use kontiki_tls::TrustWatch;

use crate::body::Body;
use crate::memory::StreamTable;

/// How a client has reached the server.
#[derive(Debug)]
pub struct Arrival {
    /// The client's address. A Unix socket has none.
    pub address: Option<std::net::SocketAddr>,
    /// True if the client is on this machine.
    pub is_local: bool,
    /// True if the connection uses TLS or a Unix socket.
    pub secure: bool,
    /// The common name in the client's verified certificate, if that identifies its user.
    pub common_name: Option<Arc<str>>,
    /// The same in any case.
    pub certificate_name: Option<Arc<str>>,
    /// The start of validity of that certificate, in seconds since 1970.
    pub certificate_not_before: Option<i64>,
    /// The [channel binding](kontiki_tls::channel_binding) of a connection whose client has a certificate.
    pub channel_binding: Option<String>,
    /// The host name that the client has asked for in its TLS handshake.
    pub server_name: Option<Box<str>>,
    /// Tells when the client's certificate is no longer trusted.
    pub trust: TrustWatch,
    /// When the handshake ended.
    pub at: std::time::Instant,
    /// Accounts for the connection's streams, once the service has named a pool.
    pub streams: Arc<StreamTable>,
}

/// Answers the requests of a listener.
pub trait Service: Send + Sync {
    /// Counts a new connection for as long as the result exists. None closes it.
    fn enter(&self, _arrival: &Arrival) -> Option<Box<dyn Send>> {
        Some(Box::new(()))
    }

    /// An HTTP/2 client receives nothing until this returns. False closes its connection.
    fn until_ready(&self) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(true))
    }

    /// Serves the gRPC calls of a new connection. [`calls`] makes the result.
    fn calls<'a>(&'a self, arrival: &'a Arrival) -> Box<dyn Calls + 'a>;

    /// Answers a request that is not gRPC, in either version of HTTP.
    fn respond<'a>(&'a self, arrival: &'a Arrival, request: Request<Body>) -> BoxFuture<'a, Response<Body>>;
}

/// The running calls of one connection. The trait object is the whole set, so that a call needs no box of its own.
pub trait Calls: Send {
    /// Adds a call.
    fn begin(&mut self, request: Request<RecvStream>, respond: SendResponse<Bytes>);

    /// Continues the calls that were woken, and returns how many of them have ended.
    fn advance(&mut self, context: &mut Context<'_>) -> usize;
}

/// An empty set of calls, each of which is served by `serve`. Even an empty set takes the size of one future.
pub fn calls<'a, F>(serve: impl Fn(Request<RecvStream>, SendResponse<Bytes>) -> F + Send + 'a) -> Box<dyn Calls + 'a>
where
    F: Future<Output = ()> + Send + 'a,
{
    Box::new(Running { serve, futures: FuturesUnordered::new() })
}

struct Running<S, F> {
    serve: S,
    futures: FuturesUnordered<F>,
}

impl<S, F> Calls for Running<S, F>
where
    S: Fn(Request<RecvStream>, SendResponse<Bytes>) -> F + Send,
    F: Future<Output = ()> + Send,
{
    fn begin(&mut self, request: Request<RecvStream>, respond: SendResponse<Bytes>) {
        self.futures.push((self.serve)(request, respond));
    }

    fn advance(&mut self, context: &mut Context<'_>) -> usize {
        let mut ended = 0;
        // Polling an empty set would store a waker for nothing.
        while !self.futures.is_empty() && self.futures.poll_next_unpin(context) == Poll::Ready(Some(())) {
            ended += 1;
        }
        ended
    }
}
