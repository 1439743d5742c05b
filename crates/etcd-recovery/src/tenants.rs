//! The backups of tenants. Each has a directory `tenants/NAME`, which looks like the destination of a cluster. The leader
//! of a tenant takes its scheduled backups, one tenant after the other.
//!
//! - [`directories`] keeps the files of a cluster apart from those of its copies, and [`comparison`] does so after a start.
//! - [`change_logs`] saves the changes between the backups, for as long as a tenant is open.
//! - [`settings_writer`] saves the list of tenants with their [`settings`], and [`manual`] does so for a command,
//!   whose backups form [`manual_sets`].
//! - For a restore, [`choice`] finds a tenant's backup, and [`restore`] adds the changes and the settings.
//! - [`omissions`] finds the tenants that a restore of all tenants would miss.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::retention::Retention;
use kontiki_backups::scheduler::{Schedule, Scheduler, Subject, Survey, Task, periods_of};
use kontiki_code_size::CollectTree;
use kontiki_store::tenants::{ClusterBranch, Host, Record, State};

use crate::bug::{self, planted};
use crate::error::BackupError;
use crate::legacy::tokens::Found;
use crate::names::BackupName;
use crate::plan::Chain;
use crate::repository::{Backup, Backups, Repository};
use crate::retention::{self, Expiry};
use crate::save::{self, Snapshot};

mod change_logs;
mod choice;
mod cluster_branch;
mod comparison;
mod directories;
pub mod legacy;
pub mod manual;
pub mod manual_sets;
mod member;
mod monitored;
pub mod omissions;
pub mod restore;
pub mod revisions;
pub mod settings;
mod settings_saving;
mod settings_writer;
#[cfg(test)]
mod tests;

use change_logs::{Activity, ChangeLogs};
pub use choice::{Candidate, ChoiceError, Origin, Owner, TenantBackups};
pub use comparison::Comparison;
use directories::{Directories, Selected};
pub use directories::{branch_name, directory};
pub use member::Member;

/// How often the member goes through its tenants.
const ROUND: Duration = Duration::from_secs(1);
/// How often the member checks that the destination still has what it has saved, such as after its volume was replaced.
const PRESENCE_CHECK: Duration = Duration::from_secs(30);

/// The name and the work of a thread, which returns when the member stops.
pub type Thread = (&'static str, Box<dyn FnOnce() + Send>);

/// The threads that back up the tenants of a member. They are separate, so that a large backup delays neither the
/// change logs nor the settings.
pub fn threads(member: Arc<dyn Member>, comparison: Arc<Comparison>) -> [Thread; 3] {
    let logs = Arc::new(ChangeLogs::new(Arc::clone(&member), Arc::clone(&comparison)));
    let of_backups = Arc::clone(&logs);
    [
        ("backup-tenants", Box::new(move || run(&*of_backups.member, &of_backups))),
        ("backup-tenant-logs", Box::new(move || logs.run())),
        ("backup-settings", Box::new(move || settings_writer::run(&*member, &comparison))),
    ]
}

/// `None` unless this member takes the tenant's backups. The scheduler looks at the destination whenever this changes.
type Role = Option<(Activity, Option<ClusterBranch>)>;

#[derive(Clone, Copy)]
struct Saved {
    name: BackupName,
    /// The position in the tenant's log up to which the backup has everything.
    index: u64,
}

/// What this member remembers about the backups of a tenant.
struct Known {
    scheduler: Scheduler<Role>,
    /// The last backup that this member has made.
    saved: Cell<Option<Saved>>,
    /// The name under which it is served. `None` while it is deleted.
    name: Option<String>,
    /// It was undeleted, and this member has not backed it up since. Another tenant may have newer backups under its name.
    is_revived: Cell<bool>,
}

/// Takes the scheduled backups until the member stops.
fn run(member: &dyn Member, logs: &ChangeLogs) {
    // Otherwise the scheduler would keep listing the change logs of dormant tenants, to look for gaps.
    let schedule = Schedule { changes_interval: None, ..member.schedule().clone() };
    let mut known: BTreeMap<u64, Known> = BTreeMap::new();
    let mut checked = member.process().now();
    while member.pause(ROUND) {
        let Some(host) = member.tenants() else { continue };
        known.retain(|id, _| host.record(*id).is_some());
        if !known.is_empty() && member.process().now() >= checked + PRESENCE_CHECK {
            checked = member.process().now();
            survey_missing(member, &mut known);
        }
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
                let subject = Tenant { member, logs, host: &host, record, saved, is_revived };
                scheduler.poll(&monitored::Monitored { host: &host, id: subject.record.id, subject });
            }
        }
    }
}

