//! The queue of events for the engine, and the choice of the thread that runs it.
//!
//! The engine has its own thread, but waking that costs a system call and a switch of threads. The thread that delivers
//! an event often has nothing else to do, so it also runs the engine. One thread at a time does this, and continues as
//! long as events arrive. All others only add their event to the queue.
//!
//! - The task that reads messages from another member also runs the engine for them.
//! - For a client's request the client's task runs the engine while there are few requests. If there are many, it is
//!   better to handle them together. For reads the first task does so, after all other tasks that are ready. For writes
//!   it is the engine's thread, and more of them arrive while it wakes up.
//! - The thread of the log runs the engine after it has written a single entry. After a larger write it begins the next
//!   one, and leaves the rest to the engine's thread.
//! - While turns are divided among workers, they all run on the engine's thread. A task that waited for the workers
//!   could not read the messages for the next turn.
//! - Everything else is left to the engine's thread: passing time, and work that remains after a turn
//!   (docs/internals/decisions/0030).
//!
//! The task that reads entries from the leader does not write and sync them itself. When it did, puts took 4 to 8 %
//! longer.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use kontiki_log::LogError;
use kontiki_sync::{Condvar, Mutex, MutexGuard};
use kontiki_world::Clock;

use crate::disk::scrub_progress::{ScrubMonitor, ScrubProgress};
use crate::engine::Engine;
use crate::error::EngineError;
use crate::event::Event;
use crate::machine::StateMachine;
use crate::outbox::Outbox;
use crate::runtime::sender;
use crate::runtime::timings::Timings;

#[cfg(all(test, kontiki_shuttle))]
mod interleavings;
#[cfg(test)]
mod tests;

/// How long a stopping engine waits for the error of a failed write.
const CAUSE_TIMEOUT: Duration = Duration::from_millis(if cfg!(test) { 2_000 } else { 200 });

/// Limit for the turns that a thread with other work runs in a row. It then leaves the rest to the engine's thread.
const BORROWED_TURNS_MAX: u32 = 4;

/// What the inbox needs of an [`Engine`]. Behind this trait the engine is compiled only in the crate that starts it. Otherwise
/// every crate that posts an event would get a copy.
trait Turns<S: StateMachine>: Send {
    fn turn(&mut self, now: Duration, events: Vec<Event<S>>, outbox: &mut dyn Outbox<S>) -> Result<bool, EngineError>;
    fn next_tick(&self) -> Duration;
    fn log_bytes(&self) -> u64;
    fn is_busy(&self) -> bool;
}

impl<S: StateMachine> Turns<S> for Engine<S> {
    fn turn(&mut self, now: Duration, events: Vec<Event<S>>, outbox: &mut dyn Outbox<S>) -> Result<bool, EngineError> {
        Engine::turn(self, now, events, outbox)
    }

    fn next_tick(&self) -> Duration {
        Engine::next_tick(self)
    }

    fn is_busy(&self) -> bool {
        Engine::is_busy(self)
    }

    fn log_bytes(&self) -> u64 {
        self.log().disk_bytes()
    }
}

/// The engine and everything that a turn needs.
pub(crate) struct Driver<S: StateMachine> {
    engine: Box<dyn Turns<S>>,
    outbox: Box<dyn Outbox<S> + Send>,
    clock: Arc<dyn Clock>,
    timings: Arc<Timings>,
    failed: Option<Box<dyn FnOnce(EngineError) + Send>>,
}

impl<S: StateMachine> Driver<S> {
    /// `failed` is called once if the engine has to stop.
    pub(crate) fn new(
        engine: Engine<S>,
        outbox: Box<dyn Outbox<S> + Send>,
        clock: Arc<dyn Clock>,
        timings: Arc<Timings>,
        failed: Box<dyn FnOnce(EngineError) + Send>,
    ) -> Driver<S> {
        Driver { engine: Box::new(engine), outbox, clock, timings, failed: Some(failed) }
    }

    /// Runs one turn. The clock is read after the events were taken from the queue. Otherwise a read could be answered
    /// under a lease that ended before the read arrived.
    fn turn(&mut self, events: Vec<Event<S>>) -> Result<Remaining, EngineError> {
        let more = self.engine.turn(self.clock.now(), events, &mut *self.outbox)?;
        self.timings.log_bytes.store(self.engine.log_bytes(), Relaxed);
        Ok(Remaining { more, is_busy: self.engine.is_busy(), next_tick: self.engine.next_tick() })
    }
}

/// What remains after a turn.
#[derive(Clone, Copy)]
struct Remaining {
    /// True if there is more work, so that the next turn should follow at once.
    more: bool,
    /// True if the next turn will probably need several workers.
    is_busy: bool,
    /// When the next turn is due without new events.
    next_tick: Duration,
}

