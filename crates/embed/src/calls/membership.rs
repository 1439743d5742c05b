//! Membership changes and leadership transfers.

use std::time::Duration;

use kontiki_engine::{ChangeOutcome, Event};
use kontiki_raft::{ChangeRefusal, MemberChange, NodeId};

use crate::batch::BatchMachine;
use crate::call_error::CallError;
use crate::calls::Caller;
use crate::calls::report::Report;
use crate::remote::{Answer, Change, Question, endangers};

/// Pause before something is tried again that is not possible yet.
const AGAIN: Duration = Duration::from_millis(20);

impl<M: BatchMachine> Caller<M> {
    pub fn via_leader(&self) -> Caller<M> {
        let mut group = self.clone();
        group.asks_leader = true;
        group
    }

    pub async fn add_learner(&self, member: NodeId) -> Result<(), CallError> {
        self.change(Change::AddLearner(member)).await
    }

    pub async fn promote(&self, learner: NodeId) -> Result<(), CallError> {
        self.until_created().await;
        let replica = self.member_replica()?;
        let members = replica.configuration();
        if let Some(introductions) = self.context.introductions.get()
            && (replica.status().leads || self.asks_leader)
            && members.is_learner(learner)
        {
            let known = introductions.until_known(learner, &members.voters);
            // Without a shorter timeout for this call, the wait has its own limit.
            if self.timeout >= self.context.settings.request_timeout {
                known.await;
            } else if self.context.until(self.deadline(), known).await.is_none() {
                return Err(CallError::NotReady { reason: format!("{learner} has not connected to all voters yet") });
            }
        }
        self.change(Change::Promote(learner)).await
    }

    pub async fn remove(&self, member: NodeId) -> Result<(), CallError> {
        self.change(Change::Remove(member)).await
    }

    pub async fn replace(&self, old: NodeId, new: NodeId) -> Result<(), CallError> {
        self.until_created().await;
        let (replica, rejected) = (self.member_replica()?, |reason| Err(CallError::InvalidChange { reason }));
        let (status, members) = (replica.status(), || replica.configuration());
        if old == new {
            return rejected(format!("{old} cannot replace itself: give the new node a different ID"));
        }
        if !status.leads && !self.asks_leader {
            return Err(CallError::NotLeader { leader: status.leader });
        }
        // The old one is removed last. So if it is missing before the new one votes, its ID is wrong.
        if !members().is_member(old) && !members().is_voter(new) {
            return rejected(format!(
                "{old} is not a member of this group: check the ID. To add a node without removing one, use \
                 `add_learner`"
            ));
        }
        if !members().is_member(new) {
            self.add_learner(new).await?;
        }
        if !members().is_voter(new) {
            self.promote(new).await?;
        }
        if members().is_member(old) { self.remove(old).await } else { Ok(()) }
    }

    pub async fn transfer(&self, to: NodeId) -> Result<(), CallError> {
        self.until_created().await;
        let (context, replica) = (&*self.context, self.member_replica()?);
        let status = replica.status();
        if !status.leads && !self.asks_leader {
            return Err(CallError::NotLeader { leader: status.leader });
        }
        if !replica.members().voters.contains(&to) {
            return Err(CallError::InvalidChange { reason: format!("{to} is not a voter of this group") });
        }
        match self.asks_leader {
            true => self.change_at_leader(Change::Transfer(to)).await?,
            false => context.post(Event::Transfer(self.id(), Some(to)))?,
        }
        let deadline = context.clock.now() + self.timeout.min(2 * context.settings.election_timeout);
        while replica.status().leader != Some(to) {
            if context.has_stopped() {
                return Err(CallError::Stopped);
            }
            if context.clock.now() >= deadline {
                return Err(CallError::NotReady {
                    reason: format!("timed out waiting for {to} to take over leadership"),
                });
            }
            context.pause(AGAIN).await;
        }
        Ok(())
    }

    pub async fn set_priority(&self, member: NodeId, priority: u8) -> Result<(), CallError> {
        self.change(Change::SetPriority(member, priority)).await
    }

    /// Changes the membership. What is only too early is tried again until time is up.
    async fn change(&self, change: Change) -> Result<(), CallError> {
        self.until_created().await;
        let context = &*self.context;
        self.member_replica()?;
        if let Change::AddLearner(NodeId(0)) = change {
            return Err(CallError::InvalidArgument {
                reason: "NodeId(0) is not a valid member ID: IDs start at 1".to_owned(),
            });
        }
        let (Ok(change), false) = (change.of_members(), self.asks_leader) else {
            return self.change_at_leader(change).await;
        };
        let deadline = self.deadline();
        loop {
            match self.change_here(change, deadline).await? {
                Answer::Done => return Ok(()),
                Answer::TooEarly(_) if context.clock.now() + AGAIN < deadline => context.pause(AGAIN).await,
                Answer::TooEarly(reason) => return Err(CallError::NotReady { reason }),
                Answer::Refused(reason) => return Err(CallError::InvalidChange { reason }),
                Answer::Unknown | Answer::UnderWay | Answer::Compared(..) => return Err(CallError::Unknown),
            }
        }
    }

