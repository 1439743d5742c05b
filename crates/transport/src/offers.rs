//! The socket that an unreachable peer has offered for the next connection to it ([`crate::reverse`]).

use std::io;
use std::time::Duration;

use kontiki_sync::Mutex;
use kontiki_tls::PlainSocket;
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::report::WarnLimit;

/// An unused socket is replaced after this time, because a NAT gateway or a firewall may silently forget it.
pub(crate) const RENEWAL: Duration = Duration::from_secs(5);
/// A socket that was not replaced within this time is not used any more.
pub(crate) const EXPIRY: Duration = Duration::from_secs(8);
/// The byte with which one side hands the socket over, and the other side later begins to use it.
pub(crate) const HANDOVER: u8 = 1;

/// Which side opened the socket of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// The dialer.
    Direct,
    /// The acceptor, which offered the socket to the dialer.
    Reverse,
}

/// The offers of one peer. Only the latest one is kept.
#[derive(Default)]
pub(crate) struct Offers {
    /// Limits the warnings about failed reverse connections.
    pub(crate) warnings: WarnLimit,
    socket: Mutex<Option<PlainSocket>>,
    /// When the latest offer arrived, even if its socket has been taken.
    latest: watch::Sender<Option<Instant>>,
}

fn is_recent(offered: Option<Instant>) -> bool {
    offered.is_some_and(|offered| offered.elapsed() < EXPIRY)
}

impl Offers {
    pub(crate) fn put(&self, socket: PlainSocket) {
        *self.socket.lock() = Some(socket);
        self.latest.send_replace(Some(Instant::now()));
    }

    /// Forgets the offer of a process that is no longer connected.
    pub(crate) fn clear(&self) {
        *self.socket.lock() = None;
        self.latest.send_replace(None);
    }

    /// True if a socket is available, or the peer is about to replace one that was taken.
    pub(crate) fn are_active(&self) -> bool {
        is_recent(*self.latest.borrow())
    }

    pub(crate) async fn until_active(&self) {
        // This cannot fail, because `self` has the sender.
        drop(self.latest.subscribe().wait_for(|offered| is_recent(*offered)).await);
    }

    /// Waits for a socket, on which the peer then behaves as if it had just accepted a connection.
    pub(crate) async fn take(&self) -> io::Result<PlainSocket> {
        let mut arrivals = self.latest.subscribe();
        while self.are_active() {
            let socket = self.socket.lock().take();
            if let Some(mut socket) = socket {
                socket.write_u8(HANDOVER).await?;
                return Ok(socket);
            }
            arrivals.changed().await.map_err(io::Error::other)?;
        }
        Err(io::Error::new(io::ErrorKind::NotConnected, "the peer has stopped offering reverse connections"))
    }
}
