//! Passes on what the scheduler learns about a tenant's backups, for the metrics. It changes no decision.

use kontiki_backups::retention::Retention;
use kontiki_backups::scheduler::{Subject, Survey, Task};
use kontiki_store::tenants::{BackupSurvey, Host};

use crate::repository::Backup;

/// The backups of the tenant with this ID.
pub(super) struct Monitored<'a, S> {
    pub host: &'a Host,
    pub id: u64,
    pub subject: S,
}

fn newest(backup: &Backup, is_current: bool) -> BackupSurvey {
    BackupSurvey::Newest { taken_ms: backup.name.time, revision: backup.name.revision, is_current }
}

impl<S: Subject<Backup = Backup>> Subject for Monitored<'_, S> {
    type Backup = Backup;
    type Error = S::Error;
    type Role = S::Role;

    fn role(&self) -> S::Role {
        self.subject.role()
    }

    fn survey(&self) -> Result<Survey<Backup>, S::Error> {
        let survey = self.subject.survey()?;
        let found = match &survey {
            Survey::Standby => BackupSurvey::Standby,
            Survey::NoBackup => BackupSurvey::NoBackup,
            // An unchanged tenant postpones its next backup by reporting an age of zero.
            Survey::Newest { backup, age } => newest(backup, age.is_zero()),
        };
        self.host.note_backup_survey(self.id, found);
        Ok(survey)
    }

    fn find_gap(&self, newest: &Backup) -> Result<Option<S::Error>, S::Error> {
        self.subject.find_gap(newest)
    }

    fn back_up(&self) -> Result<Option<Backup>, S::Error> {
        let backup = self.subject.back_up()?;
        if let Some(backup) = &backup {
            self.host.note_backup_survey(self.id, newest(backup, false));
        }
        Ok(backup)
    }

    fn periods(&self, backup: &Backup) -> String {
        self.subject.periods(backup)
    }

    fn oldest_ms(&self, backup: &Backup) -> Result<Option<u64>, S::Error> {
        self.subject.oldest_ms(backup)
    }

    fn expire(&self, retention: Retention, newest: &Backup) -> Result<(), S::Error> {
        self.subject.expire(retention, newest)
    }

    fn report(&self, task: Task, failure: Option<&S::Error>) {
        self.subject.report(task, failure);
    }
}
