//! What the threads that write backups record about their progress.

use std::time::Duration;

use kontiki_health::duty::Tracker;

/// How long attempts to take a backup may keep failing. Retries cover a short outage of the destination.
pub const FAILING_MAX: Duration = Duration::from_secs(60);

/// The trackers have a deadline only while attempts fail. [`crate::duties`] adds the deadlines of the schedule.
#[derive(Debug, Default)]
pub struct Progress {
    pub scheduler: Tracker,
    /// Progress means that changes were written, or that none were waiting.
    pub recorder: Tracker,
    /// Overdue while a copy of the cluster writes to the destination.
    pub other_writer: Tracker,
}
