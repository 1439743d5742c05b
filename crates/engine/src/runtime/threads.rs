//! Runs an engine with real threads: one for the engine, if no other thread runs it (see [`Inbox`]); one that writes
//! the log; and one for everything that no client waits for: checkpoints, received snapshots, and the search for
//! corruption. A fourth reads the snapshots that are sent. An engine with several [workers](crate::Workers) also gets a thread that sends frames, and may have
//! several for checkpoints.

use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use kontiki_log::{ReserveJob, WriteJob};
use kontiki_raft::{GroupId, NodeId};
use kontiki_transport::{Frame, Transport};
use kontiki_world::{Clock, lower_thread_priority, note_log_write};

use crate::disk::scrub_progress::{Activity, ScrubMonitor};
use crate::engine::Engine;
use crate::error::EngineError;
use crate::event::Event;
use crate::machine::{CheckpointJob, StateMachine};
use crate::outbox::{Outbox, Scrub};
use crate::runtime::inbox::{Driver, Inbox};
use crate::runtime::sender::{SendFrames, offload};
use crate::runtime::timings::Timings;
use crate::split_brain::commits_file::CommitsJob;
use crate::transfer::PartJob;

/// A running engine. Dropping it stops the threads and waits for them.
#[derive(Debug)]
pub struct Runtime<S: StateMachine> {
    inbox: Arc<Inbox<S>>,
    threads: Vec<JoinHandle<()>>,
}

impl<S: StateMachine> Runtime<S> {
    /// Starts the threads. `failed` is called once if the engine has to stop.
    ///
    /// # Errors
    /// If the operating system cannot create a thread.
    pub fn start(
        engine: Engine<S>,
        inbox: Arc<Inbox<S>>,
        transport: Arc<Transport>,
        clock: Arc<dyn Clock>,
        timings: Arc<Timings>,
        failed: impl FnOnce(EngineError) + Send + 'static,
    ) -> std::io::Result<Runtime<S>> {
        Runtime::start_with(engine, inbox, move |to, frames| transport.send(to, frames), clock, timings, failed)
    }

    /// Starts the threads with a transport of your own. `send` gets the frames for a member, and must not block. They may
    /// get lost, but none may arrive twice. Post those that arrive as [`Event::Received`].
    ///
    /// # Errors
    /// If the operating system cannot create a thread.
    pub fn start_with(
        engine: Engine<S>,
        inbox: Arc<Inbox<S>>,
        send: impl FnMut(NodeId, Vec<Frame>) + Send + 'static,
        clock: Arc<dyn Clock>,
        timings: Arc<Timings>,
        failed: impl FnOnce(EngineError) + Send + 'static,
    ) -> std::io::Result<Runtime<S>> {
        if let Some(monitor) = engine.scrub_monitor() {
            inbox.scrub.get_or_init(|| monitor.clone());
        }
        let (writes, write_jobs) = mpsc::channel::<LogJob>();
        let mut threads = Vec::with_capacity(4);
        let (events, watch, times) = (inbox.clone(), clock.clone(), timings.clone());
        threads.push(spawn("log", move || write_log(write_jobs, &events, &*watch, &times))?);
        let mut background = Vec::new();
        for number in 0..engine.workers().checkpoint_threads() {
            let (queue, jobs) = mpsc::channel::<Background<S>>();
            let inbox = Arc::clone(&inbox);
            let clock = Arc::clone(&clock);
            let timings = Arc::clone(&timings);
            threads.push(spawn("checkpoint", move || work_in_background(number, jobs, &inbox, &*clock, &timings))?);
            background.push(queue);
        }
        let (reads, read_jobs) = mpsc::channel::<(GroupId, PartJob)>();
        let events = inbox.clone();
        threads.push(spawn("snapshot", move || read_snapshots(read_jobs, &events))?);
        let mut send: SendFrames = Box::new(send);
        if engine.workers().count() > 1 {
            let (offloaded, body) = offload(send);
            threads.push(spawn("send", body)?);
            send = offloaded;
        }
        let outbox = Threads { send, writes, reads, background, scrub: inbox.scrub.get().cloned() };
        inbox.install(Driver::new(engine, Box::new(outbox), clock, timings, Box::new(failed)));
        let turning = inbox.clone();
        threads.push(spawn("engine", move || turning.run())?);
        Ok(Runtime { inbox, threads })
    }

    /// The inbox for this engine's events.
    #[must_use]
    pub fn inbox(&self) -> &Arc<Inbox<S>> {
        &self.inbox
    }
}

impl<S: StateMachine> Drop for Runtime<S> {
    fn drop(&mut self) {
        self.inbox.close();
        for thread in self.threads.drain(..) {
            // A thread that panicked has already reported it.
            let _ = thread.join();
        }
    }
}

fn spawn(name: &str, body: impl FnOnce() + Send + 'static) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name(format!("kontiki-{name}")).spawn(body)
}

