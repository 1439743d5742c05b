//! A simulated client. It sends requests to one member, gives up after some time, tries again at another member, and
//! records the results.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::{Command, RangeRequest, RangeResult, Reply, TxnReply, TxnRequest, is_read_only};
use kontiki_raft::NodeId;
use kontiki_world::Random;
use tokio::sync::watch;

use super::directory::{Connection, Directory};
use super::{Answer, Call, Recorder, Request, front, words};
use crate::executor::Spawner;
use crate::marks::SharedMarks;
use crate::trace::Journal;

/// Maximum number of attempts for a request.
const ATTEMPTS_MAX: u32 = 8;

/// The connection between clients and members.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Line {
    /// The maximum delay in one direction.
    pub(crate) delay_max: Duration,
    /// One in this many responses is lost. Zero means none.
    pub(crate) loses_one_in: u64,
}

/// What all clients share.
#[derive(Debug)]
pub(crate) struct Site {
    pub(crate) spawner: Spawner,
    pub(crate) directory: Directory,
    pub(crate) recorder: Recorder,
    pub(crate) line: Line,
    pub(crate) journal: Journal,
    pub(crate) marks: SharedMarks,
    stopping: watch::Sender<bool>,
    /// Members whose faults have ended. Empty while there are faults.
    sound: Mutex<BTreeSet<NodeId>>,
    working: Mutex<BTreeSet<u64>>,
    clients: AtomicU64,
    watches: AtomicU64,
    /// The newest revision that any client has received.
    revision: AtomicI64,
    /// The newest compacted revision that any client knows.
    compacted: AtomicI64,
}

impl Site {
    pub(crate) fn new(
        spawner: Spawner,
        directory: Directory,
        recorder: Recorder,
        line: Line,
        journal: Journal,
        marks: SharedMarks,
    ) -> Arc<Site> {
        Arc::new(Site {
            spawner,
            directory,
            recorder,
            line,
            journal,
            marks,
            stopping: watch::Sender::new(false),
            sound: Mutex::default(),
            working: Mutex::default(),
            clients: AtomicU64::new(0),
            watches: AtomicU64::new(0),
            revision: AtomicI64::new(1),
            compacted: AtomicI64::new(1),
        })
    }

    /// Tells all clients to begin no new work.
    pub(crate) fn stop(&self) {
        self.stopping.send_replace(true);
    }

    /// Faults have ended for these members, and they must serve all clients now. From now on nobody moves the leader,
    /// because a snapshot in progress would have to begin again.
    pub(crate) fn settle(&self, sound: &[NodeId]) {
        *self.sound() = sound.iter().copied().collect();
    }

    fn sound(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.sound.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True if faults have ended for some members.
    pub(crate) fn is_settled(&self) -> bool {
        !self.sound().is_empty()
    }

    /// True if this member must serve its clients: its faults have ended, or there are none to end.
    pub(crate) fn is_sound(&self, member: NodeId) -> bool {
        let sound = self.sound();
        sound.is_empty() || sound.contains(&member)
    }

    /// True if no client is working.
    pub(crate) fn is_idle(&self) -> bool {
        self.working().is_empty()
    }

    /// The clients that are working.
    pub(crate) fn working(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.working.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A new name for a watch.
    pub(crate) fn watch_name(&self) -> u64 {
        self.watches.fetch_add(1, Relaxed) + 1
    }

    /// The newest revision that any client has received.
    pub(crate) fn revision(&self) -> i64 {
        self.revision.load(Relaxed)
    }

    /// The newest compacted revision that any client knows.
    pub(crate) fn compacted(&self) -> i64 {
        self.compacted.load(Relaxed)
    }

    /// Records a compaction.
    pub(crate) fn compacts(&self, revision: i64) {
        self.compacted.fetch_max(revision, Relaxed);
    }

    /// Records a revision that a client has received.
    pub(crate) fn saw(&self, revision: i64) {
        self.revision.fetch_max(revision, Relaxed);
    }
}

/// A client. It makes one call after the other.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) site: Arc<Site>,
    pub(crate) random: Random,
    id: u64,
    member: NodeId,
    timeout: Duration,
    values: u64,
}

impl Drop for Client {
    fn drop(&mut self) {
        self.site.working().remove(&self.id);
    }
}

impl Client {
    /// A client with its own random numbers.
    pub(crate) fn new(site: &Arc<Site>, seed: u64) -> Client {
        let mut random = Random::new(seed);
        let members = site.directory.members();
        let member = pick(&mut random, &members).unwrap_or(NodeId(0));
        let timeout = Duration::from_millis(500 + random.below(9_500));
        let id = site.clients.fetch_add(1, Relaxed) + 1;
        site.working().insert(id);
        Client { site: site.clone(), random, id, member, timeout, values: 0 }
    }

