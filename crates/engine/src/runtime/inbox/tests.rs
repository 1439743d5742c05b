//! Which thread runs the engine, when the engine's own thread wakes up, and how everything ends. The clock stands still
//! unless a test moves it, so only events cause turns.
#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::SeqCst};
use std::thread::{JoinHandle, ThreadId};

use bytes::Bytes;
use kontiki_log::{Identity, Log, Options, ReserveJob, WriteJob};
use kontiki_raft::{
    Configuration, Exclusion, GroupId, Leadership, LogPosition, NodeId, ReadId, RoleKind, Settings as RaftSettings,
    SnapshotMeta,
};
use kontiki_transport::Frame;
use kontiki_world::{SimDisk, Sleep};

use super::*;
use crate::{
    COMMAND, ChangeOutcome, CheckpointJob, Committed, GroupStart, InLog, MachineError, Mend, NotTaken, PartJob,
    Progress, Scrub, Settings, SnapshotSource,
};

const GROUP: GroupId = GroupId(1);
const TICK: Duration = Duration::from_millis(2);
/// No test runs for so long, so nothing happens because of time.
const HOUR: Duration = Duration::from_secs(3_600);

/// Called in a turn, with the number of the turn.
type Hook = Box<dyn FnMut(usize) + Send>;

/// What the engine of a test reports, and the clock that it uses.
#[derive(Default)]
pub(super) struct Watch {
    time: Mutex<Duration>,
    /// The thread of each turn.
    turns: Mutex<Vec<ThreadId>>,
    /// How often the clock was read: once in each turn, and by the engine's thread before it sleeps.
    looks: AtomicU32,
    ticks: AtomicU32,
    applied: AtomicU64,
    leads: AtomicBool,
    /// True after the engine was dropped.
    gone: AtomicBool,
    during: Mutex<Option<Hook>>,
    /// Called when a turn has taken its events.
    taken: Mutex<Option<Box<dyn FnOnce() + Send>>>,
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}

impl Clock for Watch {
    fn now(&self) -> Duration {
        self.looks.fetch_add(1, SeqCst);
        let taken = self.taken.lock().take();
        taken.into_iter().for_each(|taken| taken());
        *self.time.lock()
    }

    fn sleep_until(&self, _: Duration) -> Sleep {
        unimplemented!()
    }

    fn time_of_day_ms(&self) -> u64 {
        0
    }
}

pub(super) struct Machine(Arc<Watch>);

impl Drop for Machine {
    fn drop(&mut self) {
        self.0.gone.store(true, SeqCst);
    }
}

impl StateMachine for Machine {
    type CheckpointDone = ();

    fn apply(&mut self, entries: Vec<Committed>) -> Result<(), MachineError> {
        self.0.applied.fetch_add(entries.iter().filter(|entry| entry.command.is_some()).count() as u64, SeqCst);
        Ok(())
    }

    fn leadership(&mut self, _: Duration, leadership: Leadership) -> Result<(), MachineError> {
        self.0.leads.store(leadership.role == RoleKind::Leader, SeqCst);
        Ok(())
    }

    fn tick(&mut self, _: Duration, _: bool) -> Vec<Bytes> {
        self.0.ticks.fetch_add(1, SeqCst);
        Vec::new()
    }

    /// Called once in each turn with events or ticks.
    fn observe(&mut self, _: Progress) {
        let turn = {
            let mut turns = self.0.turns.lock();
            turns.push(std::thread::current().id());
            turns.len()
        };
        let hook = self.0.during.lock().take();
        if let Some(mut hook) = hook {
            hook(turn);
            *self.0.during.lock() = Some(hook);
        }
    }

    fn checkpointed(&self) -> SnapshotMeta {
        SnapshotMeta { position: LogPosition::START, configuration: Arc::default() }
    }

    fn unsaved_bytes(&self) -> u64 {
        0
    }

    fn begin_checkpoint(&mut self, _: LogPosition, _: &Arc<Configuration>, _: InLog<'_>) -> Option<CheckpointJob<()>> {
        None
    }

    fn finish_checkpoint(&mut self, (): ()) -> Result<(), MachineError> {
        Ok(())
    }

    fn snapshot(&mut self) -> Result<(SnapshotMeta, Box<dyn SnapshotSource>), MachineError> {
        unimplemented!()
    }

    fn state_lost(&self) -> bool {
        false
    }

    fn lose_state(&mut self) -> Result<(), MachineError> {
        unimplemented!()
    }

    fn mended(&mut self, _: Mend) {}

    fn stopped(&mut self, _: &EngineError) {}

    fn receive_begin(&mut self, _: &SnapshotMeta) -> Result<bool, MachineError> {
        Ok(false)
    }

