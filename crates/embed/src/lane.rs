//! What waits for the state of a group. Tasks run one at a time and in order; the job that runs one owns the state meanwhile.

use std::collections::VecDeque;
use std::time::Duration;

use kontiki_engine::Committed;
use kontiki_raft::Index;

use crate::batch::Failure;
use crate::reads::{READS_MAX, Reads};
use crate::state::State;

/// While entries of so many bytes wait, the next ones stay in the log.
const BYTES_MAX: u64 = 1 << 20;

/// Does anything with a state, and returns it or another one.
pub type Change<M> = Box<dyn FnOnce(State<M>) -> Result<State<M>, Failure> + Send>;

pub enum Task<M> {
    /// Entries, and their bytes.
    Apply(Vec<Committed>, u64),
    Read(Reads<M>),
    Change(Change<M>),
}

pub enum Lane<M> {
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

impl<M> Lane<M> {
    /// Adds a task. If the lane was idle, returns the state, with which the caller must run it. The task comes back if it is closed.
    pub fn push(&mut self, task: Task<M>) -> Result<Option<State<M>>, Task<M>> {
        let (mut queue, state) = match std::mem::replace(self, Lane::Closed) {
            Lane::Idle(state) => {
                (Box::new(Queue { tasks: VecDeque::with_capacity(1), bytes: 0, reads: 0, behind: None }), Some(state))
            }
            Lane::Busy(queue) => (queue, None),
            Lane::Closed => return Err(task),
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
        *self = Lane::Busy(queue);
        Ok(state)
    }

    /// Takes the next task, and says whether that has made room for entries.
    pub fn pop(&mut self) -> Option<(Task<M>, bool)> {
        let was_full = self.is_full();
        let Lane::Busy(queue) = self else { return None };
        let task = queue.tasks.pop_front()?;
        let (bytes, reads) = task.size();
        (queue.bytes, queue.reads) = (queue.bytes - bytes, queue.reads - reads);
        Some((task, was_full && !self.is_full()))
    }

    /// A task has ended. Keeps the state if nothing waits. Otherwise the caller must go on with it.
    pub fn rest(&mut self, state: State<M>) -> Option<State<M>> {
        match self {
            Lane::Busy(queue) if queue.tasks.is_empty() => *self = Lane::Idle(state),
            Lane::Busy(_) | Lane::Closed => return Some(state),
            Lane::Idle(_) => unreachable!("a lane has one state"),
        }
        None
    }

    /// The state, if nothing waits for it.
    pub fn state(&self) -> Option<&State<M>> {
        if let Lane::Idle(state) = self { Some(state) } else { None }
    }

    pub fn is_busy(&self) -> bool {
        matches!(self, Lane::Busy(_))
    }

    pub fn is_full(&self) -> bool {
        matches!(self, Lane::Busy(queue) if queue.bytes >= BYTES_MAX)
    }

    pub fn has_too_many_reads(&self) -> bool {
        matches!(self, Lane::Busy(queue) if queue.reads >= READS_MAX)
    }

    /// For how long an entry has waited for the state machine, as far as earlier calls show.
    pub fn delay(&mut self, applied: Index, committed: Index, now: Duration) -> Duration {
        let Lane::Busy(queue) = self else { return Duration::ZERO };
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
            Task::Change(_) => (0, 0),
        }
    }
}
