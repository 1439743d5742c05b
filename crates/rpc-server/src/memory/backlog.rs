//! The responses that wait for their clients, by age. When a pool is full, this finds the connections to close.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

/// A client that has left a response unread for this long has stalled. This is shorter than the time for which a
/// reservation waits, so that the reservation succeeds.
const UNREAD_MAX: Duration = Duration::from_millis(if cfg!(test) { 50 } else { 20_000 });

/// The means to close one connection.
#[derive(Clone, Debug, Default)]
pub struct Eviction(Arc<Notify>);

impl Eviction {
    /// Returns when the connection must close.
    pub(crate) async fn requested(&self) {
        self.0.notified().await;
    }
}

#[derive(Debug, Default)]
pub(super) struct Backlog {
    next: u64,
    unread: BTreeMap<u64, (Instant, Eviction)>,
}

impl Backlog {
    /// Adds a response, and returns its number.
    pub fn add(&mut self, connection: &Eviction) -> u64 {
        self.next += 1;
        self.unread.insert(self.next, (Instant::now(), connection.clone()));
        self.next
    }

    pub fn remove(&mut self, number: u64) {
        self.unread.remove(&number);
    }

    /// Closes the connections of stalled clients.
    pub fn evict_stalled(&mut self) {
        while let Some(oldest) = self.unread.first_entry()
            && oldest.get().0.elapsed() >= UNREAD_MAX
        {
            let (_, Eviction(connection)) = oldest.remove();
            connection.notify_one();
        }
    }
}
