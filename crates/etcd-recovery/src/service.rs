//! Starts and stops the backups of a member.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_backups::heads::Ownership;
use kontiki_backups::scheduler::Schedule;
use kontiki_backups::{Host, Interrupted, time};
use kontiki_store::Store;
use tokio::sync::mpsc;

use crate::duties::Reporter;
use crate::error::BackupError;
use crate::repository::Repository;
pub use crate::shared::BackupSettings;
use crate::shared::{BackupState, TenantsCheck};
use crate::tenants::Comparison;
use crate::{recorder, schedule, tenants};

/// How long a stopping member waits for its last changes to be saved, and for an unfinished backup to be removed.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The running backups of a member. Dropping it stops its host.
pub struct BackupService {
    shared: Arc<BackupState>,
    /// Closed when all threads have ended.
    ended: mpsc::Receiver<()>,
}

impl BackupService {
    /// Starts the threads. The caller must also run [`BackupService::follow_changes`].
    pub fn start(host: Host, settings: &BackupSettings, store: &Store) -> Result<BackupService, Interrupted> {
        let schedule = &settings.schedule;
        store.backups().interval_ms.store(time::milliseconds(schedule.interval), Relaxed);
        store.backups().is_encrypted.store(!schedule.destination.recipients().is_empty(), Relaxed);
        let (alive, ended) = mpsc::channel(1);
        let comparison = Arc::new(Comparison::default());
        let tenants_check = Some(tenants_check(Arc::clone(&comparison)));
        let shared = Arc::new(BackupState { tenants_check, ..BackupState::new(host, settings, store) });
        let service = BackupService { shared, ended };
        store.report_backups_with(Box::new(Reporter::new(&service.shared)));
        let spawn = |name: &str, work: Box<dyn FnOnce() + Send>| {
            let alive = alive.clone();
            let run = move || {
                work();
                drop(alive);
            };
            service.shared.host.threads.spawn(name, Box::new(run))
        };
        let shared = Arc::clone(&service.shared);
        spawn("backup-changes", Box::new(move || recorder::run(&shared)))?;
        let shared = Arc::clone(&service.shared);
        spawn("backup", Box::new(move || schedule::run(&shared)))?;
        for (name, work) in tenants::threads(service.shared.clone(), comparison) {
            spawn(name, work)?;
        }
        tracing::info!(
            to = schedule.destination.show(""),
            interval = ?schedule.interval,
            "scheduled backups are enabled"
        );
        Ok(service)
    }

    /// Keeps the newest changes in memory, until the host stops.
    pub fn follow_changes(&self) -> impl Future<Output = ()> + Send + 'static {
        let shared = Arc::clone(&self.shared);
        async move {
            if shared.schedule.changes_interval.is_some() {
                let follow = async {
                    tokio::join!(shared.log.tail.follow(&shared.store), shared.log.journal.follow(&shared.store))
                };
                drop(shared.host.unless_stopped(follow).await);
            }
        }
    }

    /// Ends the work. A thread that waits for the destination ends with the process.
    pub async fn stop(mut self) {
        self.shared.stopping.send_replace(true);
        if self.shared.host.within(STOP_TIMEOUT, self.ended.recv()).await.is_none() {
            tracing::info!("stopping without waiting for the backup in progress; it will be taken again later");
        }
    }
}

fn tenants_check(comparison: Arc<Comparison>) -> TenantsCheck {
    Box::new(move |shared, repository| {
        let tenants = shared.store.tenants().filter(|tenants| tenants.are_founded() && !comparison.is_done());
        let Some(tenants) = tenants else { return Ok(()) };
        let host = shared.host.wait(tenants.host())??;
        host.map_or(Ok(()), |host| comparison.finish_for_default(shared, &host, repository))
    })
}

impl Drop for BackupService {
    fn drop(&mut self) {
        self.shared.stopping.send_replace(true);
        self.shared.host.stop();
    }
}

impl tenants::Member for BackupState {
    fn id(&self) -> u64 {
        self.store.status().member_id
    }

    fn cluster(&self) -> Option<(u64, u64)> {
        Some((self.store.status().cluster_id, self.lineage()?))
    }

    fn default_branch(&self) -> Option<u32> {
        Some(self.store.backups().branch.load(Relaxed)).filter(|number| *number > 0)
    }

    fn has_default_timelines(&self) -> bool {
        self.store.has_timelines()
    }

    fn default_ownership(&self, repository: &Repository) -> Result<Ownership, BackupError> {
        repository.heads().ownership(self)
    }

    fn take_default(&self, repository: &Repository) -> Result<Ownership, BackupError> {
        self.host.wait(self.store.begin_timeline())?;
        repository.heads().advance(self)
    }

    fn process(&self) -> &Host {
        &self.host
    }

    fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    fn tenants(&self) -> Option<Arc<kontiki_store::tenants::Host>> {
        self.store.tenants()?.running()
    }

    fn by_all(&self) -> bool {
        self.by_all
    }

    fn other_writers(&self) -> Vec<u64> {
        BackupState::other_writers(self)
    }

    fn is_stopping(&self) -> bool {
        BackupState::is_stopping(self)
    }

    fn pause(&self, time: Duration) -> bool {
        BackupState::pause(self, time)
    }

    fn failed(&self, what: &str, problem: &dyn std::fmt::Display) {
        BackupState::failed(self, what, problem);
    }
}
