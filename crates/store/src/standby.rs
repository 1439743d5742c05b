//! What a store allows its clients while it is a standby, or the source of one that has taken over.

use std::time::Duration;

use kontiki_health::duty::Status;
use kontiki_kv::Reader;
use kontiki_kv::standby::{Phase, Record, Role, Takeover};

use crate::error::StoreError;

/// The reason in the error for a write to a standby.
pub const READ_ONLY: &str =
    "this is a read-only standby: send writes to its source, or promote the standby with `kontiki standby promote`";
const COPYING: &str = "this standby is copying a snapshot of its source, and serves no data until the copy is complete";
const REPLACED: &str = "this store has been replaced by its standby in a cutover: connect to the new primary";

/// A standby may lag this far before it is reported.
const LAG_MAX: Duration = Duration::from_secs(60);

/// What a store does for its clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// Everything.
    #[default]
    Primary,
    /// Nothing, because its keys are incomplete.
    Copying,
    /// It serves reads and watches.
    Standby,
    /// The same, but writes wait for the end of the cutover.
    TakingOver,
    /// Nothing, because its data would be stale.
    Replaced,
}

impl Mode {
    pub(crate) fn of(reader: &Reader) -> Mode {
        if reader.cutover_fences().iter().any(|fence| fence.stops_reads) {
            return Mode::Replaced;
        }
        match reader.standby().filter(|record| record.role == Role::Standby).map(|record| record.phase) {
            None | Some(Phase::Promoted { .. }) => Mode::Primary,
            Some(Phase::Copying { .. }) => Mode::Copying,
            Some(Phase::Following | Phase::Aborting) => Mode::Standby,
            Some(Phase::Fencing | Phase::Drained) => Mode::TakingOver,
        }
    }

    pub(crate) fn check_reads(self) -> Result<(), StoreError> {
        match self {
            Mode::Primary | Mode::Standby | Mode::TakingOver => Ok(()),
            Mode::Copying => Err(StoreError::Storage(COPYING.to_owned())),
            Mode::Replaced => Err(StoreError::Storage(REPLACED.to_owned())),
        }
    }

    pub(crate) fn check_writes(self) -> Result<(), StoreError> {
        match self {
            Mode::Primary => Ok(()),
            Mode::Copying | Mode::Standby | Mode::TakingOver => Err(StoreError::Storage(READ_ONLY.to_owned())),
            Mode::Replaced => Err(StoreError::Storage(REPLACED.to_owned())),
        }
    }
}

/// True while a cutover to an etcd waits for that etcd to catch up, or drains this store.
pub(crate) fn is_returning_to_etcd(record: &Record) -> bool {
    record.role == Role::SourceOfEtcd && record.phase == Phase::Fencing
}

/// A replication at one moment, for health and metrics. It contains none of the follower's texts, which can name keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Which side this store is.
    pub role: Role,
    /// The state of the replication.
    pub phase: Phase,
    /// The revisions that the standby lacked at the last report.
    pub lag_revisions: i64,
    /// The age of the newest moment up to which the standby is known to have all writes. None before the first one.
    pub lag: Option<Duration>,
    /// The time since the last report. None before the first one.
    pub report_age: Option<Duration>,
    /// The revision of the last comparison, and whether both sides were equal.
    pub comparison: Option<(i64, bool)>,
    /// True if the last report names a problem.
    pub has_trouble: bool,
    /// For how long the reports have named one.
    pub trouble_age: Option<Duration>,
}

impl Summary {
    /// The summary of a record at this time of day.
    #[must_use]
    pub fn of(record: &Record, now_ms: u64) -> Summary {
        let report = &record.report;
        let age = |time_ms: u64| (time_ms > 0).then(|| Duration::from_millis(now_ms.saturating_sub(time_ms)));
        Summary {
            role: record.role,
            phase: record.phase,
            lag_revisions: report.source_revision.saturating_sub(report.standby_revision).max(0),
            lag: age(report.current_at_ms),
            report_age: age(report.at_ms),
            comparison: report.comparison.as_ref().map(|it| (it.revision, it.difference.is_none())),
            has_trouble: report.trouble.is_some(),
            trouble_age: report.trouble.as_ref().and(age(report.trouble_since_ms)),
        }
    }

