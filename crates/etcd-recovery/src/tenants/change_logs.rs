//! Writes the change logs of tenants, with the [recorder](crate::recorder) of the default tenant.
//!
//! A dormant tenant cannot change, so it has no part in this. When a tenant is opened, every member begins to keep its
//! newest changes in memory. The first change makes the tenant's leader take over the change log, and the leader then
//! keeps the tenant open until everything is saved. A tenant that is only read causes no request to the destination.
//!
//! One thread looks at the open tenants and never waits for the destination. Workers write the files.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_backups::scheduler::Backoff;
use kontiki_backups::time;
use kontiki_store::tenants::{ChangeLogAge, Host, OpenTenant, State};
use kontiki_store::{Store, WatchStream};
use kontiki_sync::Mutex;

use super::comparison::Comparison;
use super::directories::{Directories, Selected, branch_name};
use super::member::Member;
use crate::error::BackupError;
use crate::legacy::tokens;
use crate::names::{RepositoryName, Timeline};
use crate::past::{Fit, Past};
use crate::recorder::{Position, Recorder};
use crate::repository::{Backup, Repository};
use crate::shared::{BackupState, ChangeLog, Chosen, Duty, TICK};

/// How often open tenants are looked at. The time of a change of users, roles or leases is late by at most this much.
const ROUND: Duration = Duration::from_millis(50);
/// The memory for a tenant's newest changes. Older ones are read from its MVCC history, without their exact times.
const TAIL_BYTES: usize = 2 << 20;
/// The same for its changes of users, roles and leases.
const NOTE_BYTES: usize = 512 << 10;
/// A follower keeps changes for two intervals and this time, so that it has the unsaved ones after an election.
const ELECTION_ALLOWANCE: Duration = Duration::from_secs(10);
/// Most tenants whose changes are written at the same time.
const WORKERS_MAX: usize = 32;
/// The longest pause after a failure.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// During an outage of the destination, a tenant may become dormant after this time. It is woken again afterwards.
const KEEP_OPEN_MAX: Duration = Duration::from_secs(600);
/// The pause between two attempts to catch up. It is long enough for an unused tenant to become dormant.
const CATCH_UP_PAUSE: Duration = Duration::from_secs(3);
/// The longest pause after a round that has saved no known change.
const TAKEOVER_PAUSE: Duration = Duration::from_secs(1);

/// What the scheduler of a tenant's backups needs to know about its change log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Activity {
    /// The tenant is open, and has changed since it was opened.
    has_changed: bool,
    writes_to: Option<(RepositoryName, Timeline)>,
}

impl Activity {
    /// The timeline to which this member adds changes in this directory.
    pub fn timeline_in(&self, repository: &Repository) -> Option<Timeline> {
        self.writes_to.filter(|(name, _)| *name == repository.name).map(|(_, timeline)| timeline)
    }
}

/// Changes with the keys, users, roles and leases of a tenant.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Mark {
    revision: i64,
    note_index: u64,
}

impl Mark {
    fn of(store: &Store, log: &ChangeLog) -> Result<Mark, BackupError> {
        let revision = store.reader().revision();
        Ok(Mark { revision, note_index: log.journal.last_index(store)? })
    }
}

/// A tenant that is open.
struct Followed {
    tenant: OpenTenant,
    log: Arc<ChangeLog>,
    status: Mutex<Status>,
}

#[derive(Default)]
struct Status {
    /// The state up to which nothing needs saving. `None` if only the destination can tell.
    settled: Option<Mark>,
    /// The last time at which the tenant is known to have had no later state than that.
    settled_at: Duration,
    /// Every change from before this time can be restored. It stands still while a timeline waits for its backup.
    restorable_at: Duration,
    activity: Activity,
    /// The timeline that is known to have a backup.
    based: Option<Timeline>,
    position: Position,
    /// Whether a worker has the tenant, or will get it.
    is_queued: bool,
    /// The next changes are written at this time.
    due: Duration,
    backoff: Backoff,
    has_failed: bool,
    /// The next worker must compare the files with the tenant, even if this member has taken over already.
    must_take_over: bool,
    /// Since when something has waited to be saved.
    unsaved_since: Option<Duration>,
    /// Keeps the tenant open meanwhile.
    store: Option<Store>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Arc<Followed>>,
    workers: usize,
}

