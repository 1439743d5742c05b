//! Connections on which nothing arrives any more, because a link is cut, or the peer is paused or has vanished.
//!
//! The network assumes that such a connection soon ends, and that a new one takes its place. In a real member the
//! transport's [`Keepalive`] sees to that. So it watches every simulated connection, too. It must close each silent one
//! in time, and none that works.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_raft::NodeId;
use kontiki_transport::{Keepalive, KeepaliveStep};

use super::Cluster;
use crate::observation::Violation;
use crate::subject::Subject;

/// Time between two checks of a connection.
const INTERVAL: Duration = Duration::from_secs(1);
/// Bytes that a socket accepts while its peer acknowledges none. A connection that carries more in an interval is busy.
const SOCKET_BYTES: u64 = 4 << 10;

/// The sending ends of all connections.
#[derive(Debug, Default)]
pub(super) struct Sockets {
    open: BTreeMap<(NodeId, NodeId), Socket>,
    checked: Duration,
}

#[derive(Debug, Default)]
struct Socket {
    keepalive: Keepalive,
    /// Bytes that were sent since the peer was last heard, and how many of them the socket has accepted.
    sent: u64,
    accepted: u64,
    pinged: bool,
    /// The peer was silent at the last check already.
    was_silent: bool,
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
    fn check(&mut self, is_silent: bool) -> Result<Option<&'static str>, &'static str> {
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

impl<S: Subject> Cluster<S> {
    /// Checks all connections, if that is due.
    pub(super) fn check_connections(&mut self) -> Result<(), Violation> {
        if self.now < self.sockets.checked + INTERVAL {
            return Ok(());
        }
        self.sockets.checked = self.now;
        let mut before = std::mem::take(&mut self.sockets.open);
        for from in self.members.iter().filter(|member| member.process.is_some()) {
            for to in self.members.iter().filter(|to| to.id != from.id && (to.process.is_some() || to.vanished)) {
                let answers = to.process.as_ref().is_some_and(|process| !process.paused);
                let works = answers && self.network.can_connect(from.id, to.id);
                let Some(mut socket) = before.remove(&(from.id, to.id)).or(works.then(Socket::default)) else {
                    continue;
                };
                match socket.check(!works) {
                    Ok(Some(mark)) => self.marks.lock().reach(mark),
                    Ok(None) => {
                        self.sockets.open.insert((from.id, to.id), socket);
                    }
                    Err(wrong) => {
                        let what = format!("the connection from {} to {} {wrong}", from.id, to.id);
                        return Err(Violation { property: "Silent connections are closed", at: self.now, what });
                    }
                }
            }
        }
        Ok(())
    }
}