    fn receive_rows(&mut self, _: &Bytes) -> Result<bool, MachineError> {
        Ok(false)
    }

    fn receive_end(&mut self) -> Result<bool, MachineError> {
        Ok(false)
    }

    fn install(&mut self, _: &SnapshotMeta) -> Result<(), MachineError> {
        unimplemented!()
    }

    fn reads_begin(&mut self, _: ReadId) -> bool {
        false
    }

    fn reads_ready(&mut self, _: ReadId) {}

    fn reads_again(&mut self, _: ReadId) {}

    fn refused(&mut self, _: Bytes, _: NotTaken) {}

    fn accepts(&self, _: &Bytes) -> bool {
        true
    }

    fn call(&mut self, _: Duration, _: &Bytes) -> Bytes {
        Bytes::new()
    }

    fn answered(&mut self, _: u64, _: Option<Bytes>) {}

    fn membership_answered(&mut self, _: u64, _: ChangeOutcome) {}

    fn excluded(&mut self, _: Exclusion) {}
}

/// Writes the log within the turn, and adds the result to the inbox.
pub(super) struct Inline(pub Arc<Inbox<Machine>>);

impl Outbox<Machine> for Inline {
    fn write(&mut self, job: WriteJob) {
        self.0.add(Event::LogWritten(job.run()));
    }

    fn send(&mut self, _: NodeId, _: Vec<Frame>) {}

    fn reserve(&mut self, _: ReserveJob) {}

    fn receive(&mut self, _: GroupId, _: PartJob) {}

    fn checkpoint(&mut self, _: GroupId, _: CheckpointJob<()>) {}

    fn scrub(&mut self, _: Scrub) {}
}

/// An inbox with an engine. No thread runs the engine by itself.
struct Rig {
    inbox: Arc<Inbox<Machine>>,
    watch: Arc<Watch>,
    timings: Arc<Timings>,
    /// The errors that the engine stopped with.
    failed: Arc<Mutex<Vec<String>>>,
}

fn rig(tick: Duration) -> Rig {
    let identity = Identity { cluster_id: 1, member_id: 1 };
    let options = Options { reserve: false, ..Options::default() };
    let (log, _) = Log::open(Arc::new(SimDisk::new(1)), Path::new("/log"), identity, options).unwrap();
    let raft = RaftSettings { election_timeout_ticks: 3, ..RaftSettings::default() };
    let settings = Settings { tick, raft, apply_bytes_max: 1, scrub_cpu_permille: 0, ..Settings::default() };
    let mut engine = Engine::new(NodeId(1), log, settings, Duration::ZERO);
    let start = GroupStart {
        group: GROUP,
        configuration: Arc::new(Configuration::of([NodeId(1)])),
        incarnation: None,
        seed: 7,
        force_new_cluster: false,
    };
    let watch = Arc::new(Watch::default());
    engine.add_group(start, None, Machine(watch.clone())).unwrap();
    let (inbox, timings, failed) = (Arc::<Inbox<Machine>>::default(), Arc::<Timings>::default(), Arc::default());
    let errors: Arc<Mutex<Vec<String>>> = Arc::clone(&failed);
    let stopped = move |error: EngineError| errors.lock().push(error.to_string());
    let outbox = Box::new(Inline(inbox.clone()));
    inbox.install(Driver::new(engine, outbox, watch.clone(), timings.clone(), Box::new(stopped)));
    Rig { inbox, watch, timings, failed }
}

pub(super) fn event() -> Event<Machine> {
    Event::Read(GROUP)
}

/// Waits until another thread has done something.
fn until(what: &str, mut done: impl FnMut() -> bool) {
    let end = Instant::now() + Duration::from_secs(10);
    while !done() {
        assert!(Instant::now() < end, "never: {what}");
        std::thread::sleep(Duration::from_micros(200));
    }
}

impl Rig {
    fn turns(&self) -> usize {
        self.watch.turns.lock().len()
    }

    fn looks(&self) -> u32 {
        self.watch.looks.load(SeqCst)
    }

    /// Calls this in each turn.
    fn during(&self, hook: impl FnMut(usize) + Send + 'static) {
        *self.watch.during.lock() = Some(Box::new(hook));
    }

    /// Calls this when the next turn has taken its events.
    fn taken(&self, hook: impl FnOnce() + Send + 'static) {
        *self.watch.taken.lock() = Some(Box::new(hook));
    }

    /// Starts the engine's thread, and waits until it sleeps.
    fn start(&self) -> JoinHandle<()> {
        let inbox = self.inbox.clone();
        let engine = std::thread::spawn(move || inbox.run());
        self.rests();
        engine
    }

    fn rests(&self) {
        until("the engine's thread sleeps", || self.inbox.lock().asleep_until.is_some());
    }
}

