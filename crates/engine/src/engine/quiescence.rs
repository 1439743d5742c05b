//! The engine's side of quiescence ([`crate::quiescence`]): decides when groups quiesce and when they wake.

use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{GroupId, Input, NodeId, RoleKind};

use crate::engine::Engine;
use crate::engine::groups::Slot;
use crate::error::EngineError;
use crate::group::{Activity, Group, Packed};
use crate::machine::StateMachine;
use crate::quiescence::{Change, FEW_GROUPS, Quiescence, Reign};
use crate::shared::TurnContext;
use crate::table::GroupSlot;

impl<S: StateMachine> Engine<S> {
    /// Lets idle groups quiesce, so that they use no CPU time and send no messages. This is useful with many groups,
    /// and should be enabled on all members. Call it before the first turn, preferably before adding groups.
    ///
    /// The members of a group agree to quiesce once per term. A member that does not respond is asked again after
    /// `retry_after`. `boot` identifies this run of the process and should be a random number.
    ///
    /// Leave [`tell_commit_at_once`](kontiki_raft::Settings::tell_commit_at_once) enabled. A quiesced leader sends no
    /// heartbeats, so without that setting the followers apply a command half an election timeout late.
    ///
    /// A group can quiesce only if its state machine allows it ([`StateMachine::may_sleep`]) and it has no read lease.
    /// The processes exchange control messages under group ID 2^64 − 1, so no group may use that ID.
    #[doc(alias("quiesce", "hibernate"))]
    pub fn let_groups_sleep(&mut self, retry_after: Duration, boot: u64) {
        let quiescence = self.quiescence.insert(Box::new(Quiescence::new(boot.max(1), retry_after, self.last_tick)));
        quiescence.elections.await_connections(self.last_tick + self.shared.election_timeout());
        self.shared.quiescence_enabled = true;
        self.groups.places(|_| false).into_iter().for_each(|place| self.wake(place));
    }

    /// Number of groups that need ticks. Without quiescence, that is every group.
    #[must_use]
    pub fn awake(&self) -> usize {
        if self.quiescence.is_some() { self.groups.round.awake() } else { self.groups.len() }
    }

    /// True if this replica is quiesced, and so receives no ticks.
    #[must_use]
    #[doc(alias("quiesce", "is_quiesced"))]
    pub fn sleeps(&self, group: GroupId) -> bool {
        self.quiescence.is_some() && self.groups.sleeps(group)
    }

    /// True if too many groups are awake for each of them to receive every tick.
    fn are_many_awake(&self) -> bool {
        self.quiescence.is_some() && self.awake() > FEW_GROUPS
    }

    /// Handles a tick that is so late that the next tick is due as well. Returns true if the tick must be skipped: the
    /// process is behind because thousands of groups are awake, and ticking them would delay it further.
    pub(super) fn skips_tick(&mut self, now: Duration) -> bool {
        let skips = self.are_many_awake() && now.saturating_sub(self.last_tick) >= self.shared.settings.tick;
        self.ticks = self.ticks.wrapping_add(u32::from(skips));
        skips
    }

    /// Gives a tick to the groups that need one.
    pub(super) fn tick_groups(&mut self) -> Result<(), EngineError> {
        self.ticks = self.ticks.wrapping_add(1);
        self.shared.crowded = self.are_many_awake();
        let Some(quiescence) = &mut self.quiescence else { return self.call_unpacked(Group::tick) };
        let lost = quiescence.pass_time(&mut self.shared);
        let is_idle = self.groups.round.awake() == 0 && quiescence.elections.is_empty() && self.pinning.is_empty();
        if is_idle && self.groups.are_all_packed() {
            self.shared.log.relax_reading();
        }
        for place in self.groups.round.take_due() {
            self.visit(place)?;
        }
        self.groups.pack_idle(&mut self.shared, self.ticks);
        lost.into_iter().try_for_each(|change| self.process_changed(change))
    }

