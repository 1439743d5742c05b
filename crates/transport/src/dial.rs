//! Connections that this member dials. For each peer and class, one task keeps a connection open, writes the frames
//! that wait, and measures the round trip.

use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kontiki_tls::{TlsSocket, TrustWithdrawn};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::codec::{self, Packet};
use crate::connect::{ConnectError, Dialed, Dialer};
use crate::error::FrameError;
use crate::frame::Class;
use crate::handshake::{self, HandshakeError, Hello};
use crate::link::{Flushed, Link};
use crate::member_list::{AskFailure, ask_on};
use crate::offers::Route;
use crate::peer::Peer;
use crate::received::Received;
use crate::stream::Stream;
use crate::transport::TransportState;

/// After a connection of at least this length, the pause before the next dial is short again.
const STABLE: Duration = Duration::from_secs(1);

/// How long a direct dial may go unanswered before a socket that the peer offers is tried as well.
const HEAD_START: Duration = Duration::from_millis(200);

/// Why a dial failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DialError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error(transparent)]
    Ask(#[from] AskFailure),
    #[error("this node declined to connect after checking the identity of the node at the peer's address")]
    Prevented,
    #[error("no response within {0:?}")]
    Timeout(Duration),
}

/// Why an established connection ended.
#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error("the peer closed the connection")]
    Closed,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the peer stopped responding to pings")]
    Silent,
    #[error("the peer was restarted or removed")]
    GivenUp,
    #[error(transparent)]
    Untrusted(TrustWithdrawn),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("received an unexpected frame on an outbound connection")]
    Unexpected,
}

/// Keeps a peer connected until it is removed.
pub(crate) async fn keep_connected(shared: Arc<TransportState>, peer: Arc<Peer>, class: Class) {
    let options = shared.options;
    let mut pause = options.redial_min;
    loop {
        if let Some((stream, boot)) = dial(&shared, &peer, class).await {
            let since = Instant::now();
            let stream = Arc::new(stream);
            let Some(given_up) = peer.dialed(class, stream.clone(), boot) else { return };
            let ended = run(&shared, &peer, class, &stream, given_up).await;
            drop(stream);
            peer.dialed_ended(class, boot, matches!(ended, Ended::Closed | Ended::Io(_)));
            tracing::info!(peer = %peer.id, ?class, reason = %ended, "disconnected from peer");
            if since.elapsed() >= STABLE {
                pause = options.redial_min;
            }
        }
        tokio::select! {
            () = sleep(pause) => pause = (pause * 2).min(options.redial_max),
            () = peer.link(class).redial_wanted() => pause = options.redial_min,
        }
    }
}

/// Dials the peer directly, and falls back to a [reverse connection](crate::reverse) if the peer offers one.
async fn dial(shared: &TransportState, peer: &Peer, class: Class) -> Option<(Stream, u64)> {
    let mut direct = pin!(dial_by(Route::Direct, shared, peer, class));
    let mut reverse = pin!(dial_by(Route::Reverse, shared, peer, class));
    // Behind a firewall that drops packets, the direct dial fails only at its time limit.
    let fallback = async {
        peer.offers.until_active().await;
        sleep(HEAD_START).await;
        reverse.as_mut().await
    };
    let (finished, connection) = tokio::select! {
        biased;
        connection = &mut direct => (Route::Direct, connection),
        connection = fallback => (Route::Reverse, connection),
    };
    match finished {
        _ if connection.is_some() => connection,
        Route::Direct if peer.offers.are_active() => reverse.await,
        Route::Direct => None,
        Route::Reverse => direct.await,
    }
}

/// Tries the peer's addresses one after the other. Returns the connection, and the boot number of the peer's process.
async fn dial_by(route: Route, shared: &TransportState, peer: &Peer, class: Class) -> Option<(Stream, u64)> {
    let limit = shared.options.handshake_timeout;
    let mut all_refused = true;
    for address in peer.addresses() {
        let attempt = timeout(limit, dial_address(route, shared, peer, class, &address)).await;
        let error = match attempt.unwrap_or(Err(DialError::Timeout(limit))) {
            Ok(connection) => {
                tracing::info!(peer = %peer.id, ?class, %address, ?route, "connected to peer");
                return Some(connection);
            }
            Err(error) => error,
        };
        all_refused &= matches!(
            &error,
            DialError::Connect(ConnectError::Connect(cause)) if cause.kind() == ErrorKind::ConnectionRefused
        );
        // A reverse dial follows a direct one, whose warning must not hide why the reverse dial fails.
        let warnings = if route == Route::Direct { &peer.warnings } else { &peer.offers.warnings };
        if warnings.is_due() {
            let error = kontiki_tls::explain(&error).unwrap_or_else(|| error.to_string());
            tracing::warn!(peer = %peer.id, %address, ?route, error, "cannot reach peer; retrying");
        }
        // A refusal may stop this member, so it counts only from a known address: anyone who reaches the port can name
        // an address and answer there, or offer a socket.
        if let DialError::Handshake(HandshakeError::Refused { reason, removed }) = error
            && route == Route::Direct
            && peer.is_known_at(&address)
        {
            shared.reporter.deliver(vec![Received::Refused { address, reason, removed }]);
        }
    }
    if all_refused && class == Class::Consensus {
        peer.dial_refused();
    }
    None
}

