//! The clock of the leases. It runs only on the leader. Renewals are not replicated, but the end of a lease is.
//!
//! A new leader gives each lease the remaining time that is [recorded](Due::recorded) in the state, or its full time if
//! nothing is recorded. It counts from its election and adds one election timeout. So after a change of leader a lease
//! may last longer, but it never ends too early. `countdown.rs` keeps repeated changes from extending it forever.
//!
//! One map contains the current times. A second collection says when to look at each lease again. That may be too early
//! but never too late, so a renewal changes only the map, and the next look corrects the second collection.

mod countdown;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_kv::LeaseRow;
use kontiki_raft::planted::planted;

use self::countdown::Countdown;
use super::answer::LeaseAnswer;
use super::pace::{
    LOOKS_PER_TURN, RECORDS_PER_TURN, REVOKE_AGAIN, REVOKES_IN_FLIGHT, REVOKES_PER_TURN, ROWS_PER_TURN, WITHDRAW_AGAIN,
};
use crate::bug;

/// How far the time of the last tick may be behind the clock: a few ticks. This is added to each new lease, so that it
/// never ends too early.
const MARGIN_MS: u64 = 100;
/// Leases are checked in steps of this length, so they may end this much later.
const STEP_MS: u64 = 64;
/// No remaining time is recorded for the lease.
const UNRECORDED: u32 = u32::MAX;
/// Nothing is recorded for longer leases. This is more than a century.
const RECORDED_MAX: u64 = (UNRECORDED - 1) as u64;
/// Smaller errors are never worth an entry, because whole seconds are recorded, rounded up.
const ERROR_MIN_MS: u64 = 2_000;
/// The largest error after a change of leader. For short leases it is half of their time.
const ERROR_MAX: Duration = Duration::from_secs(300);

/// A lease on the clock. It is small, because there may be millions.
#[derive(Clone, Copy, Debug)]
struct Running {
    /// When it ends, in milliseconds.
    expiry: u64,
    /// The granted seconds.
    ttl: u64,
    /// When to look at it next, in steps.
    look: u32,
    /// The remaining seconds that are recorded in the state.
    recorded: u32,
    /// True if the lease was granted under an earlier leader, and this one has received no renewal for it.
    inherited: bool,
}

/// A record that is being withdrawn. Renewals wait for this.
#[derive(Clone, Copy, Debug)]
struct Withdrawal {
    /// The token of the proposal. None if it was not proposed yet.
    token: Option<u64>,
    since: Duration,
}

/// The current leadership of this member.
#[derive(Debug)]
struct Leadership {
    began: Duration,
    /// The time that a new leader adds to each lease.
    grace: Duration,
    /// True if all entries of earlier terms are applied, so the table of leases is complete.
    started: bool,
    /// The first ID in the table that is not loaded yet.
    rest: Option<i64>,
}

/// The clock of the leases.
#[derive(Debug)]
pub struct LeaseClock {
    /// The smallest error after a change of leader that is worth an entry.
    error_least: Duration,
    leadership: Option<Leadership>,
    leases: BTreeMap<i64, Running>,
    /// When to look at which lease.
    looks: BTreeSet<(u32, i64)>,
    /// Leases that have ended, with the time at which their revocation is proposed again.
    ending: BTreeMap<i64, Duration>,
    withdrawing: BTreeMap<i64, Withdrawal>,
    /// Leases whose remaining time was to be recorded in the last turn.
    recording: Vec<i64>,
    countdown: Countdown,
}

/// What must be proposed now.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Due {
    /// Leases that have ended and must be revoked. If that is not done in time, they are returned again.
    pub over: Vec<i64>,
    /// How many of them are returned for the first time.
    pub first: usize,
    /// Leases whose remaining seconds must be recorded.
    pub recorded: Vec<(i64, Option<i64>)>,
}

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX / 4)
}

/// Rounded up, for times at which something ends.
fn ms_up(time: Duration) -> u64 {
    ms(time + Duration::from_nanos(999_999))
}

