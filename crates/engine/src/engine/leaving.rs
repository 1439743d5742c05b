//! The engine's part in an [orderly stop](crate::hand_over).

use kontiki_raft::{Input, NodeId, RoleKind};

use crate::engine::Engine;
use crate::error::EngineError;
use crate::machine::StateMachine;

impl<S: StateMachine> Engine<S> {
    /// Hands over what can be handed over. Returns the number of groups in which a stop would still lose requests.
    pub(super) fn leave(&mut self) -> Result<usize, EngineError> {
        self.shared.leaves_until = self.shared.now + self.shared.election_timeout();
        let (own, suspects, mut left) = (self.shared.id, self.suspects.clone(), 0);
        self.call_all(
            |packed| packed.leader() == Some(own),
            |group, shared| {
                let is_there = |id: &NodeId| *id != own && !suspects.contains(id) && !shared.away.contains(id);
                if !group.members().voters.iter().any(is_there) {
                    return Ok(());
                }
                let node = group.node();
                // A former leader must know the next one, to pass on what it has parked.
                let awaits_leader = node.leader().is_none() && group.held().parked_bytes > 0;
                left += usize::from(node.role() == RoleKind::Leader || awaits_leader);
                let begins = node.role() == RoleKind::Leader && !node.hands_over();
                if begins { group.input(shared, Input::TransferLeadership(None)) } else { Ok(()) }
            },
        )?;
        Ok(left)
    }
}
