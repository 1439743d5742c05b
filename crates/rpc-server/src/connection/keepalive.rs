//! Detects clients that have disappeared, with the rules of gRPC servers in Go: any bytes from the client show that it
//! is alive. After a time without any, the server sends a ping, and closes the connection if nothing arrives after
//! that.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use h2::{Ping, PingPong};
use tokio::time::{Instant, Sleep};

/// Monitors one connection.
pub(crate) struct Keepalive {
    pings: PingPong,
    interval: Duration,
    timeout: Duration,
    /// When the client last sent something.
    heard_at: Instant,
    /// The value of `heard_at` when the timer last ran out.
    seen: Instant,
    /// A ping was sent and not answered yet. The library allows only one at a time.
    pinged: bool,
    /// The timer measures the time since that ping.
    doubts: bool,
    next: Pin<Box<Sleep>>,
}

impl Keepalive {
    /// Sends a ping after `interval` without bytes from the client, then waits for `timeout`.
    pub(crate) fn new(pings: PingPong, interval: Duration, timeout: Duration) -> Keepalive {
        let now = Instant::now();
        let next = Box::pin(tokio::time::sleep(interval));
        Keepalive { pings, interval, timeout, heard_at: now, seen: now, pinged: false, doubts: false, next }
    }

    /// Ready when the client seems to be dead. `heard` is true if bytes arrived since the last call.
    pub(crate) fn poll_dead(&mut self, context: &mut Context<'_>, heard: &AtomicBool) -> Poll<()> {
        if heard.load(Relaxed) {
            heard.store(false, Relaxed);
            self.heard_at = Instant::now();
        }
        if self.pinged
            && let Poll::Ready(answer) = self.pings.poll_pong(context)
        {
            if answer.is_err() {
                return Poll::Ready(());
            }
            self.pinged = false;
        }
        while self.next.as_mut().poll(context).is_ready() {
            if self.heard_at > self.seen {
                (self.seen, self.doubts) = (self.heard_at, false);
                self.next.as_mut().reset(self.heard_at + self.interval);
                continue;
            }
            if self.doubts || !self.ping(context) {
                return Poll::Ready(());
            }
            self.doubts = true;
            self.next.as_mut().reset(Instant::now() + self.timeout);
        }
        Poll::Pending
    }

    /// Sends a ping, unless one is not answered yet. Returns false if the connection accepts none.
    fn ping(&mut self, context: &mut Context<'_>) -> bool {
        if !self.pinged {
            if self.pings.send_ping(Ping::opaque()).is_err() {
                return false;
            }
            self.pinged = self.pings.poll_pong(context).is_pending();
        }
        true
    }
}
