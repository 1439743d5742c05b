//! When to read the next part of the durable data: slowly enough not to disturb others, but fast enough to read
//! everything in time.
//!
//! Parts of the log and of the groups' states take turns. The pause after each part respects two settings: the limit
//! for CPU time, and the time that a round through all data should take.

use std::time::Duration;

use kontiki_log::Log;
use kontiki_raft::GroupId;

use crate::disk::scrub_progress::ScrubMonitor;
use crate::machine::ScrubStateJob;
use crate::outbox::{Scrub, Scrubbed};
use crate::settings::Settings;

/// Shortest pause, so that a nearly empty log is not read all the time.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// Longest pause, so that a small amount of data is read more than once a day.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A part that takes longer has waited for the disk. Charging all of that as CPU time would suspend the scrub for hours.
const CHARGED_MAX: Duration = Duration::from_secs(2);

/// The schedule of an engine's scrub.
#[derive(Debug)]
pub struct Scrubbing {
    due: Duration,
    running: bool,
    /// True if the last part was one of the log.
    state_is_next: bool,
    /// The group whose state was read last.
    last_group: Option<GroupId>,
    /// The log keeps its own pace, however many states there are.
    log_due: Duration,
    pub(crate) monitor: ScrubMonitor,
}

impl Scrubbing {
    /// The first part begins after a short pause.
    #[must_use]
    pub fn new(now: Duration) -> Scrubbing {
        Scrubbing {
            due: now + PAUSE_MIN,
            running: false,
            state_is_next: false,
            last_group: None,
            log_due: now,
            monitor: ScrubMonitor::new(now + PAUSE_MIN),
        }
    }

    /// True if the next part should begin.
    #[must_use]
    pub fn is_due(&self, now: Duration, settings: &Settings) -> bool {
        !self.running && now >= self.due && settings.scrub_cpu_permille > 0
    }

    /// The next part to read. `state` looks for a job in groups after the given one, and notes
    /// the last that it has asked. `None` if there is nothing
    /// to read; the next attempt then follows after a short pause.
    pub fn next(
        &mut self,
        now: Duration,
        log: &mut Log,
        bytes_max: u64,
        state: impl FnOnce(&mut Option<GroupId>) -> Option<(GroupId, ScrubStateJob)>,
    ) -> Option<Scrub> {
        let log_is_due = now >= self.log_due;
        let of_state = if self.state_is_next || !log_is_due { state(&mut self.last_group) } else { None };
        self.state_is_next = of_state.is_none() && log_is_due;
        let job = match of_state {
            Some((group, job)) => Some(Scrub::State(group, job)),
            None if log_is_due => log.start_scrub(bytes_max).map(Scrub::Log),
            None => None,
        };
        self.running = job.is_some();
        self.due = now + PAUSE_MIN;
        if job.is_none() {
            self.monitor.progressed(now, self.due);
        }
        job
    }

    /// Takes note of the end of a part, which took `took` of CPU time. `log_bytes` is the size of the log. The states
    /// of all `groups` share the time of a round.
    pub fn ended(
        &mut self,
        now: Duration,
        settings: &Settings,
        done: &Scrubbed,
        took: Duration,
        log_bytes: u64,
        groups: usize,
    ) {
        self.running = false;
        let (bytes, total) = match done {
            Scrubbed::Log(done) => (done.bytes(), log_bytes),
            Scrubbed::State(_, Ok(done)) => (done.bytes, done.total),
            Scrubbed::State(_, Err(_)) => (0, 0),
        };
        if matches!(done, Scrubbed::Log(_)) {
            self.log_due = now + pause(settings, took, bytes, total);
        }
        self.due = now + pause(settings, took, bytes, total.saturating_mul(groups.max(1) as u64));
        self.monitor.progressed(now, self.due);
    }
}

/// The pause after a part of `bytes` bytes that took `took`, if there are `total` bytes to read in a round.
fn pause(settings: &Settings, took: Duration, bytes: u64, total: u64) -> Duration {
    let permille = settings.scrub_cpu_permille.clamp(1, 1000);
    let for_others = took.min(CHARGED_MAX) * (1000 - permille) / permille;
    let share = if total == 0 { 0.0 } else { (bytes as f64 / total as f64).min(1.0) };
    for_others.max(settings.scrub_round.mul_f64(share).clamp(PAUSE_MIN, PAUSE_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_is_left_to_others_and_a_round_ends_in_time() {
        let settings = Settings::default();
        let second = Duration::from_secs(1);
        assert_eq!(pause(&settings, 2 * second, 1 << 20, 1 << 20), 98 * second, "2 % of a core");
        assert_eq!(pause(&settings, 600 * second, 1 << 20, 1 << 20), 98 * second, "after a stalled read");
        let few = pause(&settings, Duration::from_millis(1), 1 << 20, 2 << 30);
        assert!(few * 2_048 <= settings.scrub_round + second, "{few:?} for each of 2,048 parts");
        assert_eq!(pause(&settings, Duration::ZERO, 0, 0), PAUSE_MIN);
        assert_eq!(pause(&settings, Duration::ZERO, 1 << 20, 1 << 20), PAUSE_MAX, "what is small is read more often");
    }
}
