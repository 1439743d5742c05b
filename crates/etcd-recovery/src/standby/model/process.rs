//! Runs the production code of a command from one call to the next. Time passes only while no call is waiting.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::standby::{Request, Response, Takeover};
use kontiki_kv::{Accounts, Alarm, Command, KeyValue, RangeRequest, RangeResult};
use kontiki_store::LeaseTimeToLive;
use kontiki_world::{Clock, Entropy, Sleep};

use super::calls::{Answer, Call, Invocation, Question, Reply, Site, Verb};
use crate::standby::cutover::{self, Aftermath, Forced, Terms};
use crate::standby::error::{HookError, StandbyError};
use crate::standby::etcd::ForcedEtcd;
use crate::standby::follow::{FollowOptions, follow};
use crate::standby::pair::Pair;
use crate::standby::remote::{Activity, CallError, Changed, Head, Remote, Snapshot, SnapshotContents, Watch, Watched};

/// No task of a follower has begun its second round by then.
const FOLLOWER_STOPS: Duration = Duration::from_millis(200);
const TERMS: Terms = Terms { timeout: Duration::from_secs(1), ignores_clients: false, fences: true };
const SILENCE_MS: u64 = 130_000;
/// As long as possible, to keep the retries few. A cutover must still have time to find that the etcd has been stopped.
const REFUSAL_MS: u64 = 5_000;

#[derive(Debug, Default)]
struct Time {
    now_ms: AtomicU64,
    /// The earliest time that the last poll has waited for.
    next_ms: AtomicU64,
}

#[derive(Clone, Debug, Default)]
struct ModelClock(Arc<Time>);

impl Clock for ModelClock {
    fn now(&self) -> Duration {
        Duration::from_millis(self.time_of_day_ms())
    }

    fn sleep_until(&self, at: Duration) -> Sleep {
        let time = Arc::clone(&self.0);
        let at_ms = u64::try_from(at.as_millis()).unwrap();
        Box::pin(std::future::poll_fn(move |_| {
            if time.now_ms.load(Relaxed) >= at_ms {
                return Poll::Ready(());
            }
            time.next_ms.fetch_min(at_ms, Relaxed);
            Poll::Pending
        }))
    }

    fn time_of_day_ms(&self) -> u64 {
        self.0.now_ms.load(Relaxed)
    }
}

/// Epochs that no other command draws.
#[derive(Debug)]
struct Counter(AtomicU64);

impl Entropy for Counter {
    fn draw(&self) -> u64 {
        self.0.fetch_add(1, Relaxed)
    }
}

struct Waiting {
    call: Call,
    answer: Cell<Option<Answer>>,
}

/// The calls that have no answer yet. One whose future has been dropped is never sent.
type Calls = Rc<RefCell<VecDeque<Weak<Waiting>>>>;

#[derive(Clone)]
struct ModelRemote {
    site: Site,
    calls: Calls,
    clock: ModelClock,
    is_kontiki: Rc<Cell<Option<bool>>>,
}

/// Asks a question, and takes the reply that belongs to it apart.
macro_rules! ask {
    ($remote:expr, $question:expr, $reply:pat => $value:expr) => {
        $remote.ask($question).await.map(|reply| match reply {
            $reply => $value,
            other => panic!("{other:?} answers another question"),
        })
    };
}

impl ModelRemote {
    async fn ask(&self, question: Question) -> Result<Reply, CallError> {
        let waiting = Rc::new(Waiting { call: Call { site: self.site, question }, answer: Cell::new(None) });
        self.calls.borrow_mut().push_back(Rc::downgrade(&waiting));
        match std::future::poll_fn(|_| waiting.answer.take().map_or(Poll::Pending, Poll::Ready)).await {
            Answer::Reply(reply) => Ok(reply),
            Answer::Error(error) => Err(error),
            Answer::Lost | Answer::Refused | Answer::Silence => Err(CallError::Unavailable("no response".to_owned())),
        }
    }

    async fn is_true(&self, question: Question) -> bool {
        self.ask(question).await == Ok(Reply::Fact(true))
    }
}

struct ModelWatch {
    remote: ModelRemote,
    next: i64,
}

