//! Checks and carries out interventions: forced timeouts, delayed messages and joint membership changes.

use std::time::Duration;

use kontiki_raft::{GroupId, MemberChange, Node, NodeId, RoleKind};
use kontiki_sim::Target;

use super::Run;
use crate::instruction::Intervention;
use crate::story;
use crate::words::told;

/// Longer than an election, but shorter than an election timeout.
const DELAY: Duration = Duration::from_secs(1);

/// Why an intervention would have no effect.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("there is no such member: {0}")]
    NoMember(Target),
    #[error("{0} is not running; start or resume it first")]
    NotRunning(NodeId),
    #[error("{0} is the leader, and a leader has no election timer")]
    Leads(NodeId),
    #[error("{0} is not a voter in this group, so it cannot start an election")]
    NoVoter(NodeId),
    #[error("message {0} is not in flight")]
    NoMessage(u64),
    #[error("there is no leader; wait for an election")]
    NoLeader,
    #[error("there are no learners; add a spare member with `member add-learner` first")]
    NoLearners,
    #[error("the leader must first commit all of its log entries and replicate them to the learners; try again later")]
    NotCaughtUp,
}

impl Run {
    pub(super) fn check_intervention(&self, intervention: &Intervention) -> Result<(), Refusal> {
        match *intervention {
            Intervention::Timeout { group, member } => self.able_to_campaign(GroupId(group), member).map(drop),
            Intervention::Delay(id) if !self.cluster.frames().iter().any(|frame| frame.id == id) => {
                Err(Refusal::NoMessage(id))
            }
            Intervention::Delay(_) | Intervention::ManualTimeouts(_) => Ok(()),
            Intervention::PromoteLearners => {
                self.groups().into_iter().try_for_each(|group| self.able_to_promote(group).map(drop))
            }
        }
    }

    /// Does nothing if the intervention is not possible now.
    pub(super) fn intervene(&mut self, intervention: &Intervention) {
        if self.violation.is_some() {
            return;
        }
        story::of(&self.story).say(self.now(), None, "done", intervention.to_string());
        match *intervention {
            Intervention::Timeout { group, member } => {
                let group = GroupId(group);
                let Ok(id) = self.able_to_campaign(group, member) else { return };
                let event = told("timeout", format!("{id}'s election timeout elapses"));
                story::of(&self.story).add(self.now(), Some(id), Some(group), event);
                self.cluster.subject().campaign(id, group);
            }
            Intervention::ManualTimeouts(manual) => self.cluster.subject_mut().set_manual_timeouts(manual),
            Intervention::Delay(id) => drop(self.cluster.delay_frame(id, DELAY)),
            Intervention::PromoteLearners => {
                for group in self.groups() {
                    let Ok(leader) = self.able_to_promote(group) else { continue };
                    let changes = leader.configuration().learners.iter().copied().map(MemberChange::Promote);
                    self.cluster.subject().change_membership(leader.id(), group, changes.collect());
                }
            }
        }
    }

    fn able_to_campaign(&self, group: GroupId, member: Target) -> Result<NodeId, Refusal> {
        let id = self.cluster.resolve(member).ok_or(Refusal::NoMember(member))?;
        let is_paused = self.cluster.member_view(id).is_some_and(|member| member.paused);
        let engine = self.cluster.engine(id).filter(|_| !is_paused).ok_or(Refusal::NotRunning(id))?;
        match engine.node(group) {
            Some(node) if node.role() == RoleKind::Leader => Err(Refusal::Leads(id)),
            Some(node) if node.configuration().is_voter(id) => Ok(id),
            _ => Err(Refusal::NoVoter(id)),
        }
    }

    /// The leader of a group, if it can promote its learners now.
    fn able_to_promote(&self, group: GroupId) -> Result<&Node, Refusal> {
        let leader = self.cluster.leader(group).and_then(|id| self.cluster.engine(id)?.node(group));
        let leader = leader.ok_or(Refusal::NoLeader)?;
        let learners = &leader.configuration().learners;
        if learners.is_empty() {
            return Err(Refusal::NoLearners);
        }
        let last = leader.last_index();
        let is_behind =
            leader.peers().any(|peer| learners.contains(&peer.id) && (!peer.active || peer.match_index < last));
        if is_behind || leader.commit_index() < last {
            return Err(Refusal::NotCaughtUp);
        }
        Ok(leader)
    }
}
