//! Counters for calls, messages and probes. The store's own counters are read when `/metrics` is requested. All names
//! are known in advance, so most of these are plain counters; a general registry would look up labels in every call.

pub(crate) mod exposition;
pub(crate) mod registry;
mod standby;
mod tenants;
mod text;
mod timed;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use kontiki_rpc_server::ConnectionCounters;
use kontiki_sync::RwLock;
use tonic::Code;

pub(crate) use self::tenants::Listed;
use crate::methods::{Kind, METHOD_COUNT, Method};
use crate::share::Share;
use registry::HANDLING_BOUNDS;
use timed::Timed;

/// Number of gRPC status codes: 0 to 16.
const CODES: usize = 17;
/// Number of client versions that are counted separately. Further ones are counted together.
const CLIENT_VERSIONS_MAX: usize = 64;
/// One bucket for each upper bound, and one for longer times.
const HANDLING_BUCKETS: usize = HANDLING_BOUNDS.len() + 1;

/// The counters of the server.
pub(crate) struct Metrics {
    calls: [Call; METHOD_COUNT],
    /// Requests and streams by the client's version.
    clients: RwLock<BTreeMap<String, [AtomicU64; 2]>>,
    clients_unknown: [AtomicU64; 2],
    health: [AtomicU64; 2],
    checks: [[CheckCount; 4]; 2],
    pub(crate) timed: Timed,
    /// Number of requests for `/metrics`.
    scrapes: AtomicU64,
    connections: Arc<ConnectionCounters>,
    /// Requests that were refused because of their host name.
    pub(crate) hosts_refused: AtomicU64,
    /// Requests that were refused because of the origin of their web page.
    pub(crate) origins_refused: AtomicU64,
    extensive: bool,
}

/// The counters of one method.
#[derive(Debug)]
pub(crate) struct Call {
    started: AtomicU64,
    handled: [AtomicU64; CODES],
    messages_received: AtomicU64,
    messages_sent: AtomicU64,
    bytes_received: AtomicU64,
    bytes_sent: AtomicU64,
    handling: [AtomicU64; HANDLING_BUCKETS],
    handling_nanoseconds: AtomicU64,
    /// Of a tenant: pays for the bytes.
    share: Option<Arc<Share>>,
}

/// A check of `/livez` or `/readyz`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Check {
    /// There is no alarm of corruption.
    DataCorruption,
    /// This member's state can be read.
    SerializableRead,
    /// A quorum responds.
    LinearizableRead,
    /// This member is not a learner.
    NonLearner,
}

#[derive(Debug, Default)]
struct CheckCount {
    passed: AtomicU64,
    failed: AtomicU64,
    last_passed: AtomicBool,
}

impl Metrics {
    pub(crate) fn new(extensive: bool, connections: Arc<ConnectionCounters>) -> Metrics {
        Metrics {
            calls: std::array::from_fn(|_| Call::new()),
            clients: RwLock::default(),
            clients_unknown: Default::default(),
            health: Default::default(),
            checks: Default::default(),
            timed: Timed::new(),
            scrapes: AtomicU64::new(0),
            connections,
            hosts_refused: AtomicU64::new(0),
            origins_refused: AtomicU64::new(0),
            extensive,
        }
    }

    /// The same, but all bytes that are counted are also spent from a tenant's share.
    pub(crate) fn spending(mut self, share: &Arc<Share>) -> Metrics {
        self.calls.iter_mut().for_each(|call| call.share = Some(Arc::clone(share)));
        self
    }

    /// The counters of a method.
    pub(crate) fn call(&self, method: Method) -> &Call {
        &self.calls[method as usize]
    }

    /// True if the duration of calls is measured.
    pub(crate) fn extensive(&self) -> bool {
        self.extensive
    }

    /// Counts a request or stream by the client's version.
    pub(crate) fn count_client(&self, kind: Kind, version: Option<&str>) {
        let kind = usize::from(kind != Kind::Unary);
        let Some(version) = version else {
            self.clients_unknown[kind].fetch_add(1, Relaxed);
            return;
        };
        if let Some(counts) = self.clients.read().get(version) {
            counts[kind].fetch_add(1, Relaxed);
            return;
        }
        let mut clients = self.clients.write();
        if clients.len() < CLIENT_VERSIONS_MAX {
            clients.entry(version.to_owned()).or_default()[kind].fetch_add(1, Relaxed);
        } else {
            self.clients_unknown[kind].fetch_add(1, Relaxed);
        }
    }

