//! The threads that run the program's code.
//!
//! Most jobs take microseconds, and one thread does them best, one after the other: waking another would cost more. But a job may
//! also take seconds, and must not delay other groups then. So while jobs arrive, a second thread *watches* the queue. If a job has
//! waited for a whole [`LOOK`], the watcher takes it, and the jobs that are running count as slow: nobody waits for them any more.
//!
//! Even one wake-up costs as much as several commands. So a turn of the engine wakes a thread only at its end, and only if a caller
//! waits. The commands of other members are left to the watcher, which finds many at each look.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use kontiki_sync::{Condvar, Mutex, MutexGuard, thread};
use tokio::runtime::Handle;

/// Time between two looks at the queue.
const LOOK: Duration = Duration::from_millis(1);
/// A thread ends after this time without work.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// As much as a main thread has, so that a command which its caller could decode also fits here.
const STACK_BYTES: usize = 8 << 20;
/// An idle queue keeps memory for so many jobs.
const JOBS_KEPT: usize = 256;

pub type Job = Box<dyn FnOnce() + Send>;

/// Runs jobs, in no certain order: real threads, or the simulator.
pub trait Workers: Send + Sync {
    fn run(&self, job: Job);

    /// The same within a turn. The job may wait for a look after the end of the turn.
    fn defer(&self, job: Job) {
        self.run(job);
    }

    /// Somebody waits for a job that was deferred, in this turn or earlier.
    fn hurry(&self) {}

    fn end_turn(&self) {}

    /// Calls `work` on up to `threads` threads at once, including this one, and waits for all of them.
    fn in_parallel(&self, _threads: usize, work: &(dyn Fn() + Sync)) {
        work();
    }

    /// Drops the jobs that have not begun, and all later ones.
    fn stop(&self) {}

    /// After a stop, waits for the jobs that are still running.
    fn join(&self) {}

    /// False if a job must never wait for anything.
    fn may_block(&self) -> bool {
        false
    }
}

/// As many threads as the slow jobs need, and none while there are no jobs.
#[derive(Clone)]
pub struct Threads(Arc<Pool>);

struct Pool {
    state: Mutex<State>,
    /// Wakes an idle thread.
    wake: Condvar,
    /// Tells [`Workers::join`] that a job has ended.
    ended: Condvar,
    /// The program's runtime, for state machines that wait for futures.
    runtime: Handle,
    /// This many jobs can be slow at the same time before others wait for them.
    threads_max: usize,
    /// Set within a turn, for its end.
    has_deferred: AtomicBool,
    hurries: AtomicBool,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    /// Number of jobs that were taken from the queue.
    taken: u64,
    threads: usize,
    idle: usize,
    running: usize,
    /// The running jobs that have begun in this round, and so are not known to be slow.
    quick: usize,
    round: u64,
    /// A thread is on its way.
    summoned: bool,
    watched: bool,
    stopped: bool,
}

thread_local! {
    static IS_WORKER: Cell<bool> = const { Cell::new(false) };
}

/// True on the threads of any pool.
pub fn is_worker() -> bool {
    IS_WORKER.get()
}

impl Threads {
    pub fn new(runtime: Handle, threads_max: usize) -> Threads {
        Threads(Arc::new(Pool {
            state: Mutex::default(),
            wake: Condvar::new(),
            ended: Condvar::new(),
            runtime,
            threads_max,
            has_deferred: false.into(),
            hurries: false.into(),
        }))
    }

    /// Calls another thread, unless one will soon look at the queue.
    fn summon_if_needed(&self, mut state: MutexGuard<'_, State>) {
        if state.jobs.is_empty() || state.summoned || state.quick > 0 && state.watched {
            return;
        }
        if state.idle > 0 {
            state.summoned = true;
            drop(state);
            self.0.wake.notify_one();
        } else if state.threads < self.0.threads_max {
            let threads = self.clone();
            match thread::Builder::new()
                .name("kontiki-apply".to_owned())
                .stack_size(STACK_BYTES)
                .spawn(move || threads.work())
            {
                Ok(_) => (state.summoned, state.threads) = (true, state.threads + 1),
                Err(error) => {
                    tracing::error!(%error, "cannot start a worker thread; commands will be applied with a delay")
                }
            }
        }
    }

    fn work(&self) {
        IS_WORKER.set(true);
        #[cfg(not(kontiki_shuttle))] // its threads share one real thread, on which these guards would have to nest
        let _runtime = self.0.runtime.enter();
        let mut state = self.0.state.lock();
        state.summoned = false;
        // False once it has watched for a whole look in which there was no job.
        let mut may_watch = true;
        // True if it takes a job although another thread may do so soon.
        let mut is_due = false;
        while !state.stopped {
            if (is_due || state.quick == 0)
                && let Some(job) = state.jobs.pop_front()
            {
                state = self.run_job(state, job);
                (may_watch, is_due) = (true, true);
            } else if may_watch && !state.watched {
                (state, may_watch, is_due) = self.watch(state);
            } else {
                state.idle += 1;
                state.jobs.shrink_to(JOBS_KEPT);
                let (woken, time) = self.0.wake.wait_timeout(state, IDLE_MAX);
                state = woken;
                state.idle -= 1;
                if !std::mem::take(&mut state.summoned) && time.timed_out() {
                    break;
                }
                (may_watch, is_due) = (true, false);
            }
        }
        state.threads -= 1;
    }