    /// Another client of the same program, connected to the same member.
    pub(crate) fn companion(&mut self) -> Client {
        let mut companion = Client::new(&self.site, self.random.next_u64());
        (companion.member, companion.timeout) = (self.member, self.timeout);
        companion
    }

    /// A client that is connected to this member, and waits for a response for at most `timeout`.
    pub(crate) fn at(site: &Arc<Site>, member: NodeId, timeout: Duration) -> Client {
        let mut client = Client::new(site, member.0);
        (client.member, client.timeout) = (member, timeout);
        client
    }

    /// Connects to this member from now on.
    pub(crate) fn ask_only(&mut self, member: NodeId) {
        self.member = member;
    }

    /// The member to which the client is connected.
    pub(crate) fn member(&self) -> NodeId {
        self.member
    }

    /// Connects to another member from now on, if there is one.
    pub(crate) fn switch_member(&mut self) {
        let others: Vec<NodeId> =
            self.site.directory.members().into_iter().filter(|member| *member != self.member).collect();
        self.member = pick(&mut self.random, &others).unwrap_or(self.member);
    }

    /// Opens a connection. If the member does not accept it, the client chooses another member for the next attempt.
    pub(crate) async fn connect(&mut self) -> Option<Connection> {
        self.travel().await;
        let connection = self.open().await;
        if connection.is_none() {
            self.switch_member();
        }
        connection
    }

    /// Waits until the member accepts a connection. `None` if it does not run or takes too long.
    async fn open(&self) -> Option<Connection> {
        let mut connection = self.site.directory.connect(self.member)?;
        let accepting = connection.clone();
        tokio::select! {
            biased;
            () = connection.broken() => None,
            accepted = self.site.spawner.timeout(self.timeout, accepting.accepted()) => accepted.map(|()| connection),
        }
    }

    /// A unique value of about this length.
    pub(crate) fn value(&mut self, bytes: usize) -> Bytes {
        self.values += 1;
        let mut value = format!("c{}-{}", self.id, self.values).into_bytes();
        if bytes > value.len() {
            value.push(b' ');
            value.resize(bytes, b'.');
        }
        value.into()
    }

    /// True if no new work should begin.
    pub(crate) fn is_stopping(&self) -> bool {
        *self.site.stopping.borrow()
    }

    /// Waits until no new work should begin.
    pub(crate) async fn stopping(&self) {
        let mut stopping = self.site.stopping.subscribe();
        // This never fails, because the client keeps the sender alive.
        let _ = stopping.wait_for(|stopping| *stopping).await;
    }

    /// Waits between half and one and a half times `about`. False if no new work should begin.
    pub(crate) async fn thinks(&mut self, about: Duration) -> bool {
        let micros = u64::try_from(about.as_micros()).unwrap_or(u64::MAX);
        let time = about / 2 + Duration::from_micros(self.random.below(micros + 1));
        tokio::select! {
            biased;
            () = self.stopping() => false,
            () = self.site.spawner.sleep(time) => true,
        }
    }

    /// Waits as long as a message needs to the member or back.
    pub(crate) async fn travel(&mut self) {
        let delay = self.delay();
        self.site.spawner.sleep(delay).await;
    }

    /// How long a message needs.
    pub(crate) fn delay(&mut self) -> Duration {
        let most = u64::try_from(self.site.line.delay_max.as_micros()).unwrap_or(u64::MAX);
        Duration::from_micros(50 + self.random.below(most))
    }

    /// Sends a request once.
    pub(crate) async fn call(&mut self, request: Request) -> Answer {
        let pending = Pending::begin(self, request);
        let answer = self.attempt(&pending.request).await;
        if matches!(answer, Answer::NotDone(_) | Answer::Unknown(_)) {
            self.switch_member();
        }
        self.site.saw(answer.revision().unwrap_or(0));
        pending.end(answer.clone());
        answer
    }

