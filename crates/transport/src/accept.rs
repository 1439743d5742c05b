//! Accepts connections from peers, checks who they are, and reads their frames.

use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kontiki_raft::NodeId;
use kontiki_tls::{Acceptor, PlainSocket, TlsSocket, TlsUsage};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::codec::{self, Packet};
use crate::connect::Dialer;
use crate::error::FrameError;
use crate::frame::Class;
use crate::handshake::{Answer, HandshakeError, Opening};
use crate::listener::{Address, Listening, Origin};
use crate::offers::{HANDOVER, Route};
use crate::options::{Identity, Options};
use crate::peer::{Peer, Task};
use crate::received::Received;
use crate::reverse::Offerer;
use crate::screening::Stranger;
use crate::stream::Stream;
use crate::transport::TransportState;

/// Answers a request for the list of members; [`crate::member_list`] describes the bytes.
async fn tell_members(shared: &TransportState, stream: Stream, address: Origin) {
    let told = shared.tell();
    let refusal = told.is_none().then(|| "this node is still starting; try again shortly".to_owned());
    let mut bytes = Answer { identity: shared.identity, refusal, removed: false }.encode();
    for told in told.into_iter().flat_map(|list| [Some(list), shared.status()]).flatten() {
        bytes.extend((told.len() as u32).to_le_bytes());
        bytes.extend(crc32c::crc32c(&told).to_le_bytes());
        bytes.extend(told);
    }
    tracing::debug!(%address, "sent the peer list");
    // If the other side is already gone, the answer does not matter.
    let _ = timeout(shared.options.handshake_timeout, stream.write_all(&bytes)).await;
}

#[cfg(test)]
mod tests;

/// Pause after a failed accept. The usual reason is a lack of file descriptors, which others must release first.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Free space in the buffer for one read.
const READ_BYTES: usize = 64 << 10;

/// Largest buffer for a frame whose bytes have not arrived yet.
const CREDIT_BYTES: usize = 1 << 20;

/// A buffer with less free space is enlarged before the next read.
const READ_BYTES_MIN: usize = 4 << 10;

/// Accepts connections until the task is aborted.
pub(crate) async fn accept(shared: Arc<TransportState>, listener: Listening, tls: Option<Arc<Acceptor>>) {
    let mut handshakes = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = handshakes.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, address)) if handshakes.len() < shared.options.handshakes_max => {
                    handshakes.spawn(welcome(shared.clone(), tls.clone(), stream, address, Route::Direct));
                }
                Ok((_, address)) => shared.warn_inbound(address, "too many peer handshakes are in progress"),
                Err(error) => {
                    if shared.warnings.is_due() {
                        tracing::warn!(%error, "cannot accept a peer connection; retrying");
                    }
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

/// Does the handshake of a new connection.
pub(crate) async fn welcome(
    shared: Arc<TransportState>,
    tls: Option<Arc<Acceptor>>,
    stream: PlainSocket,
    address: Origin,
    route: Route,
) {
    let heard = match tls {
        Some(acceptor) if !acceptor.allows_plaintext() || begins_with_tls(&shared, &stream).await => {
            secure(&shared, &acceptor, stream, address).await
        }
        Some(_) | None => plain(&shared, stream).await,
    };
    let (stream, opening) = match heard {
        Ok(heard) => heard,
        Err(reason) => return shared.warn_inbound(address, &reason),
    };
    let (hello, addresses) = match opening {
        Ok(Opening::Hello(hello, mut addresses)) => {
            // If this member uses TLS, nobody can make it dial without TLS.
            let by_scheme = shared.connector.as_ref().is_none_or(|tls| tls.usage() == TlsUsage::ByScheme);
            addresses.retain(|told| !by_scheme || matches!(stream, Stream::Plain(_)) || Address::of(told).secure);
            (hello, addresses)
        }
        Ok(Opening::MemberList { level }) => {
            return match shared.level_objection(level, address) {
                Some(reason) => refuse(&shared, stream, address, reason, false).await,
                None => tell_members(&shared, stream, address).await,
            };
        }
        Ok(Opening::Offer { identity, expected }) => {
            return keep_offer(&shared, stream, address, identity, expected).await;
        }
        Err(error @ HandshakeError::Version(_)) => {
            return refuse(&shared, stream, address, error.to_string(), false).await;
        }
        Err(HandshakeError::Refused { reason, .. }) => return refuse(&shared, stream, address, reason, false).await,
        Err(error) => return shared.warn_inbound(address, &error.to_string()),
    };
    let (identity, expected, origin) = (hello.identity, hello.expected, address.ip());
    let stranger = Stranger { identity, expected, addresses: addresses.clone(), origin };
    if hello.identity.cluster_id != shared.identity.cluster_id {
        shared.strangers.send_replace(Some(stranger.clone()));
        if let Some(screening) = shared.screening() {
            return refuse(&shared, stream, address, screening.refuse(stranger), false).await;
        }
    }
    let peer = shared.met(&hello, &addresses);
    if let Some(reason) = hello.objection(shared.identity, peer.is_some(), address) {
        // A member of the same cluster says that the peer was removed, so the peer need not try again.
        let removed = hello.identity.cluster_id == shared.identity.cluster_id
            && hello.expected == shared.identity.member_id
            && shared.is_removed(hello.identity.member_id);
        if removed {
            shared.strangers.send_replace(Some(stranger));
        }
        return refuse(&shared, stream, address, reason, removed).await;
    }
    let Some(peer) = peer else { return };
    // The stream moves to the task that reads it. If it is not accepted, it stays here for the refusal.
    let mut stream = Some(stream);
    let accepted = peer.accept(&hello, address, route, |number| {
        let receiver = Receiver { shared: shared.clone(), peer: peer.clone(), class: hello.class, number };
        let stream = stream.take().expect("the closure runs once");
        Task::new(&tokio::spawn(receiver.run(stream)))
    });
    if let (Err(reason), Some(stream)) = (accepted, stream) {
        refuse(&shared, stream, address, reason, false).await;
    }
}

impl Offerer for TransportState {
    fn identity(&self) -> Identity {
        self.identity
    }

    fn options(&self) -> &Options {
        &self.options
    }

    fn dialer(&self) -> Dialer<'_> {
        Dialer::new(self.connector.as_deref(), self.local_address())
    }

    fn listener_tls(&self) -> &[Option<Arc<Acceptor>>] {
        &self.listener_tls
    }

    fn accept(
        self: Arc<Self>,
        tls: Option<Arc<Acceptor>>,
        socket: PlainSocket,
        origin: Origin,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(welcome(self, tls, socket, origin, Route::Reverse))
    }
}