/// Opens a connection to one address and does the handshake of this protocol.
async fn dial_address(
    route: Route,
    shared: &TransportState,
    peer: &Peer,
    class: Class,
    address: &str,
) -> Result<(Stream, u64), DialError> {
    let dialer = Dialer::new(shared.connector.as_deref(), shared.local_address());
    let offers = peer.sockets_for(route);
    if let Some(screening) = shared.screening() {
        let answer = match dialer.dial_through(offers, address, shared.options.handshake_timeout).await? {
            Dialed::Plain(stream) => ask_on(stream).await?,
            Dialed::Tls(stream) => ask_on(stream).await?,
        };
        if !screening.may_dial(peer.id, address, &answer) {
            return Err(DialError::Prevented);
        }
    }
    let dialed = dialer.dial_through(offers, address, shared.options.handshake_timeout).await?;
    let hello = Hello { identity: shared.identity, expected: peer.id, sequence: shared.next_dial(), class };
    let own_addresses = shared.own_addresses();
    match dialed {
        Dialed::Plain(mut stream) => {
            let boot = handshake::open(&mut stream, hello, &own_addresses).await?;
            Ok((Stream::Plain(stream), boot))
        }
        Dialed::Tls(mut stream) => {
            let boot = handshake::open(&mut stream, hello, &own_addresses).await?;
            let trust = shared.connector.as_ref().map(|connector| connector.watch(&*stream)).unwrap_or_default();
            Ok((Stream::Tls(Box::new(TlsSocket::from(*stream)), trust), boot))
        }
    }
}

/// Serves an open connection until it ends.
async fn run(
    shared: &TransportState,
    peer: &Peer,
    class: Class,
    stream: &Stream,
    given_up: oneshot::Receiver<()>,
) -> Ended {
    let link = peer.link(class);
    let trust = stream.trust();
    tokio::select! {
        biased; // answers first: one that has already arrived must not be ignored because a timer ran out as well
        ended = read_answers(shared, peer, link, stream) => ended.unwrap_or_else(|ended| ended),
        reason = trust.withdrawn() => Ended::Untrusted(reason),
        _ = given_up => Ended::GivenUp,
        ended = write_pending(peer, link, stream) => ended.unwrap_or_else(|error| error.into()),
        () = ping(shared, link) => Ended::Silent,
    }
}

/// Reads pongs, the only frames that arrive on a dialed connection. Also detects when the connection ends.
async fn read_answers(shared: &TransportState, peer: &Peer, link: &Link, stream: &Stream) -> Result<Ended, Ended> {
    let mut buffer = BytesMut::new();
    loop {
        stream.readable().await?;
        buffer.reserve(64);
        match stream.try_read_buf(&mut buffer) {
            Ok(0) => return Ok(Ended::Closed),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
            Err(error) => return Err(error.into()),
        }
        while let Some(frame) = codec::split_frame(&mut buffer)? {
            let Packet::Pong(stamp) = codec::decode_packet(frame)? else { return Err(Ended::Unexpected) };
            link.ping_answered();
            peer.counters.round_trip(shared.uptime_us().saturating_sub(stamp).max(1));
        }
        if codec::frame_length(&buffer)?.is_some_and(|length| length > 64) {
            return Err(Ended::Unexpected);
        }
    }
}

/// Writes the frames that `Link::send` could not write itself.
async fn write_pending(peer: &Peer, link: &Link, stream: &Stream) -> io::Result<Ended> {
    loop {
        match link.flush(&peer.counters)? {
            Flushed::All => link.write_wanted().await,
            Flushed::Part => tokio::task::yield_now().await,
            Flushed::Blocked => stream.writable().await?,
        }
    }
}

/// Sends pings at intervals. Returns when the peer does not answer.
async fn ping(shared: &TransportState, link: &Link) {
    while link.ping(shared.uptime_us()) {
        sleep(shared.options.ping_interval).await;
    }
}
