//! The events of a run, how often each may happen, and which of them a member can take.

use kontiki_raft::NodeId;

use super::projection::{self, Fingerprint};
use super::scenario::Scenario;
use super::summary::MemberSummary;

/// An event at one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// The parcel with this number arrives.
    Receive(u32),
    /// The member starts an election.
    Campaign,
    /// The member gets ticks until its election timer expires. Unlike `Campaign`, this also ends an undecided election
    /// by pulling entries.
    Timeout,
    /// The oldest write becomes durable.
    WriteDone,
    /// The process crashes and restarts. This number of unfinished writes becomes durable.
    Crash(u8),
    /// The process restarts with its spare disk, and the present disk becomes the spare.
    SwapDisk,
    /// A client proposes the command with this number.
    Propose(u8),
    /// A client begins a linearizable read while the entries up to `committed` are committed.
    Read {
        id: u8,
        committed: u8,
    },
    /// An operator asks for the scenario's membership change with this number.
    Change(u8),
    /// An operator asks for a leadership transfer to this member.
    Transfer(u8),
    Tick,
    /// The connection to this member breaks.
    Suspect(u8),
    /// The driver takes a checkpoint of everything that is applied and durable, and compacts the log.
    Compact,
    /// The process stops running, and misses its ticks.
    Pause,
    /// The process runs again, and the driver reports the pause.
    Resume,
}

/// The position of a member, and an event.
pub type Action = (u8, Event);

/// How often each event can happen in a run, for all members together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    pub proposals: u8,
    pub crashes: u8,
    pub changes: u8,
    /// Ticks of leaders, in scenarios without a clock.
    pub ticks: u8,
    pub suspicions: u8,
    pub compactions: u8,
    pub disk_swaps: u8,
    pub reads: u8,
    pub transfers: u8,
    pub pauses: u8,
}

impl Budget {
    /// What is left after an event. Preludes and clocks are not limited by the budget, so it stops at zero.
    #[inline]
    pub fn after(mut self, event: Event) -> Budget {
        let left = match event {
            Event::Receive(_) | Event::Campaign | Event::Timeout | Event::WriteDone | Event::Resume => return self,
            Event::Crash(_) => &mut self.crashes,
            Event::SwapDisk => &mut self.disk_swaps,
            Event::Propose(_) => &mut self.proposals,
            Event::Read { .. } => &mut self.reads,
            Event::Change(_) => &mut self.changes,
            Event::Transfer(_) => &mut self.transfers,
            Event::Tick => &mut self.ticks,
            Event::Suspect(_) => &mut self.suspicions,
            Event::Compact => &mut self.compactions,
            Event::Pause => &mut self.pauses,
        };
        *left = left.saturating_sub(1);
        self
    }

    /// The fingerprint of the budget, together with the position of the member whose clock ticks next.
    #[inline]
    pub fn fingerprint(self, clock: u8) -> Fingerprint {
        let Budget {
            proposals,
            crashes,
            changes,
            ticks,
            suspicions,
            compactions,
            disk_swaps,
            reads,
            transfers,
            pauses,
        } = self;
        let first = [proposals, crashes, changes, ticks, suspicions, compactions, disk_swaps, reads];
        let second = [transfers, pauses, clock, 0, 0, 0, 0, 0];
        projection::of_numbers([u64::from_le_bytes(first), u64::from_le_bytes(second)])
    }
}

/// Lists what a member can do without a message. `committed` is the highest index that any member has committed.
pub fn own_events(
    scenario: &Scenario,
    member: &MemberSummary,
    left: Budget,
    committed: u8,
    push: &mut impl FnMut(Event),
) {
    if member.paused {
        return push(Event::Resume);
    }
    if member.leads() {
        leader_events(scenario, member, left, push);
    } else {
        if member.term.0 < scenario.terms {
            push(if scenario.rules.tracks_pulls { Event::Timeout } else { Event::Campaign });
        }
        if left.suspicions > 0
            && let Some(leader) = member.leader
        {
            push(Event::Suspect(small(leader.0)));
        }
    }
    if member.writes > 0 {
        push(Event::WriteDone);
    }
    if left.crashes > 0 {
        (0..=member.writes).for_each(|survivors| push(Event::Crash(survivors)));
    }
    if left.disk_swaps > 0 && member.spare_term.is_some() {
        push(Event::SwapDisk);
    }
    // A member that knows no leader refuses a read at once.
    if left.reads > 0 && member.leader.is_some() {
        push(Event::Read { id: left.reads, committed });
    }
    if left.compactions > 0 && member.can_compact {
        push(Event::Compact);
    }
}

fn leader_events(scenario: &Scenario, leader: &MemberSummary, left: Budget, push: &mut impl FnMut(Event)) {
    if left.proposals > 0 {
        push(Event::Propose(left.proposals));
    }
    if left.changes > 0 {
        (0..scenario.changes.len()).for_each(|change| push(Event::Change(small(change))));
    }
    if left.ticks > 0 {
        push(Event::Tick);
    }
    if left.transfers > 0 {
        let others = scenario.members.iter().map(|member| member.id).filter(|id| *id != leader.id);
        others.for_each(|target| push(Event::Transfer(small(target.0))));
    }
    // This aborts the transfer, although the target may already have been told to start an election.
    if left.suspicions > 0
        && let Some(target) = leader.transfer_target
    {
        push(Event::Suspect(small(target.0)));
    }
    // Only leaders are paused. Pausing another member only slows its clock, which lengthens its promise.
    if left.pauses > 0 {
        push(Event::Pause);
    }
}

/// The position of a member in a state.
pub fn place_of(id: NodeId) -> u8 {
    small(id.0 - 1)
}

/// Converts a count of members, writes or entries, all of which are small.
pub fn small(number: impl TryInto<u8>) -> u8 {
    number.try_into().unwrap_or_else(|_| panic!("a scenario has fewer than 256 of everything"))
}
