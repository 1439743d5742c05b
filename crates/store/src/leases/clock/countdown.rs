//! Counts down, in the log, the leases that a new leader has inherited and that nobody has renewed since.
//!
//! A leader normally records a remaining time only after half of the TTL, so that a lease that is kept alive costs no
//! entries. If every leader is replaced sooner than that, nothing is recorded and an abandoned lease lives forever. A
//! new leader therefore subtracts the whole seconds for which it has been serving from each inherited lease, in rounds
//! that become rarer as its leadership proves stable. Time without a leader is never subtracted, because no client
//! could have renewed its lease then.

use std::time::Duration;

use kontiki_raft::planted::planted;

use super::{Due, ERROR_MAX, LeaseClock, RECORDED_MAX, ms_up};
use crate::bug;
use crate::leases::pace::{COUNTDOWN_PAUSE, LOOKS_PER_TURN, RECORDS_PER_TURN};

/// The time between two rounds is the age of the leadership divided by this, but at least a second.
const AGE_PER_INTERVAL: u64 = 4;

/// The progress of the rounds over the inherited leases.
#[derive(Clone, Copy, Debug)]
pub(super) enum Countdown {
    /// The clock has not had a turn yet.
    Pending,
    Running(Round),
    /// No inherited lease is left, or the leadership has lasted long enough for the ordinary records.
    Finished,
}

/// One pass over the leases, in the order of their IDs. It may take many turns.
#[derive(Clone, Copy, Debug)]
pub(super) struct Round {
    /// Since when this leader has been accepting renewals.
    serving_since: Duration,
    continues_at: Duration,
    next_id: i64,
    found_inherited: bool,
}

impl Round {
    /// The next round of a leader that has been serving for this many seconds.
    fn after(serving_since: Duration, served: u64) -> Round {
        let interval = (served / AGE_PER_INTERVAL).max(1);
        let continues_at = serving_since + Duration::from_secs(served + interval);
        Round { serving_since, continues_at, next_id: i64::MIN, found_inherited: false }
    }
}

impl Countdown {
    /// When the countdown needs its next turn.
    pub(super) fn next_due(self) -> Option<Duration> {
        match self {
            Countdown::Running(round) => Some(round.continues_at),
            Countdown::Pending | Countdown::Finished => None,
        }
    }
}

impl LeaseClock {
    /// Adds the records of the countdown to `due`, as far as the turn has room for them.
    pub(super) fn count_down(&mut self, now: Duration, due: &mut Due) {
        let Some(leadership) = self.leadership.as_ref().filter(|leadership| leadership.started) else { return };
        let grace_end = ms_up(leadership.began + leadership.grace);
        let has_no_leases = self.leases.is_empty() && self.wants().is_none();
        self.countdown = match self.countdown {
            _ if has_no_leases || planted(bug::REMAINING_TIMES_NOT_REPORTED) => Countdown::Finished,
            Countdown::Pending => Countdown::Running(Round::after(now, 0)),
            Countdown::Running(round) if now > round.serving_since + ERROR_MAX => Countdown::Finished,
            Countdown::Running(round) if now >= round.continues_at => self.continue_round(round, now, grace_end, due),
            unchanged @ (Countdown::Running(_) | Countdown::Finished) => unchanged,
        };
    }

    fn continue_round(&mut self, mut round: Round, now: Duration, grace_end: u64, due: &mut Due) -> Countdown {
        let served = now.saturating_sub(round.serving_since).as_secs();
        let room = RECORDS_PER_TURN - due.recorded.len();
        let mut records = Vec::new();
        let mut stopped_at = None;
        for (looked_at, (id, lease)) in self.leases.range(round.next_id..).enumerate() {
            if looked_at == LOOKS_PER_TURN || records.len() == room {
                stopped_at = Some(*id);
                break;
            }
            if !lease.inherited || lease.ttl > RECORDED_MAX || self.ending.contains_key(id) {
                continue;
            }
            round.found_inherited = true;
            // The grace period is left out. The next leader adds its own, and they must not accumulate.
            let inherited_seconds = (lease.expiry - grace_end) / 1_000;
            let left = inherited_seconds.saturating_sub(served);
            if left < u64::from(lease.recorded) {
                records.push((*id, *lease, left));
            }
        }
        for (id, lease, left) in records {
            self.record(id, lease, left, due);
        }
        match stopped_at {
            Some(next_id) => Countdown::Running(Round { next_id, continues_at: now + COUNTDOWN_PAUSE, ..round }),
            None if round.found_inherited || self.wants().is_some() => {
                Countdown::Running(Round::after(round.serving_since, served))
            }
            None => Countdown::Finished,
        }
    }
}