#[test]
fn an_event_is_handled_by_the_thread_that_delivers_it_if_that_wants_to() {
    type Deliver = fn(&Inbox<Machine>) -> bool;
    let cases: [(Deliver, u32); 3] =
        [(|inbox| inbox.post(event()), 0), (|inbox| inbox.add(event()), 0), (|inbox| inbox.post_and_turn(event()), 1)];
    for (deliver, turns) in cases {
        let rig = rig(HOUR);
        rig.timings.log_bytes.store(7, Relaxed);
        rig.inbox.turn();
        assert_eq!(rig.looks(), 0, "there is nothing to do");
        assert!(deliver(&rig.inbox));
        assert_eq!((rig.looks(), rig.inbox.is_empty()), (turns, turns == 1));
        rig.inbox.turn();
        rig.inbox.turn();
        assert_eq!((rig.looks(), rig.turns(), rig.inbox.is_empty()), (1, 1, true));
        assert_eq!(rig.timings.log_bytes.load(Relaxed), 0, "the log has no files yet");
        rig.inbox.add(event());
        rig.inbox.close();
        assert!(!deliver(&rig.inbox), "the engine has stopped");
        rig.inbox.turn();
        assert_eq!((rig.looks(), rig.inbox.drain().len()), (1, 1));
        assert!(rig.inbox.is_empty());
    }
}

#[test]
pub(super) fn events_that_arrive_during_a_turn_are_left_to_the_thread_that_runs_it() {
    let rig = rig(HOUR);
    let inbox = rig.inbox.clone();
    rig.during(move |turn| {
        if turn == 1 {
            assert!(inbox.post(event()) && inbox.post_and_turn(event()) && inbox.add(event()));
            inbox.turn();
            assert_eq!(inbox.lock().events.len(), 3);
        }
    });
    rig.inbox.post_and_turn(event());
    assert_eq!((rig.turns(), rig.inbox.is_empty()), (2, true), "the next turn handles all three");
}

/// The engine's own thread continues, whether it slept before or begins only now.
#[test]
fn a_thread_with_other_work_runs_four_turns_in_a_row() {
    for asleep in [true, false] {
        let rig = rig(HOUR);
        let inbox = rig.inbox.clone();
        rig.during(move |turn| {
            if turn < 10 {
                inbox.add(event());
            }
        });
        let mut engine = asleep.then(|| rig.start());
        rig.inbox.post_and_turn(event());
        if !asleep {
            assert_eq!((rig.turns(), rig.inbox.is_empty()), (4, false));
            engine = Some(rig.start());
        }
        until("all turns are run", || rig.turns() == 10);
        let (own, turns) = (std::thread::current().id(), rig.watch.turns.lock().clone());
        assert!(turns[..4].iter().all(|thread| *thread == own) && !turns[4..].contains(&own), "{turns:?}");
        rig.inbox.close();
        engine.unwrap().join().unwrap();
    }
}

#[test]
fn what_one_turn_cannot_finish_is_continued_without_an_event() {
    let rig = rig(TICK);
    while !rig.watch.leads.load(SeqCst) {
        *rig.watch.time.lock() += TICK;
        rig.inbox.post_and_turn(event());
        assert!(rig.turns() < 1_000, "a single member elects itself");
    }
    while !rig.inbox.is_empty() || rig.inbox.lock().remaining.more {
        rig.inbox.turn();
    }
    for _ in 0..9 {
        rig.inbox.add(Event::Propose { group: GROUP, payload: Bytes::from_static(&[COMMAND, 1]) });
    }
    // Each turn applies one command.
    let mut before = 0;
    while before < 9 {
        let turns = rig.turns();
        rig.inbox.turn();
        let applied = rig.watch.applied.load(SeqCst);
        assert!(applied > before && applied <= before + 4, "{before}, then {applied}");
        assert!(rig.turns() == turns + 4 || applied == 9);
        before = applied;
    }
    rig.inbox.turn();
    let looks = rig.looks();
    rig.inbox.turn();
    assert_eq!(rig.looks(), looks, "nothing is left");
}

#[test]
fn a_posted_event_wakes_the_engines_thread() {
    let rig = rig(HOUR);
    let engine = rig.start();
    for turn in 1..=3 {
        assert!(rig.inbox.post(event()));
        until("the event is handled", || rig.turns() == turn);
        rig.rests();
    }
    assert!(rig.inbox.post_and_turn(event()));
    let turns = rig.watch.turns.lock().clone();
    assert_eq!(turns, [[engine.thread().id()].repeat(3), vec![std::thread::current().id()]].concat());
    rig.inbox.close();
    engine.join().unwrap();
}

