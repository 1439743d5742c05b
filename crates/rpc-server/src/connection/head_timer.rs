//! Time limits for HTTP/1 clients. The head of a request must arrive quickly, so that nobody can block a connection by
//! sending it byte by byte. Between two requests there may be much more time. The HTTP library has one limit for both,
//! and asks this timer for it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};

/// The timer of one connection.
#[derive(Debug)]
pub(crate) struct HeadTimer {
    idle: Duration,
    head: Duration,
    /// Set by the socket when bytes arrive.
    heard: Arc<AtomicBool>,
}

impl HeadTimer {
    /// Limits the time until a request begins, and from the first byte of a request to the end of its head.
    pub(crate) fn new(idle: Duration, head: Duration, heard: Arc<AtomicBool>) -> HeadTimer {
        HeadTimer { idle, head, heard }
    }
}

impl Timer for HeadTimer {
    fn sleep(&self, _: Duration) -> Pin<Box<dyn Sleep>> {
        self.heard.store(false, Relaxed);
        let sleep = Box::pin(tokio::time::sleep(self.idle));
        Box::pin(HeadSleep { head: self.head, heard: Arc::clone(&self.heard), begun: false, sleep })
    }

    fn sleep_until(&self, _: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(self.head)
    }
}

/// Ends when a client was idle for too long, or takes too long to send a head.
struct HeadSleep {
    head: Duration,
    heard: Arc<AtomicBool>,
    begun: bool,
    sleep: Pin<Box<tokio::time::Sleep>>,
}

impl Sleep for HeadSleep {}

impl Future for HeadSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        // The library polls this after each read, so the flag shows the first byte of a request.
        if !self.begun && self.heard.load(Relaxed) {
            self.begun = true;
            let until = tokio::time::Instant::now() + self.head;
            self.sleep.as_mut().reset(until);
        }
        self.sleep.as_mut().poll(context)
    }
}
