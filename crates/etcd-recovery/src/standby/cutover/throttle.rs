//! Slows a Kontiki source down until its etcd standby has caught up. etcd takes one revision at a time, so under load it might
//! never get there.
//!
//! The cutover reports the revision that the source may reach, and its members hold back the writes beyond it. They stop
//! doing so when the reports stop, so a cutover that is killed throttles nobody.

use std::time::Duration;

use kontiki_kv::standby::{Action, Refusal, Report};

use super::{Cutover, LAST_CALL};
use crate::standby::error::StandbyError;
use crate::standby::remote::Remote;

/// An etcd that catches up within this time needs no help.
const THROTTLE_AFTER: Duration = Duration::from_secs(1);
/// An etcd whose revision has not been seen to change for this long would gain nothing from a throttle.
const STALLED_AFTER: Duration = Duration::from_secs(1);
const REPORT_EVERY: Duration = Duration::from_millis(50);
const SAY_EVERY: Duration = Duration::from_secs(10);

/// The revisions of both sides at one moment.
#[derive(Clone, Copy)]
struct Revisions {
    source: i64,
    etcd: i64,
}

impl Revisions {
    fn lag(self) -> i64 {
        (self.source - self.etcd).max(0)
    }

    /// The source may make one revision for every two that etcd has taken since `start`, so the lag shrinks at half of etcd's speed.
    fn limit_since(self, start: Revisions) -> i64 {
        start.source + (self.etcd - start.etcd) / 2 + 1
    }
}

/// How the etcd has come along.
struct Pace {
    /// Where the present period of throttling began.
    start: Revisions,
    least_lag: i64,
    /// The etcd's revision, and when it was first seen.
    etcd: i64,
    moved_at: Duration,
    /// When the lag was last lower than ever in its period.
    shrunk_at: Duration,
}

impl Pace {
    fn new(now: Duration) -> Pace {
        Pace {
            start: Revisions { source: 0, etcd: 0 },
            least_lag: 0,
            etcd: 0,
            moved_at: Duration::ZERO,
            shrunk_at: now,
        }
    }

    /// The revision that the source may reach. None while the etcd stands still, because the limit would then stop all writes.
    fn limit(&mut self, revisions: Revisions, now: Duration) -> Option<i64> {
        let was_stalled = now >= self.moved_at + STALLED_AFTER;
        if revisions.etcd != self.etcd {
            self.etcd = revisions.etcd;
            self.moved_at = now;
        } else if was_stalled {
            return None;
        }
        // The source has not been throttled meanwhile.
        if was_stalled {
            self.start = revisions;
            self.least_lag = revisions.lag();
        } else if revisions.lag() < self.least_lag {
            self.least_lag = revisions.lag();
            self.shrunk_at = now;
        }
        Some(revisions.limit_since(self.start))
    }
}

impl<R: Remote> Cutover<'_, R> {
    /// Throttles the source for as long as it is polled. Returns when the lag has not shrunk within the timeout.
    pub(super) async fn throttle_source(&self) -> StandbyError {
        let pair = self.pair;
        let mut pace = Pace::new(pair.clock.now());
        let mut say_at = Duration::ZERO;
        pair.sleep(THROTTLE_AFTER).await;
        while pair.clock.now() < pace.shrunk_at.saturating_add(self.terms.timeout) {
            // The replay reports a store that fails.
            if let Some(Ok(lag)) = pair.within(LAST_CALL, self.report_limit(&mut pace)).await
                && pair.clock.now() >= say_at
            {
                say_at = pair.clock.now() + SAY_EVERY;
                pair.say(format!("etcd is {lag} revisions behind; throttling writes until it has caught up"));
            }
            pair.sleep(REPORT_EVERY).await;
        }
        StandbyError::Timeout("etcd was catching up with the source".to_owned())
    }

    /// Returns the lag.
    async fn report_limit(&self, pace: &mut Pace) -> Result<i64, StandbyError> {
        let pair = self.pair;
        let epoch = self.record.epoch;
        let etcd = pair.standby.head().await.map_err(StandbyError::at_standby)?.revision;
        let status = pair.status().await?;
        let revisions = Revisions { source: status.revision, etcd };
        let limit = pace.limit(revisions, pair.clock.now());
        let report = Report {
            follower: if limit.is_some() { epoch } else { 0 },
            at_ms: status.now_ms,
            source_revision: limit.unwrap_or(status.revision),
            standby_revision: etcd,
            ..status.record.ok_or(Refusal::Superseded)?.report
        };
        pair.apply(epoch, Action::Report(report)).await.map(|()| revisions.lag())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_the_etcd_at_half_its_speed_and_begins_anew_after_a_stall() {
        let mut pace = Pace::new(Duration::ZERO);
        let steps = [
            (1_000, 1_000, 100, Some(1_001)),
            (1_500, 1_001, 300, Some(1_101)),
            (2_000, 1_101, 300, Some(1_101)),
            (2_500, 1_101, 300, None),
            (9_000, 5_000, 310, Some(5_001)),
        ];
        for (ms, source, etcd, limit) in steps {
            assert_eq!(pace.limit(Revisions { source, etcd }, Duration::from_millis(ms)), limit, "at {ms} ms");
        }
        assert_eq!(pace.shrunk_at, Duration::from_millis(1_500));
    }
}
