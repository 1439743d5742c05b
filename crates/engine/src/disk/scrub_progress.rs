//! Lets other threads see whether the scrub advances, without waiting for the engine or for the disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_sync::{Mutex, MutexGuard};

/// How long after its planned start a part may end.
const GRACE: Duration = Duration::from_secs(60);
/// The same while the part waits for a checkpoint. They share a thread, and a large checkpoint can take minutes.
const CHECKPOINT_GRACE: Duration = Duration::from_secs(300);

/// The progress of an engine's scrub. The times are those of the engine's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubProgress {
    /// When the scrub last finished a part, or found nothing to read.
    pub last: Option<Duration>,
    /// The scrub has stalled if it makes no progress until this time.
    pub deadline: Duration,
    /// What the scrub is waiting for, as a clause for messages.
    pub waits_for: &'static str,
}

/// What one of the engine's background threads is doing.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(not(unix), expect(dead_code, reason = "there are no threads"))]
pub(crate) enum Activity {
    Checkpoint,
    Snapshot,
    Scrub,
}

#[derive(Debug, Default)]
struct State {
    last: Option<Duration>,
    next_start: Duration,
    activities: BTreeMap<usize, Option<Activity>>,
    /// The background thread that got the last part.
    thread: usize,
}

/// A handle that the schedule and the background thread update.
#[derive(Clone, Debug)]
pub(crate) struct ScrubMonitor(Arc<Mutex<State>>);

impl ScrubMonitor {
    pub fn new(first_start: Duration) -> ScrubMonitor {
        ScrubMonitor(Arc::new(Mutex::new(State { next_start: first_start, ..State::default() })))
    }

    pub fn progressed(&self, now: Duration, next_start: Duration) {
        let mut state = self.lock();
        state.last = Some(now);
        state.next_start = next_start;
    }

    #[cfg(unix)]
    pub fn set_thread(&self, thread: usize) {
        self.lock().thread = thread;
    }

    #[cfg(unix)]
    pub fn set_activity(&self, now: Duration, thread: usize, activity: Option<Activity>) {
        let mut state = self.lock();
        let ended = state.activities.insert(thread, activity).flatten();
        if thread == state.thread && matches!(ended, Some(Activity::Checkpoint | Activity::Snapshot)) {
            // Jobs run in order, so the scrub could not have started earlier, and has come closer to its turn.
            state.next_start = state.next_start.max(now);
        }
    }

    pub fn progress(&self) -> ScrubProgress {
        let state = self.lock();
        let activity = state.activities.get(&state.thread).copied().flatten();
        let waits_for = match activity {
            Some(Activity::Checkpoint) => "it is waiting for a checkpoint that is still being written to disk",
            Some(Activity::Snapshot) => "it is waiting for a received snapshot that is still being written to disk",
            Some(Activity::Scrub) => "a read from the data directory has not returned",
            None => "the Raft engine has not scheduled its next read",
        };
        let grace = if matches!(activity, Some(Activity::Checkpoint)) { CHECKPOINT_GRACE } else { GRACE };
        ScrubProgress { last: state.last, deadline: state.next_start + grace, waits_for }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}
