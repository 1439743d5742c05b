//! Renewals that wait to be sent to the leader. While one request is under way, the others gather for the next one.
//!
//! So a client with a hundred thousand leases, or a hundred thousand clients with one lease each, cost the leader one
//! request for some thousands of leases.
//!
//! If a client has left meanwhile, its renewal is dropped: nobody should keep a lease alive for a client that is gone.

use std::collections::VecDeque;

use kontiki_sync::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};

use super::answer::LeaseAnswer;
use super::pace::RENEWALS_PER_CALL;
use crate::error::StoreError;

/// A lease to renew, and the client that waits for the response.
pub type Renewal = (i64, oneshot::Sender<Result<LeaseAnswer, StoreError>>);

/// Renewals that are not sent yet.
#[derive(Debug, Default)]
pub struct Renewals {
    /// Closed after the store has stopped.
    waiting: Mutex<Stopped<VecDeque<Renewal>>>,
    some: Notify,
}

#[derive(Debug, Default)]
struct Stopped<T> {
    stopped: bool,
    content: T,
}

impl Renewals {
    fn lock(&self) -> MutexGuard<'_, Stopped<VecDeque<Renewal>>> {
        self.waiting.lock()
    }

    /// Adds a renewal. The response arrives when the leader has answered.
    pub fn add(&self, id: i64) -> oneshot::Receiver<Result<LeaseAnswer, StoreError>> {
        let (sender, answer) = oneshot::channel();
        let mut waiting = self.lock();
        if !waiting.stopped {
            waiting.content.push_back((id, sender));
            self.some.notify_one();
        }
        answer
    }

    /// Waits for renewals and takes as many as fit in one request.
    pub async fn take(&self) -> Vec<Renewal> {
        loop {
            let taken = self.take_now();
            if !taken.is_empty() {
                return taken;
            }
            self.some.notified().await; // a renewal that was added meanwhile has left a notice
        }
    }

    pub fn take_now(&self) -> Vec<Renewal> {
        let mut waiting = self.lock();
        let count = waiting.content.len().min(RENEWALS_PER_CALL);
        let taken = waiting.content.drain(..count).collect();
        if !waiting.content.is_empty() {
            self.some.notify_one(); // the other task can send the rest
        }
        taken
    }

    /// Drops all renewals, now and later.
    pub fn stop(&self) {
        *self.lock() = Stopped { stopped: true, content: VecDeque::new() };
    }
}
