//! Decides when to make a backup.
//!
//! The files at the destination decide, not the memory of a process. So restarts and leader changes cause neither additional nor
//! missing backups. A backup is due when the newest one is older than the interval, or when the change log no longer continues it.

mod periods;

use std::sync::Arc;
use std::time::Duration;

pub use self::periods::{periods_of, retention_in_force};
use crate::destination::{Destination, DestinationError};
use crate::host::Host;
use crate::retention::Retention;
use crate::time::milliseconds;

/// How often [`Scheduler::run`] checks whether the role of its process has changed.
const TICK: Duration = Duration::from_millis(100);
/// Every process lists the backups at least this often, for its metrics.
const LIST_INTERVAL: Duration = Duration::from_secs(60);
/// The change log is checked for gaps after this many of its intervals.
const INTERVALS_BETWEEN_GAP_CHECKS: u32 = 6;
const FIRST_RETRY: Duration = Duration::from_secs(1);
const LONGEST_RETRY: Duration = Duration::from_secs(300);

/// Where and when a store makes backups.
#[derive(Clone, Debug)]
pub struct Schedule {
    pub destination: Arc<dyn Destination>,
    /// The time between two backups.
    pub interval: Duration,
    /// `None` keeps all backups.
    pub retention: Option<Retention>,
    /// How often changes are saved. `None` keeps no change log.
    pub changes_interval: Option<Duration>,
    /// The shortest time between two checks of the change log for gaps. Each check lists all of its files.
    pub gap_check_pause: Duration,
}

/// The parts of the work that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    Backup,
    /// The check that the change log has no gap.
    GapCheck,
    Expiry,
}

/// What a process has found at the destination.
#[derive(Debug)]
pub enum Survey<B> {
    /// Another process makes the backups at present.
    Standby,
    /// There is no backup of the store's present timeline.
    NoBackup,
    /// The newest backup of that timeline.
    Newest { backup: B, age: Duration },
}

/// The store that is backed up. All methods may block.
pub trait Subject {
    type Backup;
    type Error: From<DestinationError>;
    /// Whatever decides if this process makes backups, and for which timeline.
    type Role: PartialEq;

    /// The scheduler looks at the destination as soon as this changes.
    fn role(&self) -> Self::Role;
    /// Lists the backups.
    fn survey(&self) -> Result<Survey<Self::Backup>, Self::Error>;
    /// Returns the problem if changes that were saved after this backup are missing from the destination.
    fn find_gap(&self, newest: &Self::Backup) -> Result<Option<Self::Error>, Self::Error>;
    /// Makes and verifies a backup. `None` if the role has changed meanwhile.
    fn back_up(&self) -> Result<Option<Self::Backup>, Self::Error>;
    /// Where the [retention periods](periods_of) for a backup are, in the destination of the schedule.
    fn periods(&self, backup: &Self::Backup) -> String;
    /// When the oldest scheduled backup in a backup's directory was made, in milliseconds since 1970.
    fn oldest_ms(&self, backup: &Self::Backup) -> Result<Option<u64>, Self::Error>;
    /// Removes the backups that have expired now that `newest` exists.
    fn expire(&self, retention: Retention, newest: &Self::Backup) -> Result<(), Self::Error>;
    /// Reports a failure, or that the task has succeeded.
    fn report(&self, task: Task, failure: Option<&Self::Error>);
}

/// Pauses after failures, which double up to a limit.
#[derive(Debug, Default)]
pub struct Backoff {
    pause: Duration,
    until: Duration,
}

impl Backoff {
    /// True during a pause.
    pub fn is_waiting(&self, now: Duration) -> bool {
        now < self.until
    }

    /// Begins a pause.
    pub fn fail(&mut self, now: Duration, longest: Duration) {
        self.pause = (self.pause * 2).max(FIRST_RETRY).min(longest);
        self.until = now + self.pause;
    }
}

/// The schedule of one store in one process.
#[derive(Debug)]
pub struct Scheduler<Role> {
    host: Host,
    schedule: Schedule,
    /// The longest time between two listings.
    list_interval: Duration,
    role: Option<Role>,
    next_survey: Duration,
    /// When the change log was last found to be complete.
    gap_checked: Duration,
    /// The time of day at which this scheduler was made.
    began_ms: u64,
    has_recorded_period: bool,
    backoff: Backoff,
}

