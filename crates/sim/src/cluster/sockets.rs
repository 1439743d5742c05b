//! The sending ends of simulated connections, each with the keepalive of the real transport.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_raft::NodeId;
use kontiki_transport::{Keepalive, KeepaliveStep};

/// Bytes that a socket accepts while its peer acknowledges none. A connection that carries more in an interval is busy.
const SOCKET_BYTES: u64 = 4 << 10;

/// The sending ends of all connections.
#[derive(Debug, Default)]
pub(super) struct Sockets {
    pub open: BTreeMap<(NodeId, NodeId), Socket>,
    pub checked: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Socket {
    pub keepalive: Keepalive,
    /// Bytes that were sent since the peer was last heard, and how many of them the socket has accepted.
    pub sent: u64,
    pub accepted: u64,
    pub pinged: bool,
    /// The peer was silent at the last check already.
    pub was_silent: bool,
}

impl Sockets {
    pub fn sent(&mut self, from: NodeId, to: NodeId, bytes: usize) {
        if let Some(socket) = self.open.get_mut(&(from, to)) {
            socket.sent += bytes as u64;
        }
    }
}

impl Socket {
    /// Ends an interval. Returns a mark if the connection is closed, and an error if the decision is wrong.
    pub fn check(&mut self, is_silent: bool) -> Result<Option<&'static str>, &'static str> {
        let has_queue = self.sent > SOCKET_BYTES;
        let accepted = if is_silent { self.sent.min(SOCKET_BYTES) } else { self.sent };
        self.keepalive.written(accepted - std::mem::replace(&mut self.accepted, accepted));
        if !is_silent {
            (self.sent, self.accepted) = (0, 0);
            if std::mem::take(&mut self.pinged) {
                self.keepalive.answered();
            }
        }
        let is_overdue = std::mem::replace(&mut self.was_silent, is_silent) && is_silent;
        match self.keepalive.check(has_queue) {
            KeepaliveStep::Close if !is_silent => Err("is closed, although it works"),
            KeepaliveStep::Close if self.pinged => Ok(Some("silent peer: ping")),
            KeepaliveStep::Close => Ok(Some("silent peer: queue")),
            KeepaliveStep::Ping | KeepaliveStep::Wait if is_overdue => Err("stays open, although the peer is silent"),
            step @ (KeepaliveStep::Ping | KeepaliveStep::Wait) => {
                self.pinged |= step == KeepaliveStep::Ping;
                Ok(None)
            }
        }
    }
}
