//! Threads for work that blocks. Only a [`Node`](crate::Node) has them; a simulated store runs the same work in turns.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;

use tokio::sync::oneshot;

use crate::lock::lock;

/// Limit for the jobs that wait for a thread. Their callers may have given up, so nothing else bounds them if the disk hangs.
const QUEUED_MAX: usize = 16_384;

type Job = Box<dyn FnOnce() + Send>;

/// The pools of a store.
pub struct Pools {
    pub compaction: Pool,
    pub reads: Pool,
}

impl Pools {
    pub fn start(cores: usize) -> io::Result<Pools> {
        Ok(Pools {
            compaction: Pool::start("kontiki-compact", cores.div_ceil(4).min(8), kontiki_world::lower_thread_priority)?,
            // These threads mostly wait, and an SSD needs many concurrent reads to reach its throughput.
            reads: Pool::start("kontiki-read", (4 * cores).clamp(16, 64), || ())?,
        })
    }

    /// Drops the jobs that have not begun, and waits for the others.
    pub fn stop(&self) {
        self.compaction.stop();
        self.reads.stop();
    }
}

/// Runs jobs in the order of their arrival. Threads are added as they are needed.
pub struct Pool {
    name: &'static str,
    pub threads_max: usize,
    /// Each thread calls this first.
    prepare: fn(),
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    threads: Vec<JoinHandle<()>>,
    idle: usize,
    is_stopped: bool,
}

impl Pool {
    fn start(name: &'static str, threads_max: usize, prepare: fn()) -> io::Result<Pool> {
        let pool = Pool { name, threads_max, prepare, shared: Arc::default() };
        let first = pool.spawn()?;
        lock(&pool.shared.state).threads.push(first);
        Ok(pool)
    }

    fn spawn(&self) -> io::Result<JoinHandle<()>> {
        let shared = Arc::clone(&self.shared);
        let prepare = self.prepare;
        std::thread::Builder::new().name(self.name.to_owned()).spawn(move || {
            prepare();
            while let Some(job) = shared.next_job() {
                job();
            }
        })
    }

    /// Runs work, unless the future is dropped before the work begins. `None` if the pool is overloaded or has stopped.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        self.submit(Box::new(move || {
            if !sender.is_closed() {
                drop(sender.send(work()));
            }
        }));
        receiver.await.ok()
    }

    fn submit(&self, job: Job) {
        let mut state = lock(&self.shared.state);
        if state.is_stopped || state.jobs.len() >= QUEUED_MAX {
            return;
        }
        state.jobs.push_back(job);
        if state.jobs.len() > state.idle && state.threads.len() < self.threads_max {
            // If this fails, the job waits for one of the existing threads.
            state.threads.extend(self.spawn().ok());
        }
        drop(state);
        self.shared.changed.notify_one();
    }

    fn stop(&self) {
        let mut state = lock(&self.shared.state);
        state.is_stopped = true;
        let jobs = std::mem::take(&mut state.jobs);
        let threads = std::mem::take(&mut state.threads);
        drop(state);
        drop(jobs);
        self.shared.changed.notify_all();
        for thread in threads {
            let _ = thread.join(); // a thread that panicked has already reported it
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Shared {
    fn next_job(&self) -> Option<Job> {
        let mut state = lock(&self.state);
        state.idle += 1;
        let waited = self.changed.wait_while(state, |state| state.jobs.is_empty() && !state.is_stopped);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        state.idle -= 1;
        state.jobs.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn jobs_run_in_parallel_until_the_pool_stops() {
        let pools = Pools::start(16).unwrap();
        let barrier = Arc::new(Barrier::new(4));
        let jobs = (0..4).map(|_| {
            let barrier = Arc::clone(&barrier);
            pools.compaction.run(move || _ = barrier.wait())
        });
        assert_eq!(futures_util::future::join_all(jobs).await, [Some(()); 4]);
        pools.stop();
        assert_eq!(pools.compaction.run(|| ()).await, None);
    }
}
