//! One member: a replica with its disks and the state of its driver, and the parcels that members exchange.

use std::collections::VecDeque;
use std::sync::Arc;

use kontiki_raft::{
    Configuration, HardState, Incarnation, Index, LogPosition, Message, Node, NodeId, ReadId, RoleKind, Settings,
    SnapshotMeta, Start,
};

use super::disk::{Disk, Entry, Log, Write};

/// What is sent between members.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Parcel {
    pub from: NodeId,
    pub to: NodeId,
    pub what: What,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum What {
    /// A message of the replica, with its entries.
    Message(Message, Vec<Entry>),
    /// A complete snapshot.
    Snapshot(SnapshotMeta),
    /// The receiver has installed a snapshot.
    Arrived(LogPosition),
}

/// A linearizable read that the replica has neither answered nor refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PendingRead {
    pub id: ReadId,
    /// The highest index that any member had committed when the read began. The replica is never told this.
    pub committed: Index,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    pub id: NodeId,
    pub node: Node,
    pub disk: Disk,
    /// A disk of another incarnation, with which the member can restart.
    pub spare: Option<Disk>,
    /// Writes in progress, oldest first.
    pub writes: VecDeque<Write>,
    /// The log with everything that was appended, durable or not.
    pub log: Log,
    pub reads: Vec<PendingRead>,
    /// The process is paused: it gets no ticks, and handles nothing until it resumes.
    pub paused: bool,
    /// The last entry that this member has pulled, if the scenario tracks what happens to pulled entries.
    pub pulled: Option<LogPosition>,
}

impl Member {
    /// A member that starts from this disk.
    pub fn new(id: NodeId, disk: Disk, settings: &Arc<Settings>) -> Member {
        let log = disk.log.clone();
        let mut node = Node::new(Start {
            id,
            incarnation: disk.incarnation,
            hard_state: disk.hard_state,
            compacted: log.compacted,
            runs: log.runs().into(),
            last: log.last(),
            configuration: Arc::clone(&log.base),
            configurations: log.configurations(),
            applied: log.compacted.index,
            seed: 1,
            settings: Arc::clone(settings),
        });
        node.listen(true);
        Member {
            id,
            node,
            disk,
            spare: None,
            writes: VecDeque::new(),
            log,
            reads: Vec::new(),
            paused: false,
            pulled: None,
        }
    }

    /// A member of a group that begins with the configuration `base`.
    pub fn fresh(id: NodeId, base: &Configuration, settings: &Arc<Settings>) -> Member {
        // If it is not a member yet, it waits to be added.
        let base = if base.is_member(id) { base.clone() } else { Configuration::default() };
        let incarnation = base.attributes(id).incarnation;
        Member::new(id, empty_disk(base, incarnation), settings)
    }

    pub fn leads(&self) -> bool {
        self.node.role() == RoleKind::Leader
    }

    /// Whether the replica would answer a read without asking the others.
    pub fn holds_lease(&self) -> bool {
        self.node.configuration().lease.is_some() && self.node.status().holds_lease
    }

    /// Whether the log still has the entries that this member pulled last.
    pub fn holds_pulled_entries(&self) -> bool {
        self.pulled.is_some_and(|last| self.log.term_at(last.index) == Some(last.term))
    }

    /// The member's disks that have this incarnation, or all of them if the incarnation is unknown.
    pub fn disks(&self, incarnation: Option<Incarnation>) -> impl Iterator<Item = &Disk> {
        let all = [&self.disk].into_iter().chain(&self.spare);
        all.filter(move |disk| incarnation.is_none() || disk.incarnation == incarnation)
    }
}

/// A disk to which nothing has been written.
pub fn empty_disk(base: Configuration, incarnation: Option<Incarnation>) -> Disk {
    let log = Log { compacted: LogPosition::START, base: Arc::new(base), entries: Vec::new() };
    Disk { incarnation, hard_state: HardState::default(), log }
}
