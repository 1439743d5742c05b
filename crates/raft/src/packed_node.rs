//! A replica in a fraction of its memory, for processes with very many groups in which nothing happens.

use std::sync::Arc;

use crate::configuration::Configuration;
use crate::extra::Extra;
use crate::interface::Settings;
use crate::node::Node;
use crate::pack::{Pack, Packer, Unpacker};
use crate::rare::Rare;

/// Enough for the leader of three members.
const USUAL_BYTES: usize = 256;

/// A [`Node`] that takes no steps until it is unpacked.
#[derive(Clone, Debug)]
pub struct PackedNode {
    bytes: Box<[u8]>,
    configurations: Box<[Arc<Configuration>]>,
    settings: Arc<Settings>,
    extra: Rare<Extra>,
}

impl Node {
    /// Returns the same state in less memory: some 70 bytes for a follower, and twice as many for the leader of three.
    /// Call [`Node::relax`] first, so that groups share their configurations.
    #[must_use]
    pub fn pack(&self) -> PackedNode {
        let out = &mut Packer { bytes: Vec::with_capacity(USUAL_BYTES), configurations: Vec::new() };
        self.id.pack(out);
        self.incarnation.pack(out);
        self.current_term.pack(out);
        self.voted_for.pack(out);
        self.log.pack(out);
        self.membership.pack(out);
        self.durability.pack(out);
        self.commit_index.pack(out);
        self.last_applied.pack(out);
        self.term_leader.pack(out);
        self.role.pack(out);
        self.timer.pack(out);
        self.promise_left.pack(out);
        self.follows.pack(out);
        self.excluded.pack(out);
        self.unsaved_hard_state.pack(out);
        self.staged.pack(out);
        self.commit_moved.pack(out);
        self.listening.pack(out);

        PackedNode {
            bytes: out.bytes[..].into(),
            configurations: out.configurations[..].into(),
            settings: Arc::clone(&self.settings),
            extra: self.extra.clone(),
        }
    }
}

impl PackedNode {
    /// Returns a replica that is equal to the one that was packed.
    #[must_use]
    pub fn unpack(&self) -> Node {
        let from = &mut Unpacker { bytes: &self.bytes, configurations: &self.configurations };
        Node {
            id: Pack::unpack(from),
            incarnation: Pack::unpack(from),
            current_term: Pack::unpack(from),
            voted_for: Pack::unpack(from),
            log: Pack::unpack(from),
            membership: Pack::unpack(from),
            durability: Pack::unpack(from),
            commit_index: Pack::unpack(from),
            last_applied: Pack::unpack(from),
            term_leader: Pack::unpack(from),
            role: Pack::unpack(from),
            timer: Pack::unpack(from),
            promise_left: Pack::unpack(from),
            follows: Pack::unpack(from),
            excluded: Pack::unpack(from),
            unsaved_hard_state: Pack::unpack(from),
            staged: Pack::unpack(from),
            commit_moved: Pack::unpack(from),
            listening: Pack::unpack(from),
            settings: Arc::clone(&self.settings),
            extra: self.extra.clone(),
        }
    }

    /// As [`Node::configuration`].
    #[must_use]
    pub fn configuration(&self) -> &Arc<Configuration> {
        &self.configurations[self.configurations.len() - 1]
    }
}
