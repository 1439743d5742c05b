//! Changes of the membership (dissertation §4): joint consensus, learners, removed members, and members that have lost
//! their disk.
//!
//! One rule is the basis of all others: a leader appends a configuration only after the previous one is committed, and
//! after it has committed an entry of its own term (bugs M01, M02). So there is at most one uncommitted configuration,
//! and every elected leader has all committed ones. Any majority of one configuration and any majority of the next have
//! a common member, because larger changes go through a joint configuration.
//!
//! Changes by users arrive in [`Node::on_change_membership`]. The rest is done by `continue_membership_change`, which
//! only looks at the current state, so that any later leader can continue what another one began (bug M27). It finishes
//! a joint configuration, promotes learners that have caught up, and records the disk of each member that has answered
//! for the first time.

use std::sync::Arc;

use crate::configuration::{Attributes, ChangeRefusal, Configuration, Exclusion, MemberChange};
use crate::decision::{Decision, Ignored};
use crate::interface::{Content, Effect};
use crate::leader::Leader;
use crate::message::{Body, Message};
use crate::node::Node;
use crate::planted::{bug, planted};
use crate::role::Role;
use crate::types::{Incarnation, Index, NodeId};

/// What a leader does.
impl Node {
    /// The driver asks for a change.
    pub(crate) fn on_change_membership(&mut self, changes: &[MemberChange], effects: &mut Vec<Effect>) {
        match self.changed_membership(changes) {
            Ok(next) => self.append_configuration(next, effects),
            Err(refusal) => effects.push(Effect::ChangeRefused(refusal)),
        }
    }

    /// The next configuration, or why the change is refused.
    fn changed_membership(&self, changes: &[MemberChange]) -> Result<Configuration, ChangeRefusal> {
        let Role::Leader(leader) = &self.role else { return Err(ChangeRefusal::NotLeader(self.leader())) };
        let present = self.membership.current();
        if leader.transfer.is_some() {
            return Err(ChangeRefusal::Transferring);
        }
        if !leader.committed_in_own_term && !planted(bug::MEMBERSHIP_CHANGED_TOO_EARLY) {
            return Err(ChangeRefusal::TooEarly);
        }
        if self.membership.index() > self.commit_index || present.is_joint() {
            return Err(ChangeRefusal::Unfinished(self.membership.index()));
        }
        let next = present.changed(changes)?;
        for learner in next.voters.iter().filter(|id| present.is_learner(**id)) {
            self.check_promotion(leader, *learner)?;
        }
        Ok(next)
    }

    /// Whether a learner may become a voter now.
    fn check_promotion(&self, leader: &Leader, learner: NodeId) -> Result<(), ChangeRefusal> {
        let attributes = self.membership.current().attributes(learner);
        if self.incarnation().is_some() && attributes.incarnation.is_none() {
            return Err(ChangeRefusal::Unbound(learner));
        }
        let matched = leader.peer(learner).map_or(Index(0), |peer| peer.match_index);
        let (last, timeout) = (self.log.last_index(), u64::from(self.settings.election_timeout_ticks));
        // §4.2.1: the vote of a member that is far behind would delay commits.
        if !leader.peer(learner).is_some_and(|peer| peer.has_caught_up(last, leader.clock, timeout)) {
            return Err(ChangeRefusal::Behind { learner, matched, last });
        }
        Ok(())
    }

    /// Makes the next change that does not need a user.
    pub(crate) fn continue_membership_change(&mut self, effects: &mut Vec<Effect>) {
        let Role::Leader(leader) = &self.role else { return };
        let settled = self.membership.index() <= self.commit_index && leader.committed_in_own_term;
        if !settled || leader.transfer.is_some() {
            return;
        }
        let present = self.membership.current();
        if present.is_joint() {
            // §4.3: the joint configuration is committed and applied, so the new voters can now decide alone.
            let own = self.log.term_at(self.membership.index()) == Some(self.current_term);
            if self.last_applied >= self.membership.index() && (own || !planted(bug::JOINT_LEFT_ONLY_BY_ITS_AUTHOR)) {
                self.append_configuration(present.left(), effects);
            }
        } else if let Some(next) = self.with_bound_incarnations().or_else(|| self.with_promotions()) {
            self.append_configuration(next, effects);
        }
    }

