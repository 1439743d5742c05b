//! Background duties: the work that no client waits for, and whose failure would therefore go unnoticed.
//!
//! Each duty reports when it last made progress and when its next progress is due. Whoever asks for the health status
//! compares that deadline with the clock, so a task that hangs or has died becomes overdue without having to say so.
//!
//! To add a duty, add it to [`Duty`]. Both stores pass an exhaustive `match` to [`Duties::collect`], so neither compiles
//! until it reports the new duty. Health, metrics and alerts then cover the duty without further changes.

mod tracker;

use std::cmp::Ordering;
use std::time::Duration;

pub use tracker::Tracker;

use crate::span;

/// Defines the enum and the list of its variants together, so that the list cannot miss one.
macro_rules! duties {
    ($($(#[$doc:meta])* $variant:ident = $name:literal, $title:literal;)*) => {
        /// A kind of background work.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Duty {
            $($(#[$doc])* $variant,)*
        }

        impl Duty {
            /// All duties. A duty comes before those that it can hold up, so the first overdue one is the place to start.
            pub const ALL: &[Duty] = &[$(Duty::$variant,)*];

            /// The name in metrics and JSON.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Duty::$variant => $name,)*
                }
            }

            /// The subject of a sentence about the duty, in lower case.
            #[must_use]
            pub fn title(self) -> &'static str {
                match self {
                    $(Duty::$variant => $title,)*
                }
            }
        }
    };
}

duties! {
    /// Replacing TLS certificates before they expire.
    Certificates = "certificates", "certificate renewal";
    /// Restoring the intended number and placement of replicas.
    ReReplication = "re-replication", "re-replication";
    /// Keeping a standby up to date with its source.
    Standby = "standby", "standby replication";
    /// Advancing the timestamp below which no transaction can commit any more.
    ResolvedTimestamp = "resolved-timestamp", "the resolved timestamp";
    /// Taking scheduled backups.
    Backup = "backup", "the scheduled backup";
    /// Saving changes for point-in-time recovery.
    ChangeLog = "change-log", "the change log";
    /// Removing old versions of transactional keys.
    GarbageCollection = "garbage-collection", "garbage collection";
    /// Compacting the MVCC history or the LSM tree.
    Compaction = "compaction", "compaction";
    /// Reading stored data to detect corruption.
    Scrub = "scrub", "the background scrub";
}

impl Duty {
    /// The duty with this [name](Duty::name).
    #[must_use]
    pub fn named(name: &str) -> Option<Duty> {
        Duty::ALL.iter().copied().find(|duty| duty.name() == name)
    }
}

/// Part of the cause if the backups are on time, but share their destination with a copy of the cluster. Members report
/// causes as text.
pub const SECOND_WRITER: &str = "another copy of this cluster writes backups to";

/// The time that a process gets after taking over a duty, if its attempts fail.
const FAILING_TAKEOVER_MAX: Duration = Duration::from_secs(10);

/// The deadline of a process that has taken over a duty at `since`, and normally has `allowance` to do work that became
/// `due` at some time, or at time zero if it cannot tell.
///
/// A takeover restarts the clock, because the process needs time to catch up. If its attempts fail, it gets only a few
/// seconds. Otherwise regular leader changes or restarts would hide a failure for ever.
#[must_use]
pub fn deadline_after_takeover(due: Duration, since: Duration, allowance: Duration, is_failing: bool) -> Duration {
    let for_takeover = if is_failing { allowance.min(FAILING_TAKEOVER_MAX) } else { allowance };
    due.saturating_add(allowance).max(since.saturating_add(for_takeover))
}

/// When the next progress is due, relative to now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Due {
    /// There is no work, or another process is responsible for it.
    #[default]
    Idle,
    /// The time that is left.
    In(Duration),
    /// The time since the deadline passed.
    Overdue(Duration),
}

impl Due {
    /// Orders the earlier deadline first, and an idle duty last.
    #[must_use]
    pub fn by_deadline(self, other: Due) -> Ordering {
        let left = |due: Due| due.seconds().unwrap_or(f64::INFINITY);
        left(self).total_cmp(&left(other))
    }

    /// The seconds until the deadline, which are negative once it has passed.
    #[must_use]
    pub fn seconds(self) -> Option<f64> {
        match self {
            Due::Idle => None,
            Due::In(left) => Some(left.as_secs_f64()),
            Due::Overdue(late) => Some(-late.as_secs_f64()),
        }
    }
}