impl<Role: PartialEq> Scheduler<Role> {
    pub fn new(host: &Host, schedule: &Schedule) -> Scheduler<Role> {
        Scheduler {
            host: host.clone(),
            schedule: schedule.clone(),
            list_interval: LIST_INTERVAL.min(schedule.interval),
            role: None,
            next_survey: Duration::ZERO,
            gap_checked: host.now(),
            began_ms: host.time_of_day_ms(),
            has_recorded_period: false,
            backoff: Backoff::default(),
        }
    }

    /// Lists the destination only when a backup is due. That suits a process with thousands of schedulers.
    pub fn listing_rarely(self) -> Scheduler<Role> {
        Scheduler { list_interval: self.schedule.interval, ..self }
    }

    /// Makes the next poll look at the destination.
    pub fn survey_soon(&mut self) {
        self.next_survey = Duration::ZERO;
    }

    /// Works until the host stops.
    pub fn run(mut self, subject: &impl Subject<Role = Role>) {
        while self.host.sleep(TICK).is_ok() {
            self.poll(subject);
        }
    }

    /// Does what is due now.
    pub fn poll(&mut self, subject: &impl Subject<Role = Role>) {
        let role = Some(subject.role());
        let is_due = self.host.now() >= self.next_survey || role != self.role;
        if !is_due || self.backoff.is_waiting(self.host.now()) {
            return;
        }
        self.role = role;
        match self.step(subject) {
            Ok(pause) => {
                subject.report(Task::Backup, None);
                self.backoff = Backoff::default();
                self.next_survey = self.host.now() + pause.min(self.list_interval);
            }
            Err(error) => {
                subject.report(Task::Backup, Some(&error));
                self.backoff.fail(self.host.now(), LONGEST_RETRY.min(self.schedule.interval));
                self.next_survey = Duration::ZERO;
            }
        }
    }

    /// Makes a backup if one is due. Returns the time until the next survey.
    fn step<S: Subject>(&mut self, subject: &S) -> Result<Duration, S::Error> {
        let survey = subject.survey()?;
        // A changed period must not wait for the next backup to be recorded. That backup reports a failure.
        if let Survey::Newest { backup, .. } = &survey
            && !self.has_recorded_period
        {
            drop(self.retention(subject, backup));
        }
        match survey {
            Survey::Standby => {
                subject.report(Task::Expiry, None);
                return Ok(self.list_interval);
            }
            Survey::Newest { backup, age } if age < self.schedule.interval => match self.find_gap(subject, &backup)? {
                Some(gap) => subject.report(Task::GapCheck, Some(&gap)),
                None => return Ok((self.schedule.interval - age).min(self.gap_check_interval())),
            },
            Survey::Newest { .. } | Survey::NoBackup => {}
        }
        let Some(backup) = subject.back_up()? else { return Ok(FIRST_RETRY) };
        let rule = self.retention(subject, &backup);
        let expired = rule.and_then(|rule| rule.map_or(Ok(()), |rule| subject.expire(rule, &backup)));
        subject.report(Task::Expiry, expired.err().as_ref());
        Ok(Duration::ZERO)
    }

    fn retention<S: Subject>(&mut self, subject: &S, newest: &S::Backup) -> Result<Option<Retention>, S::Error> {
        let now = self.host.time_of_day_ms();
        let has_inherited = || subject.oldest_ms(newest).map(|oldest| oldest.is_some_and(|ms| ms < self.began_ms));
        let rule = retention_in_force(&subject.periods(newest), &self.schedule, now, has_inherited)?;
        self.has_recorded_period = true;
        Ok(rule)
    }

    fn gap_check_interval(&self) -> Duration {
        let Some(interval) = self.schedule.changes_interval else { return Duration::MAX };
        interval.saturating_mul(INTERVALS_BETWEEN_GAP_CHECKS)
    }

    fn find_gap<S: Subject>(&mut self, subject: &S, newest: &S::Backup) -> Result<Option<S::Error>, S::Error> {
        let is_too_soon = self.host.now() < self.gap_checked + self.schedule.gap_check_pause;
        if self.schedule.changes_interval.is_none() || is_too_soon {
            return Ok(None);
        }
        let gap = subject.find_gap(newest)?;
        // After a gap the check stays due, so that a failed backup is repeated.
        if gap.is_none() {
            self.gap_checked = self.host.now();
        }
        Ok(gap)
    }
}

impl Schedule {
    /// The retention that keeps backups for `age`.
    pub fn retention_for(age: Duration, interval: Duration) -> Retention {
        // One more backup than fit into the time, so that its first moment can be restored, too.
        let count = age.as_millis().div_ceil(interval.as_millis().max(1)) + 1;
        Retention { age_ms: milliseconds(age), count: usize::try_from(count).unwrap_or(usize::MAX) }
    }
}
