//! A replica that has slept for a while. Nothing waits in it, so only its state machine and a few numbers remain.

use std::cell::OnceCell;
use std::sync::Arc;

use kontiki_raft::{Configuration, GroupId, LogPosition, Node, NodeId, PackedNode};

use crate::group::Group;
use crate::machine::StateMachine;
use crate::replica::{Origin, Replica};
use crate::shared::Shared;
use crate::sleep::Reliance;

/// A replica in as little memory as possible.
pub(crate) struct Packed<S> {
    pub id: GroupId,
    pub machine: S,
    pub leader: Option<NodeId>,
    node: PackedNode,
    /// A copy of the core, if a test or a status page has asked for it.
    view: OnceCell<Box<Node>>,
    origin: Origin,
    next_read: u64,
    replay_bytes: u64,
    reliance: Reliance,
}

impl<S: StateMachine> Group<S> {
    /// True if nothing is under way that [`Group::pack`] would forget.
    pub fn can_pack(&self) -> bool {
        !self.has_waiting_work() && !self.replica.awaits_disk() && self.suspected.is_none()
    }

    /// Frees all memory that this replica does not need while nothing happens in its group.
    pub fn pack(mut self, shared: &mut Shared) -> Packed<S> {
        self.node.relax(&mut |configuration| shared.configurations.share(configuration));
        shared.log.relax(self.replica.id);
        let Replica { id, machine, origin, replay_bytes, .. } = self.replica;
        Packed {
            id,
            machine,
            leader: self.node.leader(),
            node: self.node.pack(),
            view: OnceCell::new(),
            origin,
            next_read: self.reads.end_all().1,
            replay_bytes,
            reliance: self.reliance,
        }
    }
}

impl<S: StateMachine> Packed<S> {
    pub fn unpack(self) -> Group<S> {
        let Packed { id, machine, node, origin, next_read, replay_bytes, reliance, leader, .. } = self;
        let node = node.unpack();
        let term = node.term_at(node.applied()).expect("only applied entries are compacted");
        let applied = LogPosition { term, index: node.applied() };
        let replica = Replica { applied, next_read, replay_bytes, ..Replica::new(id, origin, machine) };
        Group { reliance, stirred: false, just_started: leader.is_none(), ..Group::new(replica, node) }
    }

    pub fn node(&self) -> &Node {
        self.view.get_or_init(|| Box::new(self.node.unpack()))
    }

    pub fn members(&self) -> &Arc<Configuration> {
        self.node.configuration()
    }
}