    /// The name of the phase in metrics and JSON.
    #[must_use]
    pub fn phase_name(&self) -> &'static str {
        match self.phase {
            Phase::Copying { .. } => "copying",
            Phase::Following => "following",
            Phase::Fencing | Phase::Drained => "cutover",
            Phase::Aborting => "aborting",
            Phase::Promoted { .. } => "promoted",
        }
    }

    /// True if the last comparison has found a difference.
    #[must_use]
    pub fn has_diverged(&self) -> bool {
        matches!(self.comparison, Some((_, false)))
    }

    /// The replication as a background duty. None if there is nothing to do any more.
    #[must_use]
    pub fn duty(&self) -> Option<Status> {
        let within_limit = |age: Option<Duration>| {
            let age = age.unwrap_or_default();
            Status::at(age, Some(Duration::ZERO), Some(LAG_MAX))
        };
        let at_once = Status::at(Duration::from_millis(1), None, Some(Duration::ZERO));
        let is_silent = self.report_age.is_some_and(|age| age > LAG_MAX / 2);
        Some(match self.phase {
            Phase::Promoted { takeover: Takeover::Contested, .. } => at_once.because(
                "the former source has not been fenced since the forced promotion, so it may accept writes. If it is \
                 permanently lost, run `kontiki standby detach`",
            ),
            Phase::Promoted { .. } if self.has_trouble && !is_silent => {
                at_once.because("the former source is still in use, so its clients may be reading stale data")
            }
            Phase::Promoted { .. } => return None,
            _ if self.has_diverged() => at_once.because("the standby's data differs from its source's"),
            Phase::Fencing | Phase::Drained | Phase::Aborting => within_limit(self.report_age)
                .because("a cutover has been neither finished nor aborted, so the source may be rejecting writes"),
            Phase::Copying { .. } | Phase::Following if is_silent => {
                within_limit(self.lag.or(self.report_age)).because("`kontiki standby follow` is not running")
            }
            // A large copy may take long, as long as it makes progress.
            Phase::Copying { .. } if !self.has_trouble => within_limit(self.report_age),
            // Revisions may be flowing while leases or users are not.
            _ if self.has_trouble => {
                within_limit(self.lag.max(self.trouble_age)).because("the follower reports an error")
            }
            _ => within_limit(self.lag).because("the standby cannot keep up with its source"),
        })
    }
}

impl std::fmt::Display for Summary {
    /// The lag and the last comparison, as a clause.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (self.phase, self.lag) {
            (Phase::Copying { .. }, _) => write!(f, "a snapshot is being copied")?,
            (Phase::Fencing | Phase::Drained | Phase::Aborting, _) => write!(f, "a cutover is in progress")?,
            (_, None) => write!(f, "the lag is not known yet")?,
            (_, Some(lag)) => write!(f, "the lag is {} revisions ({} s)", self.lag_revisions, lag.as_secs())?,
        }
        match self.comparison {
            None => write!(f, ", and the two sides have not been compared yet"),
            Some((revision, true)) => write!(f, ", and both sides were equal at revision {revision}"),
            Some((revision, false)) => write!(f, ", and the two sides differ at revision {revision}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_trouble_counts_like_a_lag() {
        let hour = Some(Duration::from_secs(3_600));
        let lagging = Summary {
            role: Role::Standby,
            phase: Phase::Following,
            lag_revisions: 0,
            lag: hour,
            report_age: Some(Duration::ZERO),
            comparison: None,
            has_trouble: true,
            trouble_age: Some(Duration::ZERO),
        };
        let troubled = Summary { lag: Some(Duration::ZERO), trouble_age: hour, ..lagging };
        assert_eq!(troubled.duty(), lagging.duty());
        assert_ne!(troubled.duty(), Summary { trouble_age: Some(Duration::ZERO), ..troubled }.duty());
    }
}
