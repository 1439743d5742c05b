//! How far a tenant's scheduled backups lag behind its data.
//!
//! The age of the newest backup does not tell that, because a tenant that does not change is not backed up again. Only
//! the member that backs up a tenant lists its backups, so the other members know nothing. Nothing here is stored: after
//! a restart or an election, the backup scheduler finds the newest backup at the destination.

/// How far a tenant's replica has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub revision: i64,
    /// The index of the last command. Changes to users and leases leave the revision as it is.
    pub last_command: u64,
}

/// What the backup scheduler has found out about a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupSurvey {
    /// Another member backs up the tenant.
    Standby,
    /// The tenant has no usable backup.
    NoBackup,
    /// The newest backup. Times are in milliseconds since 1970.
    Newest {
        /// When it was taken.
        taken_ms: u64,
        /// The tenant's revision in it.
        revision: i64,
        /// The scheduler has established that the tenant has not changed since.
        is_current: bool,
    },
}

/// The state of a tenant's backups at the member that takes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupAge {
    /// When the newest backup was taken, in milliseconds since 1970. `None` if this member knows of no backup.
    pub taken_ms: Option<u64>,
    /// For how long changes may have been waiting for a backup. Zero if the newest backup has them all.
    pub lag_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Newest {
    taken_ms: u64,
    revision: i64,
    /// [`Position::last_command`] for the state in the backup.
    last_command: u64,
    /// The last time at which the backup was known to contain every change.
    current_at_ms: u64,
}

impl Newest {
    fn is_current(&self, replica: Position) -> bool {
        replica.revision <= self.revision && replica.last_command == self.last_command
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Knowledge {
    #[default]
    Nothing,
    NoBackup,
    Newest(Newest),
}

/// What a member knows about the backups of one tenant.
#[derive(Debug, Default)]
pub(super) struct BackupTracker {
    knowledge: Knowledge,
    /// Since when this member leads the tenant. This exposes a scheduler that hangs or cannot list the destination.
    leads_since_ms: Option<u64>,
    /// Since when the scheduler has looked after the tenant, which it may also do on a follower.
    surveyed_since_ms: Option<u64>,
}

impl BackupTracker {
    pub fn note_leadership(&mut self, leads: bool, now_ms: u64) {
        self.leads_since_ms = leads.then(|| self.leads_since_ms.unwrap_or(now_ms));
    }

    pub fn responsible_since_ms(&self) -> Option<u64> {
        self.surveyed_since_ms.or(self.leads_since_ms)
    }

    pub fn note(&mut self, survey: BackupSurvey, replica: Position, now_ms: u64) {
        // A tenant that suddenly needs a new backup, for example after an undelete, gets the full time for it.
        if survey == BackupSurvey::NoBackup && self.knowledge != Knowledge::NoBackup {
            self.surveyed_since_ms = None;
        }
        self.surveyed_since_ms = (survey != BackupSurvey::Standby).then(|| self.surveyed_since_ms.unwrap_or(now_ms));
        self.knowledge = match survey {
            BackupSurvey::Standby => Knowledge::Nothing,
            BackupSurvey::NoBackup => Knowledge::NoBackup,
            BackupSurvey::Newest { taken_ms, revision, is_current } => {
                let mut newest = match self.knowledge {
                    Knowledge::Newest(known) if known.taken_ms == taken_ms && !is_current => known,
                    _ => Newest { taken_ms, revision, last_command: replica.last_command, current_at_ms: taken_ms },
                };
                // Otherwise the first write after a quiet week would look as if it had waited for a week.
                if newest.is_current(replica) {
                    newest.current_at_ms = now_ms;
                }
                Knowledge::Newest(newest)
            }
        };
    }

    pub fn age(&self, replica: Position, created_ms: u64, now_ms: u64) -> Option<BackupAge> {
        let (taken_ms, since_ms) = match self.knowledge {
            Knowledge::Nothing => (None, self.leads_since_ms?),
            Knowledge::NoBackup => (None, created_ms),
            Knowledge::Newest(newest) if newest.is_current(replica) => (Some(newest.taken_ms), now_ms),
            Knowledge::Newest(newest) => (Some(newest.taken_ms), newest.current_at_ms),
        };
        Some(BackupAge { taken_ms, lag_ms: now_ms.saturating_sub(since_ms) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CREATED: u64 = 100;

    fn replica(revision: i64, last_command: u64) -> Position {
        Position { revision, last_command }
    }

    fn found(is_current: bool) -> BackupSurvey {
        BackupSurvey::Newest { taken_ms: 1_000, revision: 5, is_current }
    }

    fn lag(tracker: &BackupTracker, replica: Position, now_ms: u64) -> Option<u64> {
        tracker.age(replica, CREATED, now_ms).map(|age| age.lag_ms)
    }

    #[test]
    fn an_old_backup_of_an_unchanged_tenant_does_not_lag_even_after_a_restart() {
        let mut tracker = BackupTracker::default();
        tracker.note(found(false), replica(5, 0), 50_000);
        assert_eq!(tracker.age(replica(5, 0), CREATED, 90_000), Some(BackupAge { taken_ms: Some(1_000), lag_ms: 0 }));
        assert_eq!(lag(&tracker, replica(6, 9), 90_000), Some(40_000), "a write counts from the last survey");
    }

    #[test]
    fn changes_from_before_a_restart_count_from_the_backup() {
        let mut tracker = BackupTracker::default();
        tracker.note(found(false), replica(6, 0), 50_000);
        assert_eq!(lag(&tracker, replica(6, 0), 60_000), Some(59_000));
    }

    #[test]
    fn a_change_without_a_new_revision_lags_until_the_scheduler_finds_it_in_a_backup() {
        let mut tracker = BackupTracker::default();
        tracker.note(found(false), replica(5, 7), 2_000);
        tracker.note(found(false), replica(5, 8), 3_000);
        assert_eq!(lag(&tracker, replica(5, 8), 4_000), Some(2_000));
        tracker.note(found(true), replica(5, 8), 5_000);
        assert_eq!(lag(&tracker, replica(5, 8), 6_000), Some(0));
    }

    #[test]
    fn without_a_backup_only_the_responsible_member_reports_a_lag() {
        let mut tracker = BackupTracker::default();
        let replica = replica(1, 0);
        assert_eq!(lag(&tracker, replica, 1_000), None);
        tracker.note_leadership(true, 1_000);
        tracker.note_leadership(true, 2_000);
        assert_eq!(lag(&tracker, replica, 3_000), Some(2_000), "the scheduler has not listed the backups");
        tracker.note(BackupSurvey::NoBackup, replica, 3_000);
        assert_eq!(lag(&tracker, replica, 3_000), Some(3_000 - CREATED));
        tracker.note_leadership(false, 4_000);
        tracker.note(BackupSurvey::Standby, replica, 4_000);
        assert_eq!(lag(&tracker, replica, 5_000), None);
    }
}