/// The change logs of the tenants that are open at a member.
pub struct ChangeLogs {
    pub member: Arc<dyn Member>,
    pub comparison: Arc<Comparison>,
    open: Mutex<BTreeMap<u64, Arc<Followed>>>,
    queue: Mutex<Queue>,
}

impl ChangeLogs {
    pub fn new(member: Arc<dyn Member>, comparison: Arc<Comparison>) -> ChangeLogs {
        ChangeLogs { member, comparison, open: Mutex::default(), queue: Mutex::default() }
    }

    /// `None` while the tenant is dormant.
    fn with_status<T>(&self, id: u64, with: impl FnOnce(&mut Status) -> T) -> Option<T> {
        let followed = self.open.lock().get(&id).cloned()?;
        let mut status = followed.status.lock();
        Some(with(&mut status))
    }

    pub fn activity(&self, id: u64) -> Activity {
        self.with_status(id, |status| status.activity).unwrap_or_default()
    }

    /// Whether the member is about to choose a timeline for the tenant's changes.
    pub fn is_starting(&self, id: u64) -> bool {
        let is_starting = |status: &mut Status| {
            status.unsaved_since.is_some() && status.activity.writes_to.is_none() && !status.has_failed
        };
        self.with_status(id, is_starting).unwrap_or(false)
    }

    /// Whether the member knows that it still has to save this revision.
    pub fn will_save(&self, id: u64, revision: i64) -> bool {
        self.with_status(id, |status| status.settled.is_none_or(|mark| mark.revision < revision)).unwrap_or(false)
    }

    /// Takes note that a timeline has a backup.
    pub fn note_backup(&self, id: u64, timeline: Timeline) {
        self.with_status(id, |status| status.based = Some(timeline));
    }

    /// Makes the member find out where the files of an open tenant end, and add what is missing.
    pub fn take_over_again(&self, id: u64) {
        self.with_status(id, |status| {
            status.settled = None;
            status.must_take_over = true;
        });
    }

    /// Works until the member stops, and then saves the last changes.
    pub fn run(self: Arc<ChangeLogs>) {
        let Some(interval) = self.member.schedule().changes_interval else { return };
        let host = loop {
            if let Some(host) = self.member.tenants() {
                break host;
            }
            if !self.member.pause(TICK) {
                return;
            }
        };
        // The host keeps the observer, so strong references would keep both alive for ever.
        let logs = Arc::downgrade(&self);
        let own_host = Arc::downgrade(&host);
        host.observe_open_tenants(Box::new(move |tenant| {
            let task = logs.upgrade().and_then(|logs| logs.follow(tenant, own_host.clone()));
            Box::pin(async move {
                if let Some(task) = task {
                    task.await;
                }
            })
        }));
        while self.member.pause(ROUND) {
            self.look_at_all(&host, interval, false);
        }
        self.look_at_all(&host, interval, true);
        while self.queue.lock().workers > 0 {
            if self.member.process().sleep(ROUND / 5).is_err() {
                break;
            }
        }
        let open = std::mem::take(&mut *self.open.lock());
        drop(open);
    }

