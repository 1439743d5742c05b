//! Tracks recent contact with stores of foreign clusters, and decides whether this store may still serve clients.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use kontiki_sync::Mutex;

use crate::api::{StoreId, Warning};

/// A warning expires this long after its cause was last seen. This is twice the longest interval between a store's
/// connection attempts.
pub const MEMORY: Duration = Duration::from_secs(12);
/// After a restart, a store that was refusing clients waits this long for the foreign cluster to reappear.
pub const AFTER_START: Duration = Duration::from_secs(3);
/// Maximum number of warnings. Foreign stores can cause arbitrarily many.
const WARNINGS_MAX: usize = 32;
const ADDRESS_CHARS_MAX: usize = 300;

/// The current warnings about foreign stores.
#[derive(Default)]
pub struct ForeignStores {
    /// Each warning with its expiry time, and whether it makes the store refuse clients.
    seen: Mutex<Vec<(Warning, Duration, bool)>>,
    /// Clients are refused until this clock time, in microseconds. Every request checks it.
    refuses_until: AtomicU64,
}

/// Sanitizes an address received from a peer, for use in logs and terminals.
pub fn printable(address: &str) -> String {
    address.chars().filter(|char| !char.is_control()).take(ADDRESS_CHARS_MAX).collect()
}

impl ForeignStores {
    /// Raises or renews a warning.
    pub fn note(&self, warning: Warning, refuses_clients: bool, now: Duration) {
        let (mut seen, until) = (self.seen.lock(), now + MEMORY);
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

    /// Records that the expected store is back at its address.
    pub fn has_returned(&self, store: StoreId) {
        self.seen.lock().retain(|(known, ..)| !matches!(known, Warning::Replaced { store: id, .. } if *id == store));
    }

    pub fn refuse_until(&self, until: Duration) {
        self.refuses_until.fetch_max(until.as_micros() as u64, Relaxed);
    }

    pub fn warnings(&self, now: Duration) -> Vec<Warning> {
        self.seen.lock().iter().filter(|(_, until, _)| now < *until).map(|(warning, ..)| warning.clone()).collect()
    }

    /// The reason why clients are refused, if they are. The clock is read only if clients have ever been refused.
    pub fn refusal(&self, now: impl FnOnce() -> Duration) -> Option<String> {
        let until = self.refuses_until.load(Relaxed);
        if until == 0 || now() >= Duration::from_micros(until) {
            return None;
        }
        let seen = self.seen.lock();
        let cause = seen.iter().rev().find(|(.., refuses)| *refuses).map(|(cause, ..)| cause);
        let cause = cause.map(|cause| format!(" {} {}", cause.what(), cause.advice())).unwrap_or_default();
        Some(format!(
            "this store is rejecting clients because of a conflict with another cluster: clients could be connecting \
             to the wrong cluster.{cause}"
        ))
    }
}
