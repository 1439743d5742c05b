//! The handle of a member's store: proposals and reads. The files in `store/` add methods for other subjects.

use std::any::Any;
use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_engine::level::Levels;
use kontiki_engine::{Inbox, Orders, Runtime, Timings};
use kontiki_kv::{Alarm, Command, KvError, OperationError, Proposer, Reader};
use kontiki_raft::Configuration;
use kontiki_sync::Mutex;
use kontiki_world::{DirectoryLock, before};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::auth::Settings;
use crate::calls::Call;
use crate::data_dir::{Identity, StateDir};
use crate::entry::{HEADER_BYTES, encode_entry_in};
use crate::environment::{Peers, Surroundings};
use crate::error::{StopReason, StoreError};
use crate::link::{Applied, Link, Waiter};
use crate::machine::StoreMachine;
use crate::mailbox::{Mailbox, Request};
use crate::options::MembershipOptions;
use crate::standby::Mode;
use crate::status::Leadership;
use crate::watch::{OnError, WatchStream};

mod auth;
mod downgrade;
mod duties;
mod fencing;
mod leadership;
pub(crate) mod leases;
mod level;
mod members;
mod snapshots;
mod standby;
mod status;
mod way_back;

pub use auth::{Caller, ChangeAuth};
pub use downgrade::{DowngradeAction, FEATURE_LEVEL};
pub use leases::LeaseTimeToLive;
pub use members::MemberChanged;

/// Most proposals that may wait at a member.
const PENDING_MAX: usize = 50_000;
/// Most bytes of these proposals.
const PENDING_BYTES_MAX: u64 = 256 << 20;
/// The largest command that peers can receive. A frame also has headers, and up to 1 MiB of earlier commands.
const REPLICATED_BYTES_MAX: usize = kontiki_transport::FRAME_BYTES_MAX - (4 << 20);
/// How long to wait before a request is sent again if no leader has answered.
const CALL_AGAIN: Duration = Duration::from_millis(100);
/// How often to check if compacted data is gone from the file.
const SWEPT_POLL: Duration = Duration::from_millis(10);

/// The parts of a store, which all its handles share.
#[derive(Debug)]
pub(crate) struct Parts {
    pub identity: Identity,
    pub data_dir: PathBuf,
    pub link: Arc<Link>,
    pub inbox: Box<dyn Mailbox>,
    /// The engine, if it is this store's own. That of a tenant is shared.
    pub engine: Option<(Orders<StoreMachine>, Arc<Inbox<StoreMachine>>)>,
    /// The other tenants, if this is the default one and runs in a real process.
    pub tenancy: OnceLock<Arc<dyn Tenancy>>,
    pub levels: Levels,
    pub environment: Surroundings,
    pub peers: Arc<dyn Peers>,
    pub timings: Arc<Timings>,
    pub election_timeout: Duration,
    pub request_timeout: Duration,
    pub request_bytes_max: usize,
    pub quota: AtomicI64,
    /// All members have this quota, because it is a tenant's own.
    pub is_quota_common: AtomicBool,
    pub auth: Settings,
    pub progress_interval: Duration,
    pub membership: MembershipOptions,
    /// The newest configuration in the log at the start.
    pub logged: Option<Arc<Configuration>>,
    pub running: Mutex<Option<Running>>,
}

/// What the default tenant must tell the others.
pub(crate) trait Tenancy: Any + Send + Sync + std::fmt::Debug {
    /// Returns when every tenant keeps its quorum without this member.
    fn prepare_removal(&self, member: u64) -> Pending<'_, Result<(), StoreError>>;

    /// Hands over their leaderships, and stops them.
    fn stop(&self) -> Pending<'_, ()>;
}

pub(crate) type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

impl Parts {
    /// For the log. None in the default tenant.
    pub(crate) fn tenant_id(&self) -> Option<String> {
        self.engine.is_none().then(|| format!("{:x}", self.identity.cluster_id))
    }

    /// False if a command of this size could never be committed, whatever `--max-request-bytes` allows. In the log, it
    /// would block all later commands.
    fn can_replicate(&self, bytes: usize) -> bool {
        let is_alone = || self.link.configuration.borrow().members().len() == 1;
        bytes <= REPLICATED_BYTES_MAX || bytes as u64 <= PENDING_BYTES_MAX && is_alone()
    }

    /// The time since an arbitrary moment.
    pub fn now(&self) -> Duration {
        self.environment.clock.now()
    }

    /// Sleeps for this time.
    pub async fn sleep(&self, time: Duration) {
        self.environment.clock.sleep_until(self.now() + time).await;
    }

