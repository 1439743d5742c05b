//! The backups of the default tenant, as the [scheduler](kontiki_backups::scheduler) sees them.

use std::cell::RefCell;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_backups::heads::OtherWriters;
use kontiki_backups::retention::Retention;
use kontiki_backups::scheduler::{Scheduler, Subject, Survey, Task, periods_of};
use kontiki_store::standby::Mode;

use crate::error::BackupError;
use crate::legacy::before_lineages::before_lineage;
use crate::names::{BackupName, RepositoryName, Timeline};
use crate::plan::Chain;
use crate::progress::FAILING_MAX;
use crate::repository::Standing;
use crate::repository::{Backup, Backups, Repository};
use crate::retention::Expiry;
use crate::save::Snapshot;
use crate::shared::{BackupState, Chosen, TICK};
use crate::{keys, lineage, retention, save};

/// Works until the member stops.
pub fn run(shared: &BackupState) {
    let member = Member { shared, watched: RefCell::default(), other_writers: RefCell::default() };
    let mut scheduler = Scheduler::new(&shared.host, &shared.schedule);
    while shared.pause(TICK) {
        scheduler.poll(&member);
    }
}

struct Member<'s> {
    shared: &'s BackupState,
    /// While another member makes the backups: the directories of the lineage, and this cluster's among them.
    watched: RefCell<Option<(Vec<RepositoryName>, RepositoryName)>>,
    other_writers: RefCell<OtherWriters>,
}

#[derive(PartialEq)]
struct Role {
    has_caught_up: bool,
    lineage: Option<u64>,
    writes_to: Option<(RepositoryName, Timeline)>,
    copied_revision: i64,
    has_timelines: bool,
}

impl Subject for Member<'_> {
    type Backup = (Chosen, Backup);
    type Error = BackupError;
    type Role = Role;

    fn role(&self) -> Role {
        let has_caught_up = *self.shared.store.caught_up().borrow();
        let writes_to = self.shared.current().map(|chosen| (chosen.repository.name, chosen.timeline));
        Role {
            has_caught_up,
            lineage: self.shared.lineage(),
            writes_to,
            copied_revision: self.copied_revision(),
            has_timelines: self.shared.store.has_timelines(),
        }
    }

    fn survey(&self) -> Result<Survey<Self::Backup>, BackupError> {
        if !*self.shared.store.caught_up().borrow() {
            return Ok(Survey::Standby);
        }
        let Some(chosen) = self.shared.current() else {
            self.shared.progress.other_writer.idle();
            self.other_writers.take();
            if let Err(error) = self.watch() {
                tracing::warn!(%error, "cannot check the existing backups");
            }
            return Ok(Survey::Standby);
        };
        let repository = &chosen.repository;
        self.look_for_other_writers(repository.name)?;
        // The directory of a lineage gets a backup at once, so that it does not depend on what it has inherited.
        let counts = |name: &BackupName| {
            name.timeline == Some(chosen.timeline) && (repository.name.branch.is_none() || !repository.is_former(name))
        };
        let Some(last) = repository.newest_whole(&self.list(repository)?, counts) else { return Ok(Survey::NoBackup) };
        if last.name.revision < self.copied_revision() {
            return Ok(Survey::NoBackup);
        }
        // Every restore that starts from a backup from below feature level 1 has to warn.
        if self.shared.store.has_timelines() && !repository.recorded().covers(last.name.number.into())? {
            return Ok(Survey::NoBackup);
        }
        // If the clock was set back, the last backup is in the future. The next one must not wait for that time.
        let age = Duration::from_millis(last.name.time.abs_diff(self.shared.host.time_of_day_ms()));
        Ok(Survey::Newest { backup: (chosen, last), age })
    }

    fn find_gap(&self, (chosen, newest): &Self::Backup) -> Result<Option<BackupError>, BackupError> {
        // This is read before the files are listed, so they must reach it.
        let saved = self.shared.log.saved.load(Relaxed);
        let reached = Chain::of(*newest, &chosen.repository.segments()?.whole).last();
        // `saved` may be that of another timeline by now.
        let is_current = || self.shared.current().is_some_and(|now| now.timeline == chosen.timeline);
        if reached >= saved || !self.holds(chosen)? || !is_current() {
            return Ok(None);
        }
        Ok(Some(BackupError::ChangesGone { reached, repository: chosen.repository.show() }))
    }

    fn back_up(&self) -> Result<Option<Self::Backup>, BackupError> {
        let shared = self.shared;
        let Some(chosen) = shared.current() else { return Ok(None) };
        // Backups of an incomplete copy would displace the usable ones.
        if shared.store.mode() == Mode::Copying || !self.holds(&chosen)? {
            return Ok(None);
        }
        let began = shared.host.now();
        // Its backup would count for the retention, and become the base of a restore.
        shared.store.check_agreement().map_err(BackupError::Diverged)?;
        let is_recorded = shared.host.wait(shared.store.records_history())?;
        let mut stream = shared.host.wait(shared.store.snapshot_stream())?.map_err(BackupError::NoSnapshot)?;
        if !shared.may_add_to(&chosen.repository)? {
            return Ok(None);
        }
        let header = *stream.header();
        let snapshot = Snapshot {
            header,
            estimate: stream.estimated_bytes(),
            timeline: Some(chosen.timeline),
            last_change: shared.fingerprint(header.revision)?,
            token: None,
            is_recorded,
        };
        let backup =
            save::save(&chosen.repository, &snapshot, &mut save::blobs(&mut stream, &|| shared.is_stopping()))?;
        drop(stream);
        // If the member has moved to another directory meanwhile, this backup is among those of another cluster.
        if shared.chosen().as_ref().is_some_and(|now| now.repository.name != chosen.repository.name) {
            return save::remove(&chosen.repository, &backup.name).map(|()| None);
        }
        shared.store.backups().last_success_ms.store(backup.name.time, Relaxed);
        tracing::info!(
            file = save::shown(&chosen.repository, &backup.name),
            revision = backup.name.revision,
            bytes = backup.bytes,
            took = ?shared.host.now().saturating_sub(began),
            "saved and verified a backup"
        );
        Ok(Some((chosen, backup)))
    }

    fn periods(&self, (chosen, _): &Self::Backup) -> String {
        let member = self.shared.store.status().member_id;
        periods_of(&chosen.repository.name.to_string(), self.shared.by_all.then_some(member))
    }

    fn oldest_ms(&self, (chosen, _): &Self::Backup) -> Result<Option<u64>, BackupError> {
        Ok(chosen.repository.backups()?.oldest_scheduled_ms())
    }

    fn expire(&self, rule: Retention, (chosen, newest): &Self::Backup) -> Result<(), BackupError> {
        if !self.holds(chosen)? {
            return Ok(()); // the next writer removes what has expired
        }
        let expiry = Expiry { rule, scheduled: true, by_all: self.shared.by_all };
        let now = self.shared.host.time_of_day_ms();
        if let removed @ 1.. = expiry.apply(&chosen.repository, &newest.name, &self.shared.other_writers(), now)? {
            tracing::info!(removed, "removed expired backups");
        }
        Ok(())
    }

    fn report(&self, task: Task, failure: Option<&BackupError>) {
        let what = match task {
            Task::Backup => "backup failed; retrying",
            Task::GapCheck => "there is a gap in the change log; taking a new backup",
            Task::Expiry => "cannot remove expired backups",
        };
        failure.inspect(|problem| self.shared.failed(what, problem));
        let tracker = &self.shared.progress.scheduler;
        match (task, failure) {
            (Task::Backup, None) => tracker.idle(),
            (Task::Backup | Task::GapCheck, Some(problem)) => {
                tracker.expect_by(self.shared.host.now() + FAILING_MAX);
                tracker.failed(problem);
            }
            // Backups that outlive their retention endanger no data, and some destinations forbid deletion.
            (Task::Expiry, _) | (Task::GapCheck, None) => {}
        }
    }
}