fn seconds(ttl: i64) -> u64 {
    u64::try_from(ttl).unwrap_or(0).min(u64::MAX / 8_000)
}

/// Seconds in the form in which the clock stores them.
fn recorded_seconds(seconds: u64) -> u32 {
    u32::try_from(seconds.min(RECORDED_MAX)).unwrap_or(UNRECORDED - 1)
}

/// The first step that does not begin before this time.
fn step(ms: u64) -> u32 {
    u32::try_from(ms.div_ceil(STEP_MS)).unwrap_or(u32::MAX)
}

impl LeaseClock {
    /// Creates a clock that does not run. `error_least` is the smallest error after a change of leader that is worth an
    /// entry.
    #[must_use]
    pub fn new(error_least: Duration) -> LeaseClock {
        LeaseClock {
            error_least,
            leadership: None,
            leases: BTreeMap::new(),
            looks: BTreeSet::new(),
            ending: BTreeMap::new(),
            withdrawing: BTreeMap::new(),
            recording: Vec::new(),
            countdown: Countdown::Pending,
        }
    }

    /// This member is now the leader. The clock runs after [`LeaseClock::start`].
    pub fn lead(&mut self, now: Duration, election_timeout: Duration) {
        self.follow();
        self.leadership =
            Some(Leadership { began: now, grace: election_timeout, started: false, rest: Some(i64::MIN) });
    }

    /// This member is not the leader, so the clock forgets everything.
    pub fn follow(&mut self) {
        *self = LeaseClock::new(self.error_least);
    }

    /// Starts the clock, because an entry of the current term is applied, and with it all records of earlier leaders.
    pub fn start(&mut self) {
        if let Some(leadership) = &mut self.leadership {
            leadership.started = true;
        }
    }

    /// True if the clock runs.
    #[must_use]
    pub fn runs(&self) -> bool {
        self.leadership.as_ref().is_some_and(|leadership| leadership.started)
    }

    /// The first ID to [load](LeaseClock::load) in this turn, and the number of leases.
    #[must_use]
    pub fn wants(&self) -> Option<(i64, usize)> {
        let leadership = self.leadership.as_ref().filter(|leadership| leadership.started)?;
        leadership.rest.map(|from| (from, ROWS_PER_TURN))
    }

    /// Loads leases from the table. If they are fewer than requested, the table has ended.
    pub fn load(&mut self, rows: &[(i64, LeaseRow)]) {
        for (id, row) in rows {
            self.add(*id, *row);
        }
        let next = rows.last().filter(|_| rows.len() >= ROWS_PER_TURN).and_then(|(last, _)| last.checked_add(1));
        if let Some(leadership) = &mut self.leadership {
            leadership.rest = next;
        }
    }

    /// True if the lease may be in the table but is not loaded yet.
    #[must_use]
    pub fn may_lack(&self, id: i64) -> bool {
        let unread = self.leadership.as_ref().and_then(|leadership| leadership.rest).is_some_and(|from| id >= from);
        unread && !self.leases.contains_key(&id)
    }

    /// Loads a lease from the table, unless it is already here.
    pub fn add(&mut self, id: i64, row: LeaseRow) {
        let Some(leadership) = &self.leadership else { return };
        if self.leases.contains_key(&id) {
            return;
        }
        let ttl = seconds(row.ttl);
        let recorded = row.left.map(|left| seconds(left).min(ttl));
        let expiry = ms_up(leadership.began + leadership.grace) + recorded.unwrap_or(ttl) * 1_000;
        let recorded = recorded.map_or(UNRECORDED, recorded_seconds);
        self.file(id, Running { expiry, ttl, look: 0, recorded, inherited: true });
    }

    /// Stores a lease, together with the next time to look at it.
    fn file(&mut self, id: i64, mut lease: Running) {
        lease.look = step(self.record_due_at(&lease).unwrap_or(lease.expiry).min(lease.expiry));
        if let Some(before) = self.leases.insert(id, lease) {
            self.looks.remove(&(before.look, id));
        }
        self.looks.insert((lease.look, id));
    }