    fn run_job<'s>(&'s self, mut state: MutexGuard<'s, State>, job: Job) -> MutexGuard<'s, State> {
        let round = state.round;
        (state.taken, state.running, state.quick) = (state.taken + 1, state.running + 1, state.quick + 1);
        self.summon_if_needed(state);
        // Jobs report the panics of state machines themselves. This is for those in a destructor.
        drop(std::panic::catch_unwind(std::panic::AssertUnwindSafe(job)));
        let mut state = self.0.state.lock();
        state.running -= 1;
        state.quick -= usize::from(state.round == round);
        if state.stopped {
            self.0.ended.notify_all();
        }
        state
    }

    /// Waits for one look. Returns whether there were jobs meanwhile, and whether one has waited all the time.
    fn watch<'s>(&'s self, mut state: MutexGuard<'s, State>) -> (MutexGuard<'s, State>, bool, bool) {
        let (taken, waiting) = (state.taken, state.jobs.len() as u64);
        state.watched = true;
        drop(state);
        thread::sleep(LOOK);
        let mut state = self.0.state.lock();
        state.watched = false;
        let is_late = state.taken < taken + waiting;
        if is_late {
            (state.round, state.quick) = (state.round + 1, 0);
        }
        let is_busy = state.taken > taken || !state.jobs.is_empty();
        (state, is_busy, is_late)
    }
}

impl Workers for Threads {
    fn run(&self, job: Job) {
        let mut state = self.0.state.lock();
        if !state.stopped {
            state.jobs.push_back(job);
            self.summon_if_needed(state);
        }
    }

    fn defer(&self, job: Job) {
        let mut state = self.0.state.lock();
        if !state.stopped {
            state.jobs.push_back(job);
            self.0.has_deferred.store(true, Relaxed);
        }
    }

    fn hurry(&self) {
        self.0.hurries.store(true, Relaxed);
    }

    fn end_turn(&self) {
        // The flags are set only within a turn, and all threads of that turn have finished.
        let take = |flag: &AtomicBool| flag.load(Relaxed) && flag.swap(false, Relaxed);
        let (has_deferred, hurries) = (take(&self.0.has_deferred), take(&self.0.hurries));
        if has_deferred || hurries {
            let state = self.0.state.lock();
            if hurries || !state.watched {
                self.summon_if_needed(state);
            }
        }
    }

    fn stop(&self) {
        let mut state = self.0.state.lock();
        state.stopped = true;
        let jobs = std::mem::take(&mut state.jobs);
        drop(state);
        drop(jobs);
        self.0.wake.notify_all();
    }

    fn join(&self) {
        drop(self.0.ended.wait_while(self.0.state.lock(), |state| state.running > 0));
    }

    fn in_parallel(&self, threads: usize, work: &(dyn Fn() + Sync)) {
        std::thread::scope(|scope| {
            for _ in 1..threads.min(self.0.threads_max) {
                // If a thread cannot be started, the others do its share.
                _ = std::thread::Builder::new().name("kontiki-open".to_owned()).spawn_scoped(scope, || {
                    let _runtime = self.0.runtime.enter();
                    work();
                });
            }
            work();
        });
    }

    fn may_block(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    #[tokio::test]
    async fn slow_jobs_hold_up_no_others() {
        let (threads, all_run, (done, finished)) =
            (Threads::new(Handle::current(), 20), Arc::new(Barrier::new(20)), mpsc::channel());
        for _ in 0..20 {
            let (all_run, done) = (Arc::clone(&all_run), done.clone());
            threads.run(Box::new(move || done.send(all_run.wait()).unwrap()));
        }
        for _ in 0..20 {
            finished.recv_timeout(Duration::from_secs(60)).unwrap();
        }
        threads.stop();
        threads.run(Box::new(move || drop(done)));
        assert_eq!(finished.recv().unwrap_err(), mpsc::RecvError, "a job after the stop is dropped");
    }
}

#[cfg(all(test, kontiki_shuttle))]
mod interleavings {
    use super::*;

    /// Each job waits for all others of its round, so a job that no thread takes is a deadlock.
    #[tokio::test]
    async fn direct_and_deferred_jobs_start_while_others_are_blocked() {
        kontiki_sync::explore(2_000, || {
            let threads = Threads::new(Handle::current(), 3);
            for hurries in [false, true, false] {
                let started = Arc::new((Mutex::new(0), Condvar::new()));
                let job = || -> Job {
                    let started = Arc::clone(&started);
                    Box::new(move || {
                        *started.0.lock() += 1;
                        started.1.notify_all();
                        drop(started.1.wait_while(started.0.lock(), |started| *started < 3));
                    })
                };
                threads.run(job());
                threads.defer(job());
                threads.defer(job());
                if hurries {
                    threads.hurry();
                }
                threads.end_turn();
                drop(started.1.wait_while(started.0.lock(), |started| *started < 3));
            }
            threads.stop();
            threads.join();
            assert_eq!(threads.0.state.lock().running, 0);
        });
    }
}
