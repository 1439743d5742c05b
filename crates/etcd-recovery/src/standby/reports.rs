//! What a follower has observed, and the reports that make it part of the record.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kontiki_kv::standby::{Action, Comparison, Phase, Record, Report, Status, TEXT_BYTES_MAX};

use super::error::StandbyError;
use super::pair::Pair;
use super::remote::Remote;

/// The time between two reports.
pub(super) const REPORT_EVERY: Duration = Duration::from_secs(1);
/// A follower that has not reported for this long is taken to have stopped.
pub(super) const SILENCE_MS: u64 = 5_000;
/// The most samples of the source's revision that wait for the standby to reach them.
const SAMPLES_MAX: usize = 1_024;

/// True if a follower has reported within the last few seconds, and has not said that it stops.
#[must_use]
pub fn is_followed(status: &Status) -> bool {
    let is_recent = |report: &Report| report.follower != 0 && status.now_ms.abs_diff(report.at_ms) < SILENCE_MS;
    status.record.as_ref().is_some_and(|record| is_recent(&record.report))
}

/// Stores that the two sides differ, if that is what the error says.
pub(super) async fn record_difference<R: Remote>(pair: &Pair<R>, error: &StandbyError) -> Result<(), StandbyError> {
    let Some((revision, difference)) = error.difference() else { return Ok(()) };
    let status = pair.status().await?;
    let Some(record) = status.record.filter(|record| record.role == pair.role) else { return Ok(()) };
    let difference = Some(difference.chars().take(TEXT_BYTES_MAX / 4).collect());
    let comparison = Some(Comparison { revision, at_ms: status.now_ms, keys: 0, difference });
    pair.apply(record.epoch, Action::Report(Report { comparison, ..record.report })).await
}

/// The follower's tasks. Each has its own trouble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    Replay,
    Source,
    Place,
    Leases,
    Accounts,
    Compaction,
    Comparison,
    Renewal,
}

/// What the tasks of a follower tell its reports. Times are those of the follower's clock.
pub(super) struct Progress {
    id: u64,
    /// The standby's revision, once it is known.
    revision: Cell<Option<i64>>,
    /// Times, each with a revision of the source that includes all writes acknowledged before it.
    samples: RefCell<VecDeque<(Duration, i64)>>,
    newest_sample: Cell<Option<(Duration, i64)>>,
    current_at: Cell<Option<Duration>>,
    comparison: RefCell<Option<(Duration, Comparison)>>,
    troubles: RefCell<BTreeMap<Task, String>>,
    /// The room that the last resynchronization would have needed, if the standby lacked it, and when that was.
    pub lacking_room: Cell<(u64, Duration)>,
    /// Set by each comparison. A source that does not report changes of passwords then has its users copied again.
    pub passwords_are_due: Cell<bool>,
}

impl Progress {
    pub fn new(id: u64) -> Progress {
        Progress {
            id,
            revision: Cell::default(),
            samples: RefCell::default(),
            newest_sample: Cell::default(),
            current_at: Cell::default(),
            comparison: RefCell::default(),
            troubles: RefCell::default(),
            lacking_room: Cell::default(),
            passwords_are_due: Cell::default(),
        }
    }

    /// True if the last report is that of another follower, which is still running.
    pub fn has_rival(&self, record: &Record, now_ms: u64) -> bool {
        let report = &record.report;
        report.follower != self.id && report.follower != 0 && now_ms.abs_diff(report.at_ms) < SILENCE_MS
    }

    pub fn sampled(&self, at: Duration, revision: i64) {
        self.newest_sample.set(Some((at, revision)));
        let mut samples = self.samples.borrow_mut();
        if samples.len() == SAMPLES_MAX {
            samples.pop_back(); // this only overstates the lag for a while
        }
        samples.push_back((at, revision));
    }

    /// The standby has the source's state at this revision.
    pub fn replayed(&self, revision: i64) {
        self.revision.set(Some(revision));
        let mut samples = self.samples.borrow_mut();
        while let Some((at, _)) = samples.front().filter(|(_, sampled)| *sampled <= revision) {
            self.current_at.set(Some(*at));
            samples.pop_front();
        }
    }

    /// A copy has come to this revision.
    pub fn copied(&self, revision: i64) {
        self.revision.set(Some(revision));
        self.troubles.borrow_mut().remove(&Task::Replay);
    }

    pub fn compared(&self, at: Duration, revision: i64, keys: u64) {
        *self.comparison.borrow_mut() = Some((at, Comparison { revision, at_ms: 0, keys, difference: None }));
    }

    /// Records the outcome of a task's last attempt, and tells the operator if it is news.
    pub fn note<R: Remote>(&self, pair: &Pair<R>, task: Task, trouble: Option<String>) {
        let mut troubles = self.troubles.borrow_mut();
        let Some(trouble) = trouble else {
            if troubles.remove(&task).is_some() && troubles.is_empty() {
                pair.say("the problem has been resolved");
            }
            return;
        };
        if !troubles.values().any(|known| *known == trouble) {
            pair.warn(trouble.clone());
        }
        troubles.insert(task, trouble);
    }

    pub fn stopped_by(&self, error: &StandbyError) {
        self.troubles.borrow_mut().insert(Task::Replay, format!("the follower has stopped: {error}"));
    }

    pub fn forget_troubles(&self) {
        self.troubles.borrow_mut().clear();
    }

    /// Stores a report. What this follower has not observed yet stays as the last report has it.
    pub async fn report<R: Remote>(&self, pair: &Pair<R>, status: &Status, is_last: bool) -> Result<(), StandbyError> {
        let Some(record) = &status.record else { return Ok(()) };
        if let Some(revision) = self.revision.get().filter(|_| record.phase == Phase::Following) {
            self.replayed(revision);
        }
        let now = pair.clock.now();
        let time_of_day = |at: Duration| {
            let age_ms = u64::try_from(now.saturating_sub(at).as_millis()).unwrap_or(u64::MAX);
            status.now_ms.saturating_sub(age_ms)
        };
        let last = &record.report;
        let sample = self.newest_sample.get();
        let comparison = self.comparison.borrow().clone();
        let comparison = comparison.map(|(at, comparison)| Comparison { at_ms: time_of_day(at), ..comparison });
        let trouble =
            self.troubles.borrow().values().next().map(|text| text.chars().take(TEXT_BYTES_MAX / 4).collect());
        let report = Report {
            // The next follower need not wait for one that has stopped.
            follower: if is_last { 0 } else { self.id },
            at_ms: status.now_ms,
            source_seen_ms: sample.map_or(last.source_seen_ms, |(at, _)| time_of_day(at)),
            source_revision: sample.map_or(last.source_revision, |(_, revision)| revision),
            standby_revision: self.revision.get().unwrap_or(last.standby_revision),
            current_at_ms: self.current_at.get().map_or(0, time_of_day).max(last.current_at_ms),
            comparison: comparison.or_else(|| last.comparison.clone()),
            trouble_since_ms: if last.trouble.is_some() { last.trouble_since_ms } else { status.now_ms },
            trouble,
        };
        pair.apply(record.epoch, Action::Report(report)).await
    }
}
