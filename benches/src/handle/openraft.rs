//! openraft, with state machine and network in memory, and the log in memory or on files.

use std::collections::BTreeMap;
use std::fmt::{self, Debug, Display};
use std::io;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt};
use openraft::async_runtime::WatchReceiver;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::storage::{
    EntryResponder, IOFlushed, LogState, RaftLogReader, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine,
};
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf};
use openraft::{BasicNode, Config, EntryPayload, LogIdOptionExt, OptionalSend, SnapshotMeta, StoredMembership};
use tokio::sync::{mpsc, oneshot};

use super::file_log::FileLog;
use super::{Handle, Service};
use crate::closed_loop::Load;
use crate::cluster::MEMBERS;
use crate::machine::Machine;

openraft::declare_raft_types!(
    /// Commands are bytes, answers are empty.
    pub Types:
        D = Command,
        R = (),
);

pub(super) type Entry = EntryOf<Types>;
type Raft = openraft::Raft<Types, StateMachine>;
type Snapshot = SnapshotOf<Types, Machine>;

/// A command's bytes, wrapped because openraft requires `Display`.
#[derive(Clone, Debug)]
pub struct Command(pub Bytes);

impl Command {
    fn copy_from(bytes: &[u8]) -> Command {
        Command(Bytes::copy_from_slice(bytes))
    }
}

impl Display for Command {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} bytes", self.0.len())
    }
}

/// How a leader sends entries to a follower.
#[derive(Clone, Copy)]
pub enum Replication {
    /// Without waiting for responses, as openraft's documentation recommends.
    Pipelined,
    /// One request at a time. This needs no extra task, so it can be cheaper on a network without latency.
    Sequential,
}

/// Longest time that an election, or the rest of a run, may take.
const PATIENCE: Duration = Duration::from_secs(20);

/// How long a client waits before it looks for another leader.
const AGAIN: Duration = Duration::from_millis(10);

/// Three instances.
pub struct Openraft {
    members: Vec<Raft>,
    leader: usize,
}

impl Openraft {
    /// Starts three instances, of which one stands for election at once, and waits for a leader.
    pub async fn open(config: Config, replication: Replication, first: usize) -> Openraft {
        Openraft::with_logs(config, replication, first, |_| MemoryLog::default()).await
    }

    /// The same for one busy group, with each log in a directory of its own below `directory`.
    pub async fn on_files(directory: &Path, replication: Replication, batch_wait: Duration) -> Openraft {
        Openraft::with_logs(busy_config(), replication, 0, |place| {
            FileLog::create(&directory.join(place.to_string()), batch_wait)
        })
        .await
    }

    async fn with_logs<L: RaftLogStorage<Types>>(
        config: Config,
        replication: Replication,
        first: usize,
        log: impl Fn(usize) -> L,
    ) -> Openraft {
        let config = Arc::new(config.validate().expect("the configuration is valid"));
        let network = Network { members: Arc::default(), replication };
        let mut members = Vec::new();
        for place in 0..MEMBERS {
            let started =
                Raft::new(place as u64, config.clone(), network.clone(), log(place), StateMachine::default()).await;
            members.push(started.expect("an empty store can be opened"));
        }
        network.members.set(members.clone()).unwrap_or_else(|_| unreachable!("set once"));
        let voters: BTreeMap<u64, BasicNode> = (0..MEMBERS as u64).map(|id| (id, BasicNode::default())).collect();
        members[first].initialize(voters).await.expect("nobody has begun before");
        let wait = members[first].wait(Some(PATIENCE));
        // A new leader rejects writes until a quorum has acknowledged it, which its first commit proves.
        let elected = wait
            .metrics(|metrics| metrics.current_leader.is_some() && metrics.last_applied.is_some(), "a leader commits")
            .await;
        let leader = elected.ok().and_then(|metrics| metrics.current_leader).expect("three members elect a leader");
        Openraft { members, leader: leader as usize }
    }

    /// A handle that finds the leader again after it has changed.
    pub fn seeking_handle(&self) -> Seeking {
        Seeking { members: self.members.clone(), leader: AtomicUsize::new(self.leader) }
    }
}

/// A handle of all three instances.
pub struct Seeking {
    members: Vec<Raft>,
    leader: AtomicUsize,
}

impl Handle for Seeking {
    async fn write(&self, command: &[u8]) {
        while self.members[self.leader.load(Relaxed)].client_write(Command::copy_from(command)).await.is_err() {
            tokio::time::sleep(AGAIN).await;
            let known = self.members.iter().find_map(|member| member.metrics().borrow_watched().current_leader);
            self.leader.store(known.map_or(0, |leader| leader as usize), Relaxed);
        }
    }
}

