//! New groups: those that a caller creates, and those that a command splits off.
//!
//! A node that has a group also has all groups that were split off from it. Where it has not executed the command, or was
//! not a member then, the new replica is empty, and waits for a snapshot.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_engine::{NewGroup, NotCreated};
use kontiki_raft::{Configuration, GroupId};

use crate::adapter::Adapter;
use crate::adapter::common::Common;
use crate::entry::Proposer;
use crate::error::Error;
use crate::machine::StateMachine;
use crate::replica::Replica;

/// What few groups need.
pub struct Family<M> {
    /// All groups that were split off from this one.
    children: Vec<GroupId>,
    /// Those that the engine has not taken yet.
    new: Vec<NewGroup<Adapter<M>>>,
    /// The caller that waits until this group is created.
    creator: Option<u64>,
}

impl<M> Default for Family<M> {
    fn default() -> Family<M> {
        Family { children: Vec::new(), new: Vec::new(), creator: None }
    }
}

impl<M: StateMachine> Adapter<M> {
    /// A new replica with its first members and its first state. Without them, it joins a group that exists.
    pub fn new_group(
        common: &Arc<Common<M>>,
        group: GroupId,
        first: Option<(Arc<Configuration>, M)>,
        creator: Option<u64>,
    ) -> NewGroup<Adapter<M>> {
        let (configuration, machine) =
            first.unwrap_or_else(|| (common.share(Configuration::default()), (common.make)(group)));
        let replica = Arc::new(Replica::new(group, Arc::clone(&configuration)));
        let family = Some(Box::new(Family { creator, ..Family::default() }));
        let machine = Adapter { family, ..Adapter::new(Arc::clone(common), replica, machine) };
        NewGroup { group, configuration, incarnation: Some(common.incarnation), seed: common.entropy.draw(), machine }
    }

    /// Executes a split. If it succeeds, the new group answers the caller.
    pub(super) fn split(&mut self, proposer: Proposer, child: GroupId, argument: &[u8]) -> Result<(), Error> {
        let state = self.machine.split(child, argument).map_err(|reason| Error::Rejected { reason })?;
        // These are the members at this entry of the log, so all replicas found the new group with the same ones.
        let (members, own) = (self.replica.configuration(), self.common.member);
        let is_member = members.is_member(own)
            && members.attributes(own).incarnation.is_none_or(|disk| disk == self.common.incarnation);
        let creator = (proposer.member == own).then_some(proposer.token);
        let family = self.family.get_or_insert_default();
        family.children.push(child);
        family.new.push(Adapter::new_group(&self.common, child, is_member.then_some((members, state)), creator));
        Ok(())
    }

    /// The groups that were split off from this one.
    pub fn children(&self) -> &[GroupId] {
        self.family.as_ref().map_or(&[], |family| &family.children)
    }

    pub(super) fn set_children(&mut self, children: Vec<GroupId>) {
        if self.family.is_some() || !children.is_empty() {
            self.family.get_or_insert_default().children = children;
        }
    }

    /// A snapshot was installed. It may name groups that this node does not have yet.
    pub(super) fn join_children(&mut self) {
        let Some(family) = &mut self.family else { return };
        let missing = family.children.iter().filter(|child| self.common.replicas.get(**child).is_none());
        family.new.extend(missing.map(|child| Adapter::new_group(&self.common, *child, None, None)));
    }

    pub(super) fn take_new_groups(&mut self) -> Vec<NewGroup<Adapter<M>>> {
        self.family.as_mut().map(|family| std::mem::take(&mut family.new)).unwrap_or_default()
    }

    /// The engine has created this replica, or refused to.
    pub(super) fn announce(&mut self, result: Result<(), NotCreated>) {
        // The group is in the table before its creator hears of it, so the creator's next call finds it.
        if result.is_ok() {
            self.common.replicas.insert(Arc::clone(&self.replica));
        }
        if let Some(token) = self.family.take().and_then(|family| family.creator) {
            let refused = |why| match why {
                NotCreated::Exists => Error::GroupExists { group: self.group() },
                _ => Error::Rejected { reason: format!("group {} cannot be created: {why}", self.group().0) },
            };
            self.common.proposals.answer([(token, result.map(|()| Bytes::new()).map_err(refused))]);
        }
    }
}