    async fn change_here(&self, change: MemberChange, deadline: Duration) -> Result<Answer, CallError> {
        let context = &*self.context;
        if let MemberChange::Remove(member) = change
            && let Report { status, followers, .. } = self.report().await?
            && status.leads
        {
            let is_reachable = |id| followers.iter().any(|follower| follower.id == id && follower.reachable);
            if let Some(answer) =
                endangers(&self.replica()?.configuration(), context.common.member, member, is_reachable)
            {
                return Ok(answer);
            }
        }
        let mut expected = context.common.changes.expect(0)?;
        context.post(Event::ChangeMembership { group: self.id(), id: expected.token(), changes: vec![change] })?;
        match context.until(deadline, expected.result()).await.flatten().ok_or(CallError::Unknown)? {
            ChangeOutcome::Refused(ChangeRefusal::NotLeader(leader)) => Err(CallError::NotLeader { leader }),
            outcome => Ok(outcome.into()),
        }
    }

    /// Asks the leader for a change, and then again and again how far it is.
    async fn change_at_leader(&self, change: Change) -> Result<(), CallError> {
        let (context, was_made) = (&*self.context, self.shows(change)?);
        let (deadline, mut id) = (self.deadline(), context.common.entropy.draw());
        // Whether a leader may have begun the present attempt, or an earlier one, without saying what has come of it.
        let (mut is_open, mut has_open_earlier, mut too_early) = (false, false, None);
        // No attempt begins in the last moment, so that the caller learns why the earlier ones were refused.
        let last_moment = context.settings.election_timeout.min(self.timeout) / 2;
        while context.clock.now() + if is_open { Duration::ZERO } else { last_moment } < deadline {
            let knows_leader = self.status()?.leader.is_some();
            let answer =
                if knows_leader { self.ask_leader(Question::Change(id, change), deadline).await? } else { None };
            is_open |= knows_leader;
            match answer {
                None | Some(Answer::UnderWay | Answer::Compared(..)) => {}
                Some(Answer::Done) => return self.wait_until_shown(change, deadline).await.map(drop),
                Some(Answer::Unknown) => (id, has_open_earlier) = (context.common.entropy.draw(), true),
                Some(Answer::TooEarly(reason)) => {
                    (id, is_open, too_early) = (context.common.entropy.draw(), false, Some(reason))
                }
                Some(Answer::Refused(reason)) => {
                    // A new leader refuses what the one before has done for this call.
                    let until = deadline.min(context.clock.now() + context.settings.election_timeout);
                    let is_made = !was_made && self.wait_until_shown(change, until).await?;
                    return if is_made { Ok(()) } else { Err(CallError::InvalidChange { reason }) };
                }
            }
            context.pause(AGAIN).await;
            // A member that removes itself may never hear the answer.
            if !was_made && self.shows(change)? {
                return Ok(());
            }
        }
        if is_open || has_open_earlier {
            return Err(CallError::Unknown);
        }
        Err(too_early.map_or(CallError::Unavailable, |reason| CallError::NotReady { reason }))
    }

    /// `None` if no leader has answered.
    async fn ask_leader(&self, question: Question<'_>, deadline: Duration) -> Result<Option<Answer>, CallError> {
        let context = &*self.context;
        let mut expected = context.common.proposals.expect(0)?;
        context.post(Event::Call { group: self.id(), id: expected.token(), body: question.encode() })?;
        let until = deadline.min(context.clock.now() + context.settings.election_timeout);
        let body = context.until(until, expected.result()).await.flatten().and_then(Result::ok);
        Ok(body.as_deref().and_then(Answer::decode))
    }

    /// True if this member knows that the group is as the change would leave it.
    fn shows(&self, change: Change) -> Result<bool, CallError> {
        let replica = self.replica()?;
        let (members, status) = (replica.configuration(), replica.status());
        Ok(match change {
            Change::AddLearner(id) => members.is_member(id),
            Change::Promote(id) => members.is_voter(id),
            Change::Remove(id) => !members.is_member(id) || id == self.context.common.member && status.excluded,
            Change::SetPriority(id, priority) => members.is_member(id) && members.attributes(id).priority == priority,
            Change::Transfer(_) => true, // `transfer` waits by itself
        })
    }

    async fn wait_until_shown(&self, change: Change, until: Duration) -> Result<bool, CallError> {
        while !self.shows(change)? && self.context.clock.now() < until {
            self.context.pause(AGAIN).await;
        }
        self.shows(change)
    }
}