    /// Number of range requests.
    pub(crate) fn ranges(&self) -> u64 {
        [Method::Range, Method::RangeStream].iter().map(|method| self.call(*method).started.load(Relaxed)).sum()
    }

    /// Bytes of all messages: sent, received.
    fn bytes(&self) -> (u64, u64) {
        let sum = |count: fn(&Call) -> &AtomicU64| self.calls.iter().map(|call| count(call).load(Relaxed)).sum();
        (sum(|call| &call.bytes_sent), sum(|call| &call.bytes_received))
    }

    /// Counts a response of `/health`.
    pub(crate) fn count_health(&self, healthy: bool) {
        self.health[usize::from(!healthy)].fetch_add(1, Relaxed);
    }

    /// Counts a check of `/livez` or `/readyz`.
    pub(crate) fn count_check(&self, live: bool, check: Check, passed: bool) {
        let count = &self.checks[usize::from(!live)][check as usize];
        if passed { &count.passed } else { &count.failed }.fetch_add(1, Relaxed);
        count.last_passed.store(passed, Relaxed);
    }

    /// Records the duration of a unary call.
    pub(crate) fn observe(&self, method: Method, code: Code, took: Duration) {
        self.timed.observe(method, code == Code::Ok, took);
    }
}

impl Call {
    fn new() -> Call {
        Call {
            started: AtomicU64::new(0),
            handled: Default::default(),
            messages_received: AtomicU64::new(0),
            messages_sent: AtomicU64::new(0),
            bytes_received: AtomicU64::new(0),
            bytes_sent: AtomicU64::new(0),
            handling: Default::default(),
            handling_nanoseconds: AtomicU64::new(0),
            share: None,
        }
    }

    /// Counts the start of a call.
    pub(crate) fn begin(&self) -> Begun<'_> {
        self.started.fetch_add(1, Relaxed);
        Begun { call: self, finished: false }
    }

    /// Counts a received message.
    pub(crate) fn received(&self, bytes: usize) {
        self.messages_received.fetch_add(1, Relaxed);
        self.bytes_received.fetch_add(bytes as u64, Relaxed);
        if let Some(share) = &self.share {
            share.spend_bytes(bytes);
        }
    }

    /// Counts sent messages with their total length.
    pub(crate) fn sent(&self, messages: u64, bytes: usize) {
        self.messages_sent.fetch_add(messages, Relaxed);
        self.bytes_sent.fetch_add(bytes as u64, Relaxed);
        if let Some(share) = &self.share {
            share.spend_bytes(bytes);
        }
    }

    fn finish(&self, code: Code, began: Option<Instant>) {
        self.handled[code as usize].fetch_add(1, Relaxed);
        if let Some(began) = began {
            let took = began.elapsed();
            let seconds = took.as_secs_f64();
            let bucket = HANDLING_BOUNDS.iter().position(|bound| seconds <= *bound).unwrap_or(HANDLING_BOUNDS.len());
            self.handling[bucket].fetch_add(1, Relaxed);
            self.handling_nanoseconds.fetch_add(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX), Relaxed);
        }
    }
}

/// A running call. It is always counted as handled: if this is dropped, the client's connection has ended, which etcd
/// counts as cancelled.
#[derive(Debug)]
pub(crate) struct Begun<'c> {
    call: &'c Call,
    finished: bool,
}

impl Begun<'_> {
    /// Ends the call with a status code. `began` is given if durations are measured.
    pub(crate) fn finish(mut self, code: Code, began: Option<Instant>) {
        self.finished = true;
        self.call.finish(code, began);
    }
}

impl Drop for Begun<'_> {
    fn drop(&mut self) {
        if !self.finished {
            self.call.finish(Code::Cancelled, None);
        }
    }
}

impl Check {
    /// The checks of `/livez`.
    pub(crate) const LIVE: [Check; 1] = [Check::SerializableRead];
    /// The checks of `/readyz`.
    pub(crate) const READY: [Check; 4] =
        [Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];

    /// The name in paths and labels.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
        }
    }
}