    /// Waits for a future, but not for longer than `timeout`.
    pub async fn within<F: Future>(&self, timeout: Duration, future: F) -> Option<F::Output> {
        before(&*self.environment.clock, self.now() + timeout, future).await
    }
}

/// What ends with the store.
#[derive(Debug)]
pub(crate) struct Running {
    /// Dropped before the threads are joined.
    pub waits: SpaceWaits,
    pub runtime: Runtime<StoreMachine>,
    pub tasks: Vec<JoinHandle<()>>,
    /// Held for as long as the store may write.
    pub _lock: Arc<DirectoryLock>,
}

/// When it is dropped, no write waits for space on a full disk any more. Otherwise its thread could not end.
#[derive(Debug)]
pub(crate) struct SpaceWaits(pub StateDir);

impl Drop for SpaceWaits {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// The handle of a member's store. It is cheap to clone. All clones use the same store and propose as the same user.
#[derive(Clone, Debug)]
pub struct Store(
    pub(crate) Arc<Parts>,
    pub(crate) Proposer,
    /// For the client of a tenant, the epoch in which it was admitted.
    Option<u64>,
);

impl Store {
    /// A handle for the member's own work.
    pub(crate) fn of(parts: Arc<Parts>) -> Store {
        Store(parts, Proposer::Member, None)
    }

    /// Replicates a command and waits until this member has applied it.
    ///
    /// # Errors
    /// If the store refuses the command, if it is too large, or if it was not committed in time. In the last case it
    /// may still be committed later.
    pub async fn propose(&self, command: Command) -> Result<Applied, StoreError> {
        let parts = &*self.0;
        if self.mode() != Mode::Primary && command.changes_data() {
            Box::pin(self.until_writable()).await?;
        }
        if parts.link.is_returning_to_etcd.load(Relaxed) && command.changes_data() {
            Box::pin(self.until_unthrottled()).await?;
        }
        let cost = kontiki_kv::cost(&command);
        match &command {
            // etcd's quota exempts users and roles, but a tenant shares the disk and the memory with others.
            Command::Auth(change) if parts.engine.is_none() => self.check_space(change.added_bytes()).await?,
            _ => self.check_space(cost).await?,
        }
        let token = parts.link.token();
        let payload = encode_entry_in(self.epoch(), parts.identity.member_id, token, &self.1, &command, cost);
        let bytes = payload.len() - HEADER_BYTES;
        if bytes > parts.request_bytes_max || !parts.can_replicate(bytes) {
            return Err(StoreError::RequestTooLarge);
        }
        let waiting = PendingBytes::begin(&parts.link.pending_bytes, bytes as u64);
        if parts.link.pending() >= PENDING_MAX || waiting.total > PENDING_BYTES_MAX {
            return Err(StoreError::TooManyRequests);
        }
        let (sender, answer) = oneshot::channel();
        parts.link.expect_proposal(token, self.waiter(sender));
        let (inbox, request) = (&parts.inbox, Request::Propose(payload));
        let runs = if parts.link.is_busy() { inbox.post(request) } else { inbox.post_and_turn(request) };
        if !runs {
            return Err(StoreError::Stopped);
        }
        answer.await.unwrap_or(Err(StoreError::Stopped))
    }

    /// Gives the leader a timeline of its own, if it has none yet. A failure is only logged, because backups must also work
    /// on a full disk.
    #[doc(hidden)]
    pub async fn begin_timeline(&self) {
        if self.has_timelines()
            && let Err(error) = self.propose(Command::Txn(kontiki_kv::TxnRequest::default())).await
        {
            tracing::debug!(%error, "cannot begin a timeline");
        }
    }

    pub(crate) fn waiter<T>(&self, sender: oneshot::Sender<T>) -> Waiter<T> {
        Waiter { sender, since: self.0.now(), term: self.0.link.counters.term.load(Relaxed) }
    }

    /// Refuses a command of this [cost](kontiki_kv::cost) if a disk is full or if it would exceed the quota; in the
    /// second case it also raises the alarm. The state machine decides again when it applies the command, the same on
    /// every member.
    async fn check_space(&self, cost: u64) -> Result<(), StoreError> {
        let parts = &*self.0;
        if cost == 0 {
            return Ok(());
        }
        if parts.link.counters.low_space.load(Relaxed) {
            return Err(StoreError::Operation(OperationError::NoSpace));
        }
        if !self.exceeds_quota(cost) {
            return Ok(());
        }
        let member = parts.identity.member_id;
        if !parts.link.reader().alarms()?.contains(&(member, Alarm::NoSpace)) {
            tracing::warn!(
                quota = parts.quota.load(Relaxed),
                tenant_id = parts.tenant_id(),
                "the database has reached its quota; raising the NOSPACE alarm"
            );
            let own = self.acting_for(Proposer::Member);
            Box::pin(own.propose(Command::Alarm { raise: true, member, alarm: Alarm::NoSpace })).await?;
        }
        Err(StoreError::Operation(OperationError::NoSpace))
    }

