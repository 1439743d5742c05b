//! WebSockets on the gateway's paths. The messages of a browser are the body of a request, one JSON object each, and
//! each line of the response is sent as a message. So a web page can watch keys and keep a lease alive on one
//! connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::{Bytes, BytesMut};
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use http::{HeaderMap, HeaderValue, Method as Verb, Request, Response, StatusCode, header};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use kontiki_rpc_server::Body;
use kontiki_tls::TrustWatch;
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Error as SocketError;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Message, Role, WebSocketConfig};
use tonic::Status;

use super::json::json_bytes_max;
use super::metered_socket::MeteredSocket;
use super::responses::text;
use super::{gateway, gateway_error};
use crate::methods::{Kind, MethodInfo};
use crate::shared::Server;
use crate::shared::memory::Held;

/// Largest number of open WebSockets.
const SOCKETS_MAX: usize = 4096;
/// The same for each tenant.
const SOCKETS_OF_TENANT_MAX: usize = 512;
/// Number of messages that may wait for a slow call.
const WAITING_MESSAGES: usize = 16;
/// The library's default is 128 KiB for each socket. The buffer grows for a longer message.
const READ_BUFFER_BYTES: usize = 4 << 10;
/// A line of the response is collected, copied into a message, and copied into the library's buffer.
const LINE_COPIES: usize = 3;
/// The protocol name with which a browser sends its token, because it cannot set headers.
const BEARER: &str = "Bearer";

/// True if a request asks for a WebSocket.
pub(crate) fn is_asked_for(headers: &HeaderMap) -> bool {
    let names = |header: header::HeaderName, word: &str| {
        let values = headers.get_all(header).iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).any(|part| part.trim().eq_ignore_ascii_case(word))
    };
    names(header::CONNECTION, "upgrade") && names(header::UPGRADE, "websocket")
}

/// Accepts the WebSocket, and serves the call on a separate task.
pub(crate) fn serve(server: &Arc<Server>, info: &'static MethodInfo, mut request: Request<Body>) -> Response<Body> {
    let (Some(key), Some("13")) = (
        request.headers().get(header::SEC_WEBSOCKET_KEY).cloned(),
        request.headers().get(header::SEC_WEBSOCKET_VERSION).and_then(|version| version.to_str().ok()),
    ) else {
        return text(
            StatusCode::BAD_REQUEST,
            "a WebSocket handshake requires the headers Sec-WebSocket-Key and Sec-WebSocket-Version: 13\n",
        );
    };
    let Some(permit) = SocketPermit::take(server) else {
        return text(StatusCode::SERVICE_UNAVAILABLE, "too many WebSockets are open\n");
    };
    let upgrading = hyper::upgrade::on(&mut request);
    let trust = request.extensions_mut().remove::<TrustWatch>().unwrap_or_default();
    let (mut head, _) = request.into_parts();
    let token = token(&head.headers);
    let carries_token = token.is_some();
    if let Some(token) = token {
        head.headers.insert(header::AUTHORIZATION, token);
    }
    head.method = Verb::POST;
    head.headers.remove(header::UPGRADE); // the rest is an ordinary call
    let (messages, received) = mpsc::channel(WAITING_MESSAGES);
    let call = Request::from_parts(head, Body::Pieces(received));
    let running = Box::pin(run(Arc::clone(server), info, call, upgrading, messages, permit));
    server.spawn(async move {
        tokio::select! {
            () = running => {}
            reason = trust.withdrawn() => tracing::warn!(%reason, "closed a WebSocket"),
        }
    });
    switching_protocols(&key, carries_token)
}

/// The response that opens the WebSocket.
fn switching_protocols(key: &HeaderValue, carries_token: bool) -> Response<Body> {
    let mut response = Response::new(Body::from(Bytes::new()));
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let accept = HeaderValue::try_from(derive_accept_key(key.as_bytes())).expect("base64 is a valid header");
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(header::SEC_WEBSOCKET_ACCEPT, accept);
    if carries_token {
        headers.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(BEARER));
    }
    response
}

/// Converts the token in `Sec-WebSocket-Protocol: Bearer, TOKEN` to the header that other clients send.
fn token(headers: &HeaderMap) -> Option<HeaderValue> {
    let protocols = headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let (name, token) = protocols.split_once(',')?;
    (name.trim() == BEARER).then(|| HeaderValue::try_from(format!("{BEARER} {}", token.trim())).ok())?
}

/// Counts an open WebSocket until it is dropped.
struct SocketPermit(Arc<Server>);

impl SocketPermit {
    fn take(server: &Arc<Server>) -> Option<SocketPermit> {
        let permit = SocketPermit(Arc::clone(server)); // its drop also undoes the count if there is no room
        let most = if server.tenant.is_some() { SOCKETS_OF_TENANT_MAX } else { SOCKETS_MAX };
        (sockets(server).fetch_add(1, Relaxed) < most).then_some(permit)
    }
}

impl Drop for SocketPermit {
    fn drop(&mut self) {
        sockets(&self.0).fetch_sub(1, Relaxed);
    }
}