    /// Begins to keep the changes of a tenant that has just been opened. Returns the task that goes on doing so.
    fn follow(&self, tenant: OpenTenant, host: Weak<Host>) -> Option<impl Future<Output = ()> + Send + use<>> {
        let process = self.member.process().clone();
        let log = Arc::new(ChangeLog::new(&process, TAIL_BYTES, NOTE_BYTES));
        let store = tenant.store()?;
        let first_stream = watch(&tenant, &log)?;
        let settled = Mark::of(&store, &log).ok().filter(|_| !tenant.is_observed_late);
        let now = process.now();
        let status = Mutex::new(Status { settled, settled_at: now, restorable_at: now, ..Status::default() });
        let followed = Arc::new(Followed { tenant: tenant.clone(), log: Arc::clone(&log), status });
        let former = self.open.lock().insert(tenant.id, followed);
        drop(former);
        Some(async move {
            // After a restart, the tenant applies old entries again, whose times are unknown.
            let is_late = AtomicBool::new(!tenant.has_caught_up);
            let catch_up = async {
                while is_late.load(Relaxed) {
                    if has_caught_up(&host, tenant.id).await {
                        is_late.store(false, Relaxed);
                    } else {
                        process.pause(CATCH_UP_PAUSE).await;
                    }
                }
            };
            let receive = async {
                let mut next = Some(first_stream);
                while let Some(stream) = next {
                    log.tail.receive(stream, || Some(tenant.store()?.reader()), || is_late.load(Relaxed)).await;
                    next = watch(&tenant, &log);
                }
            };
            drop(process.unless_stopped(async { tokio::join!(catch_up, receive) }).await);
        })
    }

    fn look_at_all(self: &Arc<ChangeLogs>, host: &Arc<Host>, interval: Duration, is_stopping: bool) {
        let open: Vec<Arc<Followed>> = self.open.lock().values().cloned().collect();
        for followed in open {
            let Some(store) = followed.tenant.store() else {
                let mut open = self.open.lock();
                // The tenant may have been opened again meanwhile.
                if open.get(&followed.tenant.id).is_some_and(|now| Arc::ptr_eq(now, &followed)) {
                    open.remove(&followed.tenant.id);
                }
                drop(open);
                host.note_change_log(followed.tenant.id, None);
                continue;
            };
            if self.look_at(host, &followed, store, interval, is_stopping) {
                self.enqueue(host, followed, interval);
            }
        }
    }

    /// Returns true if a worker should save the tenant's changes now.
    fn look_at(&self, host: &Host, followed: &Followed, store: Store, interval: Duration, is_stopping: bool) -> bool {
        let process = self.member.process();
        let now = process.now();
        let log = &followed.log;
        // A state that cannot be read is repaired, or the replica stops.
        let mark = Mark::of(&store, log).ok();
        let record = host.record(followed.tenant.id);
        let duty = record.as_ref().and_then(|_| BackupState::duty_in(&store, self.member.by_all()));
        let chosen = log.chosen.lock().as_ref().map(|chosen| (chosen.duty, chosen.repository.name, chosen.timeline));
        let id = followed.tenant.id;
        let is_current = |of, name| Some(of) == duty && name == branch_name(id, host.backup_tokens(id).branch);
        let writes_to =
            chosen.filter(|(of, name, _)| is_current(*of, *name)).map(|(_, name, timeline)| (name, timeline));
        // A deleted tenant gets its last changes saved, but no backup with which a timeline could begin.
        let is_serving = record.is_some_and(|record| record.state == State::Serving);
        let may_write = duty.is_some() && (is_serving || writes_to.is_some());
        if writes_to.is_some() {
            let saved = log.saved.load(Relaxed);
            log.tail.forget(|record| record.revision <= saved);
        } else if !may_write {
            let kept = time::milliseconds(interval.saturating_mul(2).saturating_add(ELECTION_ALLOWANCE));
            let time = process.time_of_day_ms();
            log.tail.forget(|record| record.time.abs_diff(time) > kept);
        }
        let is_filling = writes_to.is_some() && log.tail.is_filling();

        let mut status = followed.status.lock();
        let has_changes = may_write && mark.is_some() && mark != status.settled;
        status.activity = Activity { has_changed: status.activity.has_changed || has_changes, writes_to };
        let awaits_backup = is_serving && writes_to.is_some_and(|(_, timeline)| status.based != Some(timeline));
        let unsaved_since = (has_changes || awaits_backup).then(|| status.unsaved_since.unwrap_or(now));
        status.unsaved_since = unsaved_since;
        status.store = unsaved_since.filter(|since| now < *since + KEEP_OPEN_MAX).map(|_| store.clone());
        if mark.is_some() && mark == status.settled {
            status.settled_at = now;
        }
        if !awaits_backup {
            status.restorable_at = status.settled_at;
        }
        let age = process.now().saturating_sub(status.restorable_at);
        let report = may_write.then_some(ChangeLogAge { age, has_unsaved: unsaved_since.is_some() });
        // A deleted or replaced tenant does not wait for the interval: it may be restored or purged at any moment.
        let is_due = now >= status.due || is_filling || is_stopping || !is_serving;
        let is_ready = has_changes && is_due && !status.is_queued && !status.backoff.is_waiting(now);
        status.is_queued |= is_ready;
        drop(status);
        host.note_change_log(id, report);
        is_ready
    }