/// Keeps a socket that a connected peer offers for a [reverse connection](crate::reverse).
async fn keep_offer(shared: &TransportState, stream: Stream, address: Origin, from: Identity, expected: NodeId) {
    let is_ours = from.cluster_id == shared.identity.cluster_id && expected == shared.identity.member_id;
    let Some(peer) = shared.peer(from.member_id).filter(|peer| is_ours && peer.is_connected_as(from.boot)) else {
        let reason = format!("the process at {address} offered a reverse connection, but is not a connected peer");
        return refuse(shared, stream, address, reason, false).await;
    };
    let handover = async {
        let answer = Answer { identity: shared.identity, refusal: None, removed: false };
        stream.write_all(&answer.encode()).await.ok()?;
        let mut socket = stream.into_plain();
        (socket.read_u8().await.ok()? == HANDOVER).then_some(socket)
    };
    if let Ok(Some(socket)) = timeout(shared.options.handshake_timeout, handover).await {
        peer.offered(socket);
    }
}

/// A connection with its opening message, or why it cannot continue.
type Heard = Result<(Stream, Result<Opening, HandshakeError>), String>;

/// The first byte of TLS is the type of its record for handshakes.
async fn begins_with_tls(shared: &TransportState, stream: &PlainSocket) -> bool {
    let (PlainSocket::Tcp(stream), mut first) = (stream, [0]) else { return true };
    drop(timeout(shared.options.handshake_timeout, stream.peek(&mut first)).await); // an error comes again with the next read
    first == [0x16]
}

async fn plain(shared: &TransportState, mut stream: PlainSocket) -> Heard {
    let opening = opening_in_time(shared, &mut stream).await?;
    Ok((Stream::Plain(stream), opening))
}

async fn secure(shared: &TransportState, acceptor: &Acceptor, stream: PlainSocket, address: Origin) -> Heard {
    let accepted = acceptor.accept(stream, shared.options.handshake_timeout).await;
    let mut stream = accepted.map_err(|error| error.to_string())?.stream;
    let mut opening = opening_in_time(shared, &mut stream).await?;
    // A process that can open the Unix socket is on this machine, and the socket's permissions allow it.
    if let Some(ip) = address.ip()
        && let Err(error) = acceptor.check_address(&stream, ip, &shared.hosts()).await
    {
        // Its certificate is from our authority, so it may hear the reason. Its operator looks at that log first.
        let reason = format!(
            "{error}; reissue the certificate for that address, or disable this check with \
             --peer-skip-client-san-verification"
        );
        opening = Err(HandshakeError::Refused { reason, removed: false });
    }
    let trust = acceptor.watch(&stream);
    Ok((Stream::Tls(Box::new(TlsSocket::from(stream)), trust), opening))
}

