//! Hands out timestamps at the leader of placement.
//!
//! The leader stays below a limit that is committed, and a new leader begins at that limit. So timestamps grow whatever the
//! clocks do, and only one in millions needs a write.
//!
//! A new leader has applied all limits of earlier terms before it makes its oracle. An old leader may go on below its own
//! limit without knowing that it was replaced, so the store that has asked uses a timestamp only after a quorum has confirmed
//! the leader's term (`Core::timestamps`).

use std::time::Duration;

use kontiki_txn::Timestamp;

/// The limit is raised by so many milliseconds at a time. A new leader is at most that far ahead of the old one.
pub const WINDOW_MS: u64 = 1_000;
/// The same on slow disks.
const WINDOW_MS_MAX: u64 = 15_000;
/// Pause before another asker is told to raise the limit ahead of time.
const HINT_PAUSE: Duration = Duration::from_millis(100);

/// The timestamps of one leader.
pub struct Oracle {
    /// Later than every timestamp that this leader or an earlier one has handed out.
    next: Timestamp,
    /// A moment on the process's clock, and the milliseconds of the timestamps then.
    anchor: (Duration, u64),
    hinted: Option<Duration>,
    /// By how many milliseconds the limit is raised.
    window_ms: u64,
    /// Since when there have been no timestamps below the limit, and the limit that was asked for then.
    blocked: Option<(Duration, Timestamp)>,
}

impl Oracle {
    /// Begins at the limit of all earlier leaders.
    pub fn new(limit: Timestamp, now: Duration) -> Oracle {
        Oracle { next: limit, anchor: (now, limit.physical()), hinted: None, window_ms: WINDOW_MS, blocked: None }
    }

    /// The milliseconds for new timestamps. While they are ahead of the wall clock, they pass a little more slowly than it.
    /// They never stand still, because locks expire by them.
    fn millis(&mut self, now: Duration, wall_ms: u64, floor: Timestamp) -> u64 {
        let (since, then) = self.anchor;
        let passed = then + now.saturating_sub(since).as_millis() as u64 * 7 / 8;
        let least = wall_ms.max(floor.physical() + 1);
        if least > passed {
            self.anchor = (now, least);
        }
        passed.max(least)
    }

    /// Takes `count` timestamps of one millisecond between `floor` and `limit`, and returns the last one. Also returns a new
    /// limit if this one is too low, or will be soon.
    pub fn take(
        &mut self,
        count: u32,
        (now, wall_ms): (Duration, u64),
        (floor, limit): (Timestamp, Timestamp),
    ) -> (Option<Timestamp>, Option<Timestamp>) {
        let mut first = self.next.max(Timestamp::of_millis(self.millis(now, wall_ms, floor)));
        let last_from = |first: Timestamp| Timestamp(first.0.saturating_add(u64::from(count.saturating_sub(1))));
        if last_from(first).physical() > first.physical() {
            first = Timestamp::of_millis(first.physical() + 1);
        }
        let last = last_from(first);
        // If raising the limit takes longer than the window, every new limit has passed by the time it is durable.
        if let Some((since, _)) = self.blocked.take_if(|(_, asked)| limit >= *asked) {
            self.window_ms = (3 * now.saturating_sub(since).as_millis() as u64).clamp(WINDOW_MS, WINDOW_MS_MAX);
        }
        let higher = Timestamp::of_millis(first.physical() + self.window_ms);
        if last >= limit {
            self.blocked.get_or_insert((now, higher));
            return (None, Some(higher));
        }
        // Below the limit, none of the sums above has saturated.
        assert!(self.next <= first && floor < first, "timestamps only grow");
        self.next = last.next();
        let is_due = last.physical() + self.window_ms / 2 >= limit.physical()
            && self.hinted.is_none_or(|hinted| now >= hinted + HINT_PAUSE);
        if is_due {
            self.hinted = Some(now);
        }
        (Some(last), is_due.then_some(higher))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn timestamps_grow_and_their_time_passes_although_the_wall_clock_goes_back() {
        let mut limit = Timestamp::of_millis(9_000_000);
        let (mut oracle, mut newest) = (Oracle::new(limit, Duration::ZERO), limit);
        for step in 0..8_000 {
            let time = (Duration::from_millis(step), 1_000 + step);
            let (mut last, raised) = oracle.take(100_000, time, (Timestamp::ZERO, limit));
            limit = raised.unwrap_or(limit);
            last = last.or_else(|| oracle.take(100_000, time, (Timestamp::ZERO, limit)).0);
            let (first, last) = (Timestamp(last.unwrap().0 - 99_999), last.unwrap());
            assert!(newest <= first && first.physical() == last.physical() && last < limit);
            newest = last.next();
        }
        assert!((9_006_900..9_008_000).contains(&newest.physical()), "{}", newest.physical());
    }
}
