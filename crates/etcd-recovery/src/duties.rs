//! The deadlines of a member's backups and change logs, as [background duties](kontiki_health::duty).
//!
//! Nothing here waits for the destination or for the threads that write to it, since those may hang.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_health::duty::{Status, deadline_after_takeover};
use kontiki_store::BackupDuties;
use kontiki_store::tenants::{BackupLimits, Host};
use kontiki_sync::Mutex;

use crate::progress::FAILING_MAX;
use crate::shared::BackupState;

/// Added to every deadline, for elections and retries.
const GRACE: Duration = Duration::from_secs(30);
/// A backup may take one interval, but no longer than this.
const BACKUP_DURATION_MAX: Duration = Duration::from_secs(30 * 60);
/// The longest time between two visits to all tenants. It bounds how long their backups are reported as overdue in error.
const TENANT_SURVEY_INTERVAL: Duration = Duration::from_secs(5);

/// Must be asked regularly, because that is how it notices when the member becomes responsible.
#[derive(Debug)]
pub struct Reporter {
    /// Weak, because the store holds the reporter.
    state: Weak<BackupState>,
    responsible_since: Mutex<Option<Duration>>,
    /// The time and the result of the last visit to all tenants.
    tenant_backups: Mutex<Option<(Duration, Option<Status>)>>,
}

impl Reporter {
    pub fn new(state: &Arc<BackupState>) -> Reporter {
        Reporter { state: Arc::downgrade(state), responsible_since: Mutex::default(), tenant_backups: Mutex::default() }
    }

    /// For how long this member has been responsible for the default tenant.
    fn responsible_for(&self, state: &BackupState) -> Option<Duration> {
        let now = state.host.now();
        let mut since = self.responsible_since.lock();
        *since = state.duty().map(|_| since.unwrap_or(now));
        since.map(|since| now.saturating_sub(since))
    }

    fn own_backup(&self, state: &BackupState, limits: BackupLimits) -> Status {
        let now = Duration::from_millis(state.host.time_of_day_ms());
        let last = time_of(state.store.backups().last_success_ms.load(Relaxed));
        let Some(responsible_for) = self.responsible_for(state) else { return Status::at(now, last, None) };
        // The scheduler stands by until the recorder has chosen a directory.
        let task = if state.current().is_some() { &state.progress.scheduler } else { &state.progress.recorder };
        let attempts = task.status(state.host.now());

        let due = last.map_or(Duration::ZERO, |last| last.saturating_add(limits.interval));
        let since = now.saturating_sub(responsible_for);
        let deadline = deadline_after_takeover(due, since, limits.duration, attempts.cause.is_some());
        let scheduled = Status::at(now, last, Some(deadline));
        let due = std::cmp::min_by(scheduled.due, attempts.due, |one, other| one.by_deadline(*other));
        Status { due, cause: attempts.cause, ..scheduled }.because(unresponsive(state))
    }

    fn own_change_log(&self, state: &BackupState, allowance: Duration) -> Status {
        let now = Duration::from_millis(state.host.time_of_day_ms());
        let attempts = state.progress.recorder.status(state.host.now());
        let last = attempts.since_progress.map(|age| now.saturating_sub(age));
        let Some(responsible_for) = self.responsible_for(state) else { return Status::at(now, last, None) };
        // A recorder that keeps writing can still fall behind, which the oldest unsaved change shows.
        let oldest_unsaved = time_of(state.store.backups().pending_since_ms.load(Relaxed)).unwrap_or(now);
        let waits_since = last.unwrap_or_default().min(oldest_unsaved);
        let since = now.saturating_sub(responsible_for);
        let deadline = deadline_after_takeover(waits_since, since, allowance, attempts.cause.is_some());
        let status = Status::at(now, last, Some(deadline));
        Status { cause: attempts.cause, ..status }.because(unresponsive(state))
    }

    /// Thousands of dormant tenants must not keep the member busy, so the result is reused for a while.
    fn tenant_backups(&self, state: &BackupState, limits: BackupLimits) -> Option<Status> {
        let host = tenants(state)?;
        let now = state.host.now();
        let mut last = self.tenant_backups.lock();
        last.take_if(|(time, _)| now >= *time + TENANT_SURVEY_INTERVAL);
        last.get_or_insert_with(|| (now, host.backup_duty(limits))).1.clone()
    }
}

impl BackupDuties for Reporter {
    fn backup(&self) -> Option<Status> {
        let state = self.state.upgrade()?;
        let interval = state.schedule.interval;
        let limits =
            BackupLimits { interval, duration: interval.min(BACKUP_DURATION_MAX) + GRACE, failing: FAILING_MAX };
        let own = self.own_backup(&state, limits);
        let other_writer = Some(state.progress.other_writer.status(state.host.now())).filter(Status::is_overdue);
        let other_writer = other_writer.map(|status| Status { since_progress: own.since_progress, ..status });
        Status::most_urgent([own].into_iter().chain(other_writer).chain(self.tenant_backups(&state, limits)))
    }

    fn change_log(&self) -> Option<Status> {
        let state = self.state.upgrade()?;
        let allowance = state.schedule.changes_interval?.saturating_mul(2).saturating_add(GRACE);
        let of_tenants = tenants(&state).and_then(|host| host.change_log_duty(allowance));
        Status::most_urgent([self.own_change_log(&state, allowance)].into_iter().chain(of_tenants))
    }
}

fn tenants(state: &BackupState) -> Option<Arc<Host>> {
    state.store.tenants()?.running()
}

/// The figures for the metrics use zero for a time that is not known.
fn time_of(milliseconds: u64) -> Option<Duration> {
    (milliseconds > 0).then(|| Duration::from_millis(milliseconds))
}

fn unresponsive(state: &BackupState) -> String {
    let destination = state.schedule.destination.show("");
    format!(
        "the attempt to write to {destination} has neither finished nor failed, so the destination may be slow or hung"
    )
}
