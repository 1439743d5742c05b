//! Requests that wait until the lock of another transaction is gone.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kontiki_txn::{Wait, key};
use tokio::sync::oneshot;

/// The requests that wait in a range, by the key of the lock's row.
#[derive(Default)]
pub struct LockWaits(BTreeMap<Bytes, Vec<Waiter>>);

struct Waiter {
    wait: Wait,
    since: Duration,
    wake: oneshot::Sender<()>,
}

impl LockWaits {
    /// Adds a request. The receiver ends when the request should look again.
    pub fn add(&mut self, wait: Wait, since: Duration) -> oneshot::Receiver<()> {
        let (wake, woken) = oneshot::channel();
        let queue = self.0.entry(key::encode(&wait.key).into()).or_default();
        queue.retain(|waiter| !waiter.wake.is_closed());
        let place = queue.partition_point(|waiter| waiter.wait.waiter <= wait.waiter);
        queue.insert(place, Waiter { wait, since, wake });
        woken
    }

    /// A lock is gone. Its waiters are woken in order, the oldest transaction first.
    pub fn wake(&mut self, row: &[u8]) {
        self.0.remove(row);
    }

    pub fn wake_all(&mut self) {
        self.0.clear();
    }

    /// All requests that wait, and since when.
    pub fn all(&self) -> impl Iterator<Item = (Wait, Duration)> {
        let waiting = self.0.values().flatten().filter(|waiter| !waiter.wake.is_closed());
        waiting.map(|waiter| (waiter.wait.clone(), waiter.since))
    }
}
