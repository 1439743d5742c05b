//! Limits the memory for long responses, over all connections.
//!
//! A response that is read in pieces holds a few pieces in memory, which is a few MiB: those read from storage, and
//! those that the connection has not written yet. Only a limited number of MiB can be in use at once; later responses
//! wait for their turn, and none fails. A client that does not accept its data loses its turn to the next one, and
//! waits again when it accepts more. Responses that must be sorted are in memory as a whole, so only a few are allowed
//! at a time.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::cold_reads::ColdReads;

/// Total MiB of all responses that are being sent.
const MOVING_MAX: usize = 64;
/// Number of complete ranges that may be sorted at the same time.
const SORTING_MAX: usize = 2;
/// Number of short reads that may wait for the disk at the same time.
const COLD_READS_MAX: usize = 32;
/// A client loses its turn if it accepts nothing for this time.
const STALL: Duration = Duration::from_millis(if cfg!(test) { 20 } else { 1000 });

/// The shared limits.
#[derive(Debug)]
pub(crate) struct Turns {
    moving: Arc<Semaphore>,
    sorting: Arc<Semaphore>,
    pub(crate) cold_reads: ColdReads,
}

impl Default for Turns {
    fn default() -> Turns {
        Turns {
            moving: Arc::new(Semaphore::new(MOVING_MAX)),
            sorting: Arc::new(Semaphore::new(SORTING_MAX)),
            cold_reads: ColdReads::new(COLD_READS_MAX),
        }
    }
}

/// A place in the queue for long responses, which may already have its turn. Dropping it ends the turn.
#[derive(Debug)]
pub(crate) struct Turn {
    line: Arc<Semaphore>,
    weight: u32,
    permit: Option<OwnedSemaphorePermit>,
}

impl Turns {
    /// Each tenant has limits of its own, so that it never waits for the responses of another one.
    pub(crate) fn of_tenant() -> Turns {
        Turns {
            moving: Arc::new(Semaphore::new(MOVING_MAX / 8)),
            sorting: Arc::new(Semaphore::new(1)),
            cold_reads: ColdReads::new(COLD_READS_MAX / 8),
        }
    }

    /// Requests a turn for a response of `weight` MiB. It starts at once if there is room.
    pub(crate) fn try_begin(&self, weight: u32) -> Turn {
        let line = Arc::clone(&self.moving);
        let permit = Arc::clone(&line).try_acquire_many_owned(weight).ok();
        Turn { line, weight, permit }
    }

    /// The same without starting the turn, which [`Turn::come`] does.
    pub(crate) fn later(&self, weight: u32) -> Turn {
        Turn { line: Arc::clone(&self.moving), weight, permit: None }
    }

    /// Waits for the right to hold a complete range in memory and sort it.
    pub(crate) async fn sort(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.sorting).acquire_owned().await.ok()
    }
}

impl Turn {
    /// True if the turn has started.
    pub(crate) fn has_come(&self) -> bool {
        self.permit.is_some()
    }

    /// Waits until the turn starts.
    pub(crate) async fn come(&mut self) {
        if self.permit.is_none() {
            // The semaphore is never closed, so this cannot fail.
            self.permit = Arc::clone(&self.line).acquire_many_owned(self.weight).await.ok();
        }
    }

    /// Waits until the client accepts more. If that takes long, calls `give_back` and lets others have the turn.
    pub(crate) async fn room<T>(&mut self, ready: impl Future<Output = T>, give_back: impl FnOnce()) -> T {
        let room = self.wait(ready, give_back).await;
        self.come().await;
        room
    }

    /// The same, but a turn that was lost does not start again.
    pub(crate) async fn wait<T>(&mut self, ready: impl Future<Output = T>, give_back: impl FnOnce()) -> T {
        let mut ready = std::pin::pin!(ready);
        if let Ok(room) = tokio::time::timeout(STALL, &mut ready).await {
            return room;
        }
        give_back();
        self.permit = None;
        ready.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_stalls_gives_the_turn_to_the_next_one() {
        let turns = Turns::default();
        let mut moving: Vec<Turn> = (0..MOVING_MAX).map(|_| turns.try_begin(1)).collect();
        assert!(moving.iter().all(Turn::has_come));
        let mut late = turns.try_begin(1);
        assert!(!late.has_come());
        let mut given = false;
        let (stalled, others) = moving.split_at_mut(1);
        let slow = stalled[0].room(tokio::time::sleep(STALL * 5), || given = true);
        let next = async {
            late.come().await;
            assert!(late.has_come());
            drop(late); // finished, so the slow one can continue
        };
        tokio::join!(slow, next);
        assert!(given && stalled[0].has_come() && others.iter().all(Turn::has_come));
    }
}
