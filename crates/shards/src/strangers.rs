//! What a store has lately seen of other clusters, and whether it may serve clients all the same.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::api::{StoreId, Warning};
use crate::lock::lock;

/// A warning ends this long after its cause was last seen. That is twice the longest time between two dials of a store.
pub const MEMORY: Duration = Duration::from_secs(12);
/// After a start, a store that has refused clients waits this long for the other cluster to show itself again.
pub const AFTER_START: Duration = Duration::from_secs(3);
/// Limit for the warnings. Others can cause any number of them.
const WARNINGS_MAX: usize = 32;
const ADDRESS_CHARS_MAX: usize = 300;

/// The warnings about other clusters.
#[derive(Default)]
pub struct Strangers {
    /// Each with the time at which it ends, and whether it keeps clients away.
    seen: Mutex<Vec<(Warning, Duration, bool)>>,
    /// Until this many microseconds on the clock, clients are refused. Every request looks at it.
    refuses_until: AtomicU64,
}

/// An address that somebody else has sent, fit for logs and terminals.
pub fn printable(address: &str) -> String {
    address.chars().filter(|char| !char.is_control()).take(ADDRESS_CHARS_MAX).collect()
}

impl Strangers {
    /// Begins or renews a warning.
    pub fn note(&self, warning: Warning, refuses_clients: bool, now: Duration) {
        let (mut seen, until) = (lock(&self.seen), now + MEMORY);
        let is_new = !seen.iter().any(|(known, until, _)| *known == warning && now < *until);
        seen.retain(|(known, until, _)| *known != warning && now < *until);
        if seen.len() < WARNINGS_MAX {
            if is_new {
                tracing::error!(refuses_clients, advice = warning.advice(), "{}", warning.what());
            }
            seen.push((warning, until, refuses_clients));
        }
        if refuses_clients {
            self.refuse_until(until);
        }
    }

    /// The store is at its address again.
    pub fn has_returned(&self, store: StoreId) {
        lock(&self.seen).retain(|(known, ..)| !matches!(known, Warning::Replaced { store: id, .. } if *id == store));
    }

    pub fn refuse_until(&self, until: Duration) {
        self.refuses_until.fetch_max(until.as_micros() as u64, Relaxed);
    }

    pub fn warnings(&self, now: Duration) -> Vec<Warning> {
        lock(&self.seen).iter().filter(|(_, until, _)| now < *until).map(|(warning, ..)| warning.clone()).collect()
    }

    /// Why clients are refused, if they are. The clock is read only if that was ever so.
    pub fn refusal(&self, now: impl FnOnce() -> Duration) -> Option<String> {
        let until = self.refuses_until.load(Relaxed);
        if until == 0 || now() >= Duration::from_micros(until) {
            return None;
        }
        let seen = lock(&self.seen);
        let cause = seen.iter().rev().find(|(.., refuses)| *refuses).map(|(cause, ..)| cause);
        let cause = cause.map(|cause| format!(" {} {}", cause.what(), cause.advice())).unwrap_or_default();
        Some(format!(
            "this store is rejecting clients, because they could mistake it for a store of another cluster.{cause}"
        ))
    }
}
