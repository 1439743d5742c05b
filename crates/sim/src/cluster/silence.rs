//! Connections on which nothing arrives any more, because a link is cut, or the peer is paused or has vanished.
//!
//! The network assumes that such a connection soon ends, and that a new one takes its place. In a real member the
//! transport's [`Keepalive`] sees to that. So it watches every simulated connection, too. It must close each silent one
//! in time, and none that works.

use std::time::Duration;

use super::Cluster;
use super::sockets::Socket;
use crate::observation::Violation;
use crate::subject::Subject;

/// Time between two checks of a connection.
const INTERVAL: Duration = Duration::from_secs(1);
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
