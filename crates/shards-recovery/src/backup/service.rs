//! The backups of a running store. Each store saves its ranges when it is told to. The leader of placement also runs the schedule,
//! and records the changes. The files decide what is due, so a new leader continues where they end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use kontiki_backups::heads::{OtherWriters, SecondWriter};
use kontiki_backups::retention::Retention;
use kontiki_backups::scheduler::{self, Backoff, Schedule, Scheduler, Survey, Task, periods_of};
use kontiki_backups::time::milliseconds;
use kontiki_backups::{Host, Interrupted};
use kontiki_shards::backup::{Job, Order, Outcome, Subject};
use kontiki_shards::{Client, DiscontinuityCause, Error, Store};
use kontiki_sync::{Mutex, MutexGuard};
use kontiki_txn::Timestamp;
use tokio::sync::watch;

use super::agreement::Sharing;
use super::branch::{Author, Branches};
use super::duties::{Listing, Monitor};
use super::make::{self, Plan};
use super::recorder::{Context, LEADER_CHECK, READ_INTERVAL, Recorder, is_in_charge};
use super::{agreement, layers, retention};
use crate::bug::{self, planted};
use crate::error::BackupError;
use crate::repository::{Backup, Repository};

/// The longest pause after the change log has failed.
const LONGEST_RETRY: Duration = Duration::from_secs(60);
/// A call waits this long for its order before it says that the work continues.
const CALL: Duration = Duration::from_secs(1);
/// The outcome of an order is kept this long, in case its response was lost.
const OUTCOMES_KEPT: Duration = Duration::from_secs(60);
/// How often the monitor looks at the role of this store and at the running backup.
const OBSERVATION_INTERVAL: Duration = Duration::from_secs(1);

/// An order that was begun.
#[derive(Clone)]
struct Work {
    plan: Arc<Plan>,
    outcome: watch::Receiver<Option<Outcome>>,
    asked: Duration,
}

#[derive(Default)]
struct Orders {
    /// By the number of the capture or the order, and that of the range.
    begun: BTreeMap<(u64, u64), Work>,
    /// When the old ones are next forgotten. Doing that for every order would take quadratic time.
    next_sweep: Duration,
}

/// How far this store has recorded the changes.
#[derive(Clone, Copy)]
struct Recording {
    branch: u32,
    /// The changes continue without a gap from every backup at or after this timestamp.
    since: Timestamp,
    saved: Timestamp,
}

struct Service {
    store: Store,
    client: Client,
    /// The first branch of the cluster's backups.
    first: Repository,
    /// The branch that was last found to be the cluster's own.
    branch: AtomicU32,
    other_writers: Mutex<OtherWriters>,
    schedule: Schedule,
    orders: Mutex<Orders>,
    recording: Mutex<Option<Recording>>,
    monitor: Monitor,
}

/// Stops the threads of a host when the future that owns it is dropped.
struct StopOnDrop(Host);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Makes the backups until the future is dropped, which stops the host.
pub async fn run(host: Host, store: Store, client: Client, schedule: Schedule) {
    let _stop = StopOnDrop(host.clone());
    store.backup_status().interval_ms = milliseconds(schedule.interval);
    store.backup_status().changes_interval_ms = schedule.changes_interval.map_or(0, milliseconds);
    store.backup_status().recipients = schedule.destination.recipients().to_owned();
    let first = Repository {
        host: host.clone(),
        destination: schedule.destination.clone(),
        cluster: store.cluster(),
        branch: 1,
        thresholds: store.thresholds(),
    };
    let service = Arc::new(Service {
        store,
        client,
        first,
        branch: AtomicU32::new(1),
        other_writers: Mutex::default(),
        schedule,
        orders: Mutex::default(),
        recording: Mutex::default(),
        monitor: Monitor::default(),
    });
    let weak = Arc::downgrade(&service);
    service.store.report_backups_with(move || {
        let service = weak.upgrade()?;
        service.observe();
        Some(service.monitor.report(&service.store, &service.repository(), &service.schedule))
    });
    let weak = Arc::downgrade(&service);
    service.store.handle_backups_with(move |order| {
        let service = weak.upgrade().ok_or_else(|| Error::Unavailable("the store is stopping".to_owned()));
        Box::pin(async move { service?.answer(&order).await })
    });
    let start = |name: &str, subject: Subject, work: fn(&Service)| {
        let own = Arc::clone(&service);
        if let Err(problem) = host.threads.spawn(name, Box::new(move || work(&own))) {
            service.note(subject, Some(&problem.into()));
        }
    };
    start("backup", Subject::Backups, |service| Scheduler::new(service.host(), &service.schedule).run(service));
    start("backup-changes", Subject::Changes, |service| drop(service.keep_recording()));
    loop {
        service.observe();
        host.pause(OBSERVATION_INTERVAL).await;
    }
}

