//! The scheduled backups of tenants. Each has a directory `tenants/NAME`, which looks like the destination of a cluster. The leader
//! of a tenant makes its backups, one tenant after the other. Changes between backups are not saved.
//!
//! A copy of the cluster has the same tenant IDs. Whichever of the two first finds a backup with a [token](BackupTokens)
//! that it has not issued moves to a new branch directory, so neither expires or restores the other's backups.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::destination::{Destination, Subdirectory};
use kontiki_backups::retention::Retention;
use kontiki_backups::scheduler::{Schedule, Scheduler, Subject, Survey, Task};
use kontiki_store::tenants::{BackupToken, BackupTokens, Host, Record, State};

use crate::bug::{self, planted};
use crate::error::BackupError;
use crate::names::{BackupName, Branch, RepositoryName, Timeline};
use crate::repository::{Backup, Backups, RECEIPT, Repository};
use crate::retention::{self, Expiry};
use crate::save::{self, Snapshot};

mod choice;
mod monitored;

pub use choice::{Candidate, ChoiceError, Origin, Owner, TenantBackups};

/// How often the member goes through its tenants.
const ROUND: Duration = Duration::from_secs(1);

/// Bounds the search for a token, which the backups of release 0.1.2 lack altogether.
const RECEIPTS_READ_MAX: usize = 3;

/// The directory of a tenant at a destination.
pub fn directory(name: &str) -> String {
    format!("tenants/{name}")
}

/// The member in which the backups of tenants are made.
pub trait Member {
    fn id(&self) -> u64;
    fn process(&self) -> &kontiki_backups::Host;
    fn schedule(&self) -> &Schedule;
    /// None until the cluster has tenants.
    fn tenants(&self) -> Option<Arc<Host>>;
    /// True if the member also makes the backups of tenants that it does not lead.
    fn by_all(&self) -> bool;
    /// The members whose backups this one must not remove.
    fn other_writers(&self) -> Vec<u64>;
    fn is_stopping(&self) -> bool;
    /// Waits for some time. Returns false, and at once, when the member stops.
    fn pause(&self, time: Duration) -> bool;
    /// Logs and counts a failure.
    fn failed(&self, what: &str, problem: &dyn std::fmt::Display);
}

#[derive(Clone, Copy)]
struct Saved {
    name: BackupName,
    /// The position in the tenant's log up to which the backup has everything.
    index: u64,
}

/// What this member remembers about the backups of a tenant.
struct Known {
    scheduler: Scheduler<bool>,
    /// The last backup that this member has made.
    saved: Cell<Option<Saved>>,
    /// The name under which it is served. `None` while it is deleted.
    name: Option<String>,
    /// It was undeleted, and this member has not backed it up since. Another tenant may have newer backups under its name.
    is_revived: Cell<bool>,
}

/// Works until the member stops.
pub fn run(member: &dyn Member) {
    let schedule = Schedule { changes_interval: None, ..member.schedule().clone() };
    let mut known: BTreeMap<u64, Known> = BTreeMap::new();
    while member.pause(ROUND) {
        let Some(host) = member.tenants() else { continue };
        known.retain(|id, _| host.record(*id).is_some());
        for record in host.records().into_iter().filter(|record| !matches!(record.state, State::Restoring { .. })) {
            if member.is_stopping() {
                return;
            }
            let name = (record.state == State::Serving).then(|| record.name.clone());
            let fresh = |is_revived: bool| Known {
                scheduler: Scheduler::new(member.process(), &schedule).listing_rarely(),
                saved: Cell::default(),
                name: name.clone(),
                is_revived: Cell::new(is_revived),
            };
            let tenant = known.entry(record.id).or_insert_with(|| fresh(false));
            if tenant.name != name {
                *tenant = fresh(true);
            }
            if name.is_some() {
                let Known { scheduler, saved, is_revived, .. } = tenant;
                let subject = Tenant { member, host: &host, record, saved, is_revived };
                scheduler.poll(&monitored::Monitored { host: &host, id: subject.record.id, subject });
            }
        }
    }
}

/// The token of the newest backup that has a readable one. A corrupt receipt must not stop the backups.
fn newest_token(repository: &Repository, backups: &Backups) -> Option<BackupToken> {
    let scheduled = backups.good.iter().rev().filter(|backup| backup.name.timeline.is_some());
    scheduled.take(RECEIPTS_READ_MAX).find_map(|backup| save::token(repository, &backup.name).ok().flatten())
}

