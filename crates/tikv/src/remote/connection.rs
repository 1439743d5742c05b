//! One HTTP/2 connection to a store.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{Ping, PingPong, Reason};
use http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use kontiki_rpc_server::grpc::{CONNECTION_WINDOW, CONTENT_TYPE};
use kontiki_shards::{Error, Response};
use kontiki_tls::{Connector, ConnectorFiles};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use crate::envelope;
use crate::grpc::{self, Budget, STREAM_WINDOW};
use crate::remote::address::Address;

/// Time limit for opening a connection.
pub(super) const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// Time between two pings.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// A connection is closed if a ping gets no response in this time.
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// When a connection checks that the other side responds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pings {
    Regular,
    OnlyFirst,
}

/// An open connection. It closes when the last clone is dropped.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    sender: SendRequest<Bytes>,
    uri: Uri,
}

impl Connection {
    /// Connects, and makes sure that the other side responds. The error is the reason.
    pub(super) async fn open(address: &Address, tls: Option<&Connector>, pings: Pings) -> Result<Connection, String> {
        let uri = format!("{address}{}", envelope::PATH).parse().map_err(|_| "the address is not valid")?;
        let opened = async {
            let plain = TcpStream::connect(address.socket()).await.map_err(|error| error.to_string())?;
            plain.set_nodelay(true).map_err(|error| error.to_string())?;
            if !address.tls {
                return handshake(Box::new(plain), "if the server uses TLS, connect with https:// and --cacert", pings)
                    .await;
            }
            let system;
            let connector = match tls {
                Some(connector) => connector,
                None => {
                    system = Connector::for_command_line(ConnectorFiles::default()).map_err(|it| it.to_string())?;
                    &system
                }
            };
            let secure = connector.connect(address.socket().0, plain, OPEN_TIMEOUT).await;
            let hint = "if the server requires a client certificate, pass a trusted one with --cert and --key";
            handshake(Box::new(secure.map_err(|error| error.to_string())?), hint, pings).await
        };
        let sender =
            timeout(OPEN_TIMEOUT, opened).await.map_err(|_| format!("no response within {OPEN_TIMEOUT:?}"))??;
        Ok(Connection { sender, uri })
    }

    /// False if the connection has ended, or takes no new calls.
    pub(super) fn is_open(&self) -> bool {
        // A new clone has no waiting call, so it never has to wait.
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        !matches!(self.sender.clone().poll_ready(&mut context), std::task::Poll::Ready(Err(_)))
    }

    /// Begins any call. The error is the reason.
    pub(super) async fn begin(
        self,
        request: http::Request<()>,
    ) -> Result<(ResponseFuture, h2::SendStream<Bytes>), String> {
        let mut sender = self.sender.ready().await.map_err(|error| error.to_string())?;
        sender.send_request(request, false).map_err(|error| error.to_string())
    }

    /// Sends a finished frame, and waits for the response. The inner result is the one of the store. A store that joins
    /// states the feature `level` that it supports.
    pub(super) async fn call(mut self, frame: Bytes, level: Option<u32>) -> Result<Result<Response, Error>, Lost> {
        let mut request = http::Request::new(());
        (*request.method_mut(), *request.uri_mut()) = (http::Method::POST, self.uri);
        request.headers_mut().insert(header::CONTENT_TYPE, CONTENT_TYPE);
        request.headers_mut().insert(header::TE, HeaderValue::from_static("trailers"));
        if let Some(level) = level {
            request.headers_mut().insert(&envelope::FEATURE_LEVEL, level.into());
        }
        let (response, mut body) =
            self.sender.send_request(request, false).map_err(|error| Lost::Before(error.to_string()))?;
        // If this fails, the stream has ended, and the response has the reason.
        drop(body.send_data(frame, true));
        receive(response).await
    }
}

/// Why there is no response from a store.
#[derive(Debug)]
pub(super) enum Lost {
    /// The store has certainly not begun the request.
    Before(String),
    /// It may have carried it out.
    Perhaps(String),
}

/// A connection with or without TLS. With one type for both, the HTTP/2 client is compiled once.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

