//! Keeps a tenant's long work from delaying its neighbors: the work yields the CPU frequently, and the tenant pays for it.

use std::time::Duration;

/// Long work yields the CPU after this time. The kernel would let it run for milliseconds, and a write passes through
/// about ten threads that could each wait that long.
const TIME_SLICE: Duration = Duration::from_micros(100);
/// The longest time slice on a saturated machine.
const TIME_SLICE_MAX: Duration = Duration::from_millis(10);

/// A tenant may be this far behind with its payments before a range write waits.
const BURST: Duration = Duration::from_millis(100);
/// The longest time for which range writes are blocked.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// How often a waiting range write checks whether a job has finished or the limit has changed.
const POLL: Duration = Duration::from_millis(100);

/// Runs long work on the current thread, and lets other threads use the CPU in between.
pub fn run_yielding<T>(now: impl Fn() -> Duration + 'static, work: impl FnOnce() -> T) -> T {
    let mut slice_ends = now() + TIME_SLICE;
    let hook = move || {
        let yielded = now();
        if yielded < slice_ends {
            return;
        }
        std::thread::yield_now();
        let resumed = now();
        let pause = resumed.saturating_sub(yielded);
        // Threads that never yield would starve this work if it always stopped after the shortest slice.
        slice_ends = resumed + (pause / 2).clamp(TIME_SLICE, TIME_SLICE_MAX);
    };
    kontiki_kv::with_pauses(hook, work)
}

/// The CPU time of a tenant's range writes that its limit has not covered yet. A committed command must be applied
/// whatever it costs, so the limit can only delay the next one.
#[derive(Debug, Default)]
pub(super) struct RangeWrites {
    unpaid: Duration,
    /// The time at which `unpaid` was computed.
    since: Duration,
    /// When the tenant's current job began. Its cost is not known yet.
    pub running_since: Option<Duration>,
}

impl RangeWrites {
    fn unpaid_at(&self, now: Duration, percent: u32) -> Duration {
        let paid = now.saturating_sub(self.since).saturating_mul(percent) / 100;
        if percent == 0 { Duration::ZERO } else { self.unpaid.saturating_sub(paid) }
    }

    /// Adds the CPU time of a job that began at `began`.
    pub fn charge(&mut self, began: Duration, time: Duration, percent: u32) {
        self.unpaid = (self.unpaid_at(began, percent) + time).min(WAIT_MAX * percent / 100);
        self.since = began;
    }

    /// Zero if a range write may be proposed. Otherwise the time after which to ask again.
    pub fn wait(&self, now: Duration, percent: u32) -> Duration {
        if percent == 0 {
            return Duration::ZERO;
        }
        if self.running_since.is_some_and(|began| now > began + BURST) {
            return POLL;
        }
        (self.unpaid_at(now, percent) * 100 / percent).saturating_sub(BURST).min(POLL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn five_seconds_of_work_at_twenty_percent_are_paid_after_twenty_five() {
        let mut writes = RangeWrites { running_since: Some(SECOND * 100), ..RangeWrites::default() };
        assert_eq!(writes.wait(SECOND * 102, 20), POLL);
        writes.running_since = None;
        writes.charge(SECOND * 100, SECOND * 5, 20);
        assert_eq!(writes.wait(SECOND * 124, 20), POLL);
        assert_eq!(writes.wait(SECOND * 125, 20), Duration::ZERO);
        assert_eq!(writes.wait(SECOND * 110, 50), Duration::ZERO, "a higher limit applies at once");
        assert_eq!(writes.wait(SECOND * 105, 0), Duration::ZERO);
    }
}