    /// The next configuration if a learner is to be promoted and has caught up.
    fn with_promotions(&self) -> Option<Configuration> {
        let present = self.membership.current();
        let asking = present.learners.iter().filter(|id| present.attributes(**id).promote);
        asking.copied().find_map(|id| self.changed_membership(&[MemberChange::Promote(id)]).ok())
    }

    /// The next configuration if members have answered whose disks are not recorded yet (bugs M28, M29).
    fn with_bound_incarnations(&self) -> Option<Configuration> {
        let Role::Leader(leader) = &self.role else { return None };
        let present = self.membership.current();
        let answered = leader.peers.iter().map(|peer| (peer.id, peer.incarnation));
        let mut next = None;
        for (id, incarnation) in answered.chain([(self.id, self.incarnation())]) {
            let attributes = present.attributes(id);
            if incarnation.is_some() && attributes.incarnation.is_none() && present.is_member(id) {
                let next = next.get_or_insert_with(|| Configuration::clone(present));
                next.set_attributes(id, Attributes { incarnation, ..attributes });
            }
        }
        next
    }

    fn append_configuration(&mut self, next: Configuration, effects: &mut Vec<Effect>) {
        if next.lease != self.membership.current().lease
            && let Role::Leader(leader) = &mut self.role
        {
            leader.forget_promises(); // they were given for another time
        }
        let next = Arc::new(next);
        self.append_own(1, 0, Content::Configuration(Arc::clone(&next)), effects);
        self.membership.append(self.log.last_index(), next);
        self.on_membership_changed();
    }

    /// Another configuration is in force. Everything that depends on it changes here, and nowhere else (bug M13).
    pub(crate) fn on_membership_changed(&mut self) {
        let at = self.membership.index();
        let configuration = Arc::clone(self.membership.current());
        self.decide(|| Decision::MembershipChanged { at, joint: configuration.is_joint() });
        let newer = self.extra.exclusion.is_none_or(|exclusion| at > exclusion.at());
        if self.excluded && newer && configuration.is_member(self.id) && !self.is_stranger() {
            self.excluded = false;
            self.extra.exclusion = None;
        }
        let has_leader = self.follows && matches!(self.role, Role::Follower(_));
        if has_leader && !planted(bug::PROMISE_NOT_RENEWED_BY_CONFIGURATION) {
            // Acknowledging this configuration makes earlier promises count, including one that a restart has erased.
            self.renew_promise();
        }
        let next = self.log.last_index().next();
        if let Role::Leader(leader) = &mut self.role {
            let others = configuration.members().into_iter().filter(|id| *id != self.id).collect();
            leader.set_peers(others, at, next);
        }
    }

    /// Tells removed members that they are no longer members, once that is committed (§4.2.2).
    pub(crate) fn tell_departing(&mut self, effects: &mut Vec<Effect>) {
        let settled = self.membership.index() <= self.commit_index;
        let Role::Leader(leader) = &mut self.role else { return };
        if settled && !leader.departing.is_empty() {
            let departing = std::mem::take(&mut leader.departing);
            self.tell_removed(&departing, effects);
        }
    }

    pub(crate) fn tell_removed(&mut self, removed: &[NodeId], effects: &mut Vec<Effect>) {
        let at = self.membership.index();
        for id in removed {
            self.send(*id, Body::Excluded(Exclusion::Removed { at }), effects);
        }
    }

    /// Whether a committed configuration has removed this leader's vote (§4.2.2). Until then it has led without
    /// counting itself; now it transfers leadership.
    pub(crate) fn is_voted_out(&self) -> bool {
        self.membership.index() <= self.commit_index && !self.membership.current().is_voter(self.id)
    }
}

