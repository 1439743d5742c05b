//! Threads that run a few jobs at the same time, while the caller waits for all of them.
//!
//! Idle threads sleep at once. A general work-stealing pool would spin after each of thousands of turns per second.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use kontiki_sync::thread::{self, JoinHandle};
use kontiki_sync::{Condvar, Mutex, MutexGuard};

use crate::workers::Job;

#[derive(Default)]
pub(super) struct Pool {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
    /// The operating system has refused a thread, so the pool no longer grows.
    is_capped: bool,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    has_jobs: Condvar,
    finished: Condvar,
}

#[derive(Default)]
struct State {
    jobs: Vec<Job>,
    /// Jobs that are queued or running.
    unfinished: usize,
    panic: Option<Box<dyn Any + Send>>,
    closed: bool,
}

impl std::fmt::Debug for Pool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pool").field("threads", &self.threads.len()).finish_non_exhaustive()
    }
}

impl Pool {
    /// Runs one job on this thread and the rest on others. A job's panic continues here, after all jobs have ended.
    pub fn run(&mut self, mut jobs: Vec<Job>) {
        self.grow_to(jobs.len().saturating_sub(1));
        if self.threads.is_empty() {
            return jobs.into_iter().for_each(|job| job());
        }
        let Some(own) = jobs.pop() else { return };
        let mut state = self.shared.lock();
        state.unfinished = jobs.len();
        state.jobs = jobs;
        drop(state);
        // Each wakeup is a system call. The other threads wake each other, which keeps those calls out of the turn.
        self.shared.has_jobs.notify_one();

        let own_panic = catch_unwind(AssertUnwindSafe(own)).err();
        let other_panic =
            self.shared.finished.wait_while(self.shared.lock(), |state| state.unfinished > 0).panic.take();
        if let Some(panic) = own_panic.or(other_panic) {
            resume_unwind(panic);
        }
    }

    fn grow_to(&mut self, count: usize) {
        while self.threads.len() < count && !self.is_capped {
            let shared = Arc::clone(&self.shared);
            match thread::Builder::new().name("kontiki-worker".to_owned()).spawn(move || shared.work()) {
                Ok(thread) => self.threads.push(thread),
                Err(error) => {
                    tracing::warn!(%error, "cannot start another Raft worker thread; continuing with fewer");
                    self.is_capped = true;
                }
            }
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.shared.lock().closed = true;
        self.shared.has_jobs.notify_all();
        for thread in self.threads.drain(..) {
            let _ = thread.join(); // it catches the panics of its jobs
        }
    }
}

impl Shared {
    fn work(&self) {
        while let Some(job) = self.next_job() {
            let panic = catch_unwind(AssertUnwindSafe(job)).err();
            let mut state = self.lock();
            state.panic = state.panic.take().or(panic);
            state.unfinished -= 1;
            if state.unfinished == 0 {
                drop(state);
                self.finished.notify_one();
            }
        }
    }

    /// Waits for a job, and wakes up to two threads for the remaining ones. `None` if the pool is closed.
    fn next_job(&self) -> Option<Job> {
        let mut state = self.has_jobs.wait_while(self.lock(), |state| state.jobs.is_empty() && !state.closed);
        let job = state.jobs.pop();
        let remaining = state.jobs.len();
        drop(state);
        for _ in 0..remaining.min(2) {
            self.has_jobs.notify_one();
        }
        job
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn all_jobs_run_at_the_same_time_and_end_before_the_call() {
        let mut pool = Pool::default();
        for count in (1..=8).cycle().take(100) {
            let barrier = Arc::new(Barrier::new(count));
            let barriers = std::iter::repeat_n(Arc::clone(&barrier), count);
            pool.run(barriers.map(|barrier| Box::new(move || _ = barrier.wait()) as Job).collect());
            assert_eq!(Arc::strong_count(&barrier), 1);
        }
        assert_eq!(pool.threads.len(), 7);
    }

    #[test]
    fn a_panic_on_another_thread_reaches_the_caller() {
        let jobs: Vec<Job> = vec![Box::new(|| panic!("on a worker")), Box::new(|| ())];
        let panic = catch_unwind(AssertUnwindSafe(|| Pool::default().run(jobs))).unwrap_err();
        assert_eq!(panic.downcast_ref(), Some(&"on a worker"));
    }
}

#[cfg(all(test, kontiki_shuttle))]
mod interleavings {
    use super::*;

    /// Each job waits for all others, so a thread that is not woken is a deadlock.
    #[test]
    fn all_jobs_of_consecutive_turns_run_concurrently_and_finish_in_their_turn() {
        kontiki_sync::explore(2_000, || {
            let mut pool = Pool::default();
            for count in [5, 2, 5] {
                let started = Arc::new((Mutex::new(0), Condvar::new()));
                let job = |_| -> Job {
                    let started = Arc::clone(&started);
                    Box::new(move || {
                        *started.0.lock() += 1;
                        started.1.notify_all();
                        drop(started.1.wait_while(started.0.lock(), |started| *started < count));
                    })
                };
                pool.run((0..count).map(job).collect());
                assert_eq!(Arc::strong_count(&started), 1);
            }
        });
    }
}