impl Watch for ModelWatch {
    async fn next(&mut self) -> Result<Watched, CallError> {
        loop {
            let watched = ask!(self.remote, Question::Changes { from: self.next }, Reply::Changes(it) => it)?;
            if let Some(last) = watched.revisions.last() {
                self.next = last.revision + 1;
                return Ok(watched);
            }
            self.remote.clock.sleep_until(self.remote.clock.now() + TERMS.timeout).await;
        }
    }
}

struct ModelSnapshot {
    contents: SnapshotContents,
    versions: Vec<KeyValue>,
    is_read: bool,
}

impl Snapshot for ModelSnapshot {
    fn contents(&self) -> &SnapshotContents {
        &self.contents
    }

    async fn next_versions(&mut self) -> Result<Vec<KeyValue>, CallError> {
        Ok(if std::mem::replace(&mut self.is_read, true) { Vec::new() } else { self.versions.clone() })
    }

    fn rewind(&mut self) {
        self.is_read = false;
    }
}

/// The stores have no leases, no users and no clients that stay connected, so those calls are answered here.
impl Remote for ModelRemote {
    type Watch = ModelWatch;
    type Snapshot = ModelSnapshot;

    fn endpoints(&self) -> String {
        String::new()
    }

    async fn standby(&self, request: &Request) -> Result<Response, CallError> {
        let response = match request {
            _ if self.is_kontiki.get() == Some(false) => Err(CallError::Unsupported),
            Request::Leases { .. } if self.is_kontiki() => Ok(Response::Leases { leases: Vec::new(), more: false }),
            _ => ask!(self, Question::Standby(request.clone()), Reply::Standby(it) => it),
        };
        if matches!(response, Ok(_) | Err(CallError::Unsupported)) {
            self.is_kontiki.set(Some(response.is_ok()));
        }
        response
    }

    fn is_kontiki(&self) -> bool {
        self.is_kontiki.get() == Some(true)
    }

    async fn head(&self) -> Result<Head, CallError> {
        ask!(self, Question::Head, Reply::Head(it) => it)
    }

    async fn range(&self, request: &RangeRequest) -> Result<RangeResult, CallError> {
        ask!(self, Question::Range { revision: request.revision }, Reply::Range(it) => it)
    }

    async fn write(&self, command: &Command) -> Result<Changed, CallError> {
        ask!(self, Question::Write(command.clone()), Reply::Changed(it) => it)
    }

    async fn alarms(&self) -> Result<Vec<(u64, Alarm)>, CallError> {
        ask!(self, Question::Alarms, Reply::Alarms(it) => it)
    }

    async fn lease_ids(&self) -> Result<Vec<i64>, CallError> {
        Ok(Vec::new())
    }

    async fn lease(&self, _: i64, _: bool) -> Result<LeaseTimeToLive, CallError> {
        Ok(LeaseTimeToLive::default())
    }

    async fn renew(&self, _: &[i64]) -> Result<(), CallError> {
        Ok(())
    }

    async fn change_leader(&self) -> Result<bool, CallError> {
        Ok(false)
    }

    async fn auth_status(&self) -> Result<Option<(bool, u64)>, CallError> {
        ask!(self, Question::AuthRevision, Reply::AuthRevision(revision) => Some((false, revision)))
    }

    async fn listed_accounts(&self) -> Result<Accounts, CallError> {
        Ok(Accounts::default())
    }

    async fn role_names(&self) -> Result<Vec<String>, CallError> {
        ask!(self, Question::Roles, Reply::Roles(it) => it)
    }

    async fn is_stopped(&self) -> bool {
        self.is_true(Question::IsStopped).await
    }

    async fn sign_of_life(&self, _: Option<u64>) -> Option<String> {
        self.is_true(Question::SignOfLife).await.then(String::new)
    }

    async fn watch(&self, from: i64) -> Result<ModelWatch, CallError> {
        Ok(ModelWatch { remote: self.clone(), next: from })
    }

    fn watch_window(&self) -> Option<i64> {
        None
    }

    fn change_member(&self) {}

    async fn snapshot(&self) -> Result<ModelSnapshot, CallError> {
        ask!(self, Question::Snapshot, Reply::Snapshot { compacted, versions } => {
            let contents = SnapshotContents { revision: 1, compacted, ..SnapshotContents::default() };
            ModelSnapshot { contents, versions, is_read: false }
        })
    }

    async fn activity(&self) -> Activity {
        Activity { members: 1, ..Activity::default() }
    }
}

