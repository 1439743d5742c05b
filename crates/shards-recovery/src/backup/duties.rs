//! Whether backups and the change log are on schedule, and what can be restored.
//!
//! The threads that do the work only record what they achieve. The deadlines follow from the schedule, so they also pass
//! when a thread hangs, has died, or has never succeeded.

use std::sync::Weak;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_backups::scheduler::Schedule;
use kontiki_backups::time::milliseconds;
use kontiki_health::duty::Status;
use kontiki_shards::Store;
use kontiki_shards::backup::{Inventory, Period, Report, Subject};
use kontiki_sync::{Mutex, MutexGuard};
use kontiki_txn::Timestamp;

use super::make::Plan;
use crate::repository::{Backup, ChangeLog, Repository};

/// A backup may be late by its interval, but not by more than this.
const BACKUP_GRACE_MAX: Duration = Duration::from_secs(600);
/// Without a change log, every backup is a period of its own. The report has only this many.
const PERIODS_MAX: usize = 10;

/// The progress of the backups, or of the change log, on the clock of the host.
#[derive(Clone, Copy, Default)]
pub struct Pace {
    /// When this process last completed the work.
    pub succeeded: Option<Duration>,
    /// When it last completed a part, such as one range.
    pub advanced: Duration,
}

/// What the deadline of a duty depends on, besides its [`Pace`].
struct Expectation {
    in_charge_since: Duration,
    /// The age of the last success of any store, as far as the files show it.
    recorded_age: Option<Duration>,
    interval: Duration,
    grace: Duration,
    is_failing: bool,
}

impl Pace {
    fn status(self, now: Duration, expected: &Expectation) -> Status {
        let in_charge = now.saturating_sub(expected.in_charge_since);
        let own_success = self.succeeded.filter(|time| *time >= expected.in_charge_since);
        // The timestamps of files can be ahead of the clock, so they count only until this store has succeeded itself.
        let age =
            own_success.map(|time| now.saturating_sub(time)).or(expected.recorded_age.map(|age| age.max(in_charge)));
        // The clock cannot express a time before its start, so all times below are shifted by the age.
        let shift = age.unwrap_or_default();
        let mut start = if age.is_some() { now.saturating_add(expected.interval) } else { expected.in_charge_since };
        // A store that has just taken over, or is working through a backlog, gets time. Attempts that fail get none.
        if !expected.is_failing {
            start = start.max(expected.in_charge_since.max(self.advanced) + shift);
        }
        Status::at(now + shift, age.map(|_| now), Some(start.saturating_add(expected.grace)))
    }
}

/// The destination at the time of its last listing.
pub struct Listing {
    pub backups: Vec<Backup>,
    periods: Vec<(Timestamp, Timestamp)>,
    /// True if changes that the recorder has saved are missing.
    has_gap: bool,
}

impl Listing {
    pub fn new(backups: Vec<Backup>, log: &ChangeLog, has_gap: bool) -> Listing {
        Listing { periods: log.restorable(&backups), backups, has_gap }
    }

    /// Adds the changes that were saved after the listing, if they continue it. Listing them all again would be expensive.
    pub fn extend(&mut self, since: Timestamp, saved: Timestamp) {
        if let Some((_, until)) = self.periods.last_mut().filter(|(_, until)| since <= *until && !self.has_gap) {
            *until = saved.max(*until);
        }
    }
}

#[derive(Default)]
pub struct State {
    in_charge_since: Option<Duration>,
    pub backup: Pace,
    /// The scheduled backup that is running.
    pub plan: Weak<Plan>,
    saved_ranges: u64,
    pub changes: Pace,
    /// True while the recorder waits for the change feed.
    pub awaits_feed: bool,
    pub listing: Option<Listing>,
}

/// What the threads of the backup service have achieved.
#[derive(Default)]
pub struct Monitor(Mutex<State>);

impl Monitor {
    /// Nothing may block while this is held.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Notes what the threads cannot tell while they are blocked.
    pub fn observe(&self, now: Duration, is_in_charge: bool) {
        let mut state = self.state();
        state.in_charge_since = is_in_charge.then_some(state.in_charge_since.unwrap_or(now));
        let saved_ranges = state.plan.upgrade().map_or(0, |plan| plan.saved_ranges.load(Relaxed));
        if saved_ranges > state.saved_ranges {
            state.backup.advanced = now;
        }
        state.saved_ranges = saved_ranges;
    }