/// The queue of events for an engine. Any thread may add events.
pub struct Inbox<S: StateMachine> {
    state: Mutex<State<S>>,
    wake: Condvar,
    /// Locked by the thread that runs the engine. `None` before the engine starts and after it ends.
    driver: Mutex<Option<Driver<S>>>,
    clock: OnceLock<Arc<dyn Clock>>,
    after_turn: OnceLock<Box<dyn Fn() + Send + Sync>>,
    pub(super) scrub: OnceLock<ScrubMonitor>,
}

struct State<S: StateMachine> {
    events: Vec<Event<S>>,
    /// True if there is an engine to run.
    installed: bool,
    /// True while a thread runs the engine. It will also handle new events.
    turning: bool,
    /// Set while the engine's thread sleeps and nobody has woken it. Only then does waking it need a system call.
    asleep_until: Option<Duration>,
    /// True while the engine's thread waits for another thread to finish its turns.
    overdue: bool,
    remaining: Remaining,
    closed: bool,
}

impl<S: StateMachine> Default for Inbox<S> {
    fn default() -> Inbox<S> {
        let state = State {
            events: Vec::new(),
            installed: false,
            turning: false,
            asleep_until: None,
            overdue: false,
            remaining: Remaining { more: false, is_busy: false, next_tick: Duration::ZERO },
            closed: false,
        };
        Inbox {
            state: Mutex::new(state),
            wake: Condvar::new(),
            driver: Mutex::new(None),
            clock: OnceLock::new(),
            after_turn: OnceLock::new(),
            scrub: OnceLock::new(),
        }
    }
}

impl<S: StateMachine> std::fmt::Debug for Inbox<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Inbox").finish_non_exhaustive()
    }
}

impl<S: StateMachine> State<S> {
    fn has_work(&self) -> bool {
        !self.events.is_empty() || self.remaining.more
    }

    /// Takes the right to run the engine if no other thread has it. Returns all waiting events.
    fn take_turn(&mut self) -> Option<Vec<Event<S>>> {
        if self.turning || !self.installed || self.closed {
            return None;
        }
        self.turning = true;
        Some(self.take_events())
    }

    /// The next turn probably has as many events, and growing their list under the lock would delay every sender.
    fn take_events(&mut self) -> Vec<Event<S>> {
        let capacity = self.events.len();
        std::mem::replace(&mut self.events, Vec::with_capacity(capacity))
    }
}

impl<S: StateMachine> Inbox<S> {
    /// Adds an event for the engine's thread. Returns false and drops the event if the engine has stopped.
    pub fn post(&self, event: Event<S>) -> bool {
        let mut state = self.lock();
        if state.closed {
            return false;
        }
        state.events.push(event);
        self.leave(state);
        true
    }

    /// Adds an event. The caller must make sure that some thread calls [`Inbox::turn`] soon; otherwise the event waits
    /// until the next tick. Returns false and drops the event if the engine has stopped.
    pub fn add(&self, event: Event<S>) -> bool {
        let mut state = self.lock();
        if !state.closed {
            state.events.push(event);
        }
        !state.closed
    }

    /// Adds an event, and runs the engine on this thread unless another one does. Returns false if the engine has
    /// stopped.
    pub fn post_and_turn(&self, event: Event<S>) -> bool {
        let mut state = self.lock();
        if state.closed {
            return false;
        }
        state.events.push(event);
        self.run_or_leave(state);
        true
    }

    /// Runs the engine on this thread if there is work and no other thread does it.
    pub fn turn(&self) {
        let state = self.lock();
        if state.has_work() {
            self.run_or_leave(state);
        }
    }

    /// Calls a function after each turn, on the thread that has run it. State machines that work on other threads can then wake these
    /// once for all groups. Only the first function counts.
    pub fn after_each_turn(&self, call: impl Fn() + Send + Sync + 'static) {
        self.after_turn.get_or_init(|| Box::new(call));
    }

    /// The progress of the background scrub. `None` if scrubbing is turned off, or if no `Runtime` runs the engine.
    #[must_use]
    pub fn scrub_progress(&self) -> Option<ScrubProgress> {
        self.scrub.get().map(ScrubMonitor::progress)
    }

    /// Removes and returns all events, for a caller that runs the engine itself.
    #[must_use]
    pub fn drain(&self) -> Vec<Event<S>> {
        std::mem::take(&mut self.lock().events)
    }

