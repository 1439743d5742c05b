//! Runs the tasks of a group on the node's threads for state machines.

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
use crate::waiting::lock;
use crate::workers::Job;

/// Lets a task run after all earlier ones of its group. It is dropped if the group has no state any more. Call this within a turn.
pub fn submit<M: BatchMachine>(common: &Arc<Common<M>>, replica: &Arc<Replica<M>>, task: Task<M>) {
    let is_awaited = match &task {
        Task::Apply(entries, _) => own_callers(common, entries).next().is_some(),
        Task::Read(_) | Task::Change(_) => true,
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
    let pushed = lock(&replica.task_queue).push(task);
    pushed.ok()?.map(|state| job(Arc::clone(common), Arc::clone(replica), state))
}

/// Each task is a job of its own, so that a busy group cannot keep a thread from the others.
fn job<M: BatchMachine>(shared: Arc<Common<M>>, replica: Arc<Replica<M>>, state: State<M>) -> Job {
    Box::new(move || {
        let Some((task, has_room)) = lock(&replica.task_queue).pop() else { return };
        if has_room {
            shared.signal(replica.id, Signal::Wake);
        }
        match catch(|| run(&shared, &replica, task, state)) {
            Ok(state) => {
                let left = lock(&replica.task_queue).rest(state);
                if let Some(state) = left {
                    shared.machines.workers.run(job(Arc::clone(&shared), replica, state));
                }
            }
            Err(failure) => fail(&shared, &replica, failure),
        }
    })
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
            let commands = entries.iter().filter(|entry| entry.command.is_some()).count();
            // The status comes first, so that a caller who has its result finds its command in it.
            if replica.note_applied(last, commands, digests) {
                common.signal(replica.id, Signal::Wake);
            }
            if !answers.is_empty() {
                common.proposals.answer(answers);
            }
        }
        Task::Read(reads) => reads.into_values().for_each(|read| read.run(&state.machine)),
        Task::Change(change) => return change(state),
    }
    Ok(state)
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
fn fail<M>(common: &Common<M>, replica: &Replica<M>, failure: Failure) {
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
