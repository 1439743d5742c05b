//! What the threads that make a member's backups share. They are threads of their own, so a place that is slow or hangs
//! delays neither clients nor the end of the process.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kontiki_store::{SnapshotStream, Store};
use tokio::runtime::Handle;

use super::claim::{Claim, Standing};
use super::names::Timeline;
use super::notes::Journal;
use super::segment::Record;
use super::settings::BackupSettings;
use super::shelf::Shelf;
use super::tail::Tail;

/// How often the threads look for work.
pub const TICK: Duration = Duration::from_millis(100);

/// The state of a member's backups.
pub struct BackupState {
    /// The member.
    pub store: Store,
    /// Its runtime.
    pub runtime: Handle,
    /// Its flags.
    pub settings: BackupSettings,
    /// When it began to look after backups.
    pub started_ms: u64,
    /// The newest changes.
    pub tail: Tail,
    /// The newest changes of users, roles and leases.
    pub journal: Journal,
    /// Where this member adds its files.
    pub chosen: Mutex<Option<Chosen>>,
    /// The last revision that the files of the chosen timeline should reach.
    pub saved: AtomicI64,
    /// True if the claim should be checked at once.
    pub doubts_claim: AtomicBool,
    /// True when the member stops.
    pub stopping: AtomicBool,
}

/// An unbroken time in which this member is responsible for the backups: its term as the leader, or zero for always.
pub type Duty = u64;

/// Where a member adds its files.
#[derive(Clone)]
pub struct Chosen {
    /// The duty in which it was chosen.
    pub duty: Duty,
    /// The folder.
    pub shelf: Shelf,
    /// The claim to it. There is none to the folder without a history, which clusters share.
    pub claim: Option<Claim>,
    /// The timeline.
    pub timeline: Timeline,
}

impl Chosen {
    /// Looks if the member may still write there.
    pub fn standing(&self) -> Result<Standing, String> {
        self.claim.map_or(Ok(Standing::Held), |claim| claim.standing(&self.shelf))
    }
}

impl BackupState {
    /// The ID of the cluster's history. None for a moment after a start, and while it has members of an earlier
    /// version.
    pub fn history(&self) -> Option<u64> {
        self.store.history().map(|history| history.get())
    }

    /// The current duty, if this member has one.
    pub fn duty(&self) -> Option<Duty> {
        let leadership = *self.store.leadership().borrow();
        let duty = if self.settings.by_all { Some(0) } else { leadership.is_leader.then_some(leadership.term) };
        duty.filter(|_| *self.store.caught_up().borrow())
    }

    /// The last choice.
    pub fn chosen(&self) -> MutexGuard<'_, Option<Chosen>> {
        self.chosen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The last choice, if it was made in this duty and for this history.
    pub fn current(&self) -> Option<Chosen> {
        let chosen = self.chosen().clone()?;
        let history = chosen.shelf.name.branch.map(|branch| branch.history);
        (self.duty() == Some(chosen.duty) && self.history() == history).then_some(chosen)
    }

    /// Waits until the member has everything that the cluster has committed.
    pub fn catch_up(&self) -> Result<(), String> {
        self.ask(async |store| store.read_barrier().await)?.map_err(|error| error.to_string())
    }

    /// The random numbers of the members' data directories, beginning with this member's.
    pub fn incarnations(&self) -> Result<Vec<u64>, String> {
        let known = self.ask(async |store| store.incarnations().await)?;
        known.ok_or_else(|| "this member takes no part in its cluster at the moment".to_owned())
    }

    /// Revisions that the member still has, for at most one segment. None if the first one is compacted.
    pub fn past_records(&self, first: i64, last: i64, time: u64) -> Result<Option<Vec<Record>>, String> {
        Record::of_history(&self.store.reader(), first, last, time).map_err(|error| {
            self.store.read_failed(&error);
            error.to_string()
        })
    }

    /// The fingerprint of a revision, unless it is compacted.
    pub fn fingerprint(&self, revision: i64) -> Result<Option<String>, String> {
        if revision == 1 {
            return Ok(Some(Record::default().fingerprint())); // every cluster begins with it, and it has no changes
        }
        Ok(self.past_records(revision, revision, 0)?.map(|records| records[0].fingerprint()))
    }

    /// The parts of a snapshot, until the member stops.
    pub fn blobs<'a>(&'a self, stream: &'a mut SnapshotStream) -> impl FnMut() -> Result<Option<Bytes>, String> + 'a {
        move || match stream.next_blob() {
            _ if self.is_stopping() => Err("the member is stopping".to_owned()),
            Ok(blob) => Ok(blob.map(|blob| blob.bytes)),
            Err(error) => Err(format!("cannot read the snapshot: {error}")),
        }
    }

    /// True when the member stops.
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Relaxed)
    }

    /// Runs a call of the store on the member's runtime, and waits for it.
    pub fn ask<T, F>(&self, call: impl FnOnce(Store) -> F) -> Result<T, String>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let (sender, answer) = mpsc::channel();
        let call = call(self.store.clone());
        self.runtime.spawn(async move { drop(sender.send(call.await)) });
        answer.recv().map_err(|_| "the member is stopping".to_owned())
    }

    /// Logs and counts a failure, unless the stop of the member caused it.
    pub fn failed(&self, what: &str, problem: &str) {
        if !self.is_stopping() {
            self.store.backups().failures.fetch_add(1, Relaxed);
            tracing::warn!(error = problem, "{what}");
        }
    }
}

/// Pauses after failures, which double up to a limit.
#[derive(Debug, Default)]
pub struct Backoff {
    last: Option<(Instant, Duration)>,
}

impl Backoff {
    /// True during a pause.
    pub fn waits(&self) -> bool {
        self.last.is_some_and(|(since, pause)| since.elapsed() < pause)
    }

    /// Begins a pause.
    pub fn fail(&mut self, most: Duration) {
        let pause = self.last.map_or(Duration::from_secs(1), |(_, pause)| pause * 2);
        self.last = Some((Instant::now(), pause.min(most)));
    }
}