    /// True if there are no events.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lock().events.is_empty()
    }

    /// Stops the engine after the present turn.
    pub fn close(&self) {
        self.lock().closed = true;
        self.wake.notify_all();
    }

    /// Adds the engine. From now on it can be run.
    pub(crate) fn install(&self, driver: Driver<S>) {
        let next_tick = driver.engine.next_tick();
        self.clock.get_or_init(|| Arc::clone(&driver.clock));
        *self.driver.lock() = Some(driver);
        let mut state = self.lock();
        state.remaining.next_tick = next_tick;
        state.installed = true;
    }

    /// The engine's own thread. It runs the engine whenever no other thread does, until the inbox is closed, and then
    /// drops the engine.
    pub(crate) fn run(&self) {
        let Some(clock) = self.clock.get() else { return };
        let _end = DriverGuard(self);
        while let Some(events) = self.wait_for_turn(&**clock) {
            self.run_turns(events, u32::MAX);
        }
    }

    /// Waits until there is work, and takes the right to run the engine. Returns the events, or `None` if the inbox is
    /// closed.
    fn wait_for_turn(&self, clock: &dyn Clock) -> Option<Vec<Event<S>>> {
        let mut state = self.lock();
        let mut woken = false;
        while !state.closed {
            if state.turning {
                state.overdue = true;
                state = self.wake.wait(state);
                continue;
            }
            let timeout = state.remaining.next_tick.saturating_sub(clock.now());
            if state.has_work() || timeout.is_zero() {
                if !std::mem::take(&mut woken) || state.events.is_empty() {
                    return state.take_turn();
                }
                // The first of many events usually wakes this thread before the others are posted. Yielding once lets
                // tasks that are ready add theirs. Under load a turn then handles more events; without load this costs
                // nothing.
                drop(state);
                kontiki_sync::thread::yield_now();
                state = self.lock();
                continue;
            }
            state.asleep_until = Some(state.remaining.next_tick);
            state = self.wake.wait_timeout(state, timeout).0;
            state.asleep_until = None;
            woken = true;
        }
        None
    }

    /// Leaves the events to the thread that runs the engine, and wakes the engine's own thread if there is none.
    fn leave(&self, mut state: MutexGuard<'_, State<S>>) {
        let wake = !state.turning && state.asleep_until.take().is_some();
        drop(state);
        if wake {
            self.wake.notify_one();
        }
    }

    fn run_or_leave(&self, mut state: MutexGuard<'_, State<S>>) {
        if state.remaining.is_busy || sender::is_this_thread() {
            return self.leave(state);
        }
        match state.take_turn() {
            Some(events) => {
                drop(state);
                self.run_turns(events, BORROWED_TURNS_MAX);
            }
            None => self.leave(state),
        }
    }

    /// Runs turns until no work is left or the limit is reached. Then gives back the right to run the engine.
    fn run_turns(&self, mut events: Vec<Event<S>>, turns_max: u32) {
        let unfinished = TurnGuard(self);
        let mut guard = self.driver.try_lock().expect("only one thread has the right to run the engine");
        let driver = guard.as_mut().expect("there is a driver while turns can be taken");
        for turn in 1.. {
            let turned = driver.turn(events);
            if let Some(call) = self.after_turn.get() {
                call();
            }
            let mut state = match turned {
                Ok(remaining) => {
                    let mut state = self.lock();
                    state.remaining = remaining;
                    state
                }
                Err(error) => {
                    let error = self.cause(error);
                    self.close();
                    if let Some(failed) = driver.failed.take() {
                        failed(error);
                    }
                    self.lock()
                }
            };
            if state.closed || !state.has_work() || turn == turns_max {
                std::mem::forget(unfinished);
                drop(guard);
                return self.give_back(state);
            }
            events = state.take_events();
        }
    }

    /// Gives back the right to run the engine. The engine's own thread continues if work is left.
    fn give_back(&self, mut state: MutexGuard<'_, State<S>>) {
        state.turning = false;
        // A turn that wakes a quiesced group moves the next tick forward, and the engine's thread would sleep through it.
        let due = if state.has_work() { Duration::ZERO } else { state.remaining.next_tick };
        let wake = std::mem::take(&mut state.overdue) || state.asleep_until.take_if(|until| due < *until).is_some();
        drop(state);
        if wake {
            self.wake.notify_one();
        }
    }

    /// Finds the real reason why the engine stops. A turn may notice that the log has failed before the log's thread
    /// has delivered the error.
    fn cause(&self, error: EngineError) -> EngineError {
        if !matches!(error, EngineError::Log(LogError::Failed)) {
            return error;
        }
        let end = Instant::now() + CAUSE_TIMEOUT;
        loop {
            // Other events may arrive first.
            for event in self.drain() {
                if let Event::LogWritten(Err(cause)) = event {
                    return cause.into();
                }
            }
            if Instant::now() >= end {
                return error;
            }
            std::thread::sleep(CAUSE_TIMEOUT / 20);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State<S>> {
        self.state.lock()
    }
}

/// Drops the engine when its own thread ends, also by a panic.
struct DriverGuard<'i, S: StateMachine>(&'i Inbox<S>);

impl<S: StateMachine> Drop for DriverGuard<'_, S> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        while state.turning {
            state.overdue = true;
            state = self.0.wake.wait(state);
        }
        drop(state);
        let driver = self.0.driver.lock().take();
        drop(driver);
    }
}

/// Closes the inbox if a turn panics.
struct TurnGuard<'i, S: StateMachine>(&'i Inbox<S>);

impl<S: StateMachine> Drop for TurnGuard<'_, S> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.closed = true;
        state.turning = false;
        drop(state);
        self.0.wake.notify_all();
    }
}