    /// When to record the remaining time of a lease, because a new leader would otherwise give it too much. None if
    /// that is never necessary.
    fn record_due_at(&self, lease: &Running) -> Option<u64> {
        if lease.ttl > RECORDED_MAX || planted(bug::REMAINING_TIMES_NOT_REPORTED) {
            return None;
        }
        let worth =
            ms(Duration::from_secs(lease.ttl) / 2).min(ms(ERROR_MAX)).max(ms(self.error_least)).max(ERROR_MIN_MS);
        let known = if lease.recorded == UNRECORDED { lease.ttl } else { u64::from(lease.recorded) };
        let at = (lease.expiry + worth).saturating_sub(known * 1_000);
        (at + 1_000 < lease.expiry).then_some(at)
    }

    /// Adds a new lease.
    pub fn granted(&mut self, now: Duration, id: i64, ttl: i64) {
        if self.runs() {
            let ttl = seconds(ttl);
            let expiry = ms_up(now) + ttl * 1_000 + MARGIN_MS;
            self.file(id, Running { expiry, ttl, look: 0, recorded: UNRECORDED, inherited: false });
        }
    }

    /// Removes a lease.
    pub fn revoked(&mut self, id: i64) {
        if let Some(before) = self.leases.remove(&id) {
            self.looks.remove(&(before.look, id));
            self.ending.remove(&id);
            self.withdrawing.remove(&id);
        }
    }

    /// Renews a lease.
    ///
    /// If its remaining time is recorded in the state, that must be withdrawn first. Until then the response is
    /// [`LeaseAnswer::AGAIN`].
    pub fn renew(&mut self, now: Duration, id: i64) -> LeaseAnswer {
        let Some(lease) = self.leases.get_mut(&id) else { return LeaseAnswer::NONE };
        let granted = i64::try_from(lease.ttl).unwrap_or(i64::MAX);
        let over = self.ending.contains_key(&id) || lease.expiry <= ms(now);
        if over && !planted(bug::ENDING_LEASE_RENEWED) {
            return LeaseAnswer { ttl: 0, granted_ttl: granted };
        }
        // A new leader has given the lease more time, because the former one may have renewed it since the election. A
        // renewal must not take that time away.
        lease.expiry = lease.expiry.max(ms_up(now) + lease.ttl * 1_000);
        lease.inherited = false;
        if lease.recorded != UNRECORDED && !planted(bug::RENEWAL_LEAVES_RECORD) {
            let withdrawing = self.withdrawing.entry(id).or_insert(Withdrawal { token: None, since: now });
            if withdrawing.token.is_some() && now.saturating_sub(withdrawing.since) >= WITHDRAW_AGAIN {
                withdrawing.token = None;
            }
            return LeaseAnswer { ttl: LeaseAnswer::AGAIN, granted_ttl: granted };
        }
        LeaseAnswer { ttl: granted, granted_ttl: granted }
    }

    /// The remaining time of a lease.
    #[must_use]
    pub fn time_to_live(&self, now: Duration, id: i64) -> LeaseAnswer {
        match self.leases.get(&id) {
            Some(lease) if !self.ending.contains_key(&id) && lease.expiry > ms(now) => {
                // Whole seconds, rounded down as in etcd, and never more than was granted.
                let left = ((lease.expiry - ms(now)) / 1_000).min(lease.ttl);
                let of = |seconds: u64| i64::try_from(seconds).unwrap_or(i64::MAX);
                LeaseAnswer { ttl: of(left), granted_ttl: of(lease.ttl) }
            }
            _ => LeaseAnswer { ttl: -1, granted_ttl: 0 },
        }
    }

    /// When this clock has something to do next. A time in the past means at once.
    #[must_use]
    pub fn next_due(&self) -> Option<Duration> {
        if self.wants().is_some() || self.withdrawing.values().any(|withdrawal| withdrawal.token.is_none()) {
            return Some(Duration::ZERO);
        }
        let look = self.looks.first().map(|(look, _)| Duration::from_millis(u64::from(*look) * STEP_MS));
        self.ending.values().copied().chain(look).chain(self.countdown.next_due()).min()
    }