/// The state of a duty. Its times are relative, so they mean the same to a reader with another clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The time since the last progress, if the process knows of any.
    pub since_progress: Option<Duration>,
    /// The deadline for the next progress.
    pub due: Due,
    /// What holds the duty up, as a clause in lower case.
    pub cause: Option<String>,
}

impl Status {
    /// Converts three times of the same clock.
    #[must_use]
    pub fn at(now: Duration, last_progress: Option<Duration>, deadline: Option<Duration>) -> Status {
        let due = match deadline {
            None => Due::Idle,
            Some(deadline) if now > deadline => Due::Overdue(now - deadline),
            Some(deadline) => Due::In(deadline - now),
        };
        Status { since_progress: last_progress.map(|time| now.saturating_sub(time)), due, cause: None }
    }

    /// Adds a cause, unless a more specific one is known already.
    #[must_use]
    pub fn because(mut self, cause: impl Into<String>) -> Status {
        self.cause.get_or_insert_with(|| cause.into());
        self
    }

    /// True if the deadline has passed.
    #[must_use]
    pub fn is_overdue(&self) -> bool {
        matches!(self.due, Due::Overdue(_))
    }

    /// The status of a duty that has several parts: that of the part with the earliest deadline.
    pub fn most_urgent(parts: impl IntoIterator<Item = Status>) -> Option<Status> {
        parts.into_iter().min_by(|one, other| one.due.by_deadline(other.due))
    }

    /// Says what is overdue and why, as a clause in lower case. `None` if the duty is on time.
    #[must_use]
    pub fn complaint(&self, duty: Duty) -> Option<String> {
        let Due::Overdue(late) = self.due else { return None };
        let cause = self.cause.as_deref().unwrap_or("its task has reported neither progress nor an error");
        if cause.contains(SECOND_WRITER) {
            return Some(cause.to_owned());
        }
        Some(format!("{} is overdue by {}: {cause}", duty.title(), span(late.as_secs_f64().ceil())))
    }
}

/// The duties of one process, in the order of [`Duty::ALL`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Duties(Vec<(Duty, Status)>);

impl Duties {
    /// Asks for the status of every duty. `status_of` returns `None` for a duty that is disabled or does not apply.
    pub fn collect(mut status_of: impl FnMut(Duty) -> Option<Status>) -> Duties {
        Duties(Duty::ALL.iter().filter_map(|duty| Some((*duty, status_of(*duty)?))).collect())
    }

    /// The duties that apply.
    pub fn iter(&self) -> impl Iterator<Item = (Duty, &Status)> {
        self.0.iter().map(|(duty, status)| (*duty, status))
    }

    /// The overdue duties, each with its [complaint](Status::complaint).
    pub fn overdue(&self) -> impl Iterator<Item = (Duty, String)> {
        self.iter().filter_map(|(duty, status)| Some((duty, status.complaint(duty)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn due_at(deadline: Option<u64>) -> Status {
        Status::at(Duration::from_secs(100), None, deadline.map(Duration::from_secs))
    }

    #[test]
    fn the_part_with_the_earliest_deadline_stands_for_the_duty() {
        assert_eq!(Status::most_urgent([None, Some(300), Some(200)].map(due_at)), Some(due_at(Some(200))));
        assert_eq!(Status::most_urgent([Some(90), Some(10), Some(101)].map(due_at)), Some(due_at(Some(10))));
        assert_eq!(Status::most_urgent([]), None);
    }

    #[test]
    fn a_takeover_postpones_the_deadline_only_briefly_while_attempts_fail() {
        let deadline = |due, is_failing| {
            let [due, since, allowance] = [due, 1_000, 60].map(Duration::from_secs);
            deadline_after_takeover(due, since, allowance, is_failing).as_secs()
        };
        assert_eq!([deadline(0, false), deadline(0, true)], [1_060, 1_010]);
        assert_eq!([deadline(990, true), deadline(2_000, true)], [1_050, 2_060]);
    }

    #[test]
    fn only_overdue_duties_are_reported_and_the_first_cause_wins() {
        let duties = Duties::collect(|duty| match duty {
            Duty::Backup => Some(due_at(Some(70)).because("the bucket is gone").because("it is slow")),
            Duty::Scrub => Some(due_at(Some(100)).because("it is slow")),
            _ => None,
        });
        let expected = "the scheduled backup is overdue by 30 s: the bucket is gone";
        assert_eq!(duties.overdue().collect::<Vec<_>>(), [(Duty::Backup, expected.to_owned())]);
    }
}
