//! Runs the protocol of the [feature level](crate::level).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::NodeId;

use crate::engine::Engine;
use crate::error::{EngineError, MachineError};
use crate::level::Levels;
use crate::level::gate::Outdated;
use crate::level::link::LevelLink;
use crate::machine::StateMachine;
use crate::outbox::Outbox;
use crate::split_brain::control_message::PROCESS;

/// Without news, the protocol takes this many steps in an election timeout.
const STEPS_PER_TIMEOUT: u32 = 16;
/// Finding the members visits every group. With fewer groups than this, every step does so; with more, the pause between two
/// searches grows with their number.
const GROUPS_PER_SEARCH: usize = 100;

impl<S: StateMachine> Engine<S> {
    /// Lets this process take part in its cluster's [feature level](crate::level). Call this before the first turn.
    pub fn use_levels(&mut self, levels: &Levels) {
        levels.gate().set_timeout(self.shared.election_timeout());
        self.link_levels(levels, true);
    }

    /// For a second engine of a process: sends frames only to the peers that the first engine has admitted.
    pub fn follow_levels(&mut self, levels: &Levels) {
        self.link_levels(levels, false);
    }

    fn link_levels(&mut self, levels: &Levels, runs_protocol: bool) {
        let levels = levels.clone();
        let (withheld, replying) = (BTreeSet::new(), BTreeSet::new());
        self.levels =
            Some(LevelLink { levels, runs_protocol, withheld, replying, step_at: Duration::ZERO, searched_at: None });
    }

    /// Takes a step of the protocol if one is due, and resumes the traffic to newly admitted peers.
    #[cold]
    pub(super) fn review_levels(&mut self, outbox: &mut dyn Outbox<S>) -> Result<(), EngineError> {
        let mut link = self.levels.take().expect("the caller has found the review due");
        let stepped = if self.shared.now >= link.step_at { self.step_levels(&mut link, outbox) } else { Ok(()) };
        let gate = link.levels.gate();
        let admitted: Vec<NodeId> = link.withheld.iter().copied().filter(|peer| gate.has_admitted(*peer)).collect();
        drop(gate);
        link.withheld.retain(|peer| !admitted.contains(peer));
        self.levels = Some(link);
        stepped.map_err(|Outdated(reason)| MachineError { group: PROCESS.0, reason, damaged: false })?;
        admitted.into_iter().try_for_each(|peer| self.resume_traffic(peer))
    }

    fn step_levels(&self, link: &mut LevelLink, outbox: &mut dyn Outbox<S>) -> Result<(), Outdated> {
        let now = self.shared.now;
        let timeout = self.shared.election_timeout();
        link.step_at = now + timeout / STEPS_PER_TIMEOUT;
        if !link.runs_protocol {
            return Ok(());
        }
        let mut gate = link.levels.gate();
        let pause = timeout / if gate.needs_current_members() { 1_000 } else { 10 };
        let rarity = u32::try_from(self.groups.len() / GROUPS_PER_SEARCH).unwrap_or(u32::MAX);
        if link.searched_at.is_none_or(|searched_at| now >= searched_at + pause * rarity) {
            gate.set_members(self.members_of_all_groups());
            link.searched_at = Some(now);
        }
        let messages = gate.step(now, &|| self.members_of_all_groups())?;
        // A transport in memory may run the receiver's turn on this thread.
        drop(gate);
        link.levels.advance_generation();
        for (to, message) in messages {
            outbox.send(to, vec![message.frame()]);
        }
        Ok(())
    }

    /// The members in the newest configurations, including learners and uncommitted additions.
    fn members_of_all_groups(&self) -> BTreeSet<NodeId> {
        let mut members = BTreeSet::new();
        let mut previous = None;
        for id in self.groups.ids().chain(self.repairs.keys().copied()) {
            let Some(configuration) = self.membership(id) else { continue };
            if previous.replace(configuration).is_none_or(|previous| !Arc::ptr_eq(previous, configuration)) {
                members.extend(configuration.members());
            }
        }
        members
    }
}
