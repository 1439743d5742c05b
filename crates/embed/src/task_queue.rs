//! The task queue of a group's state. Tasks run one at a time and in order, and the job that runs a task owns the state
//! for that time.

use std::collections::VecDeque;
use std::time::Duration;

use kontiki_engine::Committed;
use kontiki_raft::Index;

use crate::batch::Failure;
use crate::reads::{READS_MAX, Reads};
use crate::state::State;

/// While this many bytes of entries are queued, further entries stay in the log.
const BYTES_MAX: u64 = 1 << 20;

/// Does anything with a state, and returns it or another one.
pub type Change<M> = Box<dyn FnOnce(State<M>) -> Result<State<M>, Failure> + Send>;

pub enum Task<M> {
    /// Entries, and their bytes.
    Apply(Vec<Committed>, u64),
    Read(Reads<State<M>>),
    Change(Change<M>),
    /// A change that deletes the files of the state. It waits until no [view](crate::views) uses them.
    Replace(Change<M>),
}

pub enum TaskQueue<M> {
    Idle(State<M>),
    /// A job has the state.
    Busy(Box<Queue<M>>),
    /// The state is gone: the replica has failed, was removed, or its node has stopped.
    Closed,
}

pub struct Queue<M> {
    tasks: VecDeque<Task<M>>,
    bytes: u64,
    reads: usize,
    /// An entry that was committed at this time, and not applied.
    behind: Option<(Index, Duration)>,
}

impl<M> TaskQueue<M> {
    /// Adds a task. If the queue was idle, returns the state, and the caller must run the task. If the queue is closed,
    /// the task is returned as the error.
    pub fn push(&mut self, task: Task<M>) -> Result<Option<State<M>>, Task<M>> {
        let (mut queue, state) = match std::mem::replace(self, TaskQueue::Closed) {
            TaskQueue::Idle(state) => {
                (Box::new(Queue { tasks: VecDeque::with_capacity(1), bytes: 0, reads: 0, behind: None }), Some(state))
            }
            TaskQueue::Busy(queue) => (queue, None),
            TaskQueue::Closed => return Err(task),
        };
        let (bytes, reads) = task.size();
        (queue.bytes, queue.reads) = (queue.bytes + bytes, queue.reads + reads);
        match (queue.tasks.back_mut(), task) {
            // The slower the state machine, the larger its batches.
            (Some(Task::Apply(earlier, sum)), Task::Apply(entries, bytes)) => {
                earlier.extend(entries);
                *sum += bytes;
            }
            (_, task) => queue.tasks.push_back(task),
        }
        *self = TaskQueue::Busy(queue);
        Ok(state)
    }

    /// Takes the next task, and says whether that has made room for entries.
    pub fn pop(&mut self) -> Option<(Task<M>, bool)> {
        let was_full = self.is_full();
        let TaskQueue::Busy(queue) = self else { return None };
        let task = queue.tasks.pop_front()?;
        let (bytes, reads) = task.size();
        (queue.bytes, queue.reads) = (queue.bytes - bytes, queue.reads - reads);
        Some((task, was_full && !self.is_full()))
    }

    /// A task has ended. Keeps the state if nothing waits. Otherwise the caller must go on with it.
    pub fn rest(&mut self, state: State<M>) -> Option<State<M>> {
        match self {
            TaskQueue::Busy(queue) if queue.tasks.is_empty() => *self = TaskQueue::Idle(state),
            TaskQueue::Busy(_) | TaskQueue::Closed => return Some(state),
            TaskQueue::Idle(_) => unreachable!("a lane has one state"),
        }
        None
    }

    /// The state, if nothing waits for it.
    pub fn state(&self) -> Option<&State<M>> {
        if let TaskQueue::Idle(state) = self { Some(state) } else { None }
    }

    pub fn is_busy(&self) -> bool {
        matches!(self, TaskQueue::Busy(_))
    }

    pub fn is_full(&self) -> bool {
        matches!(self, TaskQueue::Busy(queue) if queue.bytes >= BYTES_MAX)
    }

    pub fn has_too_many_reads(&self) -> bool {
        matches!(self, TaskQueue::Busy(queue) if queue.reads >= READS_MAX)
    }

    /// For how long an entry has waited for the state machine, as far as earlier calls show.
    pub fn delay(&mut self, applied: Index, committed: Index, now: Duration) -> Duration {
        let TaskQueue::Busy(queue) = self else { return Duration::ZERO };
        queue.behind =
            queue.behind.filter(|(index, _)| *index > applied).or((committed > applied).then_some((committed, now)));
        queue.behind.map_or(Duration::ZERO, |(_, since)| now.saturating_sub(since))
    }
}

impl<M> Task<M> {
    /// Its bytes of entries, and its reads.
    fn size(&self) -> (u64, usize) {
        match self {
            Task::Apply(_, bytes) => (*bytes, 0),
            Task::Read(reads) => (0, reads.len()),
            Task::Change(_) | Task::Replace(_) => (0, 0),
        }
    }
}