    /// Visits a group that is awake: the group quiesces if it can, and otherwise receives its tick.
    fn visit(&mut self, place: GroupSlot) -> Result<(), EngineError> {
        let (Some(quiescence), Some(Slot { group, rest, due_ticks, .. })) =
            (&mut self.quiescence, self.groups.at(place))
        else {
            return Ok(());
        };
        if group.node().role() != RoleKind::Leader {
            (rest.greets, rest.hand_to) = (None, None);
        }
        rest.hand_to.take_if(|to| !group.members().is_voter(*to));
        // A member that was down from the start has never been heard, so nothing else would notice its silence.
        group.node().peers().for_each(|peer| quiescence.watch(peer.id));
        // After a lost connection, a leader finds out at once what the member has.
        let greeting = rest.greets.take().map(Input::Suspect);
        let hand_over = || rest.hand_to.take_if(|to| group.keeps_up(*to)).map(|to| Input::TransferLeadership(Some(to)));
        let input = greeting.or_else(hand_over);
        if input.is_none() && self.workers.count() > 1 && group.can_tick_on_worker(&self.shared) {
            *due_ticks += 1;
            self.touch(place);
            self.groups.round.wake(place, false);
            return Ok(());
        }
        if input.is_none() && (self.rest_if_possible(place) || self.quiesces_until_election(place)) {
            return Ok(());
        }
        let stirred = self.call_at(place, |group, shared| {
            match input {
                Some(input) => group.input(shared, input).map(|()| true),
                None if group.members().lease.is_some() => Ok(group.has_stirred()), // `Slot::catch_up` gave it the tick
                None => group.tick(shared).map(|()| group.has_stirred()),
            }
        })?;
        if stirred != Some(false) {
            self.touch(place);
        }
        self.await_election_if(place, Group::seeks_leader);
        self.wake(place);
        Ok(())
    }

    /// A group needs ticks.
    pub(super) fn wake(&mut self, place: GroupSlot) {
        if let Some(is_candidate) = self.groups.at(place).map(|slot| slot.group.is_candidate()) {
            self.groups.round.wake(place, is_candidate);
        }
    }

    /// Ends a turn for a group in which something has happened.
    pub(super) fn settle(&mut self, place: GroupSlot, activity: Option<Activity>) {
        let (Some(_), Some(Slot { rest, .. })) = (&self.quiescence, self.groups.at(place)) else { return };
        match activity.filter(|_| rest.greets.is_none() && rest.hand_to.is_none()) {
            Some(Activity::Idle) => {
                rest.campaigned = None;
                self.groups.round.rest(place);
                self.groups.pack_later(place);
            }
            Some(Activity::Serving) => {
                self.groups.round.wake_for_request(place, self.shared.raft.heartbeat_interval_ticks)
            }
            Some(Activity::Ticking) => self.groups.round.wake(place, false),
            None => {
                if !self.rest_if_possible(place) {
                    self.await_election_if(place, |group| group.seeks_leader() && group.knows_no_candidate());
                    self.wake(place);
                }
            }
        }
    }

    /// While many groups are awake or starting, their elections wait in a queue.
    fn await_election_if(&mut self, place: GroupSlot, is_due: impl Fn(&Group<S>) -> bool) {
        let (is_crowded, are_many) = (self.shared.crowded, self.groups.len() > FEW_GROUPS);
        let waits = |group: &Group<S>| (is_crowded || are_many && group.has_just_started()) && is_due(group);
        if self.groups.unpacked(place).is_some_and(|slot| waits(&slot.group)) {
            self.await_election(place);
        }
    }

    /// Quiesces a group unless it needs ticks. Returns true if the group is quiesced.
    fn rest_if_possible(&mut self, place: GroupSlot) -> bool {
        let (Some(quiescence), Some(Slot { group, rest, .. })) = (&mut self.quiescence, self.groups.at(place)) else {
            return false;
        };
        group.review_reliance(quiescence);
        if rest.greets.is_some() || rest.hand_to.is_some() || !group.try_quiesce(quiescence, &self.shared) {
            return false;
        }
        let is_in_use = group.is_in_use();
        rest.campaigned = None;
        self.groups.round.rest(place);
        if !is_in_use {
            self.groups.pack(&mut self.shared, place);
        }
        self.groups.pack_later(place);
        true
    }

