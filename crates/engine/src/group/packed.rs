//! A replica that has slept for a while. Nothing waits in it, so only its state machine and a few numbers remain.

use std::cell::OnceCell;
use std::num::NonZeroU64;
use std::sync::Arc;

use kontiki_raft::{Configuration, GroupId, Incarnation, LogPosition, Node, NodeId, PackedNode};

use crate::group::Group;
use crate::machine::StateMachine;
use crate::quiescence::{Agreement, Reliance};
use crate::replica::{Origin, Replica};
use crate::shared::TurnContext;

/// A replica in as little memory as possible.
pub(crate) struct Packed<S> {
    pub id: GroupId,
    pub machine: S,
    leader: Option<NonZeroU64>,
    node: PackedNode,
    /// A copy of the core, if a test or a status page has asked for it.
    view: OnceCell<Box<Node>>,
    /// The parts of its [`Origin`].
    first_members: Arc<Configuration>,
    incarnation: Option<NonZeroU64>,
    seed: u64,
    replay_bytes: u32,
    /// True if it relies on the present leader, or others on it.
    relies: bool,
    has_timeline: bool,
}

impl<S: StateMachine> Group<S> {
    /// True if nothing is under way that [`Group::pack`] would forget.
    pub fn can_pack(&self) -> bool {
        !self.has_waiting_work() && !self.replica.awaits_disk() && self.suspected.is_none() && self.receiving.is_none()
    }

    /// Frees all memory that this replica does not need while nothing happens in its group.
    pub fn pack(mut self, shared: &mut TurnContext) -> Packed<S> {
        self.node.relax(&mut |configuration| shared.configurations.share(configuration));
        shared.log.relax(self.replica.id);
        let Replica { id, machine, mut origin, replay_bytes, .. } = self.replica;
        // Batches of reads are numbered from the seed on, and must not get the same numbers again.
        origin.next_seed();
        Packed {
            id,
            machine,
            leader: self.node.leader().and_then(|id| NonZeroU64::new(id.0)),
            node: self.node.pack(),
            view: OnceCell::new(),
            first_members: origin.configuration,
            incarnation: origin.incarnation.and_then(|incarnation| NonZeroU64::new(incarnation.0)),
            seed: origin.seed,
            replay_bytes: u32::try_from(replay_bytes).unwrap_or(u32::MAX),
            relies: self.reliance == Reliance::of(&self.node),
            has_timeline: self.has_timeline,
        }
    }
}

impl<S: StateMachine> Packed<S> {
    pub fn unpack(self) -> Group<S> {
        let Packed {
            id,
            machine,
            node,
            first_members,
            incarnation,
            seed,
            replay_bytes,
            relies,
            leader,
            has_timeline,
            ..
        } = self;
        let origin = Origin {
            configuration: first_members,
            incarnation: incarnation.map(|number| Incarnation(number.get())),
            seed,
        };
        let node = node.unpack();
        let term = node.term_at(node.applied()).expect("only applied entries are compacted");
        let applied = LogPosition { term, index: node.applied() };
        let replica = Replica { applied, replay_bytes: replay_bytes.into(), ..Replica::new(id, origin, machine) };
        let reliance = if relies { Reliance::of(&node) } else { Reliance::None };
        // A leader quiesces only after that.
        let agreement = if matches!(reliance, Reliance::Given { .. }) { Agreement::Reached } else { Agreement::Open };
        Group {
            reliance,
            agreement,
            stirred: false,
            just_started: leader.is_none(),
            has_timeline,
            ..Group::new(replica, node)
        }
    }

    pub fn leader(&self) -> Option<NodeId> {
        self.leader.map(|id| NodeId(id.get()))
    }

    pub fn node(&self) -> &Node {
        self.view.get_or_init(|| Box::new(self.node.unpack()))
    }

    pub fn members(&self) -> &Arc<Configuration> {
        self.node.configuration()
    }
}