    fn exceeds_quota(&self, cost: u64) -> bool {
        cost >= self.room_bytes()
    }

    /// How far the store is below its quota.
    fn room_bytes(&self) -> u64 {
        // The size after the engine's last turn: the state itself may be locked while commands are applied.
        let size = self.0.link.counters.state_bytes.load(Relaxed);
        let quota = u64::try_from(self.0.quota.load(Relaxed)).ok().filter(|quota| *quota > 0);
        quota.map_or(u64::MAX, |quota| quota.saturating_sub(size))
    }

    /// Waits until this member's state contains everything that was committed before the call (ReadIndex in the Raft
    /// dissertation).
    ///
    /// # Errors
    /// If no leader confirms it in time.
    pub async fn read_barrier(&self) -> Result<(), StoreError> {
        let (sender, answer) = oneshot::channel();
        let (link, inbox) = (&self.0.link, &self.0.inbox);
        if link.expect_read(self.waiter(sender)) {
            if !inbox.add(Request::Read) {
                return Err(StoreError::Stopped);
            }
            if link.is_busy() {
                tokio::task::yield_now().await; // other reads can join this batch
            }
            inbox.turn();
        }
        answer.await.unwrap_or(Err(StoreError::Stopped))?;
        self.check_fence()
    }

    /// Reports an error from a [`Reader`]. If the state is damaged, the member repairs it, and readers need not wait
    /// for that. If the disk has failed, the member stops, because the storage library does not work any more after
    /// that.
    pub fn read_failed(&self, error: &KvError) {
        if error.is_damage() {
            self.0.inbox.post(Request::Damaged);
        } else if error.is_io() {
            self.0.link.fail(StopReason::Engine(error.to_string()));
        }
    }

    /// Makes this member's state file as small as its content, in the background, after removing compacted history.
    /// Space that deletions and compactions free is also used again without this.
    pub fn defragment(&self) {
        self.0.link.sweep_wanted.fetch_max(self.reader().compacted(), Relaxed);
        self.0.link.shrink_wanted.store(true, Relaxed);
    }

    /// Like [`Store::defragment`], unless the file has been defragmented and less than an eighth of its data has been
    /// compacted since.
    pub fn defragment_if_gainful(&self) {
        let link = &self.0.link;
        let reader = self.reader();
        link.sweep_wanted.fetch_max(reader.compacted(), Relaxed);
        link.shrink_if_gainful.store(true, Relaxed);
        // If the reader's revision is too late, that only leaves the decision to the next checkpoint.
        link.decide_on_shrinking(&reader, reader.compacted());
    }

    /// Checks that this member has a state that can be read without asking the leader.
    ///
    /// # Errors
    /// If the state could not be read at the start and is not repaired yet.
    pub fn check_state(&self) -> Result<(), StoreError> {
        if !self.0.link.stateless.load(Relaxed) {
            return Ok(());
        }
        let what =
            "this member's state file is corrupt and is being rebuilt from a peer; use another member in the meantime";
        Err(StoreError::Storage(what.to_owned()))
    }

    /// A reader of this member's state. It is linearizable after [`Store::read_barrier`]. Errors should be reported to
    /// [`Store::read_failed`].
    #[must_use]
    pub fn reader(&self) -> Reader {
        self.0.link.reader()
    }

    /// Removes the history before a revision on all members. With `physical`, it also waits until the data is gone from
    /// this member's file. Otherwise that happens later, with the checkpoints. History that an etcd standby lacks
    /// may be retained.
    ///
    /// # Errors
    /// If the revision is already compacted or does not exist yet, or if it was not done in time.
    pub async fn compact(&self, revision: i64, physical: bool) -> Result<Applied, StoreError> {
        let limit = Box::pin(self.compaction_limit(revision)).await?;
        let revision = limit.unwrap_or(revision);
        let applied = match limit {
            Some(_) => Box::pin(self.compact_only_to(revision)).await?,
            None => self.propose(Command::Compact { revision }).await?,
        };
        if physical {
            let link = &self.0.link;
            link.sweep_wanted.fetch_max(revision, Relaxed);
            let _awaits = link.await_checkpoint();
            while self.reader().swept() < revision {
                if link.has_stopped() {
                    return Err(StoreError::Stopped);
                }
                self.0.sleep(SWEPT_POLL).await;
            }
        }
        Ok(applied)
    }

