//! How fast other members get old data from this one's disk: snapshots, and entries that are no longer in memory.
//!
//! The rate falls while the log's writes are slow, but stays well above the rate at which the log grows. Otherwise a follower
//! would never catch up.

use std::sync::Arc;
use std::time::Duration;

use kontiki_sync::Mutex;

/// Two followers may be behind, and each must gain on the leader.
const GROWTH_FACTOR: u64 = 4;
const SECOND: Duration = Duration::from_secs(1);
/// For how long an unused allowance accumulates.
const BURST: Duration = Duration::from_millis(20);
/// The messages in flight last for a round trip of 250 ms.
const ROUND_TRIPS_PER_SECOND: u64 = 4;
/// The log prefetches only after long reads.
const MESSAGE_BYTES_MIN: u64 = 128 << 10;

/// The size of a message with entries from the disk, at this many bytes per second. Zero means no limit.
///
/// New writes wait while the leader reads and encrypts one, so it is only as large as a distant follower needs to reach the rate.
pub(crate) fn message_bytes(rate: u64, inflight_messages_max: usize) -> u64 {
    if rate == 0 {
        return u64::MAX;
    }
    let bytes_in_flight = rate / ROUND_TRIPS_PER_SECOND;
    (bytes_in_flight / inflight_messages_max.max(1) as u64).max(MESSAGE_BYTES_MIN)
}

/// The pace of an engine. A worker's copy shares the allowance.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pacing {
    /// What the log has written since `second_began`, and in the second before.
    written: [u64; 2],
    second_began: Duration,
    /// For the entries of all groups.
    pub entries: Arc<Mutex<Allowance>>,
}

impl Pacing {
    pub fn note_write(&mut self, now: Duration, bytes: u64) {
        if now.saturating_sub(self.second_began) >= SECOND {
            self.written = [0, self.written[0]];
            self.second_began = now;
        }
        self.written[0] += bytes;
    }

    /// Bytes per second. `usual` is the rate on an idle disk, and `share` the disk's share for background work. A usual rate of
    /// zero means no limit, and so does the result then.
    pub fn rate(&self, usual: u64, share: f64) -> u64 {
        if usual == 0 {
            return 0;
        }
        let growth = self.written[0].max(self.written[1]);
        ((usual as f64 * share).ceil() as u64).max(GROWTH_FACTOR * growth)
    }
}

/// Limits how many bytes are sent per second.
#[derive(Debug, Default)]
pub(crate) struct Allowance {
    /// Bytes that may be sent now. Can be negative by up to one part.
    bytes: i64,
    /// When bytes were added last.
    filled: Duration,
}

impl Allowance {
    /// Adds bytes for the time that has passed. They accumulate only briefly, so that the transfer is even, but for at least
    /// one `tick`, because a sender may not look more often.
    pub fn refill(&mut self, now: Duration, bytes_per_second: u64, tick: Duration) {
        let rate = i64::try_from(bytes_per_second).unwrap_or(i64::MAX);
        if rate == 0 {
            self.bytes = i64::MAX; // no limit
            return;
        }
        let bytes_in = |time: Duration| rate.saturating_mul(time.min(SECOND).as_micros() as i64) / 1_000_000;
        let gained = bytes_in(now.saturating_sub(self.filled));
        if gained > 0 {
            self.bytes = self.bytes.saturating_add(gained).min(bytes_in(BURST.max(tick)).max(1));
            self.filled = now;
        }
    }

    pub fn spend(&mut self, bytes: usize) {
        if self.bytes < i64::MAX {
            self.bytes -= i64::try_from(bytes).unwrap_or(i64::MAX);
        }
    }

    pub fn is_left(&self) -> bool {
        self.bytes > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_follows_the_share_but_outruns_the_log() {
        let mut pacing = Pacing::default();
        assert_eq!([1.0, 0.25].map(|share| pacing.rate(1_000, share)), [1_000, 250]);
        pacing.note_write(SECOND, 500);
        pacing.note_write(2 * SECOND, 1);
        assert_eq!((pacing.rate(1_000, 0.25), pacing.rate(0, 0.25)), (2_000, 0));
        pacing.note_write(3 * SECOND, 1);
        assert_eq!(pacing.rate(1_000, 0.25), 250);
    }

    #[test]
    fn messages_are_small_unless_a_distant_follower_would_miss_the_rate() {
        assert_eq!(message_bytes(1 << 20, 64), 128 << 10);
        assert_eq!(message_bytes(32 << 20, 64), 128 << 10);
        assert_eq!(message_bytes(128 << 20, 64), 512 << 10);
        assert_eq!(message_bytes(32 << 20, 8), 1 << 20);
        assert_eq!(message_bytes(0, 64), u64::MAX);
    }

    #[test]
    fn a_sender_that_looks_once_per_tick_reaches_the_rate() {
        for tick in [10, 100].map(Duration::from_millis) {
            let mut allowance = Allowance::default();
            let mut sent = 0;
            for ticks in 1..=SECOND.div_duration_f64(tick) as u32 {
                allowance.refill(ticks * tick, 1_000, tick);
                while allowance.is_left() {
                    allowance.spend(1);
                    sent += 1;
                }
            }
            assert_eq!(sent, 1_000, "{tick:?}");
        }
    }
}