    pub fn report(&self, store: &Store, repository: &Repository, schedule: &Schedule) -> Report {
        let known = store.backup_status().clone();
        let time_ms = store.time_of_day_ms();
        let age_of =
            |ms: u64| time_ms.filter(|_| ms > 0).map(|time_ms| Duration::from_millis(time_ms.saturating_sub(ms)));
        let destination = repository.destination.show(&repository.directory());
        let now = repository.host.now();
        let state = self.state();
        let Some(in_charge_since) = state.in_charge_since else {
            let backup = Status { since_progress: age_of(known.last_success_ms), ..Status::default() };
            return Report {
                backup,
                change_log: schedule.changes_interval.map(|_| Status::default()),
                inventory: None,
            };
        };

        let failure = known.problems.get(&Subject::Backups);
        let expected = Expectation {
            in_charge_since,
            recorded_age: age_of(known.last_success_ms),
            interval: schedule.interval,
            grace: schedule.interval.min(BACKUP_GRACE_MAX).max(store.duty_grace()),
            is_failing: failure.is_some(),
        };
        let cause = failure.cloned().unwrap_or_else(|| state.backup_activity(&destination));
        let backup = state.backup.status(now, &expected).because(cause);

        let change_log = schedule.changes_interval.map(|interval| {
            let failure = known.problems.get(&Subject::Changes);
            let expected = Expectation {
                in_charge_since,
                recorded_age: age_of(known.saved_until_ms),
                interval,
                grace: store.duty_grace(),
                is_failing: failure.is_some(),
            };
            let cause = failure.cloned().unwrap_or_else(|| state.recorder_activity(&destination));
            state.changes.status(now, &expected).because(cause)
        });

        let inventory = state.listing.as_ref().map(|Listing { backups, periods, .. }| {
            let recent = periods.iter().skip(periods.len().saturating_sub(PERIODS_MAX));
            Inventory {
                destination,
                interval_ms: milliseconds(schedule.interval),
                count: backups.len() as u64,
                latest_ms: backups.last().map(|latest| latest.at.physical()),
                restorable: recent
                    .map(|(from, to)| Period { from_ms: from.physical(), to_ms: to.physical() })
                    .collect(),
            }
        });
        Report { backup, change_log, inventory }
    }
}

impl State {
    fn backup_activity(&self, destination: &str) -> String {
        match self.plan.upgrade() {
            Some(plan) if plan.is_capturing.load(Relaxed) => {
                "it is waiting for every range to have a leader and a current resolved timestamp".to_owned()
            }
            Some(plan) if plan.all_ranges.load(Relaxed) > 0 => format!(
                "it has saved {} of {} ranges, and is waiting for writes to {destination}",
                plan.saved_ranges.load(Relaxed),
                plan.all_ranges.load(Relaxed)
            ),
            Some(_) | None => format!("it is waiting for a response from {destination}"),
        }
    }

    fn recorder_activity(&self, destination: &str) -> String {
        if self.awaits_feed {
            "it is waiting for a range that is unavailable, or whose resolved timestamp is not advancing".to_owned()
        } else {
            format!("it is waiting for a response from {destination}")
        }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_health::duty::Due;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    const HOURLY: Expectation = Expectation {
        in_charge_since: Duration::ZERO,
        recorded_age: None,
        interval: Duration::from_secs(3_600),
        grace: BACKUP_GRACE_MAX,
        is_failing: false,
    };

    #[test]
    fn the_first_backup_is_due_at_once_and_may_take_long_while_it_advances() {
        assert_eq!(Pace::default().status(11 * MINUTE, &HOURLY).due, Due::Overdue(MINUTE));
        let working = Pace { succeeded: None, advanced: 299 * MINUTE };
        assert_eq!(working.status(300 * MINUTE, &HOURLY).due, Due::In(9 * MINUTE));
        assert!(working.status(300 * MINUTE, &Expectation { is_failing: true, ..HOURLY }).is_overdue());
    }

    #[test]
    fn a_restart_excuses_an_old_backup_only_until_an_attempt_fails() {
        let restarted = Expectation { recorded_age: Some(600 * MINUTE), ..HOURLY };
        assert_eq!(Pace::default().status(MINUTE, &restarted).due, Due::In(9 * MINUTE));
        let failing = Expectation { is_failing: true, ..restarted };
        assert_eq!(Pace::default().status(MINUTE, &failing).due, Due::Overdue(530 * MINUTE));
    }

    #[test]
    fn a_backup_with_a_future_timestamp_hides_no_stall() {
        let ahead = Expectation { recorded_age: Some(Duration::ZERO), ..HOURLY };
        assert_eq!(Pace::default().status(71 * MINUTE, &ahead).due, Due::Overdue(MINUTE));
    }
}
