//! A cluster in one thread. Time passes only in [`Cluster::turn`], so nothing waits and nothing depends on chance.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use kontiki_engine::{CheckpointJob, Event, Inbox, Outbox, PartJob, Scrub};
use kontiki_kv::{Command, PutRequest};
use kontiki_log::{ReserveJob, WriteJob};
use kontiki_raft::{Body, Configuration, GroupId, NodeId};
use kontiki_sync::Mutex;
use kontiki_transport::{Frame, PeerStatistics, Received};
use kontiki_world::{Clock, SeededEntropy, SimDisk, Sleep};

use crate::machine::StoreMachine;
use crate::{
    AuthOptions, Given, InitialMember, MemberParts, MembershipOptions, Options, Peers, StartError, Store, Surroundings,
    Tuning, Upkeep, open,
};

pub const TICK: Duration = Duration::from_millis(10);
/// Longer times pass in larger steps, which are still short enough for the followers.
const LONG: Duration = Duration::from_secs(5);
const LONG_STEP: Duration = Duration::from_millis(200);
/// Members that `--initial-cluster` lists, so that all clusters have the same ID.
const LISTED: u64 = 4;

/// A clock that only a test moves. Clones are the same clock.
#[derive(Clone, Debug, Default)]
pub struct TestClock(Arc<Mutex<Duration>>);

impl TestClock {
    pub fn pass(&self, time: Duration) {
        *self.0.lock() += time;
    }
}

impl Clock for TestClock {
    fn now(&self) -> Duration {
        *self.0.lock()
    }

    fn sleep_until(&self, at: Duration) -> Sleep {
        let clock = self.clone();
        Box::pin(std::future::poll_fn(move |_| if clock.now() >= at { Poll::Ready(()) } else { Poll::Pending }))
    }

    fn time_of_day_ms(&self) -> u64 {
        1_750_000_000_000
    }
}

/// The other members with their addresses, and the former members.
pub type Called = (Vec<(NodeId, Vec<String>)>, BTreeSet<NodeId>);

/// The connections of a member, as a test wants them.
#[derive(Debug, Default)]
pub struct TestPeers {
    pub statistics: Mutex<BTreeMap<NodeId, PeerStatistics>>,
    /// What the member has called for, the newest last.
    pub called: Mutex<Vec<Called>>,
    pub closed: Mutex<bool>,
}

impl TestPeers {
    /// Connects the member to another one, for this long already. None breaks the connection.
    pub fn connect(&self, id: u64, time: Option<Duration>) {
        let peer = PeerStatistics { connected: time.is_some(), connected_for: time, ..PeerStatistics::default() };
        self.statistics.lock().insert(NodeId(id), peer);
    }
}

impl Peers for TestPeers {
    fn statistics(&self) -> BTreeMap<NodeId, PeerStatistics> {
        self.statistics.lock().clone()
    }

    fn set_members(&self, others: Vec<(NodeId, Vec<String>)>, removed: BTreeSet<NodeId>) {
        self.called.lock().push((others, removed));
    }

    fn shutdown(&self) {
        *self.closed.lock() = true;
    }
}

/// A running member.
pub struct Life {
    pub parts: MemberParts,
    pub peers: Arc<TestPeers>,
    /// True while none of its messages arrive, and no others reach it.
    pub cut: bool,
    /// True while it receives nothing of Raft but the confirmations of its reads.
    pub lags: bool,
}

pub struct Cluster {
    pub clock: TestClock,
    pub disks: BTreeMap<u64, SimDisk>,
    pub lives: BTreeMap<u64, Life>,
    seed: u64,
}