struct Tenant<'s> {
    member: &'s dyn Member,
    host: &'s Arc<Host>,
    record: Arc<Record>,
    saved: &'s Cell<Option<Saved>>,
    is_revived: &'s Cell<bool>,
}

impl Tenant<'_> {
    fn destination(&self) -> Arc<dyn Destination> {
        Arc::new(Subdirectory::new(&self.member.schedule().destination, &directory(&self.record.name)))
    }

    fn tokens(&self) -> BackupTokens {
        self.host.backup_tokens(self.record.id)
    }

    fn repository(&self, number: u32) -> Repository {
        // The ID of a tenant is never used again, so it also names its one lineage.
        let id = self.record.id;
        Repository::new(
            &self.destination(),
            RepositoryName { cluster: id, branch: Some(Branch { lineage: id, number }) },
        )
    }

    /// Whether a directory whose newest backup has this token belongs to another copy of the cluster.
    fn is_taken(&self, newest: Option<BackupToken>) -> bool {
        newest.is_some_and(|token| self.tokens().is_foreign(token))
    }

    /// Chooses the directory for the next backup, and commits that choice together with the backup's token.
    fn prepare(&self) -> Result<Option<(Repository, Option<BackupToken>)>, BackupError> {
        let process = self.member.process();
        let id = self.record.id;
        let mut branch = self.tokens().branch;
        let repository = self.repository(branch);
        let backups = repository.backups()?;
        let newest = newest_token(&repository, &backups);
        // After this, the member knows the token of every listed backup that this cluster has written.
        process.wait(self.host.catch_up())?.map_err(|error| BackupError::Source(Box::new(error)))?;
        if self.tokens().branch != branch {
            return Ok(None);
        }
        let is_taken = self.is_taken(newest);
        if is_taken {
            branch = Branch::after(id, &Repository::branches(&self.destination(), id, id)?).number;
        } else {
            self.tidy(&repository, &backups)?;
        }
        let token = match process.wait(self.host.issue_backup_token(id, branch))? {
            Ok(token) => Some(token),
            Err(error) if is_taken => return Err(BackupError::Source(Box::new(error))),
            // Backups matter most when the members' disks are full, and the tenant directory accepts no writes then.
            Err(error) => {
                tracing::debug!(%error, tenant = self.record.name, "cannot commit a backup token; continuing without");
                None
            }
        };
        let chosen = self.repository(self.tokens().branch);
        if is_taken {
            tracing::warn!(
                tenant = self.record.name,
                from = repository.show(),
                to = chosen.show(),
                "the tenant's newest backup was written by a copy of this cluster, or before a forced recovery; \
                 continuing in a new backup directory"
            );
        }
        Ok(Some((chosen, token)))
    }

    /// Checks that this member's key fits the existing backups, and removes incomplete ones.
    fn tidy(&self, repository: &Repository, backups: &Backups) -> Result<(), BackupError> {
        let mut receipts = backups.good.iter().rev().map(|backup| repository.backup_path(&backup.name, RECEIPT));
        repository.destination.check_key(&mut receipts)?;
        let now = self.member.process().time_of_day_ms();
        // A destination that refuses deletions must still get new backups.
        if let Err(error) = retention::clean(repository, backups, Some(self.member.id()), now) {
            tracing::warn!(%error, tenant = self.record.name, "cannot remove an incomplete backup");
        }
        Ok(())
    }
}

