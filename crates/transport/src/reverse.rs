//! Reverse connections, for a member that can connect to its peers but cannot be reached, as behind NAT or a firewall.
//!
//! If a peer accepts this member's connections but does not connect back, this member opens a spare socket and *offers*
//! it to the peer. The peer uses the socket in place of one that it would have opened itself.
//!
//! An offer replaces only the TCP connect. The TLS session that authenticated the offer is discarded, and both
//! handshakes start over with the peer as the client. The peer therefore verifies this member's server certificate
//! against the address that it meant to dial, and sends nothing to a process that would have failed a direct dial.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use kontiki_tls::{Acceptor, PlainSocket, TlsSocket};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::connect::{ConnectError, Dialed, Dialer};
use crate::handshake::{self, HandshakeError};
use crate::listener::Origin;
use crate::offers::{EXPIRY, HANDOVER, RENEWAL};
use crate::options::{Identity, Options};
use crate::peer::Peer;

/// How long a peer has to connect back before it is offered a socket.
const GRACE: Duration = Duration::from_millis(300);
/// The pause after a failed offer. Releases without reverse connections reject every offer.
const RETRY: Duration = Duration::from_secs(1);

/// What offering needs from this member's transport.
pub(crate) trait Offerer: Send + Sync + 'static {
    fn identity(&self) -> Identity;
    fn options(&self) -> &Options;
    fn dialer(&self) -> Dialer<'_>;
    /// The TLS settings of each listener.
    fn listener_tls(&self) -> &[Option<Arc<Acceptor>>];
    /// Serves a socket that the peer has begun to use.
    fn accept(
        self: Arc<Self>,
        tls: Option<Arc<Acceptor>>,
        socket: PlainSocket,
        origin: Origin,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

#[derive(Debug, thiserror::Error)]
enum OfferError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error("no response within {0:?}")]
    Timeout(Duration),
}

/// A socket that the peer has agreed to keep.
struct Offered {
    socket: PlainSocket,
    /// The TLS settings with which this member accepts the peer's connection on the socket.
    tls: Option<Arc<Acceptor>>,
}

/// Keeps a spare socket at the peer whenever the peer cannot reach this member. Runs until the peer is removed.
pub(crate) async fn keep_offering(shared: Arc<dyn Offerer>, peer: Arc<Peer>) {
    let ping_interval = shared.options().ping_interval;
    let is_needed = || peer.cannot_connect_back(ping_interval.saturating_mul(2));
    let mut standing_by = JoinSet::new();
    let mut last_address = None;
    loop {
        while !is_needed() {
            // No event announces that a connection has fallen silent.
            let _ = timeout(ping_interval, peer.connections_changed()).await;
        }
        sleep(GRACE).await;
        while is_needed() {
            while standing_by.try_join_next().is_some() {}
            let Some(offered) = offer(&*shared, &peer, &mut last_address).await else {
                sleep(RETRY).await;
                continue;
            };
            let (report_use, used) = oneshot::channel();
            standing_by.spawn(stand_by(shared.clone(), offered, report_use));
            if let Ok(Err(_closed_unused)) = timeout(RENEWAL, used).await {
                sleep(GRACE).await;
            }
        }
    }
}

/// Tries the peer's addresses, beginning with the one that worked last.
async fn offer(shared: &dyn Offerer, peer: &Peer, last_address: &mut Option<String>) -> Option<Offered> {
    let limit = shared.options().handshake_timeout;
    let mut addresses = peer.addresses();
    addresses.sort_by_key(|address| Some(address) != last_address.as_ref());
    for address in addresses {
        match timeout(limit, offer_at(shared, peer, &address)).await.unwrap_or(Err(OfferError::Timeout(limit))) {
            Ok(offered) => {
                *last_address = Some(address);
                return Some(offered);
            }
            Err(error) => tracing::debug!(peer = %peer.id, %address, %error, "cannot offer a reverse connection"),
        }
    }
    None
}

async fn offer_at(shared: &dyn Offerer, peer: &Peer, address: &str) -> Result<Offered, OfferError> {
    let dialer = shared.dialer();
    let mut tls = shared.listener_tls().iter().flatten().next().cloned();
    let mut socket = match dialer.dial(address, shared.options().handshake_timeout).await? {
        Dialed::Plain(mut socket) => {
            handshake::offer(&mut socket, shared.identity(), peer.id).await?;
            // A member with both kinds of listeners accepts plaintext only from a peer that it dials in plaintext.
            if shared.listener_tls().iter().any(Option::is_none) {
                tls = None;
            }
            socket
        }
        Dialed::Tls(mut stream) => {
            handshake::offer(&mut stream, shared.identity(), peer.id).await?;
            TlsSocket::from(*stream).into_plain()
        }
    };
    // The peer sends nothing until this byte arrives, so the discarded TLS session cannot have read ahead.
    socket.write_u8(HANDOVER).await.map_err(HandshakeError::Io)?;
    Ok(Offered { socket, tls })
}

/// Waits until the peer uses the socket, and then treats the socket like any accepted connection.
async fn stand_by(shared: Arc<dyn Offerer>, offered: Offered, report_use: oneshot::Sender<()>) {
    let Offered { mut socket, tls } = offered;
    // This side waits longer than the peer, so that the peer never picks a socket that is just being closed.
    let Ok(Ok(HANDOVER)) = timeout(2 * EXPIRY, socket.read_u8()).await else { return };
    let _ = report_use.send(()); // fails if a replacement is already on its way
    let origin = match &socket {
        PlainSocket::Tcp(tcp) => {
            let Ok(address) = tcp.peer_addr() else { return };
            Origin(Some(address))
        }
        PlainSocket::Unix(_) => Origin(None),
    };
    shared.accept(tls, socket, origin).await;
}