async fn handshake(stream: Box<dyn Stream>, hint: &str, schedule: Pings) -> Result<SendRequest<Bytes>, String> {
    let hint =
        format!("{hint}. A store that has too many connections can also cause this error, so check the store's log");
    let failed = |error: h2::Error| format!("the server did not respond with HTTP/2 ({error}); {hint}");
    let mut builder = Builder::new();
    builder.initial_window_size(STREAM_WINDOW).initial_connection_window_size(CONNECTION_WINDOW);
    let (sender, mut connection) = builder.handshake(stream).await.map_err(failed)?;
    let mut pings = connection.ping_pong().expect("it is taken only here");
    // The system accepts connections also for a process that hangs. Nothing is sent to such a store, so that the caller
    // can safely ask another one.
    tokio::select! {
        biased;
        ended = &mut connection => return Err(ended.map_or_else(failed, |()| format!("the server closed the \
            connection; {hint}"))),
        pong = pings.ping(Ping::opaque()) => pong.map_err(failed)?,
    };
    tokio::spawn(async move {
        tokio::select! {
            _ = connection => {}
            _ = watch(pings), if schedule == Pings::Regular => {}
        }
    });
    Ok(sender)
}

/// Returns when the store does not respond any more.
async fn watch(mut pings: PingPong) -> Option<Infallible> {
    loop {
        sleep(PING_INTERVAL).await;
        timeout(PING_TIMEOUT, pings.ping(Ping::opaque())).await.ok()?.ok()?;
    }
}

async fn receive(response: ResponseFuture) -> Result<Result<Response, Error>, Lost> {
    let (head, body) = response.await.map_err(lost)?.into_parts();
    if head.status != StatusCode::OK {
        return Err(Lost::Perhaps(format!("unexpected HTTP status {}", head.status)));
    }
    let broken = |status: Status| Lost::Perhaps(status.message().to_owned());
    let mut incoming = grpc::incoming(&head.headers, body, usize::MAX, &Budget::new(usize::MAX)).map_err(broken)?;
    let Some(message) = incoming.message().await.map_err(broken)? else {
        return refusal(&incoming.trailers().await.unwrap_or(head.headers));
    };
    // Without this the stream would be reset. The response counts however the stream ends.
    drop(incoming.message().await);
    Ok(envelope::unpack_response(&message.bytes))
}

/// RFC 9113 §8.7: a server has not begun a stream that it refuses, or that is after the last one of its GOAWAY.
fn lost(error: h2::Error) -> Lost {
    let too_late = error.is_go_away() && error.reason() == Some(Reason::NO_ERROR);
    let refused = error.is_reset() && error.reason() == Some(Reason::REFUSED_STREAM);
    if error.is_remote() && (too_late || refused) {
        Lost::Before("the server is not accepting new requests".to_owned())
    } else {
        Lost::Perhaps(error.to_string())
    }
}

/// The status with which a call has ended.
pub(super) fn status_of(headers: &HeaderMap) -> Status {
    let text = headers.get("grpc-message").map_or(&[][..], HeaderValue::as_bytes);
    let text = percent_encoding::percent_decode(text).decode_utf8_lossy().replace(char::is_control, " ");
    let code = headers.get("grpc-status").map_or(Code::Unknown, |code| Code::from_bytes(code.as_bytes()));
    Status::new(code, text)
}

/// A call has ended with a status of gRPC instead of a response.
fn refusal(headers: &HeaderMap) -> Result<Result<Response, Error>, Lost> {
    let status = status_of(headers);
    let text = status.message().to_owned();
    match status.code() {
        Code::Unimplemented => Ok(Err(Error::Invalid(
            "the endpoint is not a Kontiki sharded store: use the address of a process started with `kontiki store`. \
             For the etcd store, use `kontiki ctl`"
                .to_owned(),
        ))),
        Code::ResourceExhausted => Ok(Err(Error::Busy)),
        Code::InvalidArgument | Code::OutOfRange => Ok(Err(Error::Invalid(text))),
        // A proxy may report anything else after the store has received the request.
        _ => Err(Lost::Perhaps(format!("the request ended without a response: {text}"))),
    }
}
