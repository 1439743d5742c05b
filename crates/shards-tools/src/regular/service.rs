//! The backups of a running store. Each saves its ranges when it is told to. The leader of placement also decides when a backup is
//! due, and records the changes. The files decide, so a new leader goes on where they end.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_backups::flags::Schedule;
use kontiki_backups::time::{milliseconds, show};
use kontiki_shards::backup::{Job, Order, Outcome, Subject, Summary};
use kontiki_shards::{Client, Error, ExtendedRequest, ExtendedResponse, Store, StoreId, StoreState};
use kontiki_txn::Timestamp;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::layers;
use super::make::{Plan, make};
use super::recorder::{self, READ_INTERVAL, Recorder, Stop};
use super::retention::Retention;
use super::shelf::{Backup, Shelf, reach};

/// How often a store looks whether it leads.
const LOOK: Duration = Duration::from_millis(200);
/// Every store lists the backups at least so often.
const LIST_INTERVAL: Duration = Duration::from_secs(60);
/// The leader looks for gaps in the changes after so many of their intervals. In S3 it does so more rarely, because they are tens of
/// thousands of files, and listing each thousand costs money.
const INTERVALS_BETWEEN_CHECKS: u32 = 6;
const CHECK_REMOTE_INTERVAL: Duration = Duration::from_secs(600);
/// The pauses after failures grow from the first to the second.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));
/// A call waits so long for its order before it says that the work goes on.
const CALL: Duration = Duration::from_secs(1);
/// The outcome of an order is kept so long, in case that its response was lost.
const OUTCOMES_KEPT: Duration = Duration::from_secs(60);

/// An order that was begun.
#[derive(Clone)]
struct Work {
    plan: Arc<Plan>,
    outcome: watch::Receiver<Option<Outcome>>,
    asked: Instant,
}

struct Service {
    store: Store,
    client: Client,
    shelf: Shelf,
    schedule: Schedule,
    /// By the number of the capture or the order, and that of the range.
    orders: Mutex<BTreeMap<(u64, u64), Work>>,
    /// The changes go on without a gap from every backup at or after this timestamp. `None` while they are not recorded.
    recorded_since: watch::Sender<Option<Timestamp>>,
    /// The timestamp up to which this store has written them, or zero while it does not record.
    saved: AtomicU64,
}

/// Makes the backups until the future is dropped.
pub async fn run(store: Store, client: Client, schedule: Schedule) {
    store.backup_status().interval_ms = milliseconds(schedule.interval);
    store.backup_status().recipients = schedule.place.recipients().to_owned();
    let shelf = Shelf { place: schedule.place.clone(), cluster: store.cluster() };
    let service = Arc::new(Service {
        store,
        client,
        shelf,
        schedule,
        orders: Mutex::default(),
        recorded_since: watch::Sender::default(),
        saved: AtomicU64::default(),
    });
    let weak = Arc::downgrade(&service);
    service.store.handle_backups_with(move |order| {
        let service = weak.upgrade().ok_or_else(|| Error::Unavailable("the store is stopping".to_owned()));
        Box::pin(async move { service?.answer(&order).await })
    });
    tokio::join!(service.keep_schedule(), service.keep_recording());
}

impl Service {
    fn is_in_charge(&self) -> bool {
        self.store.leads_placement() && self.store.closure().is_none() && self.store.refusal().is_none()
    }

    /// Counts and logs a failure, or notes that there is none any more.
    fn note(&self, subject: Subject, problem: Option<String>) {
        let mut status = self.store.backup_status();
        let Some(problem) = problem else { return drop(status.problems.remove(&subject)) };
        let what = match subject {
            Subject::Backups => "The backup has failed",
            Subject::Changes => "The changes cannot be saved",
            Subject::Removal => "Old backups cannot be removed",
        };
        tracing::error!(problem, "{}", what.to_lowercase());
        status.failures += 1;
        status.problems.insert(subject, format!("{what}: {}.", problem.trim_end_matches(['.', ' '])));
    }