    fn enqueue(self: &Arc<ChangeLogs>, host: &Arc<Host>, followed: Arc<Followed>, interval: Duration) {
        let mut queue = self.queue.lock();
        queue.waiting.push_back(followed);
        if queue.workers == WORKERS_MAX {
            return;
        }
        queue.workers += 1;
        drop(queue);
        let logs = Arc::clone(self);
        let host = Arc::clone(host);
        let work = move || {
            while let Some(followed) = logs.next_waiting() {
                logs.save(&host, &followed, interval);
            }
        };
        if let Err(error) = self.member.process().threads.spawn("backup-tenant-log", Box::new(work)) {
            self.member.failed("cannot write the change logs of tenants; retrying", &error);
            // The next round queues these tenants again.
            while let Some(followed) = self.next_waiting() {
                let mut status = followed.status.lock();
                status.is_queued = false;
                status.backoff.fail(self.member.process().now(), PAUSE_MAX);
            }
        }
    }

    /// The next tenant for a worker. `None` ends the worker.
    fn next_waiting(&self) -> Option<Arc<Followed>> {
        let mut queue = self.queue.lock();
        let next = queue.waiting.pop_front();
        queue.workers -= usize::from(next.is_none());
        next
    }

    /// Saves the changes of a tenant, and records the outcome.
    fn save(&self, host: &Arc<Host>, followed: &Followed, interval: Duration) {
        let id = followed.tenant.id;
        let began = self.member.process().now();
        let Some((store, record)) = followed.tenant.store().zip(host.record(id)) else { return };
        let directories = Directories { member: &*self.member, host, record: &record };
        let state = directories.state(&store, Some(&followed.log));
        let duty = state.duty();
        let position = std::mem::take(&mut followed.status.lock().position);
        let mut recorder = Recorder::at(&state, position);
        let outcome = duty.map_or(Ok(None), |duty| {
            self.comparison.finish(&*self.member, host)?;
            write(&directories, &state, followed, &mut recorder, duty)
        });
        // After a leader change, the next leader takes over. The changes of a deleted tenant are missed by nobody.
        let is_serving = host.record(id).is_some_and(|record| record.state == State::Serving);
        let is_responsible = is_serving && state.duty() == duty && followed.tenant.store().is_some();
        let failure = outcome.as_ref().err().filter(|_| is_responsible);

        let mut status = followed.status.lock();
        status.position = recorder.into_position();
        status.is_queued = false;
        let had_failed = std::mem::replace(&mut status.has_failed, failure.is_some());
        match &outcome {
            Ok(saved) => {
                let is_settled = saved.is_some() && !status.must_take_over;
                // A round that has only found out where the files end must not make the first change wait for an interval.
                let has_saved_change = is_settled && status.settled.is_some();
                if is_settled {
                    status.settled = *saved;
                    status.settled_at = began;
                    status.unsaved_since = None;
                }
                status.due =
                    began.saturating_add(if has_saved_change { interval } else { interval.min(TAKEOVER_PAUSE) });
                status.backoff = Backoff::default();
            }
            Err(_) => status.backoff.fail(self.member.process().now(), PAUSE_MAX),
        }
        drop(status);
        if let Some(problem) = failure {
            let name = &record.name;
            self.member.failed("cannot write a tenant's change log; retrying", &format_args!("{name}: {problem}"));
        }
        if failure.is_some() || had_failed {
            host.note_change_log_failure(id, failure.map(ToString::to_string));
        }
    }
}

