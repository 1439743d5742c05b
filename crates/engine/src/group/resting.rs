//! What a replica needs ticks for, and on whom it relies when it has none ([`crate::quiescence`]).

use kontiki_raft::{Input, NodeId, PaceKind, RoleKind};

use crate::error::EngineError;
use crate::group::Group;
use crate::machine::StateMachine;
use crate::quiescence::{Agreement, Offer, Quiescence, Reign, Reliance};
use crate::shared::TurnContext;

/// What a replica with a working leader, and an agreement to quiesce, is doing.
#[derive(Clone, Copy)]
pub(crate) enum Activity {
    /// It can quiesce, but will probably be used again soon.
    Idle,
    /// A request is in progress.
    Serving,
    /// The state machine needs ticks.
    Ticking,
}

impl<S: StateMachine> Group<S> {
    /// True if this replica needs no ticks now. If that depends on the other members, they are asked.
    pub fn try_quiesce(&mut self, quiescence: &mut Quiescence, shared: &TurnContext) -> bool {
        if self.node.leader().is_none() && self.node.configuration().voters.is_empty() {
            return !self.has_waiting_work(); // it knows no member, so it can only wait until it is added
        }
        if !self.node.is_quiet(|id| shared.away.contains(&id)) || self.has_waiting_work() {
            return false;
        }
        match self.node.role() {
            RoleKind::Leader => self.is_relied_on(quiescence, shared),
            RoleKind::Follower | RoleKind::PreCandidate | RoleKind::Candidate => {
                matches!(self.reliance, Reliance::Taken { .. })
            }
        }
    }

    pub(super) fn may_sleep(&self, shared: &TurnContext) -> bool {
        shared.quiescence_enabled && self.replica.machine.may_sleep()
    }

    /// True if all members that can be heard rely on this leader. Otherwise they are asked, if that is due.
    fn is_relied_on(&mut self, quiescence: &mut Quiescence, shared: &TurnContext) -> bool {
        let (mut question, is_due) = match std::mem::replace(&mut self.agreement, Agreement::Reached) {
            Agreement::Reached => return true,
            Agreement::Open => (Box::new(quiescence.question(shared.now)), true),
            Agreement::Asked(question) => {
                let is_due = shared.now.saturating_sub(question.sent) >= quiescence.retry_after;
                (question, is_due)
            }
        };
        self.reliance = Reliance::of(&self.node);
        let is_missing = |id: &NodeId| !question.agreed.contains(id) && !shared.away.contains(id);
        let mut missing = self.node.peers().map(|peer| peer.id).filter(is_missing).peekable();
        if missing.peek().is_none() {
            return true;
        }
        if is_due {
            let reign = Reign { group: self.replica.id, term: self.node.term() };
            missing.for_each(|id| quiescence.ask(id, Offer { reign, number: question.number }));
            question.sent = shared.now;
        }
        self.agreement = Agreement::Asked(question);
        false
    }

    /// True if the engine may decide when this replica stands for election. Those with a lease are left to their own timers,
    /// because they must count every tick.
    pub(super) fn may_campaign(&self) -> bool {
        let (members, id) = (self.node.configuration(), self.node.id());
        members.is_voter(id) && members.attributes(id).priority > 0 && members.lease.is_none()
    }

    /// True if this replica has no leader that works, and could start an election.
    pub fn seeks_leader(&self) -> bool {
        self.node.role() == RoleKind::Follower
            && (self.node.leader().is_none() || self.node.suspects_leader())
            && self.may_campaign()
    }

    /// True if neither term nor leader has changed since the core started.
    pub fn has_just_started(&self) -> bool {
        self.just_started
    }

    /// True if this replica knows of no election of another member: it has just started, or lost its leader.
    pub fn knows_no_candidate(&self) -> bool {
        let is_undecided = self.node.leader().is_none() && self.node.last_position().term < self.node.term();
        let has_voted = is_undecided && self.node.voted_for().is_some_and(|id| id != self.node.id());
        self.just_started || self.node.suspects_leader() && !has_voted
    }

    /// True if this replica has started an election that is not decided.
    pub fn is_candidate(&self) -> bool {
        matches!(self.node.role(), RoleKind::PreCandidate | RoleKind::Candidate)
    }

