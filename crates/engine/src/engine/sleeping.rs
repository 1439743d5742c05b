//! The engine's part in letting groups sleep: it knows what happens in them.

use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{GroupId, Input, NodeId, RoleKind};

use crate::engine::Engine;
use crate::engine::groups::Slot;
use crate::error::EngineError;
use crate::group::{Group, Packed};
use crate::machine::StateMachine;
use crate::shared::TurnContext;
use crate::sleep::{Change, FEW_GROUPS, Reign, Sleep};
use crate::table::GroupSlot;

impl<S: StateMachine> Engine<S> {
    /// Lets groups sleep while nothing is under way in them. They then cost no processor time and no messages. This is useful
    /// with many groups; all members should do it. Call this before the first turn, and best before groups are added.
    ///
    /// The members of a group agree on this once in each term. If one does not answer, it is asked again after `retry_after`.
    /// `boot` identifies this run of the process, so it should be a random number.
    ///
    /// Leave [`tell_commit_at_once`](kontiki_raft::Settings::tell_commit_at_once) on. A leader that sleeps sends no heartbeats,
    /// so without it the followers apply a command half an election timeout late.
    ///
    /// Only groups whose state machine agrees ([`StateMachine::may_sleep`]) and that have no read lease can sleep. The
    /// processes talk to each other in the name of the group with the number 2^64 − 1, so there must be no such group.
    pub fn let_groups_sleep(&mut self, retry_after: Duration, boot: u64) {
        let sleep = self.sleep.insert(Box::new(Sleep::new(boot.max(1), retry_after, self.last_tick)));
        sleep.elections.await_connections(self.last_tick + self.shared.election_timeout());
        self.shared.lets_groups_sleep = true;
        self.groups.places(|_| false).into_iter().for_each(|place| self.wake(place));
    }

    /// Number of groups that need ticks. All of them, unless they may sleep.
    #[must_use]
    pub fn awake(&self) -> usize {
        if self.sleep.is_some() { self.groups.round.awake() } else { self.groups.len() }
    }

    /// True if this replica gets no ticks now.
    #[must_use]
    pub fn sleeps(&self, group: GroupId) -> bool {
        self.sleep.is_some() && self.groups.sleeps(group)
    }

    /// True if so many groups are awake that they cannot get all ticks.
    fn are_many_awake(&self) -> bool {
        self.sleep.is_some() && self.awake() > FEW_GROUPS
    }

    /// Takes note of a tick that comes late, if the next one is due as well. Returns true if it must not be counted: the
    /// process is late because thousands of groups are awake, and then it would take still longer.
    pub(super) fn skips_tick(&mut self, now: Duration) -> bool {
        let skips = self.are_many_awake() && now.saturating_sub(self.last_tick) >= self.shared.settings.tick;
        self.ticks = self.ticks.wrapping_add(u32::from(skips));
        skips
    }

    /// Gives a tick to the groups that need one.
    pub(super) fn tick_groups(&mut self) -> Result<(), EngineError> {
        self.ticks = self.ticks.wrapping_add(1);
        self.shared.crowded = self.are_many_awake();
        let Some(sleep) = &mut self.sleep else { return self.call_unpacked(Group::tick) };
        let lost = sleep.pass_time(&mut self.shared);
        let is_idle = self.groups.round.awake() == 0 && sleep.elections.is_empty() && self.pinning.is_empty();
        if is_idle && self.groups.are_all_packed() {
            self.shared.log.relax_reading();
        }
        for place in self.groups.round.take_due() {
            self.visit(place)?;
        }
        self.groups.pack_idle(&mut self.shared, self.ticks);
        lost.into_iter().try_for_each(|change| self.process_changed(change))
    }

    /// It is the turn of a group that is awake: it falls asleep if it can, and otherwise gets its tick.
    fn visit(&mut self, place: GroupSlot) -> Result<(), EngineError> {
        let (Some(sleep), Some(Slot { group, rest, .. })) = (&mut self.sleep, self.groups.at(place)) else {
            return Ok(());
        };
        if group.node().role() != RoleKind::Leader {
            (rest.greets, rest.hand_to) = (None, None);
        }
        rest.hand_to.take_if(|to| !group.members().is_voter(*to));
        // A member that was down from the start has never been heard, so nothing else would notice its silence.
        group.node().peers().for_each(|peer| sleep.watch(peer.id));
        // After a lost connection, a leader finds out at once what the member has.
        let greeting = rest.greets.take().map(Input::Suspect);
        let hand_over = || rest.hand_to.take_if(|to| group.keeps_up(*to)).map(|to| Input::TransferLeadership(Some(to)));
        let input = greeting.or_else(hand_over);
        if input.is_none() && (self.rest_if_possible(place) || self.sleeps_until_election(place)) {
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
    pub(super) fn settle(&mut self, place: GroupSlot) {
        if self.sleep.is_some() && !self.rest_if_possible(place) {
            self.await_election_if(place, |group| group.seeks_leader() && group.knows_no_candidate());
            self.wake(place);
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

    /// Lets a group sleep unless it needs ticks. True if it sleeps.
    fn rest_if_possible(&mut self, place: GroupSlot) -> bool {
        let (Some(sleep), Some(Slot { group, rest, .. })) = (&mut self.sleep, self.groups.at(place)) else {
            return false;
        };
        group.review_reliance(sleep);
        if rest.greets.is_some() || rest.hand_to.is_some() || !group.falls_asleep(sleep, &self.shared) {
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
        if let Some(sleep) = &mut self.sleep {
            group.end_reliance(sleep);
        }
    }

    /// Handles a note from another process.
    pub(super) fn receive_note(&mut self, from: NodeId, body: &Bytes) -> Result<(), EngineError> {
        let Some((changes, note)) = self.sleep.as_mut().and_then(|sleep| sleep.receive(from, body)) else {
            return Ok(());
        };
        changes.into_iter().try_for_each(|change| self.process_changed(change))?;
        for offer in note.offers {
            let Some(place) = self.groups.place(offer.reign.group) else { continue };
            if let (Some(sleep), Some(slot)) = (&mut self.sleep, self.groups.at(place))
                && slot.group.accept(from, offer)
            {
                sleep.agree(from, offer);
                self.touch(place);
            }
        }
        for offer in note.agreed {
            let Some(place) = self.groups.place(offer.reign.group) else { continue };
            if self.groups.unpacked(place).is_some_and(|slot| slot.group.accepted(from, offer)) {
                self.touch(place);
            }
        }
        // These come last, because they may end what the same note offers.
        let given_up = |reign: Reign| self.with(reign.group, |group, shared| group.given_up(shared, from, reign));
        note.given_up.into_iter().try_for_each(given_up)
    }

    /// The connection to another process broke, so it has probably ended.
    pub(super) fn suspect(&mut self, peer: NodeId) -> Result<(), EngineError> {
        self.expect_elections();
        self.call_all(|packed| packed.leader() == Some(peer), |group, shared| group.suspect(shared, peer))
    }

    /// Many groups may lose their leader now. The next tick shows how many.
    fn expect_elections(&mut self) {
        self.shared.crowded = self.sleep.is_some() && self.groups.len() > FEW_GROUPS;
    }

    /// Wakes the groups for which it matters that another process was lost or is back.
    fn process_changed(&mut self, change: Change) -> Result<(), EngineError> {
        tracing::debug!(?change, "the status of a peer changed");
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