/// Makes the tenants without a directory look at their backups now. A dormant one would otherwise wait for a whole interval.
fn survey_missing(member: &dyn Member, known: &mut BTreeMap<u64, Known>) {
    let present: BTreeSet<String> = match member.schedule().destination.list(&directory("")) {
        Ok(listing) => listing.directories.into_iter().collect_set(),
        Err(problem) => return member.failed("cannot check that the tenants' backups are still there", &problem),
    };
    for tenant in known.values_mut().filter(|tenant| tenant.name.as_ref().is_some_and(|name| !present.contains(name))) {
        tenant.scheduler.survey_soon();
    }
}

struct Tenant<'s> {
    member: &'s dyn Member,
    logs: &'s ChangeLogs,
    host: &'s Arc<Host>,
    record: Arc<Record>,
    saved: &'s Cell<Option<Saved>>,
    is_revived: &'s Cell<bool>,
}

impl Tenant<'_> {
    fn directories(&self) -> Directories<'_> {
        Directories { member: self.member, host: self.host, record: &self.record }
    }

    fn is_responsible(&self) -> bool {
        self.member.by_all() || self.host.replica(self.record.id).leader == Some(self.member.id())
    }

    fn open(&self) -> Result<kontiki_store::tenants::Tenant, BackupError> {
        Ok(self.member.process().wait(self.host.visit(Arc::clone(&self.record)))??)
    }

    /// Compares the change log with the tenant, which had `revision` before `backups` were listed. Returns true if the
    /// change log needs a new backup to start from.
    fn check_change_log(&self, repository: &Repository, backups: &Backups, revision: i64) -> Result<bool, BackupError> {
        if self.member.schedule().changes_interval.is_none() {
            return Ok(false);
        }
        let Some(base) = backups.good.iter().rfind(|backup| backup.name.timeline.is_some()) else { return Ok(true) };
        let id = self.record.id;
        let activity = self.logs.activity(id);
        if let Some(timeline) = activity.timeline_in(repository) {
            // A restore starts from the newest backup. Members that all write may each have a timeline, though.
            let bases = if self.member.by_all() { &backups.good[..] } else { std::slice::from_ref(base) };
            if !bases.iter().any(|backup| backup.name.timeline == Some(timeline)) {
                return Ok(true);
            }
            self.logs.note_backup(id, timeline);
        }
        if base.name.revision >= revision || self.logs.will_save(id, revision) {
            return Ok(false);
        }
        let chain = Chain::of(*base, &repository.segments()?.whole);
        if chain.beyond.is_none() && chain.last() < revision {
            // The tenant became dormant before its last changes were saved, or their file has been lost.
            let _open = self.open()?;
            self.logs.take_over_again(id);
        }
        Ok(chain.beyond.is_some())
    }
}

