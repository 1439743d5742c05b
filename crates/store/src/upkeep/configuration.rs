//! The leader changes Raft's configuration: it carries out requests, oldest first, and adds members that the state has
//! as wanted. Raft allows one change at a time; the others wait.

use std::time::Duration;

use kontiki_engine::ChangeOutcome;
use kontiki_raft::{MemberChange, NodeId};
use tokio::sync::oneshot;

use crate::mailbox::Request;
use crate::membership::{ChangeRequest, ChangeStatus};
use crate::store::Store;

/// How long to wait before a change is tried again, if another one is not finished.
const AGAIN: Duration = Duration::from_millis(20);

/// The next change.
enum Step {
    Change(u64, ChangeRequest),
    TakeIn { id: u64, learner: bool },
}

/// Changes the configuration whenever this member is the leader, for as long as the store exists.
pub(crate) async fn govern(store: Store) {
    let link = store.0.link.clone();
    let mut leadership = link.leadership.subscribe();
    let mut described = link.members_changed.subscribe();
    let mut arrived = link.change_requests().arrived.subscribe();
    while leadership.wait_for(|now| now.is_leader).await.is_ok() {
        while leadership.borrow_and_update().is_leader {
            described.borrow_and_update();
            arrived.borrow_and_update();
            if let Some(step) = store.next_step() {
                store.take_step(step).await;
                continue;
            }
            tokio::select! {
                _ = leadership.changed() => {}
                _ = described.changed() => {}
                _ = arrived.changed() => {}
            }
        }
        link.change_requests().forget();
    }
}

impl Store {
    fn next_step(&self) -> Option<Step> {
        if let Some((number, request)) = self.0.link.change_requests().next() {
            return Some(Step::Change(number, request));
        }
        let directory = self.member_list().inspect_err(|error| tracing::error!(%error, "cannot read the member list"));
        let wanted = directory.ok()?.wanted.into_iter().next()?;
        Some(Step::TakeIn { id: wanted.id, learner: wanted.is_learner })
    }

    async fn take_step(&self, step: Step) {
        let change = match &step {
            Step::Change(_, request) => request.change(),
            Step::TakeIn { id, learner } => {
                let promote = !learner || self.0.membership.promotes_learners;
                MemberChange::AddLearner { id: NodeId(*id), promote }
            }
        };
        let end = match self.change_configuration(change).await {
            Some(ChangeOutcome::Done) => Some(ChangeStatus::Done),
            Some(ChangeOutcome::Refused(refusal)) => {
                tracing::debug!(?change, %refusal, "membership change rejected");
                ChangeStatus::refused(refusal)
            }
            Some(ChangeOutcome::Unknown) | None => None,
        };
        match (step, end) {
            (Step::Change(number, _), Some(end)) => self.0.link.change_requests().end(number, end),
            (_, Some(ChangeStatus::Done)) => {}
            _ => self.0.sleep(AGAIN).await,
        }
    }

    /// Asks Raft for a change and waits for the outcome. None if there is none in time.
    async fn change_configuration(&self, change: MemberChange) -> Option<ChangeOutcome> {
        let parts = &*self.0;
        let id = parts.link.token();
        let (sender, outcome) = oneshot::channel();
        parts.link.expect_change(id, sender);
        if !parts.inbox.post(Request::ChangeMembership { id, changes: vec![change] }) {
            return None;
        }
        let outcome = parts.within(parts.request_timeout, outcome).await;
        parts.link.forget_change(id);
        outcome?.ok()
    }
}
