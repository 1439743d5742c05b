//! The engine's part in letting groups sleep: it knows what happens in them.

use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{GroupId, Input, NodeId, RoleKind};

use crate::engine::Engine;
use crate::engine::groups::Slot;
use crate::error::EngineError;
use crate::group::{Group, Need, Packed};
use crate::machine::StateMachine;
use crate::shared::Shared;
use crate::sleep::{Change, FEW_GROUPS, Rest, Settling, Sleep};
use crate::table::Place;

/// Limit for the groups that get a tick at the same time. If more are awake, each gets one when its turn comes, so its
/// timeouts are longer while the load is high. Only groups with a lease always get all ticks, because a lease must not
/// last longer.
const TICKING_MAX: usize = 2_000;

impl<S: StateMachine> Engine<S> {
    /// Lets groups sleep in which nothing has happened for `quiet`. They then cost no processor time and no messages.
    /// This is useful with many groups; all members should do it. Call this before the first turn, and best before groups
    /// are added. `boot` identifies this run of the process, so it should be a random number.
    ///
    /// Only groups whose state machine agrees ([`StateMachine::may_sleep`]) and that have no read lease can sleep. The
    /// processes talk to each other in the name of the group with the number 2^64 − 1, so there must be no such group.
    pub fn let_groups_sleep(&mut self, quiet: Duration, boot: u64) {
        let sleep = self.sleep.insert(Box::new(Sleep::new(boot.max(1), quiet, self.last_tick)));
        sleep.elections.await_connections(self.last_tick + self.shared.election_timeout());
        self.groups.places(|_| false).into_iter().for_each(|place| self.wake(place));
    }

    /// Number of groups that need ticks. All of them, unless they may sleep.
    #[must_use]
    pub fn awake(&self) -> usize {
        self.sleep.as_ref().map_or(self.groups.len(), |sleep| sleep.awake())
    }

    /// True if this replica gets no ticks now.
    #[must_use]
    pub fn sleeps(&self, group: GroupId) -> bool {
        self.sleep.is_some() && self.groups.sleeps(group)
    }

    /// True if so many groups are awake that they cannot get all ticks.
    fn are_many_awake(&self) -> bool {
        self.sleep.as_ref().is_some_and(|sleep| sleep.awake() > FEW_GROUPS)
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
        let Some(sleep) = &mut self.sleep else { return self.call_unpacked(Group::tick) };
        let (awake, lost) = (sleep.awake(), sleep.pass_time(&mut self.shared));
        let others = sleep.round.len().min(TICKING_MAX);
        // Candidates first: their elections end only by a tick if a message was lost.
        let candidates = std::mem::take(&mut sleep.candidates);
        for place in candidates {
            self.visit(place, awake > FEW_GROUPS)?;
        }
        for _ in 0..others {
            let Some(place) = self.sleep.as_mut().and_then(|sleep| sleep.round.pop_front()) else { break };
            self.visit(place, awake > FEW_GROUPS)?;
        }
        self.groups.pack_idle(&mut self.shared, self.ticks);
        lost.into_iter().try_for_each(|change| self.process_changed(change))
    }

    /// It is the turn of a group that is awake: it falls asleep if it can, and otherwise gets its tick.
    fn visit(&mut self, place: Place, many: bool) -> Result<(), EngineError> {
        let Some(sleep) = &mut self.sleep else { return Ok(()) };
        let Some(Slot { group, rest, .. }) = self.groups.at(place) else { return Ok(()) };
        // After a lost connection, a leader finds out at once what the member has.
        let greeting = rest.greets.take().filter(|_| group.node().role() == RoleKind::Leader).map(Input::Suspect);
        let hand_over = || rest.hand_to.take_if(|to| group.keeps_up(*to)).map(|to| Input::TransferLeadership(Some(to)));
        if let Some(input) = greeting.or_else(hand_over) {
            self.call_at(place, |group, shared| group.input(shared, input))?;
            self.touch(place);
            self.requeue(place);
            return Ok(());
        }
        let is_busy = self.shared.now.saturating_sub(rest.stirred) < self.shared.settings.tick;
        if !is_busy && falls_asleep(sleep, group, rest, self.shared.now) {
            (rest.awake, rest.settling) = (false, None);
            if !group.is_in_use() {
                self.groups.pack(&mut self.shared, place);
            }
            self.groups.pack_later(place);
            return Ok(());
        }
        let missed = self.ticks.wrapping_sub(std::mem::replace(&mut rest.ticked, self.ticks)).saturating_sub(1);
        if many && group.seeks_leader() {
            self.await_election(place);
        } else {
            self.tick(place, missed)?;
        }
        self.requeue(place);
        Ok(())
    }

    /// A group that is awake gets another tick later.
    fn requeue(&mut self, place: Place) {
        if let (Some(sleep), Some(slot)) = (&mut self.sleep, self.groups.at(place)) {
            let is_preferred = slot.group.is_candidate() && sleep.candidates.len() < TICKING_MAX;
            let round = if is_preferred { &mut sleep.candidates } else { &mut sleep.round };
            round.push_back(place);
        }
    }

