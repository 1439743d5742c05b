//! The workers among which an engine divides the groups of a busy turn.

mod pool;

use kontiki_world::Random;

use self::pool::Pool;

/// A worker gets at least this many inputs and entries. With fewer, waking it would cost more than it saves.
const WORK_MIN: usize = 16;
/// More workers would mostly wait for the serial part of the turn.
const DEFAULT_COUNT_MAX: usize = 16;

pub(crate) type Job = Box<dyn FnOnce() + Send>;

/// The workers of an engine. See [`Engine::use_workers`](crate::Engine::use_workers).
#[derive(Debug)]
pub struct Workers {
    count: usize,
    checkpoint_threads: usize,
    executor: Executor,
}

#[derive(Debug)]
enum Executor {
    Threads(Pool),
    Simulated(Random),
}

impl Default for Workers {
    fn default() -> Workers {
        Workers::threads(1)
    }
}

impl Workers {
    /// Up to `count` threads, including the one that runs the turn. The others start when they are first needed.
    #[must_use]
    pub fn threads(count: usize) -> Workers {
        Workers { count: count.max(1), checkpoint_threads: 1, executor: Executor::Threads(Pool::default()) }
    }

    /// One thread for every two [cores](kontiki_world::cores), up to 16. The other cores serve the network and the disk.
    #[must_use]
    pub fn for_this_machine() -> Workers {
        Workers::threads((kontiki_world::cores() / 2).min(DEFAULT_COUNT_MAX))
    }

    /// Deterministic workers without threads. Each turn uses a random number of them, however little work it has, and
    /// runs them in random order.
    #[must_use]
    pub fn simulated(count: usize, seed: u64) -> Workers {
        Workers { count: count.max(1), checkpoint_threads: 1, executor: Executor::Simulated(Random::new(seed)) }
    }

    /// Lets a `Runtime` write checkpoints and received snapshots on as many threads as there are workers. The jobs of
    /// one group still run in order, but those of different groups, and those of [`Orders::run`](crate::Orders::run),
    /// must be independent of each other.
    #[must_use]
    pub fn with_parallel_checkpoints(self) -> Workers {
        Workers { checkpoint_threads: self.count, ..self }
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn checkpoint_threads(&self) -> usize {
        self.checkpoint_threads
    }

    /// How many workers should share this work. With one, the turn keeps the work.
    pub(crate) fn count_for(&mut self, groups: usize, work: impl FnOnce() -> usize) -> usize {
        match &mut self.executor {
            Executor::Simulated(random) => 1 + random.below(self.count as u64) as usize,
            Executor::Threads(_) if self.count == 1 || groups <= 1 => 1,
            Executor::Threads(_) => (work() / WORK_MIN).clamp(1, self.count.min(groups)),
        }
    }

    /// Runs the jobs, and returns when all have ended.
    pub(crate) fn run(&mut self, mut jobs: Vec<Job>) {
        match &mut self.executor {
            Executor::Threads(pool) => pool.run(jobs),
            Executor::Simulated(random) => {
                while !jobs.is_empty() {
                    let job = jobs.swap_remove(random.below(jobs.len() as u64) as usize);
                    job();
                }
            }
        }
    }
}