    /// A replica loses its core.
    pub(super) fn forget_reliance(&mut self, group: &mut Group<S>) {
        if let Some(quiescence) = &mut self.quiescence {
            group.end_reliance(quiescence);
        }
    }

    /// Handles a control message about quiescence from another process.
    pub(super) fn receive_quiescence_message(&mut self, from: NodeId, body: &Bytes) -> Result<(), EngineError> {
        let Some((changes, message)) = self.quiescence.as_mut().and_then(|quiescence| quiescence.receive(from, body))
        else {
            return Ok(());
        };
        changes.into_iter().try_for_each(|change| self.process_changed(change))?;
        for offer in message.offers {
            let Some(place) = self.groups.place(offer.reign.group) else { continue };
            if let (Some(quiescence), Some(slot)) = (&mut self.quiescence, self.groups.at(place))
                && slot.group.accept(from, offer)
            {
                quiescence.agree(from, offer);
                self.touch(place);
            }
        }
        for offer in message.agreed {
            let Some(place) = self.groups.place(offer.reign.group) else { continue };
            if self.groups.unpacked(place).is_some_and(|slot| slot.group.accepted(from, offer)) {
                self.touch(place);
            }
        }
        // These come last, because they may revoke an offer in the same message.
        let given_up = |reign: Reign| self.with(reign.group, |group, shared| group.given_up(shared, from, reign));
        message.given_up.into_iter().try_for_each(given_up)
    }

    /// The connection to another process broke, so that process has probably exited.
    pub(super) fn suspect(&mut self, peer: NodeId) -> Result<(), EngineError> {
        self.expect_elections();
        self.call_all(|packed| packed.leader() == Some(peer), |group, shared| group.suspect(shared, peer))
    }

    /// Many groups may lose their leader now. The next tick shows how many.
    fn expect_elections(&mut self) {
        self.shared.crowded = self.quiescence.is_some() && self.groups.len() > FEW_GROUPS;
    }

    /// Wakes the groups that are affected by the loss or return of another process.
    fn process_changed(&mut self, change: Change) -> Result<(), EngineError> {
        tracing::debug!(?change, "a peer's status changed");
        match change {
            Change::Lost(process) => self.shared.away.insert(process),
            Change::Back(process) => self.shared.away.remove(&process),
        };
        self.expect_elections();
        for place in self.groups.places(|packed| matters(packed, change, &self.shared)) {
            let Some(Slot { group, rest, .. }) = self.groups.at(place) else { continue };
            let (Change::Lost(process) | Change::Back(process)) = change;
            let (leader, is_back) = (group.node().leader(), change == Change::Back(process));
            if leader == Some(process) && !is_back {
                self.call_at(place, |group, shared| group.suspect(shared, process))?;
                self.touch(place);
            } else if leader == Some(self.shared.id) && group.members().is_member(process) {
                if is_back {
                    group.reopen_agreement(); // the process was not asked, or has forgotten that it agreed
                    rest.greets = Some(process);
                    rest.hand_to = rest.greets.filter(|_| group.natural_leader(|_| false) == Some(process));
                } else {
                    rest.hand_to.take_if(|to| *to == process);
                }
                self.wake(place);
            }
        }
        Ok(())
    }
}

/// True if a packed group must wake: its leader is lost, its quorum is lost, or a follower may lack something.
fn matters<S: StateMachine>(group: &Packed<S>, change: Change, shared: &TurnContext) -> bool {
    let (leads, members) = (group.leader() == Some(shared.id), group.members());
    match change {
        Change::Lost(_) if leads => {
            2 * members.voters.iter().filter(|id| shared.away.contains(id)).count() >= members.voters.len()
        }
        Change::Lost(process) => group.leader() == Some(process),
        Change::Back(process) => leads && members.is_member(process),
    }
}