    async fn attempt(&mut self, request: &Request) -> Answer {
        let (there, back) = (self.delay(), self.delay());
        let lost = self.random.one_in(self.site.line.loses_one_in);
        let spawner = self.site.spawner.clone();
        let Some(mut connection) = self.open().await else {
            spawner.sleep(there).await;
            return Answer::NotDone("no connection".into());
        };
        let store = connection.store.clone();
        let asked = async {
            spawner.sleep(there).await;
            let answer = front::answer(&store, request).await;
            spawner.sleep(if lost { self.timeout } else { back }).await;
            answer
        };
        tokio::select! {
            biased;
            () = connection.broken() => Answer::Unknown("the connection broke".into()),
            answer = spawner.timeout(self.timeout, asked) => {
                answer.unwrap_or_else(|| Answer::Unknown("the client's time is over".into()))
            }
        }
    }

    /// Sends a request until there is a response, up to the maximum number of attempts. It is not repeated when work is
    /// ending.
    async fn call_until_answered(&mut self, request: Request) -> Answer {
        let mut answer = self.call(request.clone()).await;
        for _ in 1..ATTEMPTS_MAX {
            if !matches!(answer, Answer::NotDone(_) | Answer::Unknown(_)) || self.is_stopping() {
                break;
            }
            self.back_off().await;
            answer = self.call(request.clone()).await;
        }
        answer
    }

    /// Waits a short time before the next attempt.
    pub(crate) async fn back_off(&mut self) {
        let time = Duration::from_millis(50 + self.random.below(400));
        self.site.spawner.sleep(time).await;
    }

    /// Reads, if necessary from several members. `None` if the read is refused or no member responds.
    pub(crate) async fn read(&mut self, range: RangeRequest, serializable: bool) -> Option<(RangeResult, i64)> {
        match self.call_until_answered(Request::Range { range, serializable }).await {
            Answer::Range(result, revision) => Some((result, revision)),
            _ => None,
        }
    }

    /// Writes. It repeats the request only if it certainly had no effect.
    pub(crate) async fn write(&mut self, command: Command) -> Answer {
        let mut answer = self.call(Request::Write(command.clone())).await;
        for _ in 1..ATTEMPTS_MAX {
            if !matches!(answer, Answer::NotDone(_)) || self.is_stopping() {
                break;
            }
            self.back_off().await;
            answer = self.call(Request::Write(command.clone())).await;
        }
        answer
    }

    /// Writes something that may be written twice without harm, until it succeeds. `None` if it is refused or no member
    /// responds.
    pub(crate) async fn write_again(&mut self, command: Command) -> Option<(Reply, i64)> {
        match self.call_until_answered(Request::Write(command)).await {
            Answer::Written(reply, revision) => Some((reply, revision)),
            _ => None,
        }
    }

    /// A transaction that may be repeated, because its conditions prevent it from taking effect twice.
    pub(crate) async fn transact(&mut self, txn: TxnRequest) -> Option<(TxnReply, i64)> {
        let request = if is_read_only(&txn) { Request::TxnRead(txn) } else { Request::Write(Command::Txn(txn)) };
        match self.call_until_answered(request).await {
            Answer::Written(Reply::Txn(reply), revision) | Answer::TxnRead(reply, revision) => Some((reply, revision)),
            _ => None,
        }
    }
}

fn pick(random: &mut Random, members: &[NodeId]) -> Option<NodeId> {
    let at = usize::try_from(random.below(members.len() as u64)).unwrap_or(0);
    members.get(at).copied()
}

/// A call in progress. If it is dropped, it is recorded with an unknown outcome.
struct Pending {
    site: Arc<Site>,
    client: u64,
    member: NodeId,
    invoked: Duration,
    request: Request,
    answer: Option<Answer>,
}

impl Pending {
    fn begin(client: &Client, request: Request) -> Pending {
        let (site, invoked) = (client.site.clone(), client.site.spawner.now());
        Pending { site, client: client.id, member: client.member, invoked, request, answer: None }
    }

    fn end(mut self, answer: Answer) {
        self.answer = Some(answer);
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let answer = self.answer.take().unwrap_or_else(|| Answer::Unknown("the client went away".into()));
        let call = Call {
            client: self.client,
            member: self.member,
            invoked: self.invoked,
            ended: self.site.spawner.now(),
            request: std::mem::replace(&mut self.request, Request::KeepAlive(0)),
            answer,
        };
        let (asked, told) = (words::request(&call.request), words::answer(&call.answer));
        self.site.journal.say("client", format!("c{} n{}: {asked}: {told}", call.client, call.member.0));
        self.site.recorder.history().calls.push(call);
    }
}