    /// True if this replica is a candidate, or has won and has only its own work to finish before it quiesces.
    pub fn is_taking_office(&self) -> bool {
        let is_new = self.node.role() == RoleKind::Leader && !self.in_use && self.replica.machine.may_sleep();
        self.is_candidate() || is_new && !matches!(self.agreement, Agreement::Reached)
    }

    /// True if this member should stand for election before all others. Every voter that is not silent cares for an
    /// equal share of the groups.
    pub fn cares(&self, is_silent: impl Fn(NodeId) -> bool) -> bool {
        let suspect = self.node.leader().filter(|_| self.node.suspects_leader());
        self.natural_leader(|id| is_silent(id) || suspect == Some(id)) == Some(self.node.id())
    }

    /// The voter that should lead this group. Of those that are not silent, all with the highest priority get an equal share of
    /// the groups.
    pub fn natural_leader(&self, is_silent: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let members = self.node.configuration();
        let priority = |id| (id == self.node.id() || !is_silent(id)).then(|| members.attributes(id).priority);
        let highest = members.voters.iter().filter_map(|id| priority(*id)).max()?;
        self.share_of(|id| priority(id) == Some(highest))
    }

    /// The member to which this leader should hand over, if all groups of its process do. They get equal shares.
    pub fn successor(&self, shared: &TurnContext) -> Option<NodeId> {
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
        std::mem::take(&mut self.stirred) || self.misses_leader || self.has_waiting_work()
    }

    /// True if something waits that is given up or tried again as time passes.
    pub fn has_waiting_work(&self) -> bool {
        !self.replica.machine.may_sleep()
            || !self.replica.parked.is_empty()
            || self.forwarded.as_ref().is_some_and(|forwarded| !forwarded.is_empty())
            || !self.reads.is_empty()
            || !self.calls.is_empty()
            || !self.wanted.is_empty()
            || !self.sending.is_empty()
            || self.change.is_some()
            || self.checkpoint_now
            || self.replica.is_skipping
            || self.committed > self.replica.applied.index
            || self.lag.is_unfit()
    }

    /// `None` if more than the replica itself decides whether it quiesces, for example during an election.
    pub fn steady_activity(&self, shared: &TurnContext) -> Option<Activity> {
        let has_agreement = match self.reliance {
            Reliance::Given { .. } => matches!(self.agreement, Agreement::Reached),
            Reliance::Taken { .. } => !self.misses_leader && !self.node.suspects_leader(),
            Reliance::None | Reliance::Doubted(_) => false,
        };
        if !has_agreement || self.reliance != Reliance::of(&self.node) {
            None
        } else if !self.replica.machine.may_sleep() {
            Some(Activity::Ticking)
        } else if !self.node.is_quiet(|id| shared.away.contains(&id)) || self.has_waiting_work() {
            Some(Activity::Serving)
        } else {
            self.in_use.then_some(Activity::Idle)
        }
    }

    /// True if a worker may give this replica its tick later in the turn, because the replica is too busy to quiesce.
    pub fn can_tick_on_worker(&self, shared: &TurnContext) -> bool {
        let is_replicating = self.in_use && !self.node.is_quiet(|id| shared.away.contains(&id));
        (is_replicating || self.has_waiting_work())
            && self.node.leader().is_some()
            && !self.node.suspects_leader()
            && self.members().lease.is_none()
            && self.sending.is_empty()
            && self.wanted.is_empty()
    }

    /// True if clients have used this replica lately, so that they will probably do so again.
    pub fn is_in_use(&self) -> bool {
        self.in_use
    }

    /// Whether this leader sends new entries to another member as they come, because it has all earlier ones.
    pub fn keeps_up(&self, id: NodeId) -> bool {
        self.node.peers().any(|peer| peer.id == id && peer.active && peer.pace == PaceKind::Replicate)
    }

    /// Relies on the process of the leader `from`, if this replica agrees that it leads.
    pub fn accept(&mut self, from: NodeId, offer: Offer) -> bool {
        let offered = Reliance::Taken { term: offer.reign.term, leader: from };
        let agrees = Reliance::of(&self.node) == offered && self.replica.machine.may_sleep();
        if agrees {
            self.reliance = offered;
        }
        agrees
    }

