//! The [background duties](kontiki_health::duty) of a member's tenants. For each duty, the tenant with the earliest
//! deadline stands for all.

use std::sync::Arc;
use std::time::Duration;

use kontiki_health::duty::{Status, deadline_after_takeover};

use super::host::Host;
use super::slot::Slot;
use super::usage::position;
use crate::catalog::{DIRECTORY, Record, State};
use crate::duties::scrub_status;
use crate::standby::Summary;

/// How late backups may be.
#[derive(Clone, Copy, Debug)]
pub struct BackupLimits {
    /// The time between two backups.
    pub interval: Duration,
    /// How long a backup may take once it is due.
    pub duration: Duration,
    /// How long attempts may keep failing.
    pub failing: Duration,
}

impl Host {
    /// The scrub of the tenants' log and states.
    #[must_use]
    pub fn scrub_duty(&self) -> Option<Status> {
        Some(scrub_status(self.inbox.scrub_progress()?, self.site.now()))
    }

    /// The membership changes in the tenants that this member leads.
    #[must_use]
    pub fn re_replication_duty(&self) -> Status {
        self.moving.status(self.site.now())
    }

    /// The automatic compaction of the open tenants.
    #[must_use]
    pub fn compaction_duty(&self) -> Option<Status> {
        self.most_urgent(self.open_slots(), |slot, _| {
            let link = slot.shared().session.as_ref().map(|session| Arc::clone(&session.store.0.link))?;
            Some(link.duties.compaction.get()?.status(self.site.now()))
        })
    }

    /// The replication of the tenants that are standbys or have one. Their leaders keep them open.
    #[must_use]
    pub fn standby_duty(&self) -> Option<Status> {
        self.most_urgent(self.open_slots(), |slot, _| self.standby_of(slot)?.duty())
    }

    /// The same tenants, each with its name.
    #[must_use]
    pub fn standbys(&self) -> Vec<(String, Summary)> {
        let summary = |slot: Arc<Slot>| {
            let record = self.record(slot.id).filter(|record| record.state == State::Serving)?;
            Some((record.name.clone(), self.standby_of(&slot)?))
        };
        self.open_slots().into_iter().filter_map(summary).collect()
    }

    fn standby_of(&self, slot: &Slot) -> Option<Summary> {
        let link = slot.shared().session.as_ref().map(|session| Arc::clone(&session.store.0.link))?;
        let record = link.reader().standby()?;
        Some(Summary::of(&record, self.site.environment.clock.time_of_day_ms()))
    }

    /// The change logs that this member writes. Each may be behind by `allowance`.
    #[must_use]
    pub fn change_log_duty(&self, allowance: Duration) -> Option<Status> {
        self.most_urgent(self.open_slots(), |slot, _| {
            let shared = slot.shared();
            let (complete_until, _) = shared.change_log?;
            let since = shared.writes_change_log_since?;
            let is_failing = shared.change_log_failure.is_some();
            // A new leader does not know yet how much its predecessor has saved.
            let due = if complete_until > since { complete_until } else { Duration::ZERO };
            let deadline = deadline_after_takeover(due, since, allowance, is_failing);
            let status = Status::at(self.site.now(), Some(complete_until), Some(deadline));
            Some(Status {
                cause: shared.change_log_failure.clone().or(shared.replica.backup_trouble.clone()),
                ..status
            })
        })
    }

    /// The backups that this member takes. This visits dormant tenants too, without opening them.
    #[must_use]
    pub fn backup_duty(&self, limits: BackupLimits) -> Option<Status> {
        let now_ms = self.site.environment.clock.time_of_day_ms();
        let failing = |slot: &Slot| {
            let shared = slot.shared();
            let status = Status::at(self.site.now(), None, Some(shared.backup_fails_since? + limits.failing));
            Some(Status { cause: shared.replica.backup_trouble.clone(), ..status })
        };
        let waiting = |slot: &Slot, record: &Record| {
            let shared = slot.shared();
            let age = shared.backups.age(position(&shared.replica), record.created_ms, now_ms)?;
            let due = Duration::from_millis(now_ms.saturating_sub(age.lag_ms)).saturating_add(limits.interval);
            let responsible_since = Duration::from_millis(shared.backups.responsible_since_ms()?);
            let is_failing = shared.backup_fails_since.is_some();
            // A member that cannot find any backup does not know for how long one has been due.
            let due = if is_failing && age.taken_ms.is_none() { Duration::ZERO } else { due };
            let deadline = deadline_after_takeover(due, responsible_since, limits.duration, is_failing);
            let last = age.taken_ms.map(Duration::from_millis);
            let status = Status::at(Duration::from_millis(now_ms), last, Some(deadline));
            Some(Status { cause: shared.replica.backup_trouble.clone(), ..status })
        };
        let slots = self.slots().values().cloned().collect();
        let of_tenants = self.most_urgent(slots, |slot, record| {
            Status::most_urgent(failing(slot).into_iter().chain(waiting(slot, record)))
        });
        let of_settings = self.slot(DIRECTORY).and_then(|slot| failing(&slot));
        let of_settings = of_settings.map(|status| about("the settings of the tenants", status));
        Status::most_urgent(of_tenants.into_iter().chain(of_settings))
    }

    /// Records the outcome of an attempt to write a tenant's change log.
    pub fn note_change_log_failure(&self, id: u64, failure: Option<String>) {
        let Some(slot) = self.slot(id) else { return };
        let mut shared = slot.shared();
        if shared.backup_fails_since.is_none() {
            shared.replica.backup_trouble.clone_from(&failure);
        }
        shared.change_log_failure = failure;
    }

    fn open_slots(&self) -> Vec<Arc<Slot>> {
        self.active.lock().values().cloned().collect()
    }

    fn most_urgent(
        &self,
        slots: Vec<Arc<Slot>>,
        status_of: impl Fn(&Slot, &Record) -> Option<Status>,
    ) -> Option<Status> {
        let statuses = slots.iter().filter_map(|slot| {
            let record = self.record(slot.id).filter(|record| record.state == State::Serving)?;
            Some((status_of(slot, &record)?, record))
        });
        let (status, record) = statuses.min_by(|(one, _), (other, _)| one.due.by_deadline(other.due))?;
        Some(about(&format!("tenant {}", record.name), status))
    }
}

fn about(subject: &str, status: Status) -> Status {
    let cause = status.cause.as_deref().unwrap_or("the current attempt has neither finished nor failed");
    Status { cause: Some(format!("for {subject}, {cause}")), ..status }
}
