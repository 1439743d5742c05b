//! Lets background work make way for requests: it pauses for a while if its thread had to wait for a processor, or
//! if the log has to wait for the disk.
//!
//! A low priority of the thread would not be enough. The work sometimes holds locks that others need, and it would keep
//! them for as long as it gets no processor. So it pauses at moments of its own choice, when it holds none.

use std::sync::Arc;
use std::time::Duration;

use kontiki_world::Clock;

use crate::data_dir::StateDir;

/// How long to work between two checks.
const WORK: Duration = Duration::from_millis(2);
/// A pause is this many times as long as the thread had to wait.
const TIMES: u32 = 20;
/// The longest pause.
const REST_MAX: Duration = Duration::from_millis(100);
/// The longest time of all pauses together. A slow checkpoint means that more must be replayed after a crash, and that
/// a new member waits longer.
const ALL_MAX: Duration = Duration::from_secs(10);

/// The pauses of the calling thread.
#[derive(Debug)]
pub(crate) struct Rests {
    clock: Arc<dyn Clock>,
    state: StateDir,
    /// When to check again.
    next: Duration,
    /// How long the thread had waited for a processor at the last check.
    queued: Duration,
    /// How much time remains for pauses.
    left: Duration,
}

impl Rests {
    /// For a thread that begins its work now. Closing `state` ends a pause.
    pub(crate) fn new(clock: Arc<dyn Clock>, state: StateDir) -> Rests {
        Rests { next: clock.now() + WORK, queued: clock.queued(), left: ALL_MAX, clock, state }
    }

    /// Allows only this much time for all pauses, because others wait for the thread.
    pub(crate) fn at_most(self, time: Option<Duration>) -> Rests {
        Rests { left: time.unwrap_or(self.left), ..self }
    }

    /// Pauses if others need the processor or the disk.
    pub(crate) fn take(&mut self) {
        let rest = self.due();
        if !rest.is_zero() {
            self.state.rest(rest);
        }
    }

    /// The length of the pause that is due now.
    fn due(&mut self) -> Duration {
        let now = self.clock.now();
        if now < self.next {
            return Duration::ZERO;
        }
        let queued = self.clock.queued();
        let worked = now - self.next + WORK;
        let for_log = worked.mul_f64(1.0 / self.state.disk().background_share() - 1.0);
        let rest = (TIMES * queued.saturating_sub(self.queued)).max(for_log).min(REST_MAX).min(self.left);
        self.queued = queued;
        self.left -= rest;
        self.next = now + rest + WORK;
        rest
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]
mod tests {
    use kontiki_sync::Mutex;
    use std::path::Path;

    use kontiki_world::{DirectoryLock, SimDisk, Sleep};

    use super::*;

    /// Shows the time and the waiting time that it is given.
    #[derive(Debug, Default)]
    struct TestClock(Mutex<(Duration, Duration)>);

    impl Clock for TestClock {
        fn now(&self) -> Duration {
            self.0.lock().0
        }

        fn sleep_until(&self, _: Duration) -> Sleep {
            unreachable!("nobody awaits it")
        }

        fn queued(&self) -> Duration {
            self.0.lock().1
        }

        fn time_of_day_ms(&self) -> u64 {
            0
        }
    }

    #[test]
    fn work_rests_for_the_time_that_a_slow_log_does_not_share() {
        let clock = Arc::new(TestClock::default());
        let disk = SimDisk::new(1);
        let dir = Path::new("/state");
        let state = StateDir::open(Arc::new(disk.clone()), dir, Arc::new(DirectoryLock::unshared(dir))).unwrap();
        let mut rests = Rests::new(clock.clone(), state);
        disk.congest(0.25);
        clock.0.lock().0 = Duration::from_millis(10);
        assert_eq!(rests.due(), Duration::from_millis(30));
    }

    #[test]
    fn who_queued_rests_and_who_did_not_goes_on() {
        let (clock, dir) = (Arc::new(TestClock::default()), Path::new("/state"));
        let state = StateDir::open(Arc::new(SimDisk::new(1)), dir, Arc::new(DirectoryLock::unshared(dir))).unwrap();
        let mut rests = Rests::new(clock.clone(), state);
        let mut due = |worked: u64, queued: u64| {
            let mut shown = clock.0.lock();
            *shown = (shown.0 + Duration::from_millis(worked + queued), shown.1 + Duration::from_millis(queued));
            drop(shown);
            rests.due()
        };
        assert_eq!(due(1, 0), Duration::ZERO, "not yet time to look");
        assert_eq!(due(500, 0), Duration::ZERO, "nobody else wanted the processor");
        assert_eq!(due(2, 2), Duration::from_millis(2) * TIMES);
        assert_eq!(due(2, 2), Duration::ZERO, "the clock does not show that it rested");
        assert_eq!(due(500, 500), REST_MAX);
        let others: Duration = (0..200).map(|_| due(500, 500)).sum();
        assert_eq!(others, ALL_MAX - REST_MAX - Duration::from_millis(2) * TIMES);
    }
}