/// The settings for one group that is always in use.
fn busy_config() -> Config {
    Config {
        heartbeat_interval: 500,
        // Replication makes heartbeats redundant.
        heartbeat_min_interval: Some(500),
        election_timeout_min: 1500,
        election_timeout_max: 3000,
        max_payload_entries: 4096,
        // Enough of the log stays for a follower that is behind: snapshots are not what is measured.
        max_in_snapshot_log_to_keep: 20_000,
        ..Config::default()
    }
}

impl Service for Openraft {
    type Handle = Raft;

    async fn start(_: &Load) -> Openraft {
        Openraft::open(busy_config(), Replication::Pipelined, 0).await
    }

    fn handle(&self) -> Raft {
        self.members[self.leader].clone()
    }

    async fn finish(self) -> u64 {
        let StateMachine { applied, machine, .. } = state_of(&self.members[self.leader]).await;
        let index = applied.index();
        for member in &self.members {
            let wait = member.wait(Some(PATIENCE));
            wait.applied_index_at_least(index, "all is applied").await.expect("all replicas apply everything");
            assert_eq!(state_of(member).await.machine, machine, "replicas differ");
        }
        for member in &self.members {
            member.shutdown().await.expect("an instance can be stopped");
        }
        machine.count
    }
}

async fn state_of(member: &Raft) -> StateMachine {
    member.with_state_machine(|state| Box::pin(std::future::ready(state.clone()))).await.expect("the member is running")
}

/// [`Openraft`] with [`Replication::Sequential`].
pub struct SequentialOpenraft(Openraft);

impl Service for SequentialOpenraft {
    type Handle = Raft;

    async fn start(_: &Load) -> SequentialOpenraft {
        SequentialOpenraft(Openraft::open(busy_config(), Replication::Sequential, 0).await)
    }

    fn handle(&self) -> Raft {
        self.0.handle()
    }

    async fn finish(self) -> u64 {
        self.0.finish().await
    }
}

impl Handle for Raft {
    async fn write(&self, command: &[u8]) {
        self.client_write(Command::copy_from(command)).await.expect("the leader takes proposals");
    }
}

/// Combines all waiting commands into one entry. openraft already shares an fsync among concurrent writes; this also
/// saves its per-entry costs.
#[derive(Clone)]
pub struct Batching(mpsc::UnboundedSender<(Bytes, oneshot::Sender<()>)>);

impl Batching {
    /// Starts the task that proposes to `leader`.
    pub fn new(leader: Raft) -> Batching {
        let (sender, mut waiting) = mpsc::unbounded_channel::<(Bytes, oneshot::Sender<()>)>();
        tokio::spawn(async move {
            let mut batch = Vec::new();
            while waiting.recv_many(&mut batch, usize::MAX).await > 0 {
                let commands: Vec<&[u8]> = batch.iter().map(|(command, _)| &command[..]).collect();
                leader.client_write(Command(commands.concat().into())).await.expect("the leader takes proposals");
                for (_, answer) in batch.drain(..) {
                    answer.send(()).expect("a client waits for its answer");
                }
                // The clients run first, so that the next entry has the commands of all of them.
                tokio::task::yield_now().await;
            }
        });
        Batching(sender)
    }
}

impl Handle for Batching {
    async fn write(&self, command: &[u8]) {
        let (answer, answered) = oneshot::channel();
        self.0.send((Bytes::copy_from_slice(command), answer)).expect("the task runs");
        answered.await.expect("every command is answered");
    }
}

/// Calls the other instances directly. Every replica owns its bytes: a follower's are copied here, as a socket would.
#[derive(Clone)]
pub struct Network {
    members: Arc<OnceLock<Vec<Raft>>>,
    replication: Replication,
}

/// The way to one of them.
pub struct Connection {
    network: Network,
    target: u64,
}

impl Connection {
    fn target(&self) -> &Raft {
        &self.network.members.get().expect("nobody sends before all are started")[self.target as usize]
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, _: &BasicNode) -> Connection {
        Connection { network: self.clone(), target }
    }

    /// Each heartbeat is a stream of one request, for which a pipeline would needlessly spawn a task.
    async fn new_heartbeat_client(&mut self, target: u64, _: &BasicNode) -> Connection {
        Connection { network: Network { replication: Replication::Sequential, ..self.clone() }, target }
    }
}

