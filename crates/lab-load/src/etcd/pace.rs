//! Decides which client may send the next operation, and when.
//!
//! In a *closed loop*, a client sends an operation when its last one has finished. While a server stalls, it then
//! receives fewer operations, and those that would have been slow are never sent. The percentiles therefore look better
//! than what users would see (coordinated omission). In an *open loop*, operations are due at times that are fixed in
//! advance. If all clients are busy, an operation waits in a queue, and its latency counts from the time at which it
//! was due.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use kontiki_sync::Mutex;
use tokio::sync::Semaphore;

use super::arrivals::Arrivals;

/// Permission to send one operation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Turn {
    /// The number of the operation, which determines its key.
    pub number: u64,
    /// In an open loop, the time at which it was due.
    pub due: Option<Instant>,
    /// True if it is measured, false if it belongs to the warm-up.
    pub measured: bool,
}

/// When the measurement begins and ends.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The load begins.
    pub start: Instant,
    /// Operations are measured from this time on.
    pub measure_from: Instant,
    /// No operation is sent after this.
    pub end: Option<Instant>,
    /// No more measured operations than this are sent.
    pub total: Option<u64>,
}

impl Limits {
    /// Limits that begin now.
    pub fn starting_now(warmup: Duration, seconds: Option<Duration>, total: Option<u64>) -> Limits {
        let start = Instant::now();
        let measure_from = start + warmup;
        Limits { start, measure_from, end: seconds.map(|seconds| measure_from + seconds), total }
    }
}

/// A closed or an open loop.
#[derive(Debug)]
pub enum Pace {
    /// A closed loop.
    Closed(Closed),
    /// An open loop.
    Open(Open),
}

impl Pace {
    /// Waits for the next turn; none when the run is over.
    pub async fn next(&self) -> Option<Turn> {
        match self {
            Pace::Closed(closed) => closed.next(),
            Pace::Open(open) => open.next().await,
        }
    }

    /// Ends the loop: nobody gets a turn any more.
    pub fn stop(&self) {
        match self {
            Pace::Closed(closed) => closed.stopped.store(true, Relaxed),
            Pace::Open(open) => open.cut(),
        }
    }
}

/// A closed loop: every client sends as soon as its last operation has finished.
#[derive(Debug)]
pub struct Closed {
    limits: Limits,
    stopped: AtomicBool,
    given: AtomicU64,
    measured: AtomicU64,
}

impl Closed {
    /// Within these limits.
    pub fn new(limits: Limits) -> Closed {
        Closed { limits, stopped: AtomicBool::new(false), given: AtomicU64::new(0), measured: AtomicU64::new(0) }
    }

    fn next(&self) -> Option<Turn> {
        let now = Instant::now();
        if self.stopped.load(Relaxed) || self.limits.end.is_some_and(|end| now >= end) {
            return None;
        }
        let measured = now >= self.limits.measure_from;
        if measured && self.limits.total.is_some_and(|total| self.measured.fetch_add(1, Relaxed) >= total) {
            return None;
        }
        Some(Turn { number: self.given.fetch_add(1, Relaxed), due: None, measured })
    }
}

/// Largest number of operations that wait for a client. More are only counted, so that a server that stalls does not
/// fill this process's memory.
const BACKLOG_MAX: usize = 1_000_000;
/// Longest sleep of the clock before it checks whether it should stop.
const NAP: Duration = Duration::from_millis(50);

/// An open loop. [`Open::keep_time`] must run on a thread of its own, because the runtime's timers have a resolution of
/// a millisecond, and many operations are faster than that.
#[derive(Debug)]
pub struct Open {
    limits: Limits,
    clients: usize,
    queue: Mutex<VecDeque<Turn>>,
    /// At least one permit for each operation in the queue.
    ready: Semaphore,
    /// True if all operations of the run have been released.
    complete: AtomicBool,
    due: AtomicU64,
    dropped: AtomicU64,
}

impl Open {
    /// An open loop with these limits, for this number of clients.
    pub fn new(limits: Limits, clients: usize) -> Open {
        Open {
            limits,
            clients,
            queue: Mutex::default(),
            ready: Semaphore::new(0),
            complete: AtomicBool::new(false),
            due: AtomicU64::new(0),
            dropped: AtomicU64::new(0),
        }
    }

    /// Number of measured operations that have been due so far.
    pub fn due(&self) -> u64 {
        self.due.load(Relaxed)
    }

    /// Number of measured operations that were not sent, because no client was free.
    pub fn not_sent(&self) -> u64 {
        let queue = self.queue.lock();
        queue.iter().filter(|turn| turn.measured).count() as u64 + self.dropped.load(Relaxed)
    }

    async fn next(&self) -> Option<Turn> {
        loop {
            self.ready.acquire().await.ok()?.forget();
            if let Some(turn) = self.take() {
                return Some(turn);
            }
            if self.complete.load(Relaxed) {
                return None;
            }
        }
    }

    /// Takes the first operation of the queue. Operations of the warm-up are dropped when the measurement begins.
    /// Otherwise, a rate that is far too high would lead to a run that consists only of the warm-up.
    fn take(&self) -> Option<Turn> {
        let measuring = Instant::now() >= self.limits.measure_from;
        let mut queue = self.queue.lock();
        while let Some(turn) = queue.pop_front() {
            if turn.measured || !measuring {
                return Some(turn);
            }
        }
        None
    }

    /// Ends the run and drops the operations that wait.
    fn cut(&self) {
        self.ready.close();
    }

    /// Releases each operation when it is due, until the run is over. This function blocks.
    pub fn keep_time(&self, arrivals: Arrivals) {
        for (number, offset) in (0..).zip(arrivals) {
            let due = self.limits.start + offset;
            let measured = due >= self.limits.measure_from;
            if measured && self.limits.total.is_some_and(|total| self.due() >= total) {
                // Operations that wait are still sent. After that, every client gets a permit, finds the queue empty,
                // and ends.
                self.complete.store(true, Relaxed);
                return self.ready.add_permits(self.clients);
            }
            if self.limits.end.is_some_and(|end| due >= end) {
                self.wait_until(self.limits.end.unwrap_or(due));
                return self.cut();
            }
            self.wait_until(due);
            if self.ready.is_closed() {
                return;
            }
            self.let_go(Turn { number, due: Some(due), measured });
        }
    }

    fn let_go(&self, turn: Turn) {
        self.due.fetch_add(u64::from(turn.measured), Relaxed);
        let mut queue = self.queue.lock();
        if queue.len() < BACKLOG_MAX {
            queue.push_back(turn);
            self.ready.add_permits(1);
        } else {
            self.dropped.fetch_add(u64::from(turn.measured), Relaxed);
        }
    }

    fn wait_until(&self, due: Instant) {
        loop {
            let left = due.saturating_duration_since(Instant::now());
            if left.is_zero() || self.ready.is_closed() {
                return;
            }
            std::thread::sleep(left.min(NAP));
        }
    }
}
