//! Lists what the replicas have.

use std::sync::Arc;

use kontiki_raft::{GroupId, LogPosition, Node, PeerStatus};

use crate::engine::Engine;
use crate::holding::Holding;
use crate::machine::StateMachine;
use crate::repair::accept::term_at;

impl<S: StateMachine> Engine<S> {
    /// What each replica has, in the order of the groups. This looks at all of them.
    #[must_use]
    pub fn holdings(&self) -> Vec<Holding> {
        let holding = |group: GroupId| {
            let log = self.shared.log.recovered(group);
            let last = log.and_then(|log| Some(LogPosition { term: term_at(&log, log.last)?, index: log.last }));
            let (last, members) = (last.unwrap_or(LogPosition::START), Arc::clone(self.membership(group)?));
            Some(Holding { group, last, members, is_damaged: self.is_mending(group) })
        };
        let mut all: Vec<Holding> = self.groups.ids().chain(self.repairs.keys().copied()).filter_map(holding).collect();
        all.sort_unstable_by_key(|holding| holding.group);
        all
    }

    /// What a leader knows about the other members.
    pub(super) fn followers(&self, group: GroupId) -> Vec<PeerStatus> {
        // The clock of a quiesced core stands still, so it takes every member for as active as it was.
        let is_gone = |id| self.shared.away.contains(&id) || self.suspects.contains(&id);
        let peers = self.node(group).into_iter().flat_map(Node::peers);
        peers.map(|peer| PeerStatus { active: peer.active && !is_gone(peer.id), ..peer }).collect()
    }
}