    /// Sends a request to the leader, and repeats it until a response can be read. `question` makes the request from
    /// `asked` for each attempt. It returns none if no client waits any more, because a leader carries out every
    /// request, however old it is.
    pub(crate) async fn ask_leader<Q, A>(
        &self,
        asked: &mut Q,
        question: impl Fn(&mut Q) -> Option<Call>,
        read: impl Fn(&Q, &[u8]) -> Option<A>,
    ) -> Result<A, StoreError> {
        let parts = &*self.0;
        let begin = parts.now();
        while let Some(call) = question(asked) {
            let token = parts.link.token();
            let (sender, answer) = oneshot::channel();
            parts.link.expect_call(token, self.waiter(sender));
            if !parts.inbox.post(Request::Call { id: token, body: call.encode() }) {
                return Err(StoreError::Stopped);
            }
            let wait = parts.within(parts.election_timeout, answer).await;
            if let Some(Ok(Some(bytes))) = wait
                && let Some(answer) = read(asked, &bytes)
            {
                return Ok(answer);
            }
            parts.sleep(CALL_AGAIN).await;
            // Checked after the pause: if the process was suspended meanwhile, the time may be over.
            if parts.now().saturating_sub(begin) > parts.request_timeout {
                break;
            }
        }
        let leader = parts.link.leadership.borrow().leader;
        Err(if leader.is_none() { StoreError::NoLeader } else { StoreError::Timeout })
    }

    /// Creates a stream for a client's watches.
    #[must_use]
    pub fn watch_stream(&self) -> WatchStream {
        let (parts, store) = (&self.0, self.clone());
        let failed = OnError(Arc::new(move |error| store.read_failed(error)));
        parts.link.watch_stream(parts.environment.clock.clone(), parts.progress_interval, failed)
    }

    /// The current leader, and every change of it.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.0.link.leadership.subscribe()
    }

    /// Contains a reason when the store must stop. The process must then end.
    #[must_use]
    pub fn failed(&self) -> watch::Receiver<Option<StopReason>> {
        self.0.link.stop_reason.subscribe()
    }

    /// Becomes true once this member has caught up after its start. Its state then contains everything that the cluster
    /// had committed when the member started. Before that, the state is that of the last checkpoint, which may be old
    /// or empty, and a watch would report old events as new ones. Servers should wait for this before they accept
    /// clients.
    #[must_use]
    pub fn caught_up(&self) -> watch::Receiver<bool> {
        self.0.link.caught_up.subscribe()
    }

    /// After a start, only what a checkpoint contains is known to be committed. A leader that runs on an older copy of its
    /// directory could replace the rest unnoticed. A slow or full disk must not hold up the stop for that.
    async fn last_checkpoint(&self) {
        let parts = &*self.0;
        if parts.running.lock().is_some() {
            let (sender, saved) = tokio::sync::oneshot::channel();
            parts.link.request_snapshot(sender);
            let _awaits = parts.link.await_checkpoint();
            parts.within(Duration::from_secs(2), saved).await;
        }
    }

    /// Stops the store. If this member is the leader, it first transfers the leadership. Everything that was
    /// acknowledged is already durable.
    pub async fn stop(&self) {
        let parts = &*self.0;
        let Some((orders, inbox)) = &parts.engine else { return }; // a tenant stops with its member
        if let Some(tenancy) = parts.tenancy.get() {
            tenancy.stop().await;
        }
        if parts.link.leadership.borrow().is_leader && parts.peers.statistics().values().any(|peer| peer.connected) {
            kontiki_engine::hand_over(orders, inbox, &*parts.environment.clock, parts.election_timeout).await;
        }
        self.last_checkpoint().await;
        inbox.close();
        let running = self.0.running.lock().take();
        if let Some(Running { waits, runtime, tasks, _lock }) = running {
            drop(waits);
            tasks.iter().for_each(JoinHandle::abort);
            // Joining threads blocks, and they may need this thread of the runtime to end.
            let ended = tokio::task::spawn_blocking(move || drop(runtime)).await;
            if let Err(error) = ended {
                tracing::error!(%error, "an engine thread panicked");
            }
            drop(_lock);
        }
        self.0.link.stop();
        self.0.peers.shutdown();
    }
}

/// The bytes of a proposal, which count for as long as its client waits.
struct PendingBytes<'a> {
    counter: &'a AtomicU64,
    bytes: u64,
    /// The bytes of all proposals that wait.
    total: u64,
}

impl PendingBytes<'_> {
    fn begin(counter: &AtomicU64, bytes: u64) -> PendingBytes<'_> {
        PendingBytes { counter, bytes, total: counter.fetch_add(bytes, Relaxed) + bytes }
    }
}

impl Drop for PendingBytes<'_> {
    fn drop(&mut self) {
        self.counter.fetch_sub(self.bytes, Relaxed);
    }
}