impl Subject for Tenant<'_> {
    type Backup = Backup;
    type Error = BackupError;
    /// True if this member makes the tenant's backups.
    type Role = bool;

    fn role(&self) -> bool {
        self.member.by_all() || self.host.replica(self.record.id).leader == Some(self.member.id())
    }

    fn survey(&self) -> Result<Survey<Backup>, BackupError> {
        if !self.role() {
            return Ok(Survey::Standby);
        }
        if self.is_revived.get() {
            return Ok(Survey::NoBackup);
        }
        let repository = self.repository(self.tokens().branch);
        let backups = repository.backups()?;
        // Otherwise the backups of a copy would postpone this cluster's own indefinitely.
        let is_own = self.saved.get().is_some_and(|saved| backups.good.last().is_some_and(|it| it.name == saved.name));
        if !is_own && self.is_taken(newest_token(&repository, &backups)) {
            return Ok(Survey::NoBackup);
        }
        let counts =
            |name: &BackupName| name.timeline.is_some() && (!self.member.by_all() || name.member == self.member.id());
        let Some(backup) = repository.newest_whole(&backups, counts) else { return Ok(Survey::NoBackup) };
        let age = Duration::from_millis(backup.name.time.abs_diff(self.member.process().time_of_day_ms()));
        // A tenant in which nothing has happened is not woken. Its last backup stays, because only a new one lets it expire.
        let applied = self.host.replica(self.record.id).last_command;
        // A former leader may have finished an older snapshot after this member's backup, and a restore would take that one.
        let own = self.saved.get().filter(|saved| saved.name == backup.name);
        let is_unchanged = own.is_some_and(|own| own.index >= applied || planted(bug::CHANGED_TENANT_NOT_BACKED_UP));
        let is_skipped = is_unchanged && age >= self.member.schedule().interval;
        Ok(Survey::Newest { backup, age: if is_skipped { Duration::ZERO } else { age } })
    }

    fn find_gap(&self, _: &Backup) -> Result<Option<BackupError>, BackupError> {
        Ok(None)
    }

    fn back_up(&self) -> Result<Option<Backup>, BackupError> {
        let member = self.member;
        let Some((repository, token)) = self.prepare()? else { return Ok(None) };
        let open = member.process().wait(self.host.visit(Arc::clone(&self.record)))?;
        let open = open.map_err(|error| BackupError::Source(Box::new(error)))?;
        open.store().check_agreement().map_err(BackupError::Diverged)?;
        let mut stream = member.process().wait(open.store().snapshot_stream())?.map_err(BackupError::NoSnapshot)?;
        let header = *stream.header();
        let timeline = Some(Timeline { founder: self.record.id, random: 0 });
        let snapshot = Snapshot { header, estimate: stream.estimated_bytes(), timeline, last_change: None, token };
        let backup = save::save(&repository, &snapshot, &mut save::blobs(&mut stream, &|| member.is_stopping()))?;
        self.saved.set(Some(Saved { name: backup.name, index: header.index }));
        self.is_revived.set(false);
        let file = save::shown(&repository, &backup.name);
        tracing::debug!(file, revision = header.revision, "saved and verified a backup");
        Ok(Some(backup))
    }

    fn expire(&self, rule: Retention, newest: &Backup) -> Result<(), BackupError> {
        let expiry = Expiry { rule, scheduled: true, by_all: self.member.by_all() };
        let now = self.member.process().time_of_day_ms();
        let repository = self.repository(self.tokens().branch);
        expiry.apply(&repository, &newest.name, &self.member.other_writers(), now).map(drop)
    }

    fn report(&self, task: Task, failure: Option<&BackupError>) {
        let Record { id, name, .. } = &*self.record;
        // The backup of a tenant that was deleted meanwhile is missed by nobody.
        let failure = failure.filter(|_| self.host.record(*id).is_some_and(|now| now.state == State::Serving));
        if task == Task::Backup {
            self.host.note_backup(*id, failure.map(ToString::to_string));
        }
        let what = match task {
            Task::Backup | Task::GapCheck => "tenant backup failed; retrying",
            Task::Expiry => "cannot remove a tenant's expired backups",
        };
        failure.inspect(|problem| self.member.failed(what, &format_args!("{name}: {problem}")));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use kontiki_backups::destination::Memory;

    use super::*;
    use crate::repository::SNAPSHOT;

    #[test]
    fn receipts_that_are_corrupt_or_cannot_be_read_are_passed_over() {
        let destination: Arc<dyn Destination> = Arc::new(Memory::default());
        let name = RepositoryName { cluster: 1, branch: Some(Branch { lineage: 1, number: 1 }) };
        let repository = Repository::new(&destination, name);
        for (number, receipt) in [(1, r#"{"token":{"serial":1,"nonce":7}}"#), (2, "corrupt"), (3, "{}")] {
            let timeline = Some(Timeline { founder: 1, random: 0 });
            let backup = BackupName { number, time: 0, revision: 1, member: 1, timeline };
            for extension in [SNAPSHOT, RECEIPT] {
                destination.write(&repository.backup_path(&backup, extension), receipt.as_bytes()).unwrap();
            }
        }
        let backups = repository.backups().unwrap();
        destination.remove(&repository.backup_path(&backups.good[2].name, RECEIPT)).unwrap();
        assert_eq!(newest_token(&repository, &backups), Some(BackupToken { serial: 1, nonce: 7 }));
    }
}