/// Options of member `id` in a cluster that was founded by the members 1 to `founders`. Without founders, it was added to
/// a cluster.
pub fn options(id: u64, founders: u64) -> Options {
    let configuration = Configuration::of((1..=founders).map(NodeId));
    Options {
        name: format!("m{id}"),
        given: Given::default(),
        data_dir: "/data".into(),
        wal_dir: None,
        initial_cluster: (1..=LISTED).chain((id > LISTED).then_some(id)).map(listed).collect(),
        initial_cluster_token: "test".into(),
        new_cluster: true,
        force_new_cluster: false,
        advertise_peer_urls: listed(id).peer_urls,
        advertise_client_urls: vec![format!("http://client{id}:2379")],
        peer_listeners: Vec::new(),
        peer_connector: None,
        heartbeat_interval: Duration::from_millis(100),
        election_timeout: Duration::from_secs(1),
        pre_vote: true,
        quota_bytes: 0,
        trailing_entries: 5_000,
        progress_notify_interval: Duration::from_secs(600),
        request_bytes_max: 1 << 20,
        upkeep: Upkeep::default(),
        auth: AuthOptions { bcrypt_cost: 4, ..AuthOptions::default() },
        membership: MembershipOptions::default(),
        tuning: Tuning {
            founders: Some(Arc::new(configuration)),
            numbered: Some(|name| name.trim_start_matches('m').parse().unwrap()),
            ..Tuning::default()
        },
    }
}

fn listed(id: u64) -> InitialMember {
    InitialMember { name: format!("m{id}"), peer_urls: vec![format!("http://peer{id}:2380")] }
}

pub fn put(key: &str, value: &str) -> Command {
    let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
    Command::Put(PutRequest { key, value, ..PutRequest::default() })
}

/// Looks once if a future is ready.
pub fn poll<F: Future + Unpin>(future: &mut F) -> Poll<F::Output> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

impl Cluster {
    /// A cluster without any running member.
    pub fn empty() -> Cluster {
        let clock = TestClock::default();
        clock.pass(Duration::from_secs(100));
        Cluster { clock, disks: BTreeMap::new(), lives: BTreeMap::new(), seed: 0 }
    }

    /// A cluster of this size with a leader.
    pub async fn of(size: u64) -> Cluster {
        Cluster::with(size, |_| ()).await
    }

    /// The same with other options.
    pub async fn with(size: u64, change: impl Fn(&mut Options)) -> Cluster {
        let mut cluster = Cluster::empty();
        for id in 1..=size {
            let mut options = options(id, size);
            change(&mut options);
            cluster.start(id, options).unwrap();
        }
        cluster
            .until("everybody has caught up", |cluster| {
                cluster.lives.values().all(|life| *life.parts.store.caught_up().borrow())
            })
            .await;
        cluster.pass(Duration::from_millis(200)).await;
        cluster
    }

    /// Starts a member on its disk.
    pub fn start(&mut self, id: u64, options: Options) -> Result<(), StartError> {
        self.seed += 1;
        let disk = self.disks.entry(id).or_insert_with(|| SimDisk::new(id)).clone();
        let environment = Surroundings {
            disk: Arc::new(disk),
            clock: Arc::new(self.clock.clone()),
            entropy: Arc::new(SeededEntropy::new(self.seed)),
            aside: Arc::new(|work| work()),
            cores: 2,
        };
        let peers = Arc::new(TestPeers::default());
        let inbox: Arc<Inbox<StoreMachine>> = Arc::default();
        let parts = open(options, environment)?.assemble(peers.clone(), inbox);
        for (other, life) in &mut self.lives {
            peers.connect(*other, Some(Duration::from_secs(60)));
            life.peers.connect(id, Some(Duration::from_secs(60)));
            life.parts.inbox.post(Event::Received(vec![Received::Connected(NodeId(id))]));
            parts.inbox.post(Event::Received(vec![Received::Connected(NodeId(*other))]));
        }
        self.lives.insert(id, Life { parts, peers, cut: false, lags: false });
        Ok(())
    }

    /// Ends a member as a crash of its process does.
    pub fn kill(&mut self, id: u64) {
        self.lives.remove(&id).unwrap();
        self.lives.values().for_each(|life| life.peers.connect(id, None));
    }

    pub fn store(&self, id: u64) -> Store {
        self.lives[&id].parts.store.clone()
    }

    pub fn peers(&self, id: u64) -> Arc<TestPeers> {
        self.lives[&id].peers.clone()
    }

    pub fn leader(&self) -> u64 {
        let leads = |life: &Life| life.parts.store.leadership().borrow().is_leader && !life.cut;
        *self.lives.iter().find(|(_, life)| leads(life)).unwrap().0
    }

    /// Another member than the leader.
    pub fn follower(&self) -> u64 {
        let leader = self.leader();
        *self.lives.keys().find(|id| **id != leader).unwrap()
    }