    /// Gives a tick to a group that did not get the last ones.
    fn tick(&mut self, place: Place, missed: u32) -> Result<(), EngineError> {
        let stirred = self.call_at(place, |group, shared| {
            let missed = if group.node().configuration().lease.is_some() { missed } else { 0 };
            (0..=missed).try_for_each(|_| group.tick(shared))?;
            Ok(group.has_stirred())
        })?;
        if stirred != Some(false) {
            self.touch(place);
        }
        Ok(())
    }

    /// Something happens in a group, so it needs ticks.
    pub(super) fn wake(&mut self, place: Place) {
        if let (Some(sleep), Some(slot)) = (&mut self.sleep, self.groups.at(place)) {
            sleep.wake(place, &mut slot.rest, self.ticks);
        }
    }

    /// Ends a turn for a group in which something has happened.
    pub(super) fn settle(&mut self, place: Place) {
        let Some(sleep) = &mut self.sleep else { return };
        let Some(Slot { group, rest, .. }) = self.groups.at(place) else { return };
        sleep.wake(place, rest, self.ticks);
        rest.stirred = self.shared.now;
        if let Some((reign, continues)) = group.outdated_reliance() {
            let members = group.node().configuration().members();
            let excluded = sleep.others(&members).into_iter();
            sleep.give_up(reign, excluded.chain(members.into_iter().filter(|_| !continues)));
        }
    }

    /// A replica loses its core. If it leads, nobody may rely on it any more.
    pub(super) fn forget_reliance(&mut self, group: &mut Group<S>) {
        let Some(sleep) = &mut self.sleep else { return };
        if let Some(reign) = group.end_reliance() {
            sleep.give_up(reign, group.others());
        }
    }

    /// Handles a note from another process.
    pub(super) fn receive_note(&mut self, from: NodeId, body: &Bytes) -> Result<(), EngineError> {
        let Some(sleep) = &mut self.sleep else { return Ok(()) };
        let Some((changes, note)) = sleep.receive(from, body) else { return Ok(()) };
        changes.into_iter().try_for_each(|change| self.process_changed(change))?;
        for reign in note.given_up {
            let Some(place) = self.groups.place(reign.group) else { continue };
            if self.groups.at(place).is_some_and(|slot| slot.group.given_up(reign)) {
                self.touch(place);
            }
        }
        for offer in note.agreed {
            let slot = self.groups.place(offer.reign.group).and_then(|place| self.groups.unpacked(place));
            if let Some(settling) = slot.and_then(|slot| slot.rest.settling.as_mut()) {
                settling.agree(from, offer.last);
            }
        }
        let Some(sleep) = &mut self.sleep else { return Ok(()) };
        for offer in note.offers {
            if self.groups.get_mut(offer.reign.group).is_some_and(|group| group.accept(from, offer)) {
                sleep.agree(from, offer);
            }
        }
        Ok(())
    }

    /// Wakes the groups for which it matters that another process was lost or is back.
    fn process_changed(&mut self, change: Change) -> Result<(), EngineError> {
        tracing::debug!(?change, "another process has changed");
        match change {
            Change::Lost(process) => self.shared.away.insert(process),
            Change::Back(process) => self.shared.away.remove(&process),
        };
        for place in self.groups.places(|packed| matters(packed, change, &self.shared)) {
            let Some(Slot { group, rest, .. }) = self.groups.at(place) else { continue };
            match change {
                Change::Lost(process) if group.rely_no_more(process) => {
                    self.call_at(place, |group, shared| group.suspect(shared, process))?;
                    self.touch(place);
                }
                Change::Lost(process) | Change::Back(process) => {
                    let leads = group.node().leader() == Some(self.shared.id);
                    if leads && group.node().configuration().is_member(process) {
                        rest.greets = matches!(change, Change::Back(_)).then_some(process);
                        rest.hand_to = rest.greets.filter(|_| group.natural_leader(|_| false) == Some(process));
                        rest.settling = None; // the process has forgotten that it agreed
                        self.wake(place);
                    }
                }
            }
        }
        Ok(())
    }
}

/// True if a packed group must wake: its leader is lost, its quorum is lost, or a follower may lack something.
fn matters<S: StateMachine>(group: &Packed<S>, change: Change, shared: &Shared) -> bool {
    let (leads, members) = (group.leader() == Some(shared.id), group.members());
    match change {
        Change::Lost(_) if leads => {
            2 * members.voters.iter().filter(|id| shared.away.contains(id)).count() >= members.voters.len()
        }
        Change::Lost(process) => group.leader() == Some(process),
        Change::Back(process) => leads && members.is_member(process),
    }
}

/// True if a group needs no more ticks. If that depends on the other members, they are asked.
fn falls_asleep<S: StateMachine>(sleep: &mut Sleep, group: &mut Group<S>, rest: &mut Rest, now: Duration) -> bool {
    let is_away = |id| sleep.is_silent(id);
    match group.need(is_away) {
        Need::Ticks => {
            rest.settling = None;
            false
        }
        Need::Nothing => true,
        Need::Agreement(last) => {
            let present: Vec<NodeId> = group.others().filter(|id| !is_away(*id)).collect();
            let settling = Settling::note(&mut rest.settling, last, rest.stirred);
            if settling.is_over(sleep.quiet, &present, now) {
                return true;
            }
            if settling.is_question_due(sleep.quiet, now) {
                let others: Vec<NodeId> = group.others().collect();
                sleep.ask(settling, group.offer(), &others, now);
            }
            false
        }
    }
}
