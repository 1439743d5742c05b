//! Counters for connections that were accepted, refused or closed.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Counters since the start.
#[derive(Debug, Default)]
pub struct ConnectionCounters {
    pub(crate) accepted: AtomicU64,
    pub(crate) over_total: AtomicU64,
    pub(crate) over_address: AtomicU64,
    pub(crate) tls_failed: AtomicU64,
    pub(crate) tls_late: AtomicU64,
    pub(crate) plain_on_tls: AtomicU64,
    pub(crate) silent: AtomicU64,
    pub(crate) pings: AtomicU64,
}

impl ConnectionCounters {
    /// All counters with their names for the label `outcome`. The first one counts accepted connections.
    pub fn all(&self) -> [(&'static str, u64); 8] {
        [
            ("accepted", &self.accepted),
            ("too_many_connections", &self.over_total),
            ("too_many_connections_of_address", &self.over_address),
            ("tls_handshake_failed", &self.tls_failed),
            ("tls_handshake_late", &self.tls_late),
            ("plain_on_tls_port", &self.plain_on_tls),
            ("silent", &self.silent),
            ("too_many_pings", &self.pings),
        ]
        .map(|(name, counter)| (name, counter.load(Relaxed)))
    }
}

/// Adds one.
pub(crate) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Relaxed);
}