impl Subject for Tenant<'_> {
    type Backup = Backup;
    type Error = BackupError;
    type Role = Role;

    fn role(&self) -> Role {
        self.is_responsible().then(|| (self.logs.activity(self.record.id), self.directories().cluster_branch()))
    }

    fn survey(&self) -> Result<Survey<Backup>, BackupError> {
        if !self.is_responsible() {
            return Ok(Survey::Standby);
        }
        if self.is_revived.get() || self.directories().is_of_other_branch() {
            return Ok(Survey::NoBackup);
        }
        let revision = self.host.replica(self.record.id).revision;
        let repository = self.directories().current();
        let backups = repository.backups()?;
        // A copy without timelines may have left the settings alone. Its backups must not postpone this cluster's own.
        let is_own = self.saved.get().is_some_and(|saved| backups.good.last().is_some_and(|it| it.name == saved.name));
        if !is_own
            && Found::in_newest_backup(&repository, &backups).has_foreign(&self.host.backup_tokens(self.record.id))
        {
            return Ok(Survey::NoBackup);
        }
        let counts =
            |name: &BackupName| name.timeline.is_some() && (!self.member.by_all() || name.member == self.member.id());
        let Some(backup) = repository.newest_whole(&backups, counts) else { return Ok(Survey::NoBackup) };
        if self.check_change_log(&repository, &backups, revision)? {
            return Ok(Survey::NoBackup);
        }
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
        let id = self.record.id;
        // A backup in another timeline than the one that the change log is about to choose would have to be repeated.
        if self.logs.is_starting(id) {
            return Ok(None);
        }
        let open = self.open()?;
        open.store().check_agreement().map_err(BackupError::Diverged)?;
        if open.store().mode() == kontiki_store::standby::Mode::Copying {
            return Ok(None);
        }
        self.logs.comparison.finish(member, self.host)?;
        let state = self.directories().state(open.store(), None);
        let Some(Selected { repository, token, past }) = self.directories().select(&state)? else { return Ok(None) };
        let token = match token {
            Some(Ok(token)) => Some(token),
            // Backups matter most when the members' disks are full, and the tenant directory accepts no writes then.
            Some(Err(error)) => {
                tracing::debug!(%error, tenant = self.record.name, "cannot commit a backup token; continuing without");
                None
            }
            None => Some(self.host.backup_tokens(id).last()),
        };
        // A destination that refuses deletions must still get new backups.
        let now = member.process().time_of_day_ms();
        if let Err(error) = retention::clean(&repository, &repository.backups()?, Some(member.id()), now) {
            tracing::warn!(%error, tenant = self.record.name, "cannot remove an incomplete backup");
        }
        // Before the snapshot, which must not be older than the beginning of its timeline.
        let recorded = self.logs.activity(id).timeline_in(&repository);
        let is_recorded = member.process().wait(open.store().records_history())?;
        let mut stream = member.process().wait(open.store().snapshot_stream())?.map_err(BackupError::NoSnapshot)?;
        if !state.may_add_to(&repository)? {
            return Ok(None);
        }
        let header = *stream.header();
        let complete = past.and_then(|past| past.chain).filter(|chain| chain.last() == header.revision);
        let timeline = match recorded.or(complete.and_then(|chain| chain.base.name.timeline)) {
            Some(timeline) => timeline,
            None => state.new_timeline()?,
        };
        let last_change = state.fingerprint(header.revision)?;
        let estimate = stream.estimated_bytes();
        let snapshot = Snapshot { header, estimate, timeline: Some(timeline), last_change, token, is_recorded };
        let backup = save::save(&repository, &snapshot, &mut save::blobs(&mut stream, &|| member.is_stopping()))?;
        self.saved.set(Some(Saved { name: backup.name, index: header.index }));
        self.is_revived.set(false);
        let file = save::shown(&repository, &backup.name);
        tracing::debug!(file, revision = header.revision, "saved and verified a backup");
        Ok(Some(backup))
    }

    fn periods(&self, _: &Backup) -> String {
        let path = format!("{}/{}", directory(&self.record.name), self.directories().current().name);
        periods_of(&path, self.member.by_all().then(|| self.member.id()))
    }

    fn oldest_ms(&self, _: &Backup) -> Result<Option<u64>, BackupError> {
        Ok(self.directories().current().backups()?.oldest_scheduled_ms())
    }

    fn expire(&self, rule: Retention, newest: &Backup) -> Result<(), BackupError> {
        let expiry = Expiry { rule, scheduled: true, by_all: self.member.by_all() };
        let now = self.member.process().time_of_day_ms();
        let repository = self.directories().current();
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
