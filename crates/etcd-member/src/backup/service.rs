//! Starts and stops the backups of a member.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::Thread;
use std::time::Duration;

use kontiki_backups::time;
use kontiki_store::Store;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::settings::BackupSettings;
use super::shared::BackupState;
use super::{recorder, schedule};

/// How long a stopping member waits for its last changes to be saved, and for an unfinished backup to be removed.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The running backups of a member.
pub struct BackupService {
    shared: Arc<BackupState>,
    watch: JoinHandle<()>,
    threads: Vec<Thread>,
    /// Closed when all threads have ended.
    ended: mpsc::Receiver<()>,
}

impl BackupService {
    /// Starts the work. Must be called in the member's runtime.
    pub fn start(settings: &BackupSettings, store: &Store) -> std::io::Result<BackupService> {
        store.backups().interval_ms.store(time::milliseconds(settings.interval), Relaxed);
        let shared = Arc::new(BackupState {
            store: store.clone(),
            runtime: Handle::current(),
            settings: settings.clone(),
            started_ms: time::now(),
            tail: Default::default(),
            journal: Default::default(),
            chosen: Default::default(),
            saved: 0.into(),
            doubts_claim: Default::default(),
            stopping: Default::default(),
        });
        let (alive, ended) = mpsc::channel(1);
        let spawn = |name: &str, work: fn(&BackupState)| {
            let (shared, alive) = (shared.clone(), alive.clone());
            let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
                work(&shared);
                drop((shared, alive));
            });
            thread.map(|thread| thread.thread().clone())
        };
        let threads = vec![
            spawn("backup-changes", recorder::run)?,
            spawn("backup", schedule::run)?,
            spawn("backup-tenants", super::tenants::run)?,
        ];
        let watcher = shared.clone();
        let watch = tokio::spawn(async move {
            if watcher.settings.changes_interval.is_some() {
                tokio::join!(watcher.tail.follow(&watcher.store), watcher.journal.follow(&watcher.store));
            }
        });
        tracing::info!(to = settings.place.show(""), interval = ?settings.interval, "backups are on");
        Ok(BackupService { shared, watch, threads, ended })
    }

    /// Ends the work. A thread that waits for the place ends with the process.
    pub async fn stop(mut self) {
        self.shared.stopping.store(true, Relaxed);
        self.threads.iter().for_each(Thread::unpark);
        if tokio::time::timeout(STOP_TIMEOUT, self.ended.recv()).await.is_err() {
            tracing::info!("not waiting for the backup that is being written; it is made again later");
        }
        self.watch.abort();
    }
}