    /// Lets one tick pass, and everybody do what is due.
    pub async fn turn(&mut self) {
        self.step(TICK).await;
    }

    async fn step(&mut self, time: Duration) {
        self.clock.pass(time);
        for _ in 0..20 {
            tokio::task::yield_now().await; // for tasks of the runtime, and its budget
            let mut frames: Vec<(NodeId, NodeId, Vec<Frame>)> = Vec::new();
            for (id, life) in &mut self.lives {
                let parts = &mut life.parts;
                let mut context = Context::from_waker(Waker::noop());
                parts.tasks.retain_mut(|task| task.as_mut().poll(&mut context).is_pending());
                let mut outbox = Desk { inbox: parts.inbox.clone(), timings: &parts.timings, frames: Vec::new() };
                let mut events = parts.inbox.drain();
                loop {
                    match parts.engine.turn(self.clock.now(), events, &mut outbox) {
                        Ok(true) => events = parts.inbox.drain(),
                        Ok(false) => break,
                        Err(error) => panic!("member {id} stops: {error}"),
                    }
                }
                let sent = outbox.frames.into_iter().filter(|_| !life.cut);
                frames.extend(sent.map(|(to, frames)| (NodeId(*id), to, frames)));
            }
            for (from, to, frames) in frames {
                if let Some(life) = self.lives.get(&to.0).filter(|life| !life.cut) {
                    let frames = frames.into_iter().filter(|frame| !(life.lags && is_consensus(frame)));
                    let received = frames.map(|frame| Received::Frame { from, frame });
                    life.parts.inbox.post(Event::Received(received.collect()));
                }
            }
            if self.lives.values().all(|life| life.parts.inbox.is_empty()) {
                break;
            }
        }
    }

    /// Lets time pass until a future is ready.
    pub async fn run<F: Future>(&mut self, future: F) -> F::Output {
        let mut future = pin!(future);
        for _ in 0..20_000 {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                return output;
            }
            self.turn().await;
        }
        panic!("waited in vain");
    }

    /// The same, and how long it took.
    pub async fn timed<F: Future>(&mut self, future: F) -> (F::Output, Duration) {
        let begin = self.clock.now();
        let output = self.run(future).await;
        (output, self.clock.now() - begin)
    }

    pub async fn pass(&mut self, time: Duration) {
        let end = self.clock.now() + time;
        while self.clock.now() < end {
            let left = end - self.clock.now();
            self.step(if left > LONG { LONG_STEP } else { TICK }).await;
        }
    }

    pub async fn until(&mut self, what: &str, holds: impl Fn(&Cluster) -> bool) {
        for _ in 0..20_000 {
            if holds(self) {
                return;
            }
            self.turn().await;
        }
        panic!("waited in vain: {what}");
    }
}

fn is_consensus(frame: &Frame) -> bool {
    matches!(frame, Frame::Raft { message, .. } if !matches!(message.body, Body::ReadIndexReply { .. }))
}

/// Does the engine's work at once.
struct Desk<'a> {
    inbox: Arc<Inbox<StoreMachine>>,
    timings: &'a kontiki_engine::Timings,
    frames: Vec<(NodeId, Vec<Frame>)>,
}

impl Outbox<StoreMachine> for Desk<'_> {
    fn send(&mut self, to: NodeId, frames: Vec<Frame>) {
        self.frames.push((to, frames));
    }

    fn write(&mut self, job: WriteJob) {
        self.timings.log_write.observe(Duration::from_millis(1));
        self.inbox.post(Event::LogWritten(job.run()));
    }

    fn reserve(&mut self, job: ReserveJob) {
        self.inbox.post(Event::LogReserved(job.run()));
    }

    fn receive(&mut self, group: GroupId, job: PartJob) {
        self.inbox.post(Event::PartWritten(group, job.run()));
    }

    fn checkpoint(&mut self, group: GroupId, job: CheckpointJob<crate::machine::Done>) {
        self.timings.checkpoint.observe(Duration::from_millis(3));
        self.inbox.post(Event::CheckpointDone(group, job()));
    }

    fn scrub(&mut self, job: Scrub) {
        self.inbox.post(Event::Scrubbed(job.run(), Duration::ZERO));
    }
}
