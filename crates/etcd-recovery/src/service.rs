//! Starts and stops the backups of a member.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_backups::{Host, Interrupted, time};
use kontiki_store::Store;
use tokio::sync::mpsc;

pub use crate::shared::BackupSettings;
use crate::shared::BackupState;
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
        let (alive, ended) = mpsc::channel(1);
        let service = BackupService { shared: Arc::new(BackupState::new(host, settings, store)), ended };
        let spawn = |name: &str, work: fn(&BackupState)| {
            let shared = Arc::clone(&service.shared);
            let alive = alive.clone();
            let run = move || {
                work(&shared);
                drop(shared);
                drop(alive);
            };
            service.shared.host.threads.spawn(name, Box::new(run))
        };
        spawn("backup-changes", recorder::run)?;
        spawn("backup", schedule::run)?;
        spawn("backup-tenants", |shared| tenants::run(shared))?;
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
                let follow =
                    async { tokio::join!(shared.tail.follow(&shared.store), shared.journal.follow(&shared.store)) };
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

impl Drop for BackupService {
    fn drop(&mut self) {
        self.shared.stopping.send_replace(true);
        self.shared.host.stop();
    }
}
