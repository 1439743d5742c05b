//! The background duties of all stores, and the findings for those that are overdue.

use std::collections::BTreeMap;

use kontiki_health::duty::{Duties, Duty};
use kontiki_health::runbooks::{attach, sharded};
use serde::{Deserialize, Serialize};

use crate::StoreId;
use crate::findings::{Finding, list};
use crate::health::{Checkup, printable};

/// The status of a duty on one store. It travels as JSON, and may describe a duty that only a later release knows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DutyReport {
    pub name: String,
    pub since_progress_ms: Option<u64>,
    /// Negative once the deadline has passed. `None` while the duty is idle.
    pub due_in_ms: Option<i64>,
    /// What is overdue and why. `None` if the duty is on time.
    pub complaint: Option<String>,
    /// The cause alone.
    pub cause: Option<String>,
}

impl DutyReport {
    pub(super) fn all(duties: &Duties) -> Vec<DutyReport> {
        let reports = duties.iter().map(|(duty, status)| DutyReport {
            name: duty.name().to_owned(),
            since_progress_ms: status.since_progress.map(|age| age.as_millis() as u64),
            due_in_ms: status.due.seconds().map(|seconds| (seconds * 1e3).floor() as i64),
            complaint: status.complaint(duty),
            cause: status.cause.clone().filter(|_| status.is_overdue()),
        });
        reports.collect()
    }
}

/// A duty in the whole cluster.
#[derive(Clone, Debug)]
pub struct ClusterDuty {
    /// The store with the earliest deadline.
    pub store: StoreId,
    /// The report of that store.
    pub report: DutyReport,
    pub overdue_on: Vec<StoreId>,
}

/// The duties that any store reports. Each comes before those that it can hold up.
pub(super) fn gather(checkups: &BTreeMap<StoreId, Checkup>) -> Vec<ClusterDuty> {
    let time_left = |report: &DutyReport| report.due_in_ms.unwrap_or(i64::MAX);
    let mut duties = BTreeMap::new();
    for (store, checkup) in checkups {
        for report in &checkup.duties {
            let first = || ClusterDuty { store: *store, report: report.clone(), overdue_on: Vec::new() };
            let duty = duties.entry((Duty::named(&report.name), &report.name)).or_insert_with(first);
            if time_left(report) < time_left(&duty.report) {
                duty.store = *store;
                duty.report = report.clone();
            }
            if report.complaint.is_some() {
                duty.overdue_on.push(*store);
            }
        }
    }
    duties.into_values().collect()
}

impl ClusterDuty {
    /// `None` if the duty is on time on all stores.
    pub(super) fn finding(&self) -> Option<Finding> {
        let complaint = printable(self.report.complaint.as_ref()?);
        let mut what = format!("On store {}, {}.", self.store, complaint.trim_end_matches('.'));
        if self.overdue_on.len() > 1 {
            what += &format!(" The affected stores are {}.", list(&self.overdue_on));
        }
        let (action, page) =
            Duty::named(&self.report.name).map_or(("Check the store's log.", sharded::DUTY_OVERDUE), advice);
        Some(Finding::problem(what, attach(action, page)))
    }
}

/// What to do, and the page that explains it.
fn advice(duty: Duty) -> (&'static str, &'static str) {
    match duty {
        Duty::Certificates => (
            "Issue a new certificate and replace the files. The store loads them without a restart.",
            sharded::RENEW_CERTIFICATES,
        ),
        Duty::ReReplication => (
            "Make sure that enough stores are up, can reach each other and have free disk space. Add a store for each \
             one that is permanently lost.",
            sharded::DUTY_OVERDUE,
        ),
        Duty::ResolvedTimestamp => (
            "Change feeds and backups are waiting. Resolve any problems with stores first. If a lock is the cause, \
             inspect it with `kontiki ranges locks`.",
            sharded::STUCK_TRANSACTION,
        ),
        Duty::Backup | Duty::ChangeLog => (
            "Resolve any problems listed above, then check the backup flags and the backup destination. The stores \
             retry automatically.",
            sharded::BACKUP_FAILING,
        ),
        Duty::GarbageCollection => (
            "Old versions are accumulating. If a service safe point is the cause, let that service catch up, or have \
             it remove its safe point. Otherwise, check the store's log.",
            sharded::GARBAGE_COLLECTION,
        ),
        Duty::Standby => ("Check the store's log.", sharded::DUTY_OVERDUE),
        Duty::Compaction | Duty::Scrub => (
            "Check that the store's disk is responding and has free space, and that its data directory is in place.",
            sharded::DUTY_OVERDUE,
        ),
    }
}