    /// What is due now, in the order of time. One turn returns only a limited number.
    pub fn due(&mut self, now: Duration) -> Due {
        let mut due = Due::default();
        self.recording.clear();
        for (id, again) in &mut self.ending {
            if *again <= now && due.over.len() < REVOKES_PER_TURN {
                *again = now + REVOKE_AGAIN;
                due.over.push(*id);
            }
        }
        let today = u32::try_from(ms(now) / STEP_MS).unwrap_or(u32::MAX);
        for _ in 0..LOOKS_PER_TURN {
            let Some(&(look, id)) = self.looks.first().filter(|(look, _)| *look <= today) else { break };
            let lease = *self.leases.get(&id).expect("whatever is to be looked at is on the clock");
            if lease.expiry <= ms(now) {
                if self.ending.len() >= REVOKES_IN_FLIGHT || due.over.len() >= REVOKES_PER_TURN {
                    break;
                }
                self.looks.remove(&(look, id));
                self.ending.insert(id, now + REVOKE_AGAIN);
                due.over.push(id);
                due.first += 1;
            } else if self.record_due_at(&lease).is_some_and(|at| at <= ms(now)) {
                if due.recorded.len() >= RECORDS_PER_TURN {
                    break;
                }
                let left = (lease.expiry - ms(now)).div_ceil(1_000);
                self.record(id, lease, left, &mut due);
            } else {
                self.file(id, lease);
            }
        }
        self.count_down(now, &mut due);
        due
    }

    /// Adds a record of the seconds that a lease has left to `due`.
    fn record(&mut self, id: i64, lease: Running, left: u64, due: &mut Due) {
        due.recorded.push((id, Some(i64::try_from(left).unwrap_or(i64::MAX))));
        // From now on, no renewal succeeds before this record is withdrawn. An earlier withdrawal that is not
        // applied yet is before this record in the log, so it does not count.
        if let Some(withdrawing) = self.withdrawing.get_mut(&id) {
            withdrawing.token = None;
        }
        self.file(id, Running { recorded: recorded_seconds(left), ..lease });
        self.recording.push(id);
    }

    /// The last result of [`LeaseClock::due`] was not proposed, because there was no room. It is returned again in the
    /// next turn.
    pub fn dropped(&mut self, now: Duration) {
        let named = now + REVOKE_AGAIN;
        self.ending.values_mut().filter(|again| **again == named).for_each(|again| *again = now);
        for id in std::mem::take(&mut self.recording) {
            if let Some(lease) = self.leases.get(&id) {
                // The state may contain an earlier record, which a renewal must withdraw.
                self.file(id, Running { recorded: recorded_seconds(lease.ttl), ..*lease });
            }
        }
    }

    /// Records that must be withdrawn with the proposal that has this token.
    pub fn withdrawals(&mut self, now: Duration, token: u64) -> Vec<(i64, Option<i64>)> {
        let waiting =
            self.withdrawing.iter_mut().filter(|(_, withdrawing)| withdrawing.token.is_none()).take(RECORDS_PER_TURN);
        let mut clear = Vec::new();
        for (id, withdrawing) in waiting {
            *withdrawing = Withdrawal { token: Some(token), since: now };
            clear.push((*id, None));
        }
        clear
    }

    /// A proposal of this member is applied. Its withdrawals are done, if nothing new was recorded since.
    pub fn records_applied(&mut self, token: u64, leases: &[(i64, Option<i64>)]) {
        for (id, _) in leases.iter().filter(|(_, left)| left.is_none()) {
            if self.withdrawing.get(id).is_some_and(|withdrawing| withdrawing.token == Some(token)) {
                self.withdrawing.remove(id);
                // From now on the remaining time may be recorded again, unless the lease has ended.
                if let Some(lease) = self.leases.get(id).filter(|_| !self.ending.contains_key(id)) {
                    self.file(*id, Running { recorded: UNRECORDED, ..*lease });
                }
            }
        }
    }
}
