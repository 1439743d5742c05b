//! Detects clients that ping more often than they may (`--grpc-keepalive-min-time`), with the rules of gRPC servers in
//! Go.
//!
//! The HTTP/2 library answers pings without reporting them. So this module reads the frames' heads as the bytes pass,
//! nine bytes each, and skips the content.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use crate::connection::frames::{DATA, Frames, HEADERS};

const PING: u8 = 6;
const ACK: u8 = 1;

/// Number of pings that may come too early.
const STRIKES_MAX: u32 = 2;
/// Shortest time between pings while no call is open.
const WITHOUT_CALLS: Duration = Duration::from_secs(2 * 60 * 60);

/// The last frame for such a client: GOAWAY with the error ENHANCE_YOUR_CALM. No stream is marked as refused, because
/// its call may have been carried out. gRPC clients recognize the text and ping less often.
const TOO_MANY_PINGS: &[u8; 31] = b"\x00\x00\x16\x07\x00\x00\x00\x00\x00\x7f\xff\xff\xff\x00\x00\x00\x0btoo_many_pings";

/// Checks the pings of one connection.
pub(crate) struct PingGuard {
    /// Shortest time between pings while calls are open. None allows any number of pings.
    least: Option<Duration>,
    /// Number of open calls.
    calls: Arc<AtomicUsize>,
    received: Frames,
    sent: Frames,
    last: Option<Instant>,
    strikes: u32,
    /// A response was sent since the last ping. A client may ping at that time to measure the round trip.
    answered: bool,
}

impl PingGuard {
    pub(crate) fn new(least: Option<Duration>, calls: Arc<AtomicUsize>) -> PingGuard {
        PingGuard {
            least,
            calls,
            received: Frames::default(),
            sent: Frames::default(),
            last: None,
            strikes: 0,
            answered: false,
        }
    }

    /// Inspects bytes from the client. Returns true if it has pinged too often.
    pub(crate) fn pinged_too_often(&mut self, bytes: &[u8]) -> bool {
        if self.least.is_none() {
            return false;
        }
        let mut pings = 0;
        self.received.pass(bytes, |kind, flags| pings += u32::from(kind == PING && flags & ACK == 0));
        (0..pings).any(|_| self.is_too_many(Instant::now()))
    }

    /// Inspects bytes to the client.
    pub(crate) fn sent(&mut self, bytes: &[u8]) {
        let mut answered = false;
        self.sent.pass(bytes, |kind, _| answered |= matches!(kind, DATA | HEADERS));
        self.answered |= answered;
    }

    /// The last frame, if the connection is not in the middle of another one.
    pub(crate) fn last_frame(&self) -> Option<&'static [u8]> {
        self.sent.is_between().then_some(TOO_MANY_PINGS.as_slice())
    }

    fn is_too_many(&mut self, now: Instant) -> bool {
        let last = self.last.replace(now);
        if std::mem::take(&mut self.answered) {
            self.strikes = 0;
            return false;
        }
        let least = if self.calls.load(Relaxed) == 0 { Some(WITHOUT_CALLS) } else { self.least };
        if last.zip(least).is_some_and(|(last, least)| now.duration_since(last) < least) {
            self.strikes += 1;
        }
        self.strikes > STRIKES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, flags: u8, content: &[u8]) -> Vec<u8> {
        let length = (content.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1], content].concat()
    }

    #[test]
    fn frames_are_found_however_the_bytes_are_cut() {
        let all =
            [frame(PING, 0, &[6; 8]), frame(DATA, 1, &[6; 300]), frame(4, 0, &[]), frame(PING, ACK, &[0; 8])].concat();
        for size in 1..all.len() {
            let mut frames = Frames::default();
            let mut found = Vec::new();
            for piece in all.chunks(size) {
                frames.pass(piece, |kind, flags| found.push((kind, flags)));
            }
            assert_eq!(found, [(PING, 0), (DATA, 1), (4, 0), (PING, ACK)]);
            assert!(frames.is_between());
        }
    }

    #[test]
    fn the_third_early_ping_is_too_many_unless_something_was_answered() {
        let calls = Arc::new(AtomicUsize::new(1));
        let mut guard = PingGuard::new(Some(Duration::from_secs(3600)), Arc::clone(&calls));
        let ping = frame(PING, 0, &[0; 8]);
        for _ in 0..10 {
            assert!(!guard.pinged_too_often(&ping));
            guard.sent(&frame(DATA, 0, b"an answer"));
        }
        assert!(!guard.pinged_too_often(&ping), "the answer excuses it");
        assert!(!guard.pinged_too_often(&ping) && !guard.pinged_too_often(&ping));
        assert!(guard.pinged_too_often(&ping));
        assert_eq!(guard.last_frame().map(|frame| &frame[17..]), Some(&b"too_many_pings"[..]));
        guard.sent(&frame(DATA, 0, b"half")[..10]);
        assert!(guard.last_frame().is_none(), "a frame cannot stand inside another");
    }

    #[test]
    fn pings_at_their_time_are_welcome() {
        let calls = Arc::new(AtomicUsize::new(1));
        let mut guard = PingGuard::new(Some(Duration::ZERO), Arc::clone(&calls));
        let ping = frame(PING, 0, &[0; 8]);
        assert!((0..100).all(|_| !guard.pinged_too_often(&ping)));
        calls.store(0, Relaxed);
        assert!((0..10).any(|_| guard.pinged_too_often(&ping)), "without a call there is nothing to keep alive");
        let mut lenient = PingGuard::new(None, calls);
        assert!((0..10).all(|_| !lenient.pinged_too_often(&ping)));
    }
}
