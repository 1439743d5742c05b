//! Starts the elections of many groups, in the order of [`crate::quiescence::elections`].

use crate::engine::Engine;
use crate::engine::groups::Slot;
use crate::error::EngineError;
use crate::group::Group;
use crate::machine::StateMachine;
use crate::quiescence::FEW_GROUPS;
use crate::quiescence::elections::{Urgency, Vacancy};
use crate::table::GroupSlot;

/// Election timeouts after which this process stands for election where another one should have.
const TIMEOUTS_BEFORE_STANDING: u32 = 2;
/// Limit for the waiting groups that a turn looks at.
const LOOKED_AT_MAX: usize = 4_000;

impl<S: StateMachine> Engine<S> {
    /// If there are many groups, a core that has just started has nothing to do until a message arrives or its
    /// election is due, so it quiesces. Returns true if it does.
    pub(super) fn quiesces_until_election(&mut self, place: GroupSlot) -> bool {
        if self.quiescence.is_none() || self.groups.len() <= FEW_GROUPS {
            return false;
        }
        let waits = |group: &Group<S>| group.has_just_started() && group.seeks_leader() && group.can_pack();
        let Some(slot) = self.groups.at(place).filter(|slot| waits(&slot.group)) else { return false };
        slot.group.report_progress(&self.shared);
        self.await_election(place);
        self.groups.round.rest(place);
        self.groups.pack(&mut self.shared, place);
        true
    }

    /// Lets a group without a leader wait for its election, unless it does already.
    pub(super) fn await_election(&mut self, place: GroupSlot) {
        let (Some(quiescence), Some(Slot { group, rest, .. })) = (&mut self.quiescence, self.groups.at(place)) else {
            return;
        };
        let (term, is_awaited) = (group.node().term(), group.has_waiting_work());
        if rest.vacant.replace((term, is_awaited)) == Some((term, is_awaited)) {
            return;
        }
        // If the others have just refused, they still hear their leader.
        let urgency = match group.knows_no_candidate() && rest.campaigned != Some(term) {
            true if is_awaited => Urgency::First,
            true if group.cares(|id| self.shared.away.contains(&id)) => Urgency::Soon,
            true | false => Urgency::After(self.shared.now + self.shared.election_timeout() * TIMEOUTS_BEFORE_STANDING),
        };
        let others = group.members().voters.iter().copied().filter(|id| *id != self.shared.id);
        quiescence.elections.add(Vacancy { place, term }, urgency, others);
    }

    /// Starts as many elections as there is room for.
    pub(super) fn start_elections(&mut self) -> Result<(), EngineError> {
        let waiting = self
            .quiescence
            .as_mut()
            .filter(|quiescence| !quiescence.elections.is_empty() && !self.shared.stall.hangs());
        let Some(quiescence) = waiting else { return Ok(()) };
        let now = self.shared.now;
        quiescence
            .elections
            .make_room(now, |place| self.groups.unpacked(place).is_some_and(|slot| slot.group.is_taking_office()));
        for _ in 0..LOOKED_AT_MAX {
            let Some(quiescence) = &mut self.quiescence else { break };
            let Some(Vacancy { place, term }) = quiescence.elections.next(now) else { break };
            if self.groups.packed(place).is_some_and(|packed| packed.leader().is_some()) {
                continue;
            }
            let Some(slot) = self.groups.at(place).filter(|slot| slot.group.node().term() == term) else { continue };
            slot.rest.vacant = None;
            if slot.group.seeks_leader() {
                slot.rest.campaigned = Some(term);
                quiescence.elections.begun(place, now + self.shared.election_timeout() / 2);
                self.with_place(place, Group::campaign)?;
            }
        }
        Ok(())
    }
}