impl Service {
    fn host(&self) -> &Host {
        &self.first.host
    }

    fn repository(&self) -> Repository {
        self.first.with_branch(self.branch.load(Relaxed))
    }

    /// Looks for the cluster's own branch again. If there is none, this is the one that the next file begins.
    fn select_repository(&self) -> Result<Repository, BackupError> {
        let selected = self.branches(&self.repository()).select()?;
        self.branch.store(selected.branch, Relaxed);
        Ok(selected)
    }

    fn author(&self) -> Author {
        Author::Store(self.store.id())
    }

    fn branches<'s>(&'s self, repository: &'s Repository) -> Branches<'s> {
        Branches { repository, client: &self.client, author: self.author() }
    }

    fn context<'s>(&'s self, repository: &'s Repository) -> Context<'s> {
        Context { store: &self.store, client: &self.client, repository, monitor: &self.monitor }
    }

    /// The branch whose backups this store reports. One that is not in charge must not depend on placement for that.
    fn surveyed_repository(&self) -> Result<Repository, BackupError> {
        if is_in_charge(&self.store) {
            return self.select_repository();
        }
        let known = self.repository();
        let has_choice = known.branches()?.iter().any(|branch| *branch != known.branch);
        let Some(Ok(Some(own))) = has_choice.then(|| self.branches(&known).find_own()) else { return Ok(known) };
        self.branch.store(own.branch, Relaxed);
        Ok(own)
    }

    /// Reports a copy of the cluster that keeps writing to the destination.
    fn look_for_other_writers(&self, own: &Repository) -> Result<(), BackupError> {
        let others = own.branches()?.into_iter().filter(|branch| *branch != own.branch);
        let directories: Vec<String> = others.map(|branch| own.with_branch(branch).directory()).collect();
        // No lock is held while the destination is asked.
        let mut writers = std::mem::take(&mut *self.other_writers.lock());
        let found = writers.find(&*own.destination, &directories, self.host().now());
        *self.other_writers.lock() = writers;
        self.note(Subject::OtherWriter, found.map(BackupError::SecondWriter).as_ref());
        Ok(())
    }

    fn observe(&self) {
        self.monitor.observe(self.host().now(), is_in_charge(&self.store));
        let recording = *self.recording();
        if let (Some(listing), Some(Recording { since, saved, .. })) = (&mut self.monitor.state().listing, recording) {
            listing.extend(since, saved);
        }
    }

    /// Finds out what can be restored, if the backups have changed. A failure only leaves that unknown.
    fn take_inventory(&self, repository: &Repository, backups: &[Backup]) {
        let is_known = self.monitor.state().listing.as_ref().is_some_and(|listing| listing.backups == backups);
        if !is_known {
            let listing = repository.change_log().ok().map(|log| Listing::new(backups.to_vec(), &log, false));
            self.monitor.state().listing = listing;
        }
    }

