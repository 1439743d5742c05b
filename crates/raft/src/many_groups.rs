//! For drivers of thousands of groups. If all of these followed their own timers, they would start their elections at the
//! same time, and none would end in time. So such a driver holds the replicas back, and starts one election after the other.

use crate::election::LAST_WORDS_TICKS;
use crate::interface::Effect;
use crate::node::Node;
use crate::role::{Role, Votes};
use crate::types::{Incarnation, Index, NodeId, Term};

impl Node {
    /// Like [`Input::Suspect`](crate::Input::Suspect) for this replica's leader, but the election does not begin before the
    /// next tick. Does nothing on a leader, or if it knows none.
    pub fn suspect_leader(&mut self) {
        if let (Role::Follower(_), Some(leader)) = (&self.role, self.leader())
            && self.begin_suspicion(leader)
        {
            self.timer.timeout = self.timer.timeout.max(1);
        }
    }

    /// Takes the place of a tick on a follower without a working leader, while the driver holds its election back. A
    /// suspicion does not end this way, but the next message of a leader that is alive can end it.
    pub fn await_election(&mut self) {
        let least = self.settings.election_timeout_ticks.saturating_sub(LAST_WORDS_TICKS).max(1);
        if self.suspects_leader() // reading allocates nothing
            && let Some(suspicion) = &mut self.extra.suspicion
            && suspicion.ticks_left > least
        {
            suspicion.ticks_left -= 1;
        }
    }

    /// Like [`Input::Campaign`](crate::Input::Campaign), for a replica that has just started. It leaves out the pre-vote if
    /// it has seen no term yet, or was the leader of its term. Every other leader then has at least the term for which it
    /// asks, and is not disturbed (§9.6).
    pub fn campaign_after_start(&mut self, effects: &mut Vec<Effect>) {
        // The disk does not say who has won. If this replica was a candidate that lost, it causes one needless election.
        let led = self.voted_for() == Some(self.id) && self.log.last_position().term == self.current_term;
        let harmless = led || self.current_term == Term(0);
        self.stepped(effects, |node, effects| match &node.role {
            Role::Follower(_) if harmless => node.start_election(false, effects),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => node.campaign(effects),
        });
    }

    /// Leads the term in which a new group begins, without an election. Every replica of the group starts in this term, so
    /// none ever asks for votes in it. That leaves room for one leader, which the driver must choose.
    ///
    /// The driver calls this at most once for the whole group, on a replica that it has just created with a durable vote
    /// for itself. It must not call it again after a restart, because entries that were sent but not saved would be
    /// replaced by others of the same term. Does nothing unless this is a follower that has voted for itself and knows no
    /// leader.
    pub fn lead_first_term(&mut self, effects: &mut Vec<Effect>) {
        let is_chosen = self.voted_for() == Some(self.id) && self.membership.current().is_voter(self.id);
        if is_chosen && matches!(self.role, Role::Follower(_)) && self.term_leader.get().is_none() {
            self.stepped(effects, |node, effects| {
                node.role = Role::Candidate(Votes::default());
                node.become_leader(effects);
            });
        }
    }

    /// Tells a new leader with which disk a voter has replied to its request for votes. It then records the disks of all
    /// members with one entry, instead of one for the quicker members and another one for the rest.
    pub fn learn_incarnation(&mut self, voter: NodeId, incarnation: Incarnation) {
        let is_unknown = self.membership.current().attributes(voter).incarnation.is_none();
        if let Role::Leader(leader) = &mut self.role
            && let Some(peer) = leader.peer_mut(voter).filter(|peer| is_unknown && peer.session == Index(0))
        {
            peer.incarnation.get_or_insert(incarnation);
        }
    }
}