    async fn answer(self: Arc<Self>, order: &[u8]) -> Result<Bytes, Error> {
        let Work { plan, mut outcome, .. } = match Order::decode(order).map_err(Error::Invalid)? {
            Order::Recipients => return Ok(Outcome::Recipients(self.shelf.place.recipients().to_owned()).encode()),
            Order::Save(job) => self.begin((job.capture, job.range.id.0), false, |service, _| service.save(*job)),
            Order::Now { number, is_full, keep } => {
                self.begin((number, 0), is_full, |service, plan| service.make_now(plan, keep))
            }
        };
        let ended = timeout(CALL, outcome.wait_for(Option::is_some)).await.ok().and_then(|ended| ended.ok()?.clone());
        Ok(ended
            .unwrap_or_else(|| Outcome::Working(plan.progress[0].load(Relaxed), plan.progress[1].load(Relaxed)))
            .encode())
    }

    /// Begins an order, unless that was done before.
    fn begin<F>(self: &Arc<Self>, key: (u64, u64), is_full: bool, task: impl FnOnce(Arc<Self>, Arc<Plan>) -> F) -> Work
    where
        F: Future<Output = Result<Outcome, String>> + Send + 'static,
    {
        let mut orders = self.orders.lock().unwrap_or_else(PoisonError::into_inner);
        if orders.len().is_power_of_two() {
            orders.retain(|_, work| work.asked.elapsed() < OUTCOMES_KEPT);
        }
        let work = orders.entry(key).or_insert_with(|| {
            let (plan, (ended, outcome)) =
                (Arc::new(Plan { is_full, by_stores: true, ..Plan::default() }), watch::channel(None));
            let task = task(Arc::clone(self), Arc::clone(&plan));
            tokio::spawn(async move { ended.send_replace(Some(task.await.unwrap_or_else(Outcome::Failed))) });
            Work { plan, outcome, asked: Instant::now() }
        });
        work.asked = Instant::now();
        work.clone()
    }

    async fn save(self: Arc<Self>, job: Job) -> Result<Outcome, String> {
        let mark =
            self.store.captured_mark(job.capture, job.range.id).ok_or("it has restarted since the backup began")?;
        layers::save(&self.shelf, &self.client, self.store.id(), job, Some(mark)).await.map(Outcome::Saved)
    }

    async fn make_now(self: Arc<Self>, plan: Arc<Plan>, keep: Option<u64>) -> Result<Outcome, String> {
        self.compare_keys().await?;
        let made = now(&self.shelf, &self.client, &plan, keep).await?;
        self.store.backup_status().last_success_ms = made.backup.physical();
        Ok(Outcome::Made(made))
    }

    async fn keep_schedule(&self) {
        let (mut pause, mut checked) = (RETRY.0, Instant::now());
        loop {
            let (was_in_charge, mut recorded) = (self.is_in_charge(), self.recorded_since.subscribe());
            let wait = match self.look(&mut checked).await {
                Ok(wait) => {
                    self.note(Subject::Backups, None);
                    pause = RETRY.0;
                    wait.min(LIST_INTERVAL).min(self.schedule.interval)
                }
                Err(problem) => {
                    self.note(Subject::Backups, Some(problem));
                    let wait = pause;
                    pause = RETRY.1.min(2 * pause).min(self.schedule.interval);
                    recorded.mark_unchanged();
                    wait
                }
            };
            let until = Instant::now() + wait;
            while Instant::now() < until
                && self.is_in_charge() == was_in_charge
                && !recorded.has_changed().unwrap_or(false)
            {
                sleep_until(until.min(Instant::now() + LOOK)).await;
            }
        }
    }