/// The thread of the log. It runs one job after the other.
fn write_log<S: StateMachine>(jobs: mpsc::Receiver<LogJob>, inbox: &Inbox<S>, clock: &dyn Clock, timings: &Timings) {
    for job in jobs {
        match job {
            LogJob::Write(job) => {
                let begin = clock.now();
                let alone = job.entries() <= 1;
                let bytes = job.bytes();
                let done = Event::LogWritten(job.run());
                let took = clock.now().saturating_sub(begin);
                timings.log_write.observe(took);
                note_log_write(bytes, took);
                // If the write had a single entry, only its client is waiting, so this thread also runs the engine.
                // After a larger write the next one is probably ready, and would have to wait.
                if alone {
                    inbox.post_and_turn(done);
                } else {
                    inbox.post(done);
                }
            }
            LogJob::Reserve(job) => {
                inbox.post(Event::LogReserved(job.run()));
            }
            LogJob::Commits(job) => job.run(),
        }
    }
}

/// The thread that reads snapshots. It is not that of the checkpoints, which can take longer than a receiver waits.
fn read_snapshots<S: StateMachine>(jobs: mpsc::Receiver<(GroupId, PartJob)>, inbox: &Inbox<S>) {
    lower_thread_priority();
    for (group, job) in jobs {
        inbox.post(Event::PartWritten(group, job.run()));
    }
}

/// A thread for work that no client waits for.
fn work_in_background<S: StateMachine>(
    number: usize,
    jobs: mpsc::Receiver<Background<S>>,
    inbox: &Inbox<S>,
    clock: &dyn Clock,
    timings: &Timings,
) {
    // On a machine with few cores a checkpoint would otherwise slow down writes.
    lower_thread_priority();
    let report = |activity: Option<Activity>| {
        if let Some(monitor) = inbox.scrub.get() {
            monitor.set_activity(clock.now(), number, activity);
        }
    };
    for job in jobs {
        report(Some(match job {
            Background::Checkpoint(..) => Activity::Checkpoint,
            Background::Part(..) => Activity::Snapshot,
            Background::Scrub(_) => Activity::Scrub,
        }));
        let begin = clock.now();
        inbox.post(match job {
            Background::Checkpoint(group, job) => {
                let done = job();
                timings.checkpoint.observe(clock.now().saturating_sub(begin));
                Event::CheckpointDone(group, done)
            }
            Background::Part(group, job) => Event::PartWritten(group, job.run()),
            Background::Scrub(job) => {
                let done = job.run();
                Event::Scrubbed(done, clock.now().saturating_sub(begin))
            }
        });
        report(None);
    }
}

/// Jobs for the thread of the log.
#[allow(clippy::large_enum_variant, reason = "few are under way, and most are writes")]
enum LogJob {
    Write(WriteJob),
    Reserve(ReserveJob),
    Commits(CommitsJob),
}

/// Jobs that no client waits for.
enum Background<S: StateMachine> {
    Checkpoint(GroupId, CheckpointJob<S::CheckpointDone>),
    Part(GroupId, PartJob),
    Scrub(Scrub),
}

/// Passes the engine's work to threads and sockets.
struct Threads<S: StateMachine> {
    send: SendFrames,
    writes: mpsc::Sender<LogJob>,
    reads: mpsc::Sender<(GroupId, PartJob)>,
    background: Vec<mpsc::Sender<Background<S>>>,
    scrub: Option<ScrubMonitor>,
}

impl<S: StateMachine> Threads<S> {
    /// A group always uses the same background thread, so its jobs run in order.
    fn thread_of(&self, group: GroupId) -> usize {
        (group.0 % self.background.len() as u64) as usize
    }
}

impl<S: StateMachine> Outbox<S> for Threads<S> {
    fn send(&mut self, to: NodeId, frames: Vec<Frame>) {
        (self.send)(to, frames);
    }

    fn write(&mut self, job: WriteJob) {
        // The thread runs as long as this sender exists, so this cannot fail.
        let _ = self.writes.send(LogJob::Write(job));
    }

    fn reserve(&mut self, job: ReserveJob) {
        let _ = self.writes.send(LogJob::Reserve(job));
    }

    fn receive(&mut self, group: GroupId, job: PartJob) {
        let _ = self.background[self.thread_of(group)].send(Background::Part(group, job));
    }

    fn read(&mut self, group: GroupId, job: PartJob) {
        let _ = self.reads.send((group, job));
    }

    fn checkpoint(&mut self, group: GroupId, job: CheckpointJob<S::CheckpointDone>) {
        let _ = self.background[self.thread_of(group)].send(Background::Checkpoint(group, job));
    }

    fn scrub(&mut self, job: Scrub) {
        let thread = match &job {
            Scrub::Log(_) => 0,
            Scrub::State(group, _) => self.thread_of(*group),
        };
        if let Some(monitor) = &self.scrub {
            monitor.set_thread(thread);
        }
        let _ = self.background[thread].send(Background::Scrub(job));
    }

    fn note_commits(&mut self, job: CommitsJob) {
        let _ = self.writes.send(LogJob::Commits(job));
    }
}