    fn recording(&self) -> MutexGuard<'_, Option<Recording>> {
        self.recording.lock()
    }

    /// Counts and logs a failure, or notes that there is none any more.
    fn note(&self, subject: Subject, problem: Option<&BackupError>) {
        let mut status = self.store.backup_status();
        let Some(problem) = problem else { return drop(status.problems.remove(&subject)) };
        if self.host().is_stopped() {
            return;
        }
        let what = match subject {
            Subject::Backups => "The backup failed",
            Subject::Changes => "Cannot save changes to the change log",
            Subject::Removal => "Cannot remove expired backups",
            Subject::Sharing => "The backup destination is not shared",
            Subject::OtherWriter if matches!(problem, BackupError::SecondWriter(SecondWriter::Unknown(_))) => {
                "The backup destination may have a second writer"
            }
            Subject::OtherWriter => "The backup destination has a second writer",
        };
        let problem = problem.to_string();
        tracing::error!(problem, "{}", what.to_lowercase());
        status.failures += 1;
        status.problems.insert(subject, format!("{what}: {}.", problem.trim_end_matches(['.', ' '])));
    }

    async fn answer(self: Arc<Self>, order: &[u8]) -> Result<Bytes, Error> {
        let begun = match Order::decode(order).map_err(|fault| Error::Invalid(fault.to_string()))? {
            Order::Recipients => {
                return Ok(Outcome::Recipients(self.first.destination.recipients().to_owned()).encode());
            }
            Order::Probe(number) => {
                self.begin((number, 0), false, move |service, _| Ok(agreement::look_for_probe(&service.first, number)?))
            }
            Order::Save(job) => self.begin_saving(1, *job)?,
            Order::SaveInBranch(branch, job) => self.begin_saving(branch, *job)?,
            Order::Now { number, is_full, keep } => {
                self.begin((number, 0), is_full, move |service, plan| service.make_now(plan, keep))
            }
        };
        let Work { plan, mut outcome, .. } = begun.map_err(|problem| Error::Unavailable(problem.to_string()))?;
        let ended = self.host().within(CALL, outcome.wait_for(Option::is_some)).await;
        let working = || Outcome::Working(plan.saved_ranges.load(Relaxed), plan.all_ranges.load(Relaxed));
        match ended {
            None => Ok(working().encode()),
            Some(Ok(ended)) => Ok(ended.clone().unwrap_or_else(working).encode()),
            Some(Err(_)) => Err(Error::Unavailable("the store is stopping".to_owned())),
        }
    }

    /// Fails if this store has restarted, and so no longer has the capture.
    fn begin_saving(self: &Arc<Self>, branch: u32, job: Job) -> Result<Result<Work, Interrupted>, Error> {
        let range = job.range.id;
        let mark = self.store.captured_mark(job.capture, range).ok_or(Error::RangeNotFound { range })?;
        Ok(self.begin((job.capture, range.0), false, move |service, _| {
            let repository = service.first.with_branch(branch);
            Ok(Outcome::Saved(layers::save(&repository, &service.client, service.store.id(), job, Some(mark))?))
        }))
    }

    /// Begins an order on a thread of its own, unless that was done before.
    fn begin(
        self: &Arc<Self>,
        key: (u64, u64),
        is_full: bool,
        task: impl FnOnce(&Service, &Plan) -> Result<Outcome, BackupError> + Send + 'static,
    ) -> Result<Work, Interrupted> {
        let now = self.host().now();
        let mut orders = self.orders.lock();
        if now >= orders.next_sweep {
            orders.begun.retain(|_, work| now < work.asked + OUTCOMES_KEPT || work.outcome.borrow().is_none());
            orders.next_sweep = now + OUTCOMES_KEPT;
        }
        if let Some(work) = orders.begun.get_mut(&key) {
            work.asked = now;
            return Ok(work.clone());
        }
        let (ended, outcome) = watch::channel(None);
        let work =
            Work { plan: Arc::new(Plan { is_full, author: self.author(), ..Plan::default() }), outcome, asked: now };
        let service = Arc::clone(self);
        let plan = Arc::clone(&work.plan);
        let carry_out = move || {
            let outcome = task(&service, &plan).unwrap_or_else(|problem| Outcome::Failed(problem.to_string()));
            // The caller must find the store gone, and not its backup failed, so that it begins again without this store.
            if !service.host().is_stopped() {
                ended.send_replace(Some(outcome));
            }
        };
        self.host().threads.spawn("backup-order", Box::new(carry_out))?;
        orders.begun.insert(key, work.clone());
        Ok(work)
    }

    fn make_now(&self, plan: &Plan, keep: Option<u64>) -> Result<Outcome, BackupError> {
        agreement::compare_keys(self.context(&self.first))?;
        agreement::probe_destination(self.context(&self.first))?;
        let made = make::now(&self.repository(), &self.client, plan, keep)?;
        self.store.backup_status().last_success_ms = made.backup.physical();
        Ok(Outcome::Made(made))
    }

    /// The earliest backup that counts for the schedule. `None` while that is not known.
    fn earliest_backup(&self) -> Option<Timestamp> {
        if self.schedule.changes_interval.is_some() {
            return self.recording().map(|recording| recording.since);
        }
        // Without a change log, the destruction of a span is no reason for a backup.
        let policy = self.store.policy();
        let recovery = policy.discontinuities.iter().rfind(|event| event.cause == DiscontinuityCause::ForcedRecovery);
        Some(recovery.map_or(policy.restored, |event| event.at.max(policy.restored)))
    }

    fn keep_recording(&self) -> Result<(), Interrupted> {
        let Some(interval) = self.schedule.changes_interval else { return Ok(()) };
        let mut backoff = Backoff::default();
        let mut has_gap = false;
        loop {
            self.host().sleep(LEADER_CHECK)?;
            if !is_in_charge(&self.store) {
                self.note(Subject::Changes, None);
                self.store.backup_status().saved_until_ms = 0;
                backoff = Backoff::default();
            } else if !backoff.is_waiting(self.host().now()) {
                let Err(problem) = self.record(interval, &mut has_gap, &mut backoff);
                *self.recording() = None;
                if !matches!(problem, BackupError::NewTimeline | BackupError::Deposed | BackupError::OtherWriter(_)) {
                    has_gap |= matches!(problem, BackupError::ChangesCollected);
                    self.note(Subject::Changes, Some(&problem));
                    backoff.fail(self.host().now(), LONGEST_RETRY);
                    if planted(bug::RECORDER_NEVER_RETRIES) {
                        return Ok(());
                    }
                }
            }
        }
    }

    fn record(
        &self,
        interval: Duration,
        has_gap: &mut bool,
        backoff: &mut Backoff,
    ) -> Result<std::convert::Infallible, BackupError> {
        let context = self.context(&self.first);
        // This comes before everything that can fail, so that the changes wait and their age is reported.
        let held = context.renew_hold()?;
        if self.store.backup_status().saved_until_ms == 0 {
            self.store.backup_status().saved_until_ms = held.physical();
        }
        agreement::compare_keys(context)?;
        let repository = self.select_repository()?;
        let context = self.context(&repository);
        let start = context.find_start(held, *has_gap)?;
        let mut recorder = Recorder::new(context, &start);
        let publish = |recorder: &Recorder<'_>| {
            self.store.backup_status().saved_until_ms = recorder.safe_until().physical();
            *self.recording() =
                Some(Recording { branch: repository.branch, since: start.since, saved: recorder.saved });
        };
        publish(&recorder);
        loop {
            // The backups move if the destination was replaced, and the changes must follow them.
            if self.branch.load(Relaxed) != repository.branch {
                return Err(BackupError::NewTimeline);
            }
            let next_step = self.host().now() + interval.min(READ_INTERVAL);
            recorder.step(interval)?;
            self.monitor.state().changes.succeeded = Some(self.host().now());
            publish(&recorder);
            self.note(Subject::Changes, None);
            *has_gap = false;
            *backoff = Backoff::default();
            context.wait(async {
                self.host().clock.sleep_until(next_step).await;
                Ok::<(), BackupError>(())
            })?;
        }
    }
}

