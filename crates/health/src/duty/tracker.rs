//! Carries the progress of a background task to whoever reports health.

use std::fmt::Display;
use std::time::Duration;

use kontiki_sync::{Mutex, MutexGuard};

use super::Status;

/// The progress of one task. It begins idle. All times must come from the same clock.
#[derive(Debug, Default)]
pub struct Tracker(Mutex<Progress>);

#[derive(Debug, Default)]
struct Progress {
    last: Option<Duration>,
    deadline: Option<Duration>,
    failure: Option<String>,
}

impl Tracker {
    /// Records progress, which ends any failure. `deadline` is for the next progress, if more work is certain to come.
    pub fn progressed(&self, now: Duration, deadline: Option<Duration>) {
        *self.lock() = Progress { last: Some(now), deadline, failure: None };
    }

    /// Records that work is waiting. An existing deadline stays, so retries cannot postpone it.
    pub fn expect_by(&self, deadline: Duration) {
        self.lock().deadline.get_or_insert(deadline);
    }

    /// Records why an attempt has failed. That becomes the cause if the deadline passes.
    pub fn failed(&self, cause: impl Display) {
        self.lock().failure = Some(cause.to_string());
    }

    /// Records that no work is waiting any more, or that another process has become responsible.
    pub fn idle(&self) {
        let mut progress = self.lock();
        progress.deadline = None;
        progress.failure = None;
    }

    /// The status at this time.
    #[must_use]
    pub fn status(&self, now: Duration) -> Status {
        let progress = self.lock();
        Status { cause: progress.failure.clone(), ..Status::at(now, progress.last, progress.deadline) }
    }

    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::duty::Due;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn retries_do_not_postpone_the_deadline_and_progress_clears_the_failure() {
        let tracker = Tracker::default();
        tracker.expect_by(10 * SECOND);
        tracker.failed("no space");
        tracker.expect_by(20 * SECOND);
        let late = Status { since_progress: None, due: Due::Overdue(5 * SECOND), cause: Some("no space".into()) };
        assert_eq!(tracker.status(15 * SECOND), late);

        tracker.progressed(16 * SECOND, Some(30 * SECOND));
        let recovered = Status { since_progress: Some(SECOND), due: Due::In(13 * SECOND), cause: None };
        assert_eq!(tracker.status(17 * SECOND), recovered);
        assert!(tracker.status(31 * SECOND).is_overdue(), "a task that falls silent is overdue, too");

        tracker.idle();
        assert_eq!(tracker.status(99 * SECOND).due, Due::Idle);
    }
}