    /// Makes a backup if one is due. Returns when to look again. `checked` is when the changes were last found to be whole.
    async fn look(&self, checked: &mut Instant) -> Result<Duration, String> {
        let saved = Timestamp(self.saved.load(Relaxed)); // before the files are listed
        let backups = self.shelf.with(Shelf::backups).await?;
        let newest = backups.last().map_or(0, |newest| newest.at.physical());
        if std::mem::replace(&mut self.store.backup_status().last_success_ms, newest) > 0 && newest == 0 {
            self.note(
                Subject::Backups,
                Some("all earlier ones are gone from the place. Check that it is mounted".to_owned()),
            );
        }
        // The changes must begin before the backup, or they would not lead on from it.
        let since = if self.schedule.changes_interval.is_some() {
            *self.recorded_since.borrow()
        } else {
            Some(Timestamp::ZERO)
        };
        let is_waiting = since.is_none() && !self.store.backup_status().problems.contains_key(&Subject::Changes);
        if !self.is_in_charge() || is_waiting {
            self.note(Subject::Removal, None);
            return Ok(LIST_INTERVAL);
        }
        let now = self.client.timestamp().await.map_err(|error| error.to_string())?.physical();
        let last = backups.iter().rfind(|backup| backup.is_scheduled && Some(backup.at) >= since);
        let due = last.map_or(0, |last| last.at.physical().saturating_add(milliseconds(self.schedule.interval)));
        if let Some(last) = last.filter(|_| now < due)
            && self.is_whole(last, saved, checked).await?
        {
            let check =
                self.schedule.changes_interval.map_or(Duration::MAX, |interval| interval * INTERVALS_BETWEEN_CHECKS);
            return Ok(Duration::from_millis(due - now).min(check));
        }
        self.compare_keys().await?;
        let made =
            make(&self.shelf, &self.client, &Plan { is_scheduled: true, by_stores: true, ..Plan::default() }).await?;
        self.store.backup_status().last_success_ms = made.backup.physical();
        tracing::info!(file = made.file, ranges = made.ranges, bytes = made.written, "saved and verified a backup");
        let (age, count) = self.schedule.retention.unwrap_or((u64::MAX, usize::MAX));
        let removal = self.shelf.with(move |shelf| Retention { scheduled: true, age, count }.apply(shelf)).await;
        self.note(Subject::Removal, removal.err());
        Ok(Duration::ZERO)
    }

    /// False if the changes no longer lead from a backup to what was `saved`: files were deleted, or written while the place was not mounted.
    async fn is_whole(&self, backup: &Backup, saved: Timestamp, checked: &mut Instant) -> Result<bool, String> {
        if saved <= backup.at || self.shelf.place.local("").is_none() && checked.elapsed() < CHECK_REMOTE_INTERVAL {
            return Ok(true);
        }
        let reached = reach(&self.shelf.with(Shelf::segments).await?, backup);
        if reached < saved {
            let after = show(reached.physical());
            self.note(
                Subject::Changes,
                Some(format!("those after {after} were saved and are gone, so another backup follows")),
            );
            return Ok(false);
        }
        *checked = Instant::now();
        Ok(true)
    }

    async fn keep_recording(&self) {
        let Some(interval) = self.schedule.changes_interval else { return };
        let (mut pause, mut has_gap) = (RETRY.0, false);
        loop {
            while !self.is_in_charge() {
                self.note(Subject::Changes, None);
                self.store.backup_status().saved_until_ms = 0;
                sleep(LOOK).await;
            }
            let deposed = async {
                while self.is_in_charge() {
                    sleep(LOOK).await;
                }
            };
            let stop = tokio::select! {
                stop = self.record(interval, &mut has_gap, &mut pause) => stop.err(),
                () = deposed => None,
            };
            self.recorded_since.send_if_modified(|since| since.take().is_some());
            self.saved.store(0, Relaxed);
            match stop {
                Some(Stop::Gap) => {
                    has_gap = true;
                    self.note(
                        Subject::Changes,
                        Some("some were collected as garbage before, so another backup follows".to_owned()),
                    );
                }
                Some(Stop::Failed(problem)) => self.note(Subject::Changes, Some(problem)),
                Some(Stop::Restored) | None => continue,
            }
            sleep(pause).await;
            pause = LIST_INTERVAL.min(2 * pause);
        }
    }

