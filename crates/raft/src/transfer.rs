//! Transfer of leadership (dissertation §3.10). The leader stops accepting proposals, brings the target's log up to
//! date, and then tells the target to start an election.
//!
//! A transfer always ends: when the leader steps down, when the connection to the target breaks, or after an election
//! timeout. In the last two cases the leader continues to lead. A leader that has lost its vote (§4.2.2) transfers
//! leadership in the same way, and steps down when it has told the target.

use crate::decision::{Decision, StepDown};
use crate::interface::Effect;
use crate::leader::Transfer;
use crate::message::Body;
use crate::node::Node;
use crate::planted::{bug, planted};
use crate::role::Role;
use crate::types::NodeId;

impl Node {
    /// Starts a transfer to `target`, or to the best voter. Does nothing if this replica does not lead, or if the
    /// target is not another voter.
    pub(crate) fn on_transfer_leadership(&mut self, target: Option<NodeId>) {
        let Some(to) = self.transfer_target(target) else { return };
        let Role::Leader(leader) = &mut self.role else { return };
        if leader.transfer.is_some_and(|transfer| transfer.target == to) {
            return;
        }
        let ticks_left = self.settings.election_timeout_ticks;
        leader.transfer = Some(Transfer { target: to, ticks_left, told: false });
        leader.needs_flush = true;
        self.decide(|| Decision::HandsOver { to, told: false });
    }

    /// `target` if it can take over, or the best voter if no target is named.
    fn transfer_target(&self, target: Option<NodeId>) -> Option<NodeId> {
        let Role::Leader(leader) = &self.role else { return None };
        let configuration = self.membership.current();
        let mut others = leader.peers.iter().filter(|peer| configuration.voters.contains(&peer.id));
        let best = match target {
            Some(target) => others.find(|peer| peer.id == target),
            None => others
                .max_by_key(|peer| (peer.match_index, configuration.attributes(peer.id).priority, peer.last_contact)),
        };
        best.map(|peer| peer.id)
    }

    /// Whether this leader is transferring its leadership.
    #[must_use]
    pub fn hands_over(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.transfer.is_some())
    }

    /// Tells the target to start an election once it has the whole log on disk (bugs T01, T05).
    pub(crate) fn finish_transfer_if_ready(&mut self, effects: &mut Vec<Effect>) {
        let last = self.log.last_index();
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(transfer) = leader.transfer else { return };
        let to = transfer.target;
        let caught_up = leader.peer(to).is_some_and(|peer| peer.match_index == last);
        if !(caught_up || planted(bug::TRANSFER_TO_INCOMPLETE_LOG)) || transfer.told {
            return;
        }
        leader.transfer = Some(Transfer { told: true, ..transfer });
        if !planted(bug::LEASE_SURVIVES_TRANSFER) {
            leader.rounds.invalidate(); // that election ignores promises (bug R12)
        }
        self.decide(|| Decision::HandsOver { to, told: true });
        self.send(to, Body::TimeoutNow, effects);
        if !self.membership.current().is_voter(self.id) {
            self.step_down(StepDown::NoVoter, effects);
        }
    }

    /// Counts a tick of a transfer.
    pub(crate) fn tick_transfer(&mut self, effects: &mut Vec<Effect>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(transfer) = &mut leader.transfer else { return };
        transfer.ticks_left = transfer.ticks_left.saturating_sub(1);
        if transfer.ticks_left == 0 {
            self.abort_transfer(effects);
        }
    }

    /// Gives up the transfer, because the target will probably not take over.
    pub(crate) fn abort_transfer(&mut self, effects: &mut Vec<Effect>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(transfer) = leader.transfer.take() else { return };
        leader.needs_flush = true;
        self.decide(|| Decision::HandoverFailed { to: transfer.target });
        if self.is_voted_out() {
            self.step_down(StepDown::NoVoter, effects);
        }
    }

    /// Transfers leadership to a voter with a higher priority that keeps up with the log. This waits until nothing else is in
    /// progress, and happens at most once in a few election timeouts.
    ///
    /// A voter that is unfit to lead ignores the request, and each attempt holds back proposals for an election timeout. So the
    /// candidates are tried in turn, and ever more rarely.
    pub(crate) fn transfer_by_priority(&mut self) {
        let configuration = self.membership.current();
        let priority = |id| configuration.attributes(id).priority;
        let own = priority(self.id);
        let last = self.log.last_index();
        let timeout = u64::from(self.settings.election_timeout_ticks);
        let Role::Leader(leader) = &mut self.role else { return };
        let now = leader.clock;
        let rested_for =
            |doublings: u32| now >= leader.last_transfer_at + (TRANSFER_PAUSE_TIMEOUTS << doublings) * timeout;
        if !rested_for(0)
            || leader.transfer.is_some()
            || !leader.committed_in_own_term
            || !configuration.is_voter(self.id)
        {
            return;
        }
        // Under a steady load, a distant voter never has the whole log. It gets the rest once proposals are held back.
        let fit = leader.peers.iter().filter(|peer| {
            priority(peer.id) > own && configuration.voters.contains(&peer.id) && peer.has_caught_up(last, now, timeout)
        });
        let candidates = || fit.clone().map(|peer| (priority(peer.id), peer.id));
        let Some(rounds) = leader.priority_transfers.checked_div(candidates().count() as u32) else { return };
        let turn = leader.priority_transfers as usize % candidates().count();
        let is_next = |candidate: &(u8, NodeId)| candidates().filter(|other| other > candidate).count() == turn;
        let (_, target) = candidates().find(is_next).expect("the candidates differ, so each has its own rank");
        if rested_for(rounds.min(TRANSFER_PAUSE_DOUBLINGS_MAX)) {
            leader.last_transfer_at = now;
            leader.priority_transfers = leader.priority_transfers.saturating_add(1);
            self.on_transfer_leadership(Some(target));
        }
    }
}

/// The number of election timeouts after the election, and between two transfers because of priorities.
const TRANSFER_PAUSE_TIMEOUTS: u64 = 3;
/// The pause doubles each time that all candidates have been tried, but only this often.
const TRANSFER_PAUSE_DOUBLINGS_MAX: u32 = 6;

/// Planted bug 12: a transfer that is kept although its leadership has ended. The correct code has no place for it.
impl Node {
    #[cfg(feature = "planted")]
    pub(crate) fn leave_transfer(&mut self, transfer: Option<Transfer>) {
        if planted(bug::TRANSFER_OUTLIVES_LEADERSHIP) && transfer.is_some() {
            self.extra.left_transfer = transfer.map(|transfer| Transfer { ticks_left: u32::MAX, ..transfer });
        }
    }

    #[cfg(feature = "planted")]
    pub(crate) fn left_transfer(&mut self) -> Option<Transfer> {
        if planted(bug::TRANSFER_OUTLIVES_LEADERSHIP) { self.extra.left_transfer.take() } else { None }
    }

    #[cfg(not(feature = "planted"))]
    pub(crate) fn leave_transfer(&mut self, _transfer: Option<Transfer>) {}

    #[cfg(not(feature = "planted"))]
    pub(crate) fn left_transfer(&mut self) -> Option<Transfer> {
        None
    }
}
