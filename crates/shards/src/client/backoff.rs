//! Pauses between tries.

use std::time::Duration;

use kontiki_world::{Clock, Random};

const FIRST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// Pauses that grow, until the time is over.
pub(super) struct Backoff<'a> {
    clock: &'a dyn Clock,
    until: Duration,
    pause: Duration,
}

impl<'a> Backoff<'a> {
    pub fn new(clock: &'a dyn Clock, timeout: Duration) -> Backoff<'a> {
        Backoff { clock, until: clock.now().saturating_add(timeout), pause: FIRST_PAUSE }
    }

    pub fn left(&self) -> Duration {
        self.until.saturating_sub(self.clock.now())
    }

    /// Waits before the next try. Returns false if there should be none.
    pub async fn pause(&mut self) -> bool {
        self.pause_apart(0).await
    }

    /// Like [`Backoff::pause`]. Callers that begin at the same moment with different seeds wake at different ones.
    pub async fn pause_apart(&mut self, seed: u64) -> bool {
        let now = self.clock.now();
        if now >= self.until {
            return false;
        }
        let half = self.pause / 2;
        let jitter = Random::new(seed ^ now.as_nanos() as u64).below(half.as_micros() as u64);
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
        self.clock.sleep_until((now + half + Duration::from_micros(jitter)).min(self.until)).await;
        true
    }
}
