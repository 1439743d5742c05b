//! Passes what the connections report to the layer above, and limits repeated warnings.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_sync::Mutex;
use tokio::time::Instant;

use crate::received::Received;

#[cfg(test)]
mod tests;

/// Receives what arrives, several items at once if they arrived together. It is called on the runtime's threads. It
/// must neither block nor call [`crate::Transport::set_peers`] or [`crate::Transport::shutdown`]. The frames of one
/// class from one peer arrive in order.
pub type Deliver = Arc<dyn Fn(Vec<Received>) + Send + Sync>;

/// Handles what was delivered: a member runs a turn of its engine. The task that delivered it calls both functions,
/// without holding a lock.
pub struct Tend {
    /// Handles it.
    pub turn: Box<dyn Fn() + Send + Sync>,
    /// True if there is much to do. Then other tasks that are ready run first, so that one turn also handles what they
    /// deliver.
    pub gathers: Box<dyn Fn() -> bool + Send + Sync>,
}

impl fmt::Debug for Tend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tend").finish_non_exhaustive()
    }
}

/// Passes everything to the layer above until the transport is shut down.
pub(crate) struct Reporter {
    deliver: Deliver,
    tend: OnceLock<Tend>,
    closed: AtomicBool,
}

impl Reporter {
    pub(crate) fn new(deliver: Deliver) -> Reporter {
        Reporter { deliver, tend: OnceLock::new(), closed: AtomicBool::new(false) }
    }

    pub(crate) fn deliver(&self, batch: Vec<Received>) {
        if !self.closed.load(Ordering::Acquire) {
            (self.deliver)(batch);
        }
    }

    /// Only the first call has an effect.
    pub(crate) fn tend_with(&self, tend: Tend) {
        let _ = self.tend.set(tend);
    }

    /// Has the frames handled that this task has just delivered. No lock may be held.
    pub(crate) async fn tend(&self) {
        let Some(tend) = self.tend.get() else { return };
        if (tend.gathers)() {
            tokio::task::yield_now().await;
        }
        (tend.turn)();
    }

    /// True after [`Reporter::close`].
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// From now on, nothing is passed to the layer above.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
    }
}

/// Limits a repeated warning to one every ten seconds.
#[derive(Default)]
pub(crate) struct WarnLimit(Mutex<Option<Instant>>);

impl WarnLimit {
    const PAUSE: Duration = Duration::from_secs(10);

    /// True if the warning may be logged now. It then counts as logged.
    pub(crate) fn is_due(&self) -> bool {
        let mut last = self.0.lock();
        let due = last.is_none_or(|last| last.elapsed() >= WarnLimit::PAUSE);
        if due {
            *last = Some(Instant::now());
        }
        due
    }

    /// The problem is solved: the next one is logged at once.
    pub(crate) fn reset(&self) {
        *self.0.lock() = None;
    }
}