impl scheduler::Subject for Service {
    type Backup = (Repository, Backup);
    type Error = BackupError;
    type Role = (bool, Option<Timestamp>);

    fn role(&self) -> Self::Role {
        (is_in_charge(&self.store), self.earliest_backup())
    }

    fn survey(&self) -> Result<Survey<Self::Backup>, BackupError> {
        let known = self.branch.load(Relaxed);
        let listed = self.surveyed_repository().and_then(|repository| Ok((repository.backups()?, repository)));
        let (backups, repository) = listed.inspect_err(|_| self.monitor.state().listing = None)?;
        let newest_ms = backups.last().map_or(0, |newest| newest.at.physical());
        let before_ms = std::mem::replace(&mut self.store.backup_status().last_success_ms, newest_ms);
        if before_ms > 0 && newest_ms == 0 && repository.branches()?.iter().all(|branch| *branch == known) {
            self.note(Subject::Backups, Some(&BackupError::BackupsGone));
        }
        // The changes must begin before the backup, or they would not continue it. But if they fail, backups go on.
        let earliest = self.earliest_backup();
        let awaits_recorder =
            earliest.is_none() && !self.store.backup_status().problems.contains_key(&Subject::Changes);
        if !is_in_charge(&self.store) || awaits_recorder {
            self.note(Subject::Sharing, None);
            self.note(Subject::OtherWriter, None);
            *self.other_writers.lock() = OtherWriters::default();
            self.monitor.state().listing = None;
            return Ok(Survey::Standby);
        }
        self.take_inventory(&repository, &backups);
        self.look_for_other_writers(&repository)?;
        let now = self.host().wait(self.client.timestamp())??;
        let Some(last) = backups.iter().rfind(|backup| backup.is_scheduled && Some(backup.at) >= earliest) else {
            return Ok(Survey::NoBackup);
        };
        let age = Duration::from_millis(now.physical().abs_diff(last.at.physical()));
        Ok(Survey::Newest { backup: (repository, *last), age })
    }