    /// A follower has accepted an offer. True if that is news.
    pub fn accepted(&mut self, from: NodeId, offer: Offer) -> bool {
        self.agreement.note(from, offer.number)
    }

    /// The followers must be asked again before this leader quiesces.
    pub fn reopen_agreement(&mut self) {
        self.agreement = Agreement::Open;
    }

    /// A member does not hear this replica. If that is a leader which would quiesce again without sending a heartbeat,
    /// it repeats its last message to the member, and asks it anew.
    pub(super) fn greet_if_relied_on(&mut self, shared: &mut TurnContext, member: NodeId) -> Result<(), EngineError> {
        let was_asked = !matches!(self.agreement, Agreement::Open);
        if !was_asked || self.node.role() != RoleKind::Leader || !self.members().is_member(member) {
            return Ok(());
        }
        self.reopen_agreement();
        self.input(shared, Input::Suspect(member))
    }

    /// A process can no longer be relied on.
    pub(super) fn rely_no_more(&mut self, on: NodeId) {
        if matches!(self.reliance, Reliance::Taken { leader, .. } if leader == on) {
            self.reliance = Reliance::None;
        }
    }

    /// After a tick. A follower gets ticks only while it waits for something, and its leader may not know of that.
    pub(super) fn notice_silence(&mut self, shared: &TurnContext) {
        let half = shared.raft.election_timeout_ticks / 2;
        self.misses_leader |= self.node.election_timer().is_some_and(|(elapsed, _)| elapsed == half)
            && self.node.leader().is_some()
            && self.may_sleep(shared);
    }

    /// The process `from` no longer leads in this term, or no longer relies on this leader.
    pub fn given_up(&mut self, shared: &mut TurnContext, from: NodeId, reign: Reign) -> Result<(), EngineError> {
        if reign.term != self.node.term() {
            return Ok(());
        }
        self.rely_no_more(from);
        self.greet_if_relied_on(shared, from)
    }

    /// The replica loses its core, so what was agreed ends.
    pub fn end_reliance(&mut self, quiescence: &mut Quiescence) {
        let group = self.replica.id;
        match std::mem::take(&mut self.reliance) {
            Reliance::Given { term, .. } => {
                let others = self.members().members().into_iter().filter(|id| *id != self.node.id());
                others.for_each(|id| quiescence.give_up(Reign { group, term }, id));
            }
            Reliance::Taken { term, leader } => quiescence.give_up(Reign { group, term }, leader),
            Reliance::None | Reliance::Doubted(_) => {}
        }
    }

    /// Ends an agreement that the last turn has made untrue, and tells those who would not notice.
    pub fn review_reliance(&mut self, quiescence: &mut Quiescence) {
        let (group, present) = (self.replica.id, Reliance::of(&self.node));
        if std::mem::take(&mut self.misses_leader)
            && let Reliance::Taken { term, leader } = present
        {
            self.reliance = Reliance::None;
            quiescence.give_up(Reign { group, term }, leader);
        }
        if self.reliance == present {
            return;
        }
        match std::mem::take(&mut self.reliance) {
            Reliance::None => {}
            Reliance::Taken { term, .. } | Reliance::Doubted(term) if term != self.node.term() => {}
            // The leader's process is probably dead, and reports would pile up. If it is not, a request for votes tells it.
            Reliance::Taken { term, .. } if self.may_campaign() => self.reliance = Reliance::Doubted(term),
            Reliance::Doubted(term) => match present {
                // The leader was heard before such a request was sent.
                Reliance::Taken { leader, .. } => quiescence.give_up(Reign { group, term }, leader),
                Reliance::None | Reliance::Given { .. } | Reliance::Doubted(_) => {
                    self.reliance = Reliance::Doubted(term)
                }
            },
            Reliance::Taken { term, leader } => quiescence.give_up(Reign { group, term }, leader),
            Reliance::Given { term, .. } => {
                self.reopen_agreement();
                let continues = matches!(present, Reliance::Given { term: now, .. } if now == term);
                if continues {
                    self.reliance = present;
                }
                let mut members = self.members().members();
                let excluded = quiescence.others(&members);
                members.retain(|id| !continues && *id != self.node.id());
                excluded.into_iter().chain(members).for_each(|id| quiescence.give_up(Reign { group, term }, id));
            }
        }
    }
}
