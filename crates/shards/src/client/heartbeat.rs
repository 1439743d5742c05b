//! Keeps the primary lock of a transaction alive.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use kontiki_txn::{Timestamp, Write};

use super::router::Client;

/// Heartbeats are at least this far apart, however short the life of a lock is.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// How long the locks of a transaction should live.
#[derive(Clone, Debug)]
pub(super) struct Life {
    pub client: Client,
    pub start: Timestamp,
    /// The client's time before it asked for `start`.
    pub began: Duration,
}

impl Life {
    /// The time to live for a lock that is taken now, in milliseconds from the start of the transaction.
    pub fn ttl(&self) -> u64 {
        let ttl = self.client.clock().now().saturating_sub(self.began).saturating_add(self.client.lock_ttl);
        u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)
    }

    /// Three heartbeats fit into the life of a lock. A limit keeps the time within what a timer can handle.
    fn next_beat(&self) -> Duration {
        self.client.clock().now() + (self.client.lock_ttl / 3).clamp(INTERVAL_MIN, Duration::from_secs(3600))
    }
}

/// The primary key of a transaction, and when its lock needs the next heartbeat.
#[derive(Debug)]
pub(super) struct Heartbeat {
    pub primary: Bytes,
    life: Life,
    due: Duration,
}

impl Heartbeat {
    pub fn new(life: &Life, primary: Bytes) -> Heartbeat {
        Heartbeat { primary, life: life.clone(), due: life.next_beat() }
    }

    pub async fn beat_if_due(&mut self) {
        if self.life.client.clock().now() < self.due {
            return;
        }
        let heartbeat =
            Write::Heartbeat { primary: self.primary.clone(), start: self.life.start, ttl: self.life.ttl() };
        let client =
            self.life.client.clone().with_patience(self.life.client.timeout.min(self.life.client.lock_ttl / 3));
        // If the lock is lost, the commit finds that out.
        let _ = client.write_at(&self.primary, heartbeat).await;
        self.due = self.life.next_beat();
    }

    /// Sends heartbeats while some work is running.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        // A heartbeat that began beside short work would be dropped before it arrives.
        self.beat_if_due().await;
        let beating = async {
            loop {
                self.life.client.clock().sleep_until(self.due).await;
                self.beat_if_due().await;
            }
        };
        match select(pin!(work), pin!(beating)).await {
            Either::Left((result, _)) | Either::Right((result, _)) => result,
        }
    }
}

/// Runs some work, with heartbeats if the transaction has a lock.
pub(super) async fn keeping_alive<T>(heartbeat: &mut Option<Heartbeat>, work: impl Future<Output = T>) -> T {
    match heartbeat {
        Some(heartbeat) => heartbeat.during(work).await,
        None => work.await,
    }
}