async fn opening_in_time(
    shared: &TransportState,
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<Result<Opening, HandshakeError>, String> {
    let opening = timeout(shared.options.handshake_timeout, Opening::read(stream)).await;
    opening.map_err(|_| "timed out waiting for the peer handshake".to_owned())
}

/// Tells the peer and the operator why the connection is refused. The layer above is not told, because anyone who can
/// reach the port could then send it false reports.
async fn refuse(shared: &TransportState, stream: Stream, address: Origin, reason: String, removed: bool) {
    shared.warn_inbound(address, &reason);
    let answer = Answer { identity: shared.identity, refusal: Some(reason), removed };
    // If the other side is already gone, the answer does not matter.
    let _ = timeout(shared.options.handshake_timeout, stream.write_all(&answer.encode())).await;
}

/// Reads one accepted connection.
struct Receiver {
    shared: Arc<TransportState>,
    peer: Arc<Peer>,
    class: Class,
    /// The number of the connection at this peer.
    number: u64,
}

/// Why reading ended.
enum Ended {
    /// The other side closed it.
    Lost,
    /// A newer connection replaced it.
    Replaced,
    /// The peer sent invalid bytes or is no longer trusted, or an answer could not be sent. This member closes the
    /// connection.
    Failed(String),
}

impl From<FrameError> for Ended {
    fn from(error: FrameError) -> Ended {
        Ended::Failed(error.to_string())
    }
}

impl Receiver {
    async fn run(self, mut stream: Stream) {
        let answer = Answer { identity: self.shared.identity, refusal: None, removed: false };
        let trust = stream.trust();
        let ended = match stream.write_all(&answer.encode()).await {
            Ok(()) => tokio::select! {
                biased; // trust first: a peer that keeps sending must not postpone the end
                reason = trust.withdrawn() => Ended::Failed(reason.to_string()),
                ended = self.read(&mut stream) => ended.unwrap_or_else(|ended| ended),
            },
            Err(_) => Ended::Lost,
        };
        drop(stream);
        if let Ended::Failed(reason) = &ended {
            tracing::warn!(peer = %self.peer.id, class = ?self.class, %reason, "closed a connection from a peer");
        }
        self.peer.accepted_ended(self.class, self.number, matches!(ended, Ended::Lost));
    }

    /// Reads frames, delivers all that came with one read together, and has them handled ([`crate::Tend`]).
    async fn read(&self, stream: &mut Stream) -> Result<Ended, Ended> {
        let mut buffer = BytesMut::with_capacity(READ_BYTES);
        loop {
            make_room(&mut buffer)?;
            match stream.read_buf(&mut buffer).await {
                Ok(0) | Err(_) => return Ok(Ended::Lost),
                Ok(read) => self.peer.counters.bytes_received.add(read as u64),
            }
            let (batch, end) = self.split(&mut buffer, stream);
            if !self.peer.deliver(self.class, self.number, batch) {
                return Ok(Ended::Replaced);
            }
            self.shared.reporter.tend().await;
            end?;
        }
    }

    /// Takes the complete frames from the buffer and answers pings. Frames before a damaged one are still delivered.
    fn split(&self, buffer: &mut BytesMut, stream: &Stream) -> (Vec<Received>, Result<(), Ended>) {
        let mut batch = Vec::new();
        loop {
            let packet = match codec::split_frame(buffer) {
                Ok(Some(frame)) => codec::decode_packet(frame),
                Ok(None) => return (batch, Ok(())),
                Err(error) => Err(error),
            };
            match packet {
                Ok(Packet::Frame(frame)) if frame.class() == self.class => {
                    batch.push(Received::Frame { from: self.peer.id, frame });
                }
                Ok(Packet::Batch(frames)) if self.class == Class::Consensus => {
                    batch.extend(frames.into_iter().map(|frame| Received::Frame { from: self.peer.id, frame }));
                }
                Ok(Packet::Frame(_) | Packet::Batch(_)) => {
                    return (
                        batch,
                        Err(Ended::Failed(
                            "protocol error: received a frame type that is not allowed on this connection".to_owned(),
                        )),
                    );
                }
                Ok(Packet::Ping(stamp)) => {
                    if let Err(ended) = answer_ping(stream, stamp) {
                        return (batch, Err(ended));
                    }
                }
                Ok(Packet::Pong(_)) => {
                    return (batch, Err(Ended::Failed("received an unsolicited ping response".to_owned())));
                }
                Err(error) => return (batch, Err(error.into())),
            }
        }
    }
}

/// Makes room for the next read: for the missing bytes of the current frame, but beyond [`CREDIT_BYTES`] never more
/// than have already arrived. The length in the frame's head cannot be trusted.
fn make_room(buffer: &mut BytesMut) -> Result<(), FrameError> {
    let lacking = codec::frame_length(buffer)?.map_or(0, |length| length.saturating_sub(buffer.len()));
    let room = buffer.capacity() - buffer.len();
    if room < READ_BYTES_MIN || (room < lacking && room < READ_BYTES) {
        buffer.reserve(lacking.min(buffer.len().max(CREDIT_BYTES)).max(READ_BYTES));
    }
    Ok(())
}

/// Answers a ping. A peer that does not read the answers gets none, because half an answer would damage the stream.
fn answer_ping(stream: &Stream, stamp: u64) -> Result<(), Ended> {
    let mut pong = BytesMut::with_capacity(32);
    codec::encode_echo(&mut pong, codec::kind::PONG, stamp);
    match stream.try_write(&pong) {
        Ok(written) if written == pong.len() => Ok(()),
        Ok(_) => Err(Ended::Failed("the peer is not reading ping responses".to_owned())),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
        Err(_) => Err(Ended::Lost),
    }
}