    /// Files can be deleted, or written while the destination was not mounted.
    fn find_gap(&self, (repository, newest): &Self::Backup) -> Result<Option<BackupError>, BackupError> {
        // This is read before the files are listed, so they must reach it.
        let Some(recording) = *self.recording() else { return Ok(None) };
        if recording.branch != repository.branch || recording.saved <= newest.at || recording.since > newest.at {
            return Ok(None);
        }
        let log = repository.change_log()?;
        let reached = log.reach(newest);
        let backups = self.monitor.state().listing.as_ref().map(|listing| listing.backups.clone());
        let listing = backups.map(|backups| Listing::new(backups, &log, reached < recording.saved));
        self.monitor.state().listing = listing;
        Ok((reached < recording.saved).then_some(BackupError::ChangesGone(reached)))
    }

    fn back_up(&self) -> Result<Option<Self::Backup>, BackupError> {
        agreement::compare_keys(self.context(&self.first))?;
        match agreement::probe_destination(self.context(&self.first)) {
            // A backup in the directory of one store is better than none.
            Err(problem @ BackupError::NotShared { .. }) => self.note(Subject::Sharing, Some(&problem)),
            Err(problem) => return Err(problem),
            Ok(Sharing::Confirmed) => self.note(Subject::Sharing, None),
            // The silent store may be the one that an earlier probe has reported.
            Ok(Sharing::Unknown) => {}
        }
        let plan = Arc::new(Plan { is_scheduled: true, author: self.author(), ..Plan::default() });
        self.monitor.state().plan = Arc::downgrade(&plan);
        let (repository, backup, made) = make::make(&self.repository(), &self.client, &plan)?;
        self.store.backup_status().last_success_ms = backup.at.physical();
        self.monitor.state().backup.succeeded = Some(self.host().now());
        tracing::info!(file = made.file, ranges = made.ranges, bytes = made.written, "saved and verified a backup");
        Ok(Some((repository, backup)))
    }

    fn periods(&self, (repository, _): &Self::Backup) -> String {
        periods_of(&repository.directory(), None)
    }

    fn oldest_ms(&self, (repository, _): &Self::Backup) -> Result<Option<u64>, BackupError> {
        let backups = repository.backups()?;
        Ok(backups.iter().find(|backup| backup.is_scheduled).map(|backup| backup.at.physical()))
    }

    fn expire(&self, rule: Retention, (repository, _): &Self::Backup) -> Result<(), BackupError> {
        // A copy of the cluster may have taken over the directory during the backup.
        if self.branches(repository).find_own()?.is_none_or(|own| own.branch != repository.branch) {
            return Ok(());
        }
        retention::apply(repository, rule, true).map(drop)
    }

    fn report(&self, task: Task, failure: Option<&BackupError>) {
        let subject = match task {
            Task::Backup => Subject::Backups,
            Task::GapCheck => Subject::Changes,
            Task::Expiry => Subject::Removal,
        };
        self.note(subject, failure);
    }
}
