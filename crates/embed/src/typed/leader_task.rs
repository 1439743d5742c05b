//! Keeps a task running on the leader. A task that fails is restarted, and a leader on which it keeps failing hands over.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_raft::NodeId;

use crate::batch::Failure;
use crate::call_error::CallError;
use crate::calls::report::Report;
use crate::panics;
use crate::typed::group::Group;
use crate::typed::leader::Leader;
use crate::typed::machine::StateMachine;

/// The number of failures at which a leader first hands over.
const FIRST_HANDOVER: u64 = 4;
/// After this long without a failure, the count starts again.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// The recent failures of one task on this member.
#[derive(Default)]
struct Failures {
    count: u64,
    last: Duration,
}

impl Failures {
    fn add(&mut self, now: Duration) {
        if now > self.last + FORGET_AFTER {
            self.count = 0;
        }
        self.count += 1;
        self.last = now;
    }

    /// The task may fail on all members, and every handover interrupts the group's other tasks. So the intervals double.
    fn call_for_handover(&self) -> bool {
        self.count >= FIRST_HANDOVER && self.count.is_power_of_two()
    }
}

/// The next reachable voter in the order of the IDs. Two members that both fail therefore cannot keep a third from leading.
fn successor(own: NodeId, report: &Report) -> Option<NodeId> {
    let reachable = report.followers.iter().filter(|follower| follower.reachable).map(|follower| follower.id);
    reachable.filter(|id| report.members.voters.contains(id)).min_by_key(|id| id.0.wrapping_sub(own.0))
}

/// # Leader tasks
impl<M: StateMachine> Group<M> {
    /// Runs `task` whenever this member is the leader. Spawn the returned future on every member.
    ///
    /// The task starts once the local state has all commands of earlier leaders, and is dropped when the leadership
    /// ends. If it returns `Ok`, it runs again in this member's next term. If it fails or panics, it restarts after an
    /// election timeout, and [repeated failures](crate::guide::leader_tasks#when-a-task-fails) move the leadership.
    ///
    /// The future has no timeout. It returns only when the node stops, or its replica fails or is deleted.
    pub fn run_as_leader<T, F>(&self, mut task: T) -> impl Future<Output = CallError> + use<M, T, F>
    where
        T: FnMut(Leader<M>) -> F,
        F: Future<Output = Result<(), Failure>>,
    {
        self.clone().supervise(move |leader| {
            // In a box, so that only the leader needs memory for it.
            let started = panics::catch(|| Ok(Box::pin(task(leader))));
            async move { panics::catch_async(started?).await }
        })
    }

    /// Like `run_as_leader`, but does not catch panics.
    pub(super) async fn supervise<F>(self, mut task: impl FnMut(Leader<M>) -> F) -> CallError
    where
        F: Future<Output = Result<(), Failure>>,
    {
        let context = &self.caller.context;
        let mut failures = Failures::default();
        loop {
            let leader = match self.leadership().await {
                Ok(leader) => leader,
                // The member may be added again, and a split brain may be resolved.
                Err(CallError::NotMember { .. } | CallError::SplitBrain(_)) if !context.has_stopped() => {
                    context.pause(context.settings.election_timeout).await;
                    continue;
                }
                Err(error) => return error,
            };
            let result = tokio::select! {
                biased; // a deposed task takes no further step, and simulations stay deterministic
                () = leader.deposed() => continue,
                result = task(leader.clone()) => result,
            };
            let Err(error) = result else {
                leader.deposed().await;
                continue;
            };
            tracing::warn!(group = self.id().0, %error, "a leader task has failed, and will be restarted");
            context.common.leader_task_failures.fetch_add(1, Relaxed);
            failures.add(context.clock.now());
            // In a box, because each of many groups would otherwise carry this rare future.
            if failures.call_for_handover()
                && let Err(error) = Box::pin(self.hand_over()).await
            {
                tracing::warn!(group = self.id().0, %error, "cannot transfer leadership away from a failing leader task");
            }
            context.pause(context.settings.election_timeout).await;
        }
    }

    async fn hand_over(&self) -> Result<(), CallError> {
        let mut caller = self.caller.clone();
        caller.asks_leader = false; // a member that has been deposed meanwhile must not depose the next leader
        let Some(successor) = successor(caller.context.common.member, &caller.report().await?) else { return Ok(()) };
        tracing::warn!(
            group = self.id().0,
            to = successor.0,
            "transferring leadership because a leader task keeps failing"
        );
        caller.transfer(successor).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handovers_become_rarer_until_the_failures_are_forgotten() {
        let mut failures = Failures::default();
        let mut hands_over = |second: &u64| {
            failures.add(Duration::from_secs(*second));
            failures.call_for_handover()
        };
        let handovers: Vec<u64> = (1..40).chain(1_001..1_006).filter(&mut hands_over).collect();
        assert_eq!(handovers, [4, 8, 16, 32, 1_004]);
    }
}
