//! A queue of work for a limited number of background threads.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use kontiki_sync::Mutex;
use kontiki_world::DirectoryLock;

use crate::environment::Work;

/// Runs work on a thread that may block.
pub type Background = Arc<dyn Fn(Work) + Send + Sync>;

/// Whether a client waits for some work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    Now,
    Later,
}

#[derive(Default)]
struct Queue {
    now: VecDeque<Work>,
    later: VecDeque<Work>,
    running: usize,
}

/// Work of the same urgency begins in the order in which it was added.
pub(super) struct Pool {
    queue: Mutex<Queue>,
    threads_max: usize,
    background: Background,
    /// Work begins only while the member has its data directory.
    directory: Weak<DirectoryLock>,
}

impl Pool {
    pub fn new(threads_max: usize, background: Background, directory: &Arc<DirectoryLock>) -> Arc<Pool> {
        Arc::new(Pool { queue: Mutex::default(), threads_max, background, directory: Arc::downgrade(directory) })
    }

    /// In a simulation the work can run within this call, so the caller must hold no lock.
    pub fn add(self: &Arc<Pool>, urgency: Urgency, work: Work) {
        let mut queue = self.queue.lock();
        match urgency {
            Urgency::Now => queue.now.push_back(work),
            Urgency::Later => queue.later.push_back(work),
        }
        if queue.running == self.threads_max {
            return;
        }
        queue.running += 1;
        drop(queue);
        let pool = Arc::clone(self);
        (self.background)(Box::new(move || {
            while let Some(work) = pool.next_work() {
                if let Some(_lock) = pool.directory.upgrade() {
                    work();
                }
            }
        }));
    }

    fn next_work(&self) -> Option<Work> {
        let mut queue = self.queue.lock();
        let work = queue.now.pop_front().or_else(|| queue.later.pop_front());
        queue.running -= usize::from(work.is_none());
        work
    }
}