/// What `kontiki standby` does for a verb.
async fn execute(verb: Verb, source: ModelRemote, standby: ModelRemote, first_epoch: u64) -> Result<(), StandbyError> {
    let clock = source.clock.clone();
    if verb == Verb::Force {
        return force(&source, &standby, &clock).await;
    }
    let entropy = Arc::new(Counter(AtomicU64::new(first_epoch)));
    let pair = Pair::connect(source, standby, Arc::new(clock.clone()), entropy, Box::new(drop)).await?;
    let switch = async || {
        let has_finished = pair.source.is_true(Question::Switched).await;
        if has_finished { Ok(()) } else { Err(HookError::TimedOut(TERMS.timeout)) }
    };
    let options = FollowOptions {
        prefix: Bytes::new(),
        etcd_is_isolated: true,
        compare_interval: None,
        assumes_same_source: false,
        reverses: false,
    };
    match verb {
        Verb::Follow => Box::pin(follow(&pair, &options, clock.sleep_until(FOLLOWER_STOPS))).await.map(drop),
        Verb::Promote => {
            let Err(failed) = Box::pin(cutover::promote(&pair, TERMS, switch)).await else { return Ok(()) };
            if failed.ends_switch() {
                pair.source.is_true(Question::SwitchEnded).await;
            }
            if failed.aftermath == (Aftermath::Aborted { after_switch: true }) {
                pair.source.is_true(Question::SwitchedBack).await;
            }
            Err(failed.error)
        }
        Verb::Abort | Verb::Force => cutover::abort(&pair).await.map(drop),
    }
}

async fn force(source: &ModelRemote, standby: &ModelRemote, clock: &ModelClock) -> Result<(), StandbyError> {
    if standby.site == Site::Etcd {
        let forced = ForcedEtcd::prepare(standby).await?;
        if !forced.is_promoted {
            forced.check_source_is_gone(source).await?;
        }
        return forced.promote(standby, clock).await.map(drop);
    }
    let forced = Forced::prepare(standby, Takeover::Contested).await?;
    if forced.needs_source_gone() {
        forced.check_source_is_gone(source).await?;
    }
    cutover::force(standby, &forced, 0).await.map(drop)
}

/// A running command.
pub struct Process {
    future: Pin<Box<dyn Future<Output = Result<(), StandbyError>>>>,
    calls: Calls,
    clock: ModelClock,
}

/// What a command does next.
#[derive(Clone, Debug)]
pub enum Next {
    Calls(Call),
    Exits(Result<(), StandbyError>),
}

impl Process {
    /// Commands with different numbers draw different epochs.
    pub fn start(Invocation { verb, from, to }: Invocation, number: u8) -> (Process, Next) {
        let calls = Calls::default();
        let clock = ModelClock::default();
        let remote =
            |site| ModelRemote { site, calls: Rc::clone(&calls), clock: clock.clone(), is_kontiki: Rc::default() };
        let future = Box::pin(execute(verb, remote(from), remote(to), 100 * u64::from(number) + 1));
        let mut process = Process { future, calls, clock };
        let next = process.run();
        (process, next)
    }

    /// Answers the call that was returned last.
    pub fn resume(&mut self, answer: Answer) -> Next {
        let waited_ms = match answer {
            Answer::Silence => SILENCE_MS,
            Answer::Refused => REFUSAL_MS,
            Answer::Reply(_) | Answer::Error(_) | Answer::Lost => 0,
        };
        self.clock.0.now_ms.fetch_add(waited_ms, Relaxed);
        let waiting = self.calls.borrow_mut().pop_front().unwrap().upgrade().unwrap();
        waiting.answer.set(Some(answer));
        drop(waiting);
        self.run()
    }

    fn run(&mut self) -> Next {
        let time = &self.clock.0;
        loop {
            time.next_ms.store(u64::MAX, Relaxed);
            if let Poll::Ready(result) = self.future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                return Next::Exits(result);
            }
            let mut calls = self.calls.borrow_mut();
            calls.retain(|call| call.strong_count() > 0);
            if let Some(waiting) = calls.front().and_then(Weak::upgrade) {
                return Next::Calls(waiting.call.clone());
            }
            assert_ne!(time.next_ms.load(Relaxed), u64::MAX, "the command waits for nothing");
            time.now_ms.store(time.next_ms.load(Relaxed), Relaxed);
        }
    }
}
