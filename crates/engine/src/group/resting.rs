//! What a replica needs ticks for, and on whom it relies when it has none ([`crate::sleep`]).

use kontiki_raft::{Index, NodeId, PaceKind, RoleKind};

use crate::group::Group;
use crate::machine::StateMachine;
use crate::shared::Shared;
use crate::sleep::{Offer, Reign, Reliance};

/// What a replica needs after a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// Ticks, because something is under way.
    Ticks,
    /// Nothing is under way in a group that this replica leads. If the others agree, it needs no ticks.
    Agreement(Index),
    /// Nothing until something happens: its leader's process is alive.
    Nothing,
}

impl<S: StateMachine> Group<S> {
    /// Whether this replica needs ticks. Processes for which `is_away` is true are silent.
    pub fn need(&self, is_away: impl Fn(NodeId) -> bool) -> Need {
        if self.has_waiting_work() {
            return Need::Ticks;
        }
        if self.node.leader().is_none() && self.node.configuration().voters.is_empty() {
            return Need::Nothing; // it knows no member, so it can only wait until it is added
        }
        if !self.node.is_quiet(is_away) {
            return Need::Ticks;
        }
        match self.reliance {
            _ if self.node.role() == RoleKind::Leader => Need::Agreement(self.node.last_index()),
            Reliance::Taken(term) if term == self.node.term() => Need::Nothing,
            Reliance::None | Reliance::Given { .. } | Reliance::Taken(_) => Need::Ticks,
        }
    }

    /// True if this replica has no leader that works, and could start an election. Those with a lease are left to their
    /// own timers, because they must count every tick.
    pub fn seeks_leader(&self) -> bool {
        let (members, id) = (self.node.configuration(), self.node.id());
        self.node.role() == RoleKind::Follower
            && (self.node.leader().is_none() || self.node.suspects_leader())
            && members.is_voter(id)
            && members.attributes(id).priority > 0
            && members.lease.is_none()
    }

    /// True if this replica knows of no election of another member: it has just started, or lost its leader.
    pub fn knows_no_candidate(&self) -> bool {
        self.just_started || self.node.suspects_leader()
    }

    /// True if this replica has started an election that is not decided.
    pub fn is_candidate(&self) -> bool {
        matches!(self.node.role(), RoleKind::PreCandidate | RoleKind::Candidate)
    }

    /// True if this member should stand for election before all others. Every voter that is not silent cares for an
    /// equal share of the groups.
    pub fn cares(&self, is_silent: impl Fn(NodeId) -> bool) -> bool {
        let suspect = self.node.leader().filter(|_| self.node.suspects_leader());
        self.natural_leader(|id| is_silent(id) || suspect == Some(id)) == Some(self.node.id())
    }

    /// The voter that should lead this group if all are equal. Every voter that is not silent gets an equal share of the
    /// groups.
    pub fn natural_leader(&self, is_silent: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        self.share_of(|id| id == self.node.id() || !is_silent(id))
    }

    /// The member to which this leader should hand over, if all groups of its process do. They get equal shares.
    pub fn successor(&self, shared: &Shared) -> Option<NodeId> {
        let priority = |id| self.node.configuration().attributes(id).priority;
        self.share_of(|id| self.keeps_up(id) && !shared.away.contains(&id) && priority(id) >= priority(shared.id))
    }

    /// One of the voters that are fit, chosen by the number of the group.
    fn share_of(&self, is_fit: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        const SPREAD: u64 = 0x9E37_79B9_7F4A_7C15;
        let fit = || self.node.configuration().voters.iter().filter(|id| is_fit(**id));
        let place = (self.replica.id.0.wrapping_mul(SPREAD) >> 32) as usize % fit().count().max(1);
        fit().nth(place).copied()
    }

    /// True if the core has done anything since the last call, or something waits, so that the turn must continue with
    /// this replica.
    pub fn has_stirred(&mut self) -> bool {
        std::mem::take(&mut self.stirred) || self.has_waiting_work()
    }

    /// True if something waits that is given up or tried again as time passes.
    pub fn has_waiting_work(&self) -> bool {
        !self.replica.machine.may_sleep()
            || !self.replica.parked.is_empty()
            || !self.reads.is_empty()
            || !self.calls.is_empty()
            || !self.wanted.is_empty()
            || !self.sending.is_empty()
            || self.change.is_some()
            || self.checkpoint_now
            || self.committed > self.replica.applied.index
            || self.lag.is_unfit()
    }

    /// True if clients have used this replica lately, so that they will probably do so again.
    pub fn is_in_use(&self) -> bool {
        self.in_use
    }

    /// The other members.
    pub fn others(&self) -> impl Iterator<Item = NodeId> + use<S> {
        let id = self.node.id();
        self.node.configuration().members().into_iter().filter(move |member| *member != id)
    }

    /// Whether this leader sends new entries to another member as they come, because it has all earlier ones.
    pub fn keeps_up(&self, id: NodeId) -> bool {
        self.node.peers().any(|peer| peer.id == id && peer.active && peer.pace == PaceKind::Replicate)
    }

    /// The question to the other members whether they rely on this leader. From now on they may.
    pub fn offer(&mut self) -> Offer {
        self.reliance = Reliance::of(&self.node);
        Offer { reign: Reign { group: self.replica.id, term: self.node.term() }, last: self.node.last_index() }
    }

    /// Relies on the process of the leader `from`, if this replica agrees that it leads and has committed everything.
    pub fn accept(&mut self, from: NodeId, offer: Offer) -> bool {
        let follows = self.node.leader() == Some(from) && self.node.term() == offer.reign.term;
        let agrees = follows
            && self.node.commit_index() == offer.last
            && self.node.last_index() == offer.last
            && self.replica.machine.may_sleep();
        if agrees {
            self.reliance = Reliance::Taken(offer.reign.term);
        }
        agrees
    }

    /// A process can no longer be relied on. True if this replica's leader is there.
    pub fn rely_no_more(&mut self, on: NodeId) -> bool {
        let follows = self.node.leader() == Some(on);
        if follows {
            self.reliance = Reliance::None;
        }
        follows
    }

    /// The leader of this term has given up the leadership. True if this replica relied on it.
    pub fn given_up(&mut self, reign: Reign) -> bool {
        let relied = self.reliance == Reliance::Taken(reign.term);
        if relied {
            self.reliance = Reliance::None;
        }
        relied
    }

    /// The replica loses its core. Returns its leadership if others may rely on it.
    pub fn end_reliance(&mut self) -> Option<Reign> {
        match std::mem::take(&mut self.reliance) {
            Reliance::Given { term, .. } => Some(Reign { group: self.replica.id, term }),
            Reliance::None | Reliance::Taken(_) => None,
        }
    }

    /// If others may rely on a leadership that has ended, or from which they are now excluded: that leadership, and whether
    /// it continues for the present members.
    pub fn outdated_reliance(&mut self) -> Option<(Reign, bool)> {
        let Reliance::Given { term, members } = self.reliance else { return None };
        let leads = self.node.role() == RoleKind::Leader && self.node.term() == term;
        if leads && members == self.node.configuration_index() {
            return None;
        }
        self.reliance = if leads { Reliance::of(&self.node) } else { Reliance::None };
        Some((Reign { group: self.replica.id, term }, leads))
    }
}
