//! What the tenants of a member share: their settings, their engine, and the threads that open and close their files.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_engine::level::Levels;
use kontiki_engine::{Settings, Timings};
use kontiki_kv::Options as KvOptions;
use kontiki_raft::{GroupId, NodeId};
use kontiki_sync::Mutex;

use super::files::Files;
use super::open_tenant::Observer;
use super::pool::Pool;
pub(super) use super::pool::Urgency;
use crate::auth;
use crate::data_dir::{Identity, StateDir};
use crate::environment::Surroundings;
use crate::mailbox::Request;
use crate::options::{Options, Upkeep};
use crate::upkeep::Task;
use crate::watch::WatchBounds;

/// The default for the memory that the open tenants of a member should take together.
pub const MEMORY_BYTES_DEFAULT: u64 = 1 << 30;
/// How long an unused tenant stays open, unless the operator chooses another time.
pub(super) const IDLE_TIMEOUT_MS_DEFAULT: u64 = 30_000;
/// The members have compared their digests this long after a change.
pub(super) const COMPARED_AFTER: Duration = Duration::from_secs(16);
/// Most threads that open and close files. They mostly wait for the disk.
pub(super) const FILE_WORKERS_MAX: usize = 8;
/// Most threads that apply commands. A tenant occupies at most one. There are more of them than cores, because they take
/// turns: a short batch should share the CPU with long ones instead of waiting for their end.
pub(super) const APPLY_WORKERS_MAX: usize = 64;
/// The least time between two tenants that become dormant. Each needs some syncs, and thousands at once would hold up the log.
const CLOSE_EVERY: Duration = Duration::from_millis(25);

/// Runs a task beside the others.
pub type Spawn = Arc<dyn Fn(Task) + Send + Sync>;

/// Names a member for a message.
pub type MemberName = Arc<dyn Fn(NodeId) -> String + Send + Sync>;

/// The settings of all tenants.
#[derive(Clone, Debug)]
pub struct Template {
    /// Of their engine.
    pub engine: Settings,
    /// Of their log.
    pub log: kontiki_log::Options,
    /// A batch with more single-key operations than this is applied by a worker, outside the engine's turn.
    pub operations_in_turn: usize,
    pub(super) kv: KvOptions,
    pub(super) watch: WatchBounds,
    pub(super) upkeep: Upkeep,
    pub(super) auth: auth::AuthOptions,
    pub(super) quota: i64,
    pub(super) election_timeout: Duration,
    pub(super) request_timeout: Duration,
    pub(super) request_bytes_max: usize,
    pub(super) progress_interval: Duration,
}

impl Template {
    /// Tenants have the flags of their member, and smaller shares of its memory.
    #[must_use]
    pub fn of(options: &Options) -> Template {
        let (engine, watch) = (options.engine_settings(), options.tuning.watch);
        Template {
            engine: Settings {
                checkpoint_bytes: engine.checkpoint_bytes.min(4 << 20),
                unsaved_bytes_max: engine.unsaved_bytes_max.min(16 << 20),
                // A control plane writes about once a second, so a pause is no reason for a checkpoint.
                checkpoint_quiet: Duration::from_secs(3_600),
                checkpoint_age: Duration::from_secs(60),
                trailing_entries: engine.trailing_entries.min(500),
                trailing_bytes: engine.trailing_bytes.min(1 << 20),
                // The other tenants wait while these entries are read from the log.
                apply_bytes_max: engine.apply_bytes_max.min(256 << 10),
                ..engine
            },
            log: options.tuning.log,
            // Applying this many takes about as long as handing them to a worker and back.
            operations_in_turn: 32,
            kv: KvOptions { cache_bytes: 2 << 20, ..options.tuning.kv },
            watch: WatchBounds { queued_bytes: watch.queued_bytes.min(1 << 20), ..watch },
            // The operator may have no login in a tenant, and so could not lower its alarm.
            upkeep: Upkeep { clears_no_space: true, ..options.upkeep },
            auth: auth::AuthOptions { token: "simple".to_owned(), ..options.auth.clone() },
            quota: options.quota(),
            election_timeout: options.election_timeout,
            request_timeout: options.request_timeout(),
            request_bytes_max: options.request_bytes_max,
            progress_interval: options.progress_notify_interval,
        }
    }
}

/// The engine of the tenants, for code that does not know its state machine.
pub(super) trait SharedEngine: Send + Sync {
    fn post(&self, group: GroupId, request: Request) -> bool;

    /// See [`Orders::halt`](kontiki_engine::Orders::halt).
    fn halt(&self, group: GroupId);
}

/// What the tenants of a member share.
pub(super) struct Site {
    /// Has a directory for each tenant.
    pub dir: PathBuf,
    /// The same, as the place where their writes wait for space.
    pub space: StateDir,
    pub identity: Identity,
    pub template: Template,
    pub environment: Surroundings,
    pub auth: auth::Settings,
    pub spawn: Spawn,
    pub levels: Levels,
    pub member_name: MemberName,
    pub engine: Box<dyn SharedEngine>,
    pub timings: Arc<Timings>,
    /// How often a tenant's corrupt data was repaired.
    pub repairs: AtomicU64,
    pub memory_bytes_max: Arc<AtomicU64>,
    pub idle_timeout_ms: Arc<AtomicU64>,
    pub open_after_write: Duration,
    /// Bytes that wait for the watches of all tenants.
    pub queued: Arc<AtomicUsize>,
    pub file_workers: Arc<Pool>,
    pub apply_workers: Arc<Pool>,
    /// The last [turn to close](Site::turn_to_close) that was given out.
    pub last_turn: Mutex<Duration>,
    /// Follows the changes of open tenants, if the member keeps a change log.
    pub observer: OnceLock<Observer>,
    /// The log may contain the bytes of a removed tenant.
    pub must_erase: AtomicBool,
    /// Groups whose leader or members have changed, or that still need a change. Others need no look until the cluster changes.
    pub unsettled: Mutex<BTreeSet<u64>>,
}

impl std::fmt::Debug for Site {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Site").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl Site {
    pub fn now(&self) -> Duration {
        self.environment.clock.now()
    }

    /// A tenant that has not been used for this long becomes dormant.
    pub fn idle_timeout(&self) -> Duration {
        Duration::from_millis(self.idle_timeout_ms.load(Ordering::Relaxed))
    }

    pub async fn sleep(&self, time: Duration) {
        self.environment.clock.sleep_until(self.now() + time).await;
    }

    pub fn files(&self, id: u64) -> Files {
        Files::new(self.environment.disk.clone(), &self.space, self.dir.join(format!("{id:016x}")))
    }

    pub fn kv_options(&self) -> KvOptions {
        KvOptions { salt: self.environment.entropy.draw(), ..self.template.kv }
    }

    /// Runs work on files in the background. In a simulation that happens within this call, so the caller must hold no lock.
    pub fn work(&self, urgency: Urgency, work: impl FnOnce() + Send + 'static) {
        self.file_workers.add(urgency, Box::new(work));
    }

    /// Reserves a time at which an idle tenant may save and close its state.
    pub fn turn_to_close(&self, now: Duration) -> Duration {
        let mut last_turn = self.last_turn.lock();
        *last_turn = now.max(*last_turn + CLOSE_EVERY);
        *last_turn
    }
}
