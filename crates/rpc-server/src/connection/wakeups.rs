//! Tells a connection's task which of its parts was woken, so that it polls only that part.
//!
//! The HTTP/2 library expects calls to run in other tasks, so each response wakes the connection. Here that is the
//! running task. The runtime would schedule it again for work that it has already done, and might wake another worker.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::AcqRel, Ordering::Acquire};
use std::task::{Context, Wake, Waker};

use futures_util::task::AtomicWaker;

/// The part must be polled.
const WOKEN: u8 = 1;
/// The task is running, and will look at [`WOKEN`] before it returns.
const MUTED: u8 = 2;

/// The wakeups of one part of a task. A new part counts as woken.
pub(super) struct Wakeups {
    shared: Arc<Shared>,
    waker: Waker,
}

struct Shared {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, AcqRel) == 0 {
            self.task.wake();
        }
    }
}

impl Wakeups {
    pub fn new() -> Wakeups {
        let shared = Arc::new(Shared { state: AtomicU8::new(WOKEN), task: AtomicWaker::new() });
        Wakeups { waker: Waker::from(Arc::clone(&shared)), shared }
    }

    /// The context with which the part is polled.
    pub fn context(&self) -> Context<'_> {
        Context::from_waker(&self.waker)
    }

    /// Makes sure that the part is polled again.
    pub fn wake(&self) {
        self.waker.wake_by_ref();
    }

    pub fn is_woken(&self) -> bool {
        self.shared.state.load(Acquire) & WOKEN != 0
    }

    /// True if the part was woken since the last call. The caller must then poll it.
    pub fn take(&self) -> bool {
        self.is_woken() && self.shared.state.fetch_and(!WOKEN, AcqRel) & WOKEN != 0
    }

    /// Only records wakeups until the next call of [`Wakeups::forward_to`].
    pub fn mute(&self) {
        self.shared.state.fetch_or(MUTED, AcqRel);
    }

    /// Passes wakeups on to the task, including one that was not taken. Must be called before the task waits.
    pub fn forward_to(&self, task: &Waker) {
        self.shared.task.register(task);
        if self.shared.state.fetch_and(!MUTED, AcqRel) & WOKEN != 0 {
            task.wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_task_is_woken_only_for_work_that_it_has_not_seen() {
        let task = Wakeups::new();
        let part = Wakeups::new();
        assert!(task.take());

        part.mute();
        part.wake();
        assert!(part.take() && !part.take());
        part.forward_to(&task.waker);
        assert!(!task.take(), "the task has handled this wakeup");

        part.mute();
        part.wake();
        assert!(!task.take());
        part.forward_to(&task.waker);
        assert!(task.take() && part.take(), "this one came too late for the running task");

        part.forward_to(&task.waker);
        part.wake();
        assert!(task.take() && part.take());
    }
}
