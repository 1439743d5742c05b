//! Runs the tasks of a group on the node's threads for state machines.

use std::cell::Cell;
use std::sync::Arc;

use kontiki_engine::Committed;

use crate::adapter::common::{Common, Signal};
use crate::batch::{BatchMachine, Failure};
use crate::call_error::{CallError, Cause};
use crate::entry;
use crate::panics::{Panic, catch};
use crate::replica::Replica;
use crate::state::{Results, State};
use crate::task_queue::Task;
use crate::workers::Job;

thread_local! {
    /// The address of the replica whose task this thread is running, or zero.
    static RUNNING: Cell<usize> = const { Cell::new(0) };
}

/// True if the caller is inside a task of this replica, which blocks all later tasks.
pub fn is_running<M>(replica: &Arc<Replica<M>>) -> bool {
    RUNNING.get() == Arc::as_ptr(replica).addr()
}

/// Lets a task run after all earlier ones of its group. It is dropped if the group has no state any more. Call this within a turn.
pub fn submit<M: BatchMachine>(common: &Arc<Common<M>>, replica: &Arc<Replica<M>>, task: Task<M>) {
    let is_awaited = match &task {
        Task::Apply(entries, _) => own_callers(common, entries).next().is_some(),
        Task::Read(_) | Task::Change(_) | Task::Replace(_) => true,
    };
    if let Some(job) = push(common, replica, task) {
        common.machines.workers.defer(job);
    }
    if is_awaited {
        common.machines.workers.hurry();
    }
}

/// The same outside a turn.
pub fn submit_at_once<M: BatchMachine>(common: &Arc<Common<M>>, replica: &Arc<Replica<M>>, task: Task<M>) {
    // If an earlier task is deferred, a job that does nothing gets it going.
    common.machines.workers.run(push(common, replica, task).unwrap_or_else(|| Box::new(|| ())));
}

fn push<M: BatchMachine>(common: &Arc<Common<M>>, replica: &Arc<Replica<M>>, task: Task<M>) -> Option<Job> {
    let pushed = replica.task_queue.lock().push(task);
    pushed.ok()?.map(|state| job(Arc::clone(common), Arc::clone(replica), state))
}

/// Each task is a job of its own, so that a busy group cannot keep a thread from the others.
fn job<M: BatchMachine>(shared: Arc<Common<M>>, replica: Arc<Replica<M>>, state: State<M>) -> Job {
    Box::new(move || {
        let Some((task, has_room)) = replica.task_queue.lock().pop() else { return };
        if has_room {
            shared.signal(replica.id, Signal::Wake);
        }
        if matches!(task, Task::Replace(_)) && shared.views.are_open(replica.id) {
            let group = replica.id;
            tracing::info!(group = group.0, "waiting for long reads and exports to end before replacing the state");
            let views = shared.views.clone();
            let workers = Arc::clone(&shared.machines.workers);
            let resume: Job = Box::new(move || run_and_continue(&shared, replica, task, state));
            return views.when_closed(group, Box::new(move || workers.run(resume)));
        }
        run_and_continue(&shared, replica, task, state);
    })
}

fn run_and_continue<M: BatchMachine>(
    common: &Arc<Common<M>>,
    replica: Arc<Replica<M>>,
    task: Task<M>,
    state: State<M>,
) {
    let outer = RUNNING.replace(Arc::as_ptr(&replica).addr());
    let result = catch(|| run(common, &replica, task, state));
    RUNNING.set(outer);
    match result {
        Ok(state) => {
            let left = replica.task_queue.lock().rest(state);
            if let Some(state) = left {
                common.machines.workers.run(job(Arc::clone(common), replica, state));
            }
        }
        // The shutdown has interrupted the task, and the next start repeats it.
        Err(_) if common.machines.stopping.is_raised() => replica.close_task_queue(),
        Err(failure) => fail(common, &replica, failure),
    }
}

fn run<M: BatchMachine>(
    common: &Common<M>,
    replica: &Replica<M>,
    task: Task<M>,
    mut state: State<M>,
) -> Result<State<M>, Failure> {
    match task {
        Task::Apply(entries, _) => {
            let Some(last) = entries.last().map(|entry| entry.index) else { return Ok(state) };
            let Results { answers, digests } =
                state.apply(common.member, &entries).inspect_err(|_| abandon(common, &entries))?;
            let proposers = entries.iter().filter_map(|entry| entry::proposer(entry.command.as_ref()?));
            let commands = proposers.filter(|proposer| *proposer != entry::Proposer::NOBODY).count();
            observe_time(common, replica, &state);
            // The status comes first, so that a caller who has its result finds its command in it.
            if replica.note_applied(last, commands, digests) {
                common.signal(replica.id, Signal::Wake);
            }
            if !answers.is_empty() {
                common.proposals.answer(answers);
            }
        }
        Task::Read(reads) => reads.into_values().for_each(|read| read.run(&state)),
        Task::Change(change) | Task::Replace(change) => return change(state),
    }
    Ok(state)
}

/// Tells the node's timers the time and the deadline of a state.
pub fn observe_time<M: BatchMachine>(common: &Common<M>, replica: &Replica<M>, state: &State<M>) {
    if let Some(timeline) = state.timeline() {
        common.timers.observe(replica.id, timeline.now.time, state.deadline());
    }
}

/// These entries are committed, and other members execute them. But their callers here will get no result.
fn abandon<M>(common: &Common<M>, entries: &[Committed]) {
    common.proposals.answer(own_callers(common, entries).map(|token| (token, Err(CallError::Unknown))));
}

fn own_callers<M>(common: &Common<M>, entries: &[Committed]) -> impl Iterator<Item = u64> {
    let callers = entries.iter().filter_map(|entry| entry::proposer(entry.command.as_ref()?));
    callers.filter(|caller| caller.member == common.member).map(|caller| caller.token)
}

/// Stops the replica. The node stops too if it has no other one, and after a panic, which may have left anything half done.
pub fn fail<M>(common: &Common<M>, replica: &Replica<M>, failure: Failure) {
    let (group, applied) = (replica.id, replica.status().applied.0);
    let reason = format!(
        "the state machine of group {} failed after entry {applied}: {failure}; fix the cause and restart this node",
        group.0
    );
    tracing::error!(group = group.0, "{reason}");
    let has_panicked = failure.is::<Panic>();
    replica.fail(reason.clone(), Cause::new(failure));
    common.signal(group, Signal::Halt);
    if common.replicas.fail(group) || has_panicked {
        common.signal(group, Signal::Stop(reason));
    }
}