/// What every replica does.
impl Node {
    /// The disk of this replica.
    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        self.incarnation.get().map(Incarnation)
    }

    /// Whether the configuration in force names another disk for this replica.
    pub(crate) fn is_stranger(&self) -> bool {
        let member = self.membership.current().attributes(self.id).incarnation;
        member.is_some() && member != self.incarnation()
    }

    /// Whether a message does not count, because its sender is not a member or has another disk than the member. Such a
    /// message changes nothing here, and the sender is told why.
    ///
    /// Messages from a leader always count: a configuration that this replica does not know yet may have made it the
    /// leader (§4.1), and its term shows that a quorum elected it. For the same reason a candidate is judged by its log
    /// alone if that is at least as complete as this one: it then has every configuration that is known here (bug M25).
    /// A log that is less complete may lack the very configuration that matters.
    pub(crate) fn is_from_non_member(&mut self, from: NodeId, message: &Message, effects: &mut Vec<Effect>) -> bool {
        match &message.body {
            Body::RequestVote(request) if request.last >= self.log.last_position() => return false,
            Body::RequestVote(_)
            | Body::RequestVoteReply(_)
            | Body::AppendAccepted(_)
            | Body::AppendRejected(_)
            | Body::HeartbeatReply(_)
            | Body::ReadIndex(_)
            | Body::Pull(_)
            | Body::Pulled(_) => {}
            Body::AppendEntries(_)
            | Body::Heartbeat(_)
            | Body::InstallSnapshot(_)
            | Body::TimeoutNow
            | Body::Resigned
            | Body::Excluded(_)
            | Body::ReadIndexReply { .. } => return false,
        }
        let at = self.membership.index();
        let configuration = self.membership.current();
        let removed = at <= self.commit_index && !configuration.voters.is_empty() && !configuration.is_member(from);
        let (exclusion, why) = match configuration.attributes(from).incarnation {
            Some(member) if message.incarnation != Some(member) && !planted(bug::STRANGER_HEARD) => {
                (Exclusion::Stranger { at, member }, Ignored::Stranger)
            }
            _ if removed && matches!(message.body, Body::RequestVote(_)) => {
                (Exclusion::Removed { at }, Ignored::NoMember)
            }
            _ => return false,
        };
        self.decide(|| Decision::Ignores { from, why });
        self.send(from, Body::Excluded(exclusion), effects);
        true
    }

    /// Another member says that this replica is not a member. Only a newer configuration than the one in force here can
    /// show that; an older one may be from the time before this replica was added (bug M16).
    pub(crate) fn on_excluded(&mut self, exclusion: Exclusion, effects: &mut Vec<Effect>) {
        let configuration = self.membership.current();
        let knows_better = self.membership.index() >= exclusion.at();
        let own_view = match exclusion {
            Exclusion::Removed { .. } => !configuration.is_member(self.id),
            Exclusion::Stranger { member, .. } => {
                if self.incarnation() == Some(member) {
                    return; // this was meant for a replica with another disk
                }
                self.is_stranger()
            }
        };
        if (knows_better && !own_view) || configuration.voters.is_empty() || matches!(self.role, Role::Leader(_)) {
            return;
        }
        self.become_excluded(exclusion, effects);
    }

    /// Stops starting elections, and tells the driver.
    pub(crate) fn become_excluded(&mut self, exclusion: Exclusion, effects: &mut Vec<Effect>) {
        if self.excluded {
            return;
        }
        self.excluded = true;
        self.extra.exclusion = Some(exclusion);
        self.extra.withheld.retain(|held| !matches!(held.message.body, Body::RequestVote(_)));
        self.decide(|| Decision::Excluded(exclusion));
        effects.push(Effect::Excluded(exclusion));
        if matches!(self.role, Role::PreCandidate(_) | Role::Candidate(_)) {
            self.become_follower(self.current_term, None, effects);
        }
    }

    /// Called by a replica that its own configuration does not contain and that hears no leader. It asks for pre-votes
    /// that it cannot get, because the reply tells it whether it is a member (bug M31: the message about its removal
    /// may have been lost).
    pub(crate) fn ask_whether_member(&mut self, effects: &mut Vec<Effect>) {
        let configuration = self.membership.current();
        if !self.excluded && !configuration.voters.is_empty() && !configuration.is_member(self.id) {
            self.request_votes(self.current_term, true, false, effects);
        }
    }
}