impl Member<'_> {
    /// A standby has no change log, so it needs a backup as soon as it has copied a snapshot of its source.
    fn copied_revision(&self) -> i64 {
        self.shared.store.reader().standby().map_or(0, |record| record.copied_revision)
    }

    /// Reports a copy of the cluster that keeps writing to the destination.
    fn look_for_other_writers(&self, own: RepositoryName) -> Result<(), BackupError> {
        let Some(branch) = own.branch else { return Ok(()) };
        let destination = &self.shared.schedule.destination;
        let names = Repository::branches(destination, own.cluster, branch.lineage)?;
        let others: Vec<String> = names.iter().filter(|name| **name != own).map(ToString::to_string).collect();
        let now = self.shared.host.now();
        let tracker = &self.shared.progress.other_writer;
        match self.other_writers.borrow_mut().find(&**destination, &others, now) {
            Some(problem) => {
                tracker.expect_by(now);
                tracker.failed(problem);
            }
            None => tracker.idle(),
        }
        Ok(())
    }

    /// Looks at the backups that another member makes.
    fn watch(&self) -> Result<(), BackupError> {
        let shared = self.shared;
        let Some(lineage) = shared.lineage() else {
            return self.list(&before_lineage(shared)?.0).map(drop);
        };
        let destination = &shared.schedule.destination;
        let names = Repository::branches(destination, shared.store.status().cluster_id, lineage)?;
        let own = match self.watched.take().filter(|(before, _)| *before == names) {
            Some((_, own)) => own,
            None => lineage::branch(shared, lineage, None)?.name,
        };
        // Until the leader has made a new directory, the choice can still change.
        self.watched.replace(names.contains(&own).then_some((names, own)));
        shared.store.backups().branch.store(own.branch.map_or(0, |branch| branch.number), Relaxed);
        let repository = Repository::open(destination, own)?;
        if let Err(problem) = keys::compare(shared, &repository, &self.list(&repository)?.good) {
            shared.failed("this member's keys do not match the backups", &problem);
        }
        Ok(())
    }

    /// Lists the backups, sets the metric, and removes what interruptions have left.
    fn list(&self, repository: &Repository) -> Result<Backups, BackupError> {
        let shared = self.shared;
        let backups = repository.backups()?;
        let newest = repository.newest_whole(&backups, |name| repository.owns(name));
        shared.store.backups().last_success_ms.store(newest.map_or(0, |backup| backup.name.time), Relaxed);
        let member = Some(shared.store.status().member_id);
        if let Err(error) = retention::clean(repository, &backups, member, shared.host.time_of_day_ms()) {
            tracing::warn!(%error, "cannot remove an incomplete backup");
        }
        Ok(backups)
    }

    fn holds(&self, chosen: &Chosen) -> Result<bool, BackupError> {
        let holds = self.shared.standing(chosen)? == Standing::Held;
        self.shared.log.doubts_claim.fetch_or(!holds, Relaxed);
        Ok(holds)
    }
}