/// Creates the watch that fills the tail. `None` if the tenant has been closed.
fn watch(tenant: &OpenTenant, log: &ChangeLog) -> Option<WatchStream> {
    let mut stream = tenant.watch_stream()?;
    log.tail.begin(&mut stream, tenant.store()?.reader().revision());
    Some(stream)
}

/// Waits until the tenant has applied everything that was committed before this process started.
async fn has_caught_up(host: &Weak<Host>, id: u64) -> bool {
    let Some(host) = host.upgrade() else { return false };
    let Some(record) = host.record(id) else { return false };
    host.visit(record).await.is_ok()
}

/// Writes what waits, after a takeover if one is needed. Returns the state up to which everything is then saved.
fn write(
    directories: &Directories<'_>,
    state: &BackupState,
    followed: &Followed,
    recorder: &mut Recorder<'_>,
    duty: Duty,
) -> Result<Option<Mark>, BackupError> {
    let mark = Mark::of(&state.store, &state.log)?;
    let must_take_over = std::mem::take(&mut followed.status.lock().must_take_over);
    // The directory changes with a new branch, and when the tenant is recovered under another name.
    let directory = directories.current().show();
    let based = followed.status.lock().based;
    let continues = match state.current().filter(|chosen| !must_take_over && chosen.repository.show() == directory) {
        Some(chosen) => has_predecessor(&chosen, recorder, based)?,
        None => false,
    };
    if !continues {
        *state.chosen() = None;
        let based = take_over(directories, state, recorder, duty)?;
        followed.status.lock().based = based;
    }
    Ok(recorder.flush(mark.revision)?.then_some(mark))
}

/// Whether the directory still has the file that the next segment continues. Its volume may have been replaced or rolled back, and
/// no scheduler looks for gaps in a tenant's change log. `based` is the timeline that has had a backup.
fn has_predecessor(chosen: &Chosen, recorder: &Recorder<'_>, based: Option<Timeline>) -> Result<bool, BackupError> {
    let repository = &chosen.repository;
    let Some(name) = recorder.last_file() else {
        let is_base = |backup: &Backup| backup.name.timeline == based;
        return Ok(based != Some(chosen.timeline) || repository.backups()?.good.iter().any(is_base));
    };
    match repository.destination.read(&repository.segment_path(&name)) {
        Err(error) if error.is_not_found() => Ok(false),
        Err(error) if !error.is_archived() => Err(error.into()),
        Ok(_) | Err(_) => Ok(true),
    }
}

/// Takes the tenant's directory and chooses a timeline. Returns the timeline of the newest backup there.
fn take_over(
    directories: &Directories<'_>,
    state: &BackupState,
    recorder: &mut Recorder<'_>,
    duty: Duty,
) -> Result<Option<Timeline>, BackupError> {
    state.store.check_agreement().map_err(BackupError::Diverged)?;
    let Some(Selected { repository, token, .. }) = directories.select(state)? else { return Ok(None) };
    let token = token.transpose()?;
    // A leader that was deposed must not displace the claim of its successor.
    if state.duty() != Some(duty) {
        return Ok(None);
    }
    let claim =
        token.map(|token| tokens::claim(state, &repository, token, &directories.tokens())).transpose()?.flatten();
    if !state.may_add_to(&repository)? {
        return Ok(None);
    }
    // Only now has the directory no other writer.
    let past = Past::of(state, &repository)?;
    if past.fit == Fit::Diverged {
        return Err(BackupError::OtherWriter(repository.show()));
    }
    let based = past.chain.as_ref().and_then(|chain| chain.base.name.timeline);
    recorder.go_on(duty, repository, claim, Some(past))?;
    Ok(based)
}