type Rpc<T> = Result<T, RPCError<Types>>;

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = Machine;

    async fn append_entries(&mut self, request: AppendEntriesRequest<Types>, _: RPCOption) -> Rpc<AppendResult<Types>> {
        self.target().append_entries(copy_commands(request)).await.map_err(stopped)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        match self.network.replication {
            Replication::Sequential => stream_append_sequential(self, requests, option),
            Replication::Pipelined => {
                let responses = self.target().stream_append(requests.map(copy_commands)).map_err(stopped);
                Box::pin(std::future::ready(Ok(responses.boxed())))
            }
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        self.target().install_full_snapshot(vote, snapshot).await.map_err(|error| Unreachable::new(&error).into())
    }

    async fn vote(&mut self, request: VoteRequest<Types>, _: RPCOption) -> Rpc<VoteResponse<Types>> {
        self.target().vote(request).await.map_err(stopped)
    }
}

fn copy_commands(mut request: AppendEntriesRequest<Types>) -> AppendEntriesRequest<Types> {
    for entry in &mut request.entries {
        if let EntryPayload::Normal(command) = &mut entry.payload {
            *command = Command::copy_from(&command.0);
        }
    }
    request
}

/// A call fails only if its target has stopped.
fn stopped(error: impl std::error::Error + 'static) -> RPCError<Types> {
    Unreachable::new(&error).into()
}

/// One instance's log, in memory.
#[derive(Clone, Default)]
pub struct MemoryLog(Arc<Mutex<Stored>>);

#[derive(Default)]
struct Stored {
    vote: Option<VoteOf<Types>>,
    purged: Option<LogIdOf<Types>>,
    log: std::collections::VecDeque<Entry>,
}

impl MemoryLog {
    fn lock(&self) -> MutexGuard<'_, Stored> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Stored {
    /// Where in the queue the entry at `index` is, or would be.
    fn place(&self, index: u64) -> usize {
        let first = self.log.front().map_or(index, |entry| entry.log_id.index);
        (index.saturating_sub(first) as usize).min(self.log.len())
    }
}

impl RaftLogReader<Types> for MemoryLog {
    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.lock().vote)
    }

    async fn try_get_log_entries<B: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: B,
    ) -> io::Result<Vec<Entry>> {
        use std::ops::Bound::{Excluded, Included, Unbounded};
        let stored = self.lock();
        let first = match range.start_bound() {
            Included(first) => stored.place(*first),
            Excluded(before) => stored.place(before + 1),
            Unbounded => 0,
        };
        let end = match range.end_bound() {
            Included(last) => stored.place(last + 1),
            Excluded(end) => stored.place(*end),
            Unbounded => stored.log.len(),
        };
        Ok(stored.log.range(first..end).cloned().collect())
    }
}

impl RaftLogStorage<Types> for MemoryLog {
    type LogReader = MemoryLog;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let stored = self.lock();
        let last = stored.log.back().map(|entry| entry.log_id).or(stored.purged);
        Ok(LogState { last_purged_log_id: stored.purged, last_log_id: last })
    }

    async fn get_log_reader(&mut self) -> MemoryLog {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.lock().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.lock().log.extend(entries);
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        let mut stored = self.lock();
        let place = stored.place(last.next_index());
        stored.log.truncate(place);
        Ok(())
    }

    async fn purge(&mut self, up_to: LogIdOf<Types>) -> io::Result<()> {
        let mut stored = self.lock();
        let end = stored.place(up_to.index + 1);
        stored.log.drain(..end);
        stored.purged = Some(up_to);
        Ok(())
    }
}

/// One instance's state machine. A clone builds a snapshot, and shares it with the original.
#[derive(Clone, Default)]
pub struct StateMachine {
    machine: Machine,
    applied: Option<LogIdOf<Types>>,
    membership: StoredMembershipOf<Types>,
    snapshot: Arc<Mutex<Option<Snapshot>>>,
}

impl StateMachine {
    fn snapshot(&self) -> MutexGuard<'_, Option<Snapshot>> {
        self.snapshot.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = Machine;
    type SnapshotBuilder = StateMachine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => self.machine.apply(&command.0),
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                }
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> StateMachine {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, snapshot: Machine) -> io::Result<()> {
        *self.snapshot() = Some(Snapshot { meta: meta.clone(), snapshot });
        self.machine = snapshot;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshot().clone())
    }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = Machine;

    /// Sixteen bytes: what lets the log be cut is as cheap as it can be.
    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let meta = SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() };
        let snapshot = Snapshot { meta, snapshot: self.machine };
        *self.snapshot() = Some(snapshot.clone());
        Ok(snapshot)
    }
}