fn sockets(server: &Server) -> &AtomicUsize {
    &server.websockets
}

async fn run(
    server: Arc<Server>,
    info: &'static MethodInfo,
    call: Request<Body>,
    upgrading: OnUpgrade,
    messages: mpsc::Sender<Bytes>,
    permit: SocketPermit,
) {
    let Ok(io) = upgrading.await else { return }; // the client has gone
    let bytes_max = json_bytes_max(&server);
    let mut config = WebSocketConfig::default();
    config.max_message_size = Some(bytes_max);
    config.max_frame_size = Some(bytes_max);
    config.read_buffer_size = READ_BUFFER_BYTES;
    let arrived = Arc::new(AtomicUsize::new(0));
    let io = MeteredSocket { io: TokioIo::new(io), arrived: Arc::clone(&arrived), held: server.request_memory() };
    let socket = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await;
    let (mut sink, stream) = socket.split();
    // The call and the client can both end the connection: the client by leaving, the call with its last line.
    let mut buffers = server.request_memory();
    let ended = tokio::select! {
        ended = read(&server, stream, &arrived, messages, info.kind) => ended,
        ended = write(&server, call, &mut sink, &mut buffers) => ended,
        // A call that still waits for its request would keep a deleted tenant open.
        _ = server.stopped(), if server.tenant.is_some() && info.kind == Kind::Unary => Ok(()),
    };
    if let Err(status) = ended {
        drop(sink.send(message(gateway_error::line(&status).trim_ascii_end())).await);
    }
    drop(sink.close().await); // the client may have gone
    drop(permit);
}

type Socket = WebSocketStream<MeteredSocket<TokioIo<Upgraded>>>;

/// Passes messages to the call until the client leaves. A unary call gets only the first one. Fails if the tenant has no
/// memory for a message.
async fn read(
    server: &Server,
    mut stream: SplitStream<Socket>,
    arrived: &AtomicUsize,
    messages: mpsc::Sender<Bytes>,
    kind: Kind,
) -> Result<(), Status> {
    let mut messages = Some(messages);
    while let Some(message) = stream.next().await {
        let piece = match message {
            Ok(Message::Text(text)) => Bytes::from(format!("{text}\n")),
            Ok(Message::Binary(bytes)) => [bytes, Bytes::from_static(b"\n")].concat().into(),
            // These stay in `arrived`. They can interrupt a fragmented message, and each ping queues a pong.
            Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_)) => continue,
            Err(SocketError::Io(error)) => return error.downcast::<Status>().map_or(Ok(()), Err),
            Ok(Message::Close(_)) | Err(_) => return Ok(()),
        };
        arrived.store(0, Relaxed);
        let mut held = server.request_memory();
        held.resize(piece.len())?;
        if let Some(sender) = &messages
            && (sender.send(held.hold(piece)).await.is_err() || kind == Kind::Unary)
        {
            messages = None;
        }
    }
    Ok(())
}

/// Makes the call, and sends each line of its response. Fails if the tenant has no memory for a line.
async fn write(
    server: &Arc<Server>,
    call: Request<Body>,
    sink: &mut SplitSink<Socket, Message>,
    buffers: &mut Held,
) -> Result<(), Status> {
    let mut body = Box::pin(gateway::serve(server, call)).await.into_body();
    let mut rest = BytesMut::new();
    let mut searched = 0; // avoids searching the same bytes again, because a line may arrive in many pieces
    while let Some(data) = body.next().await {
        let Ok(data) = data else { return Ok(()) }; // an incomplete object is not sent
        buffers.raise(LINE_COPIES * (rest.len() + data.len()))?;
        rest.extend_from_slice(&data);
        while let Some(behind) = rest[searched..].iter().position(|byte| *byte == b'\n') {
            let end = searched + behind;
            let line = rest.split_to(end + 1);
            searched = 0;
            if sink.send(message(&line[..end])).await.is_err() {
                return Ok(());
            }
        }
        searched = rest.len();
    }
    if !rest.is_empty() {
        drop(sink.send(message(&rest)).await); // if this fails, the client is gone
    }
    Ok(())
}

fn message(line: &[u8]) -> Message {
    Message::text(String::from_utf8_lossy(line).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| (header::HeaderName::from_static(name), HeaderValue::from_static(value)))
            .collect()
    }

    #[test]
    fn only_whoever_asks_gets_a_websocket() {
        assert!(is_asked_for(&headers(&[("connection", "keep-alive, Upgrade"), ("upgrade", "WebSocket")])));
        assert!(!is_asked_for(&headers(&[("upgrade", "websocket")])));
        assert!(!is_asked_for(&headers(&[("connection", "upgrade"), ("upgrade", "h2c")])));
    }

    #[test]
    fn a_token_may_come_as_a_protocol() {
        let of = |value| token(&headers(&[("sec-websocket-protocol", value)]));
        assert_eq!(of("Bearer, abc.7"), Some(HeaderValue::from_static("Bearer abc.7")));
        assert_eq!(of("chat, abc"), None);
        assert_eq!(of("Bearer"), None);
    }
}
