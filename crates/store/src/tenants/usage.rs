//! What monitoring reads about the tenants of a member. None of it opens a dormant tenant or touches a disk.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_code_size::CollectTree;

use super::backup_age::{BackupAge, BackupSurvey, Position};
use super::host::Host;
use super::slot::{Replica, Slot};
use crate::catalog::{Record, State};
use crate::status::HistogramSnapshot;

/// One tenant, as this member has it.
#[derive(Clone, Debug)]
pub struct Usage {
    /// Its record in the tenant directory.
    pub record: Arc<Record>,
    /// Its replica on this member.
    pub replica: Replica,
    /// Its quota. Zero means none.
    pub quota_bytes: u64,
    /// `None` if another member is responsible for its backups. Meaningless on a member without scheduled backups.
    pub backup: Option<BackupAge>,
    /// `None` while it is dormant, and if another member writes its change log.
    pub change_log: Option<ChangeLogAge>,
}

/// How far a tenant's change log is behind.
#[derive(Clone, Copy, Debug)]
pub struct ChangeLogAge {
    /// Every change that is older than this can be restored.
    pub age: Duration,
    /// Whether the member knows of later changes.
    pub has_unsaved: bool,
}

/// What is wrong with the disk that holds the tenants.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskCondition {
    /// Writes that need space are rejected.
    pub is_full: bool,
    /// A write to the log has been in progress for longer than an election timeout.
    pub is_stalled: bool,
}

pub(super) fn position(replica: &Replica) -> Position {
    Position { revision: replica.revision, last_command: replica.last_command }
}

impl Host {
    /// The figures of one tenant.
    #[must_use]
    pub fn usage(&self, record: Arc<Record>) -> Usage {
        let quota_bytes = self.quota(&record);
        let Some(slot) = self.slot(record.id) else {
            return Usage { record, replica: Replica::default(), quota_bytes, backup: None, change_log: None };
        };
        let now_ms = self.site.environment.clock.time_of_day_ms();
        let shared = slot.shared();
        let backup = shared.backups.age(position(&shared.replica), record.created_ms, now_ms);
        let backup = backup.filter(|_| record.state == State::Serving);
        let change_log = shared
            .change_log
            .map(|(until, has_unsaved)| ChangeLogAge { age: self.site.now().saturating_sub(until), has_unsaved });
        Usage { record, replica: shared.replica.clone(), quota_bytes, backup, change_log }
    }

    /// Sets [`Usage::change_log`]. The age keeps growing, so a writer that hangs does not look current.
    pub fn note_change_log(&self, id: u64, report: Option<ChangeLogAge>) {
        let progress = report.map(|report| (self.site.now().saturating_sub(report.age), report.has_unsaved));
        if let Some(slot) = self.slot(id) {
            let mut shared = slot.shared();
            shared.change_log = progress;
            shared.writes_change_log_since =
                progress.map(|_| shared.writes_change_log_since.unwrap_or(self.site.now()));
            if progress.is_none() {
                shared.change_log_failure = None;
            }
        }
    }

    /// Records what the backup scheduler has found, for the metrics and the tenant API.
    pub fn note_backup_survey(&self, id: u64, survey: BackupSurvey) {
        let Some(slot) = self.slot(id) else { return };
        let now_ms = self.site.environment.clock.time_of_day_ms();
        let mut shared = slot.shared();
        let position = position(&shared.replica);
        shared.backups.note(survey, position, now_ms);
    }

    /// Whether any tenant is being served.
    #[must_use]
    pub fn serves_tenants(&self) -> bool {
        self.catalog().records.values().any(|(record, _)| record.state == State::Serving)
    }

    /// The names of the served tenants for which this member knows no leader.
    #[must_use]
    pub fn leaderless_names(&self) -> BTreeSet<String> {
        let served = self.records().into_iter().filter(|record| record.state == State::Serving);
        served.filter(|record| self.replica(record.id).leader.is_none()).map(|record| record.name.clone()).collect_set()
    }

    /// The times to write and sync the log that all tenants share.
    #[must_use]
    pub fn log_sync(&self) -> HistogramSnapshot {
        self.site.timings.log_write.snapshot()
    }

    /// The state of the disk with the tenants' log, as the engine has last reported it to the open tenants.
    #[must_use]
    pub fn disk_condition(&self) -> DiskCondition {
        let active: Vec<Arc<Slot>> = self.active.lock().values().cloned().collect();
        let mut condition = DiskCondition::default();
        for slot in active {
            let link = slot.shared().session.as_ref().map(|session| Arc::clone(&session.store.0.link));
            let Some(link) = link else { continue };
            let is_full = link.counters.low_space.load(Relaxed);
            let is_stalled = link.counters.disk_stalled.load(Relaxed);
            if is_full || is_stalled {
                // A hibernating group would not learn that the disk has recovered.
                slot.poke();
            }
            condition.is_full |= is_full;
            condition.is_stalled |= is_stalled;
        }
        condition
    }

    /// How often a tenant's corrupt data was repaired since the start of this member.
    #[must_use]
    pub fn repairs(&self) -> u64 {
        self.site.repairs.load(Relaxed)
    }
}
