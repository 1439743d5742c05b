//! Decides how much of the disk background work may use, from the latency of the log's writes.
//!
//! A write is *late* by the time that it takes beyond what its size and the disk's best recent latency explain. The share of
//! background work falls in proportion to the fraction of the time for which the log has been late. It never reaches zero,
//! because a checkpoint or a catch-up that never ends would stop the writes too.
//!
//! A process has one log, so there is one estimate. Simulated disks do not use it.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use kontiki_sync::Mutex;

/// The best latency is that of this window and the previous one, so that it follows a disk that has become permanently slower.
const WINDOW: Duration = Duration::from_secs(30);
/// A write into a new part of a file also waits for the file system's journal.
const BEST_LATENCIES_ALLOWED: u32 = 3;
/// Less than this is hardly worth slowing anything down, and may be the scheduler's doing.
const TOLERANCE: Duration = Duration::from_millis(5);
/// A slow volume moves 50 MB per second.
const NANOSECONDS_PER_BYTE: u64 = 20;
/// Lateness is forgotten with this time constant.
const MEMORY: Duration = Duration::from_millis(500);
/// With the log late for a tenth of the time, background work keeps half of its pace.
const GAIN: f64 = 5.0;
const SHARE_MIN: f64 = 0.25;
/// A share above this counts as whole, so that nobody pauses for microseconds.
const SHARE_WHOLE: f64 = 0.98;

static PROCESS: LazyLock<Mutex<Congestion>> = LazyLock::new(|| Mutex::new(Congestion::new(Instant::now())));

/// Reports a durable write of this process's log. Background work on the [real disk](crate::RealDisk) yields if they are slow.
pub fn note_log_write(bytes: u64, took: Duration) {
    PROCESS.lock().note(Instant::now(), bytes, took);
}

pub(crate) fn background_share() -> f64 {
    PROCESS.lock().share(Instant::now())
}

#[derive(Debug)]
struct Congestion {
    window_began: Instant,
    /// In the present window, and in the previous one.
    best: [Duration; 2],
    /// The fraction of the time for which the log was late, as of `measured`.
    late: f64,
    measured: Instant,
}

impl Congestion {
    fn new(now: Instant) -> Congestion {
        Congestion { window_began: now, best: [Duration::MAX; 2], late: 0.0, measured: now }
    }

    fn note(&mut self, now: Instant, bytes: u64, took: Duration) {
        if now - self.window_began >= WINDOW {
            self.window_began = now;
            self.best = [took, self.best[0]];
        }
        self.best[0] = self.best[0].min(took);
        let best = self.best[0].min(self.best[1]);
        let allowed = BEST_LATENCIES_ALLOWED * best + TOLERANCE + Duration::from_nanos(bytes * NANOSECONDS_PER_BYTE);
        if took > allowed {
            self.late = (self.late_at(now) + (took - allowed).div_duration_f64(MEMORY)).min(1.0);
            self.measured = now;
        }
    }

    fn late_at(&self, now: Instant) -> f64 {
        self.late * (-(now - self.measured).div_duration_f64(MEMORY)).exp()
    }

    fn share(&self, now: Instant) -> f64 {
        let share = 1.0 - GAIN * self.late_at(now);
        if share > SHARE_WHOLE { 1.0 } else { share.max(SHARE_MIN) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes for some seconds without a pause, and returns the share afterwards.
    fn write(congestion: &mut Congestion, now: &mut Instant, seconds: u64, bytes: u64, milliseconds: u64) -> f64 {
        for _ in 0..seconds * 1_000 / milliseconds {
            *now += Duration::from_millis(milliseconds);
            congestion.note(*now, bytes, Duration::from_millis(milliseconds));
        }
        congestion.share(*now)
    }

    #[test]
    fn the_share_falls_while_the_log_queues_and_then_recovers() {
        let mut now = Instant::now();
        let mut congestion = Congestion::new(now);
        assert_eq!(write(&mut congestion, &mut now, 2, 4_096, 1), 1.0);
        let slightly_late = write(&mut congestion, &mut now, 2, 4_096, 9);
        assert!(SHARE_MIN < slightly_late && slightly_late < 0.75, "{slightly_late}");
        assert_eq!(write(&mut congestion, &mut now, 1, 4_096, 40), SHARE_MIN);
        assert_eq!(congestion.share(now + Duration::from_secs(3)), 1.0, "even without further writes");
    }

    #[test]
    fn neither_large_writes_nor_a_disk_that_stays_slow_count() {
        let mut now = Instant::now();
        let mut congestion = Congestion::new(now);
        write(&mut congestion, &mut now, 1, 4_096, 1);
        assert_eq!(write(&mut congestion, &mut now, 2, 4 << 20, 40), 1.0);
        assert_eq!(write(&mut congestion, &mut now, 65, 4_096, 40), 1.0);
    }
}
