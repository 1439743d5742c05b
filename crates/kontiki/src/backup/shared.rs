//! What the threads that make a member's backups share. They are threads of their own, so a place that is slow or hangs
//! delays neither clients nor the end of the process.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

use kontiki_store::Store;
use tokio::runtime::Handle;

use super::names::Timeline;
use super::settings::BackupSettings;
use super::shelf::Shelf;
use super::tail::Tail;

/// How often the threads look for work.
pub const TICK: Duration = Duration::from_millis(100);

/// The state of a member's backups.
pub struct Shared {
    /// The member.
    pub store: Store,
    /// Its runtime.
    pub runtime: Handle,
    /// Its flags.
    pub settings: BackupSettings,
    /// The folder of its cluster.
    pub shelf: Shelf,
    /// The newest changes.
    pub tail: Tail,
    /// The timeline to which this member adds, with the duty in which it was chosen.
    pub timeline: Mutex<Option<(Duty, Timeline)>>,
    /// True when the member stops.
    pub stopping: AtomicBool,
}

/// An unbroken time in which this member is responsible for the backups: its term as the leader, or zero for always.
pub type Duty = u64;

impl Shared {
    /// The current duty, if this member has one.
    pub fn duty(&self) -> Option<Duty> {
        let leadership = *self.store.leadership().borrow();
        let duty = if self.settings.by_all { Some(0) } else { leadership.is_leader.then_some(leadership.term) };
        duty.filter(|_| *self.store.caught_up().borrow())
    }

    /// The chosen timeline.
    pub fn chosen(&self) -> MutexGuard<'_, Option<(Duty, Timeline)>> {
        self.timeline.lock().unwrap_or_else(PoisonError::into_inner)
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
