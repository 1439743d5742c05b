//! Decides when a connection is given up because its peer is silent. There is no socket and no clock here, so the
//! simulator runs the same code as real connections.

use kontiki_raft::planted::planted;

// Planted bugs. `cargo xtask reference` copies their doc comments to `crates/sim/tests/planted-bugs.md`.

/// A connection stays open although its ping gets no response.
///
/// Caught by `a_peer_is_silent_if_an_interval_brings_no_answer`.
const UNANSWERED_PING_IGNORED: u8 = 85;

/// A busy connection stays open although its peer has stopped reading.
///
/// Caught by `a_peer_that_takes_bytes_is_not_silent`.
const STUCK_QUEUE_IGNORED: u8 = 86;

/// The signs of life of one connection. Its owner calls [`Keepalive::check`] at regular intervals.
#[derive(Clone, Debug, Default)]
pub struct Keepalive {
    /// A ping was sent and not answered yet.
    ping_open: bool,
    /// Total number of bytes written, now and when progress was last checked, if it was.
    written: u64,
    written_before: Option<u64>,
}

/// What the owner of a connection must do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeepaliveStep {
    /// Send a ping, and report the answer.
    Ping,
    /// Nothing: other traffic shows that the connection works.
    Wait,
    /// Close the connection. For a whole interval there was no answer, or no byte of the queue could be sent.
    Close,
}

impl Keepalive {
    /// The socket has accepted bytes.
    pub fn written(&mut self, bytes: u64) {
        self.written += bytes;
    }

    /// The last ping was answered.
    pub fn answered(&mut self) {
        self.ping_open = false;
    }

    /// An interval has passed. `has_queue` is true if bytes wait that the socket has not accepted yet.
    pub fn check(&mut self, has_queue: bool) -> KeepaliveStep {
        if self.ping_open && !planted(UNANSWERED_PING_IGNORED) {
            return KeepaliveStep::Close;
        }
        // A ping after a long queue would measure the queue, so on a busy connection the written bytes are checked
        // instead.
        if has_queue {
            let is_stuck = self.written_before.replace(self.written) == Some(self.written);
            return if is_stuck && !planted(STUCK_QUEUE_IGNORED) { KeepaliveStep::Close } else { KeepaliveStep::Wait };
        }
        self.ping_open = true;
        KeepaliveStep::Ping
    }
}