    /// Refuses to go on if another store has other keys. A store that has lost its flag would write everything in the clear.
    async fn compare_keys(&self) -> Result<(), String> {
        let stores = self.store.stores().borrow().clone();
        let request = ExtendedRequest::Backup(Order::Recipients.encode());
        let ask = async |store: StoreId| {
            let Ok(Ok(ExtendedResponse::Bytes(bytes))) =
                timeout(3 * CALL, self.client.call_extended(store, request.clone())).await
            else {
                return None;
            };
            matches!(Outcome::decode(&bytes), Ok(Outcome::Recipients(theirs)) if theirs != self.shelf.place.recipients()).then_some(store)
        };
        let present = stores.iter().filter(|store| store.state != StoreState::Removed).map(|store| ask(store.id));
        let Some(other) = join_all(present).await.into_iter().flatten().next() else { return Ok(()) };
        Err(format!(
            "the stores {} and {other} have different keys in --backup-age-key-file, or only one has it: give all the same",
            self.store.id()
        ))
    }

    /// Records from where the files end, or from now on if they lead nowhere.  It returns only with an error.
    async fn record(&self, interval: Duration, has_gap: &mut bool, pause: &mut Duration) -> Result<(), Stop> {
        // This comes before everything that can fail, so that the changes wait and their age is reported.
        let held = recorder::renew_hold(&self.store).await?;
        if self.store.backup_status().saved_until_ms == 0 {
            self.store.backup_status().saved_until_ms = held.physical();
        }
        self.compare_keys().await?;
        let list = |shelf: &Shelf| {
            let backups = shelf.backups()?;
            shelf.check_key(&backups, true)?;
            Ok((backups, shelf.segments()?))
        };
        let (backups, segments) = self.shelf.with(list).await?;
        // Restored versions keep their timestamps, so no feed has them.
        let restored = self.client.policy().await.map_err(|error| error.to_string())?.restored;
        let newest = backups.iter().rfind(|backup| backup.is_scheduled && backup.at > restored).filter(|_| !*has_gap);
        let (since, saved) = match newest {
            Some(newest) => {
                // The last recorder may have ended before it got as far as this backup. What it has not saved is still held.
                let end = segments.iter().map(|segment| segment.until).max();
                let behind = end.filter(|end| held.max(restored) <= *end && *end < newest.at);
                (newest.at, behind.unwrap_or_else(|| reach(&segments, newest)))
            }
            None => self.client.timestamp().await.map(|now| (now, now)).map_err(|error| error.to_string())?,
        };
        let mut recorder = Recorder::new(&self.client, saved, restored);
        loop {
            let began = Instant::now();
            self.store.backup_status().saved_until_ms = recorder.safe_until().physical();
            self.recorded_since.send_if_modified(|known| known.replace(since).is_none());
            recorder.step(&self.store, &self.client, &self.shelf, interval).await?;
            self.saved.store(recorder.saved.0, Relaxed);
            self.note(Subject::Changes, None);
            (*has_gap, *pause) = (false, RETRY.0);
            self.store.backup_status().saved_until_ms = recorder.safe_until().physical();
            sleep_until(began + interval.min(READ_INTERVAL)).await;
        }
    }
}

/// Makes a backup outside the schedule. With `keep`, only so many of this kind stay.
pub async fn now(shelf: &Shelf, client: &Client, plan: &Plan, keep: Option<u64>) -> Result<Summary, String> {
    let made = make(shelf, client, plan).await?;
    let Some(count) = keep.map(|keep| usize::try_from(keep).unwrap_or(usize::MAX)) else { return Ok(made) };
    let removed = shelf.with(move |shelf| Retention { scheduled: false, age: 0, count }.apply(shelf)).await;
    Ok(Summary {
        removed: removed
            .map_err(|problem| format!("{} is saved, but old backups cannot be removed: {problem}", made.file))?,
        ..made
    })
}