#[test]
fn time_passes_without_events() {
    let rig = rig(TICK);
    let engine = rig.start();
    assert_eq!(rig.watch.ticks.load(SeqCst), 0, "no tick is due");
    for ticks in 1..=3 {
        *rig.watch.time.lock() += TICK;
        until("a tick", || rig.watch.ticks.load(SeqCst) == ticks);
    }
    rig.inbox.close();
    engine.join().unwrap();
}

/// A tick is due while another thread runs the engine.
#[test]
fn the_engines_thread_follows_when_another_one_has_finished() {
    let rig = rig(TICK);
    let engine = rig.start();
    let (inbox, watch) = (rig.inbox.clone(), rig.watch.clone());
    rig.during(move |turn| {
        if turn == 1 {
            *watch.time.lock() += TICK;
            until("the engine's thread waits", || inbox.lock().overdue);
        }
    });
    rig.inbox.post_and_turn(event());
    until("the tick", || rig.watch.ticks.load(SeqCst) == 1);
    // A turn is counted after its tick.
    until("a turn of the engine's thread", || rig.watch.turns.lock().last() == Some(&engine.thread().id()));
    rig.inbox.close();
    engine.join().unwrap();
}

#[test]
fn closing_ends_the_engine_after_the_present_turn() {
    for busy in [false, true] {
        let rig = rig(HOUR);
        let engine = rig.start();
        let (inbox, watch) = (rig.inbox.clone(), rig.watch.clone());
        rig.during(move |_| {
            inbox.add(event());
            inbox.close();
            until("the engine's thread waits", || inbox.lock().overdue);
            assert!(!watch.gone.load(SeqCst));
        });
        if busy {
            rig.inbox.post_and_turn(event());
        } else {
            rig.inbox.close();
        }
        until("the engine's thread ends", || engine.is_finished());
        assert!(rig.watch.gone.load(SeqCst), "the engine is dropped");
        assert_eq!((rig.turns(), rig.failed.lock().len()), (usize::from(busy), 0));
    }
}

#[test]
fn an_error_stops_the_engine_and_is_reported_with_its_real_reason() {
    let io = |action| LogError::Io { action, path: PathBuf::from("/log"), source: std::io::Error::other("rot") };
    let sync = || Event::LogWritten(Err(io("sync")));
    // The error that a turn finds, and the events that arrive at once and some milliseconds later.
    let cases = [
        (io("read"), vec![sync()], vec![], "cannot read /log: rot"),
        (LogError::Failed, vec![event(), sync()], vec![], "cannot sync /log: rot"),
        (LogError::Failed, vec![], vec![sync()], "cannot sync /log: rot"),
        (LogError::Failed, vec![event()], vec![sync()], "cannot sync /log: rot"),
        (LogError::Failed, vec![event()], vec![], "an earlier write failed"),
    ];
    for (found, at_once, later, reason) in cases {
        let rig = rig(HOUR);
        let inbox = rig.inbox.clone();
        rig.taken(move || {
            at_once.into_iter().for_each(|event| _ = inbox.add(event));
            std::thread::spawn(move || {
                std::thread::sleep(Duration::from_millis(5));
                later.into_iter().for_each(|event| _ = inbox.add(event));
            });
        });
        let begun = Instant::now();
        assert!(rig.inbox.post_and_turn(Event::LogWritten(Err(found))));
        assert!(begun.elapsed() < Duration::from_secs(30));
        let failed = rig.failed.lock().clone();
        assert!(failed.len() == 1 && failed[0].contains(reason), "{failed:?}");
        assert!(!rig.inbox.post(event()));
        rig.inbox.turn();
        assert_eq!((rig.turns(), rig.failed.lock().len()), (0, 1));
    }
}

#[test]
fn a_panic_in_a_turn_ends_everything() {
    let rig = rig(HOUR);
    let engine = rig.start();
    rig.during(|_| panic!("a mistake in the state machine"));
    assert!(catch_unwind(AssertUnwindSafe(|| rig.inbox.post_and_turn(event()))).is_err());
    assert!(!rig.inbox.post(event()), "nobody would handle it");
    until("the engine's thread ends", || engine.is_finished());
    assert!(rig.watch.gone.load(SeqCst));
}

#[test]
fn a_sending_thread_never_runs_a_turn() {
    let rig = rig(HOUR);
    let inbox = Arc::clone(&rig.inbox);
    let (mut send, body) = sender::offload(Box::new(move |_, _| assert!(inbox.post_and_turn(event()))));
    send(NodeId(1), vec![Frame::Forward { group: GROUP, payloads: Vec::new() }; 100]);
    drop(send);
    std::thread::spawn(body).join().unwrap();
    assert_eq!((rig.turns(), rig.inbox.drain().len()), (0, 1));
}
