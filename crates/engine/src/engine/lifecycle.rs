//! Groups that come and go while the engine runs (decision 43).
//!
//! The log says which groups exist. A new replica first saves its state, then writes a record to the log, and then gets its
//! core. A removed one leaves a *tombstone* in the log, and deletes its state after that. So a crash in between leaves
//! only a checkpoint that nobody needs.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kontiki_log::Write;
use kontiki_raft::{GroupId, HardState, Index, Input, LogPosition, Node, NodeId, Term, Ticket};

use crate::engine::Engine;
use crate::engine::early::{Early, EarlyMessage};
use crate::error::{EngineError, MachineError};
use crate::group::Group;
use crate::machine::{CheckpointJob, StateMachine};
use crate::orders::{FIRST_STATE, NewGroup, NotCreated, Order, Orders};
use crate::quiescence::PROCESS;
use crate::replica::{Origin, Replica};
use crate::transfer::PartJob;

/// The term of a removed replica.
const TOMBSTONE: Term = Term(u64::MAX);

/// True if a log has this hard state for a group because its replica was removed.
#[must_use]
pub fn is_tombstone(hard_state: &kontiki_raft::HardState) -> bool {
    hard_state.term == TOMBSTONE
}
/// The ticket of the record that creates or removes a replica. No core and no repair has it, and it is higher than theirs.
const RECORDED: Ticket = Ticket(u64::MAX);
/// Election timeouts after which a quorum should have a group that was split off.
const SPLIT_TIMEOUTS: u32 = 5;

/// The replicas that are being created or removed.
pub(super) struct Lifecycle<S: StateMachine> {
    orders: Option<Orders<S>>,
    /// Replicas that are not durable yet.
    arriving: BTreeMap<GroupId, Replica<S>>,
    /// Those of them whose first state has found the disk full.
    without_space: Vec<GroupId>,
    /// Groups that were split off and are not safe yet, each with the group from which it came.
    parents: BTreeMap<GroupId, GroupId>,
    /// The same groups, with the time at which they should be safe.
    children_due: VecDeque<(Duration, GroupId)>,
    /// Removals that wait for a split, and the time at which they stop waiting.
    postponed: BTreeMap<GroupId, Duration>,
    leaving: BTreeMap<GroupId, S>,
    /// Their work for the disk.
    pub jobs: Vec<(GroupId, CheckpointJob<S::CheckpointDone>)>,
    early: Early,
}

impl<S: StateMachine> Default for Lifecycle<S> {
    fn default() -> Lifecycle<S> {
        Lifecycle {
            orders: None,
            arriving: BTreeMap::new(),
            without_space: Vec::new(),
            parents: BTreeMap::new(),
            children_due: VecDeque::new(),
            postponed: BTreeMap::new(),
            leaving: BTreeMap::new(),
            jobs: Vec::new(),
            early: Early::default(),
        }
    }
}

impl<S: StateMachine> Engine<S> {
    /// A handle that creates and removes groups while this engine runs.
    pub fn orders(&mut self) -> Orders<S> {
        self.lifecycle.orders.get_or_insert_with(Orders::new).clone()
    }

    /// True if the replica was removed. The log still lists its group, but it must not be added.
    #[must_use]
    pub fn was_removed(&self, group: GroupId) -> bool {
        self.shared.log.recovered(group).is_some_and(|known| is_tombstone(&known.hard_state))
    }

    pub(super) fn take_orders(&mut self) -> Result<(), EngineError> {
        self.lifecycle.early.expire(self.shared.now);
        let orders = self.lifecycle.orders.as_ref().map(Orders::take).unwrap_or_default();
        self.warn_of_late_children();
        self.save_first_states_again();
        for order in orders {
            match order {
                Order::Create(new) => self.create(new, None)?,
                Order::CreateAgain(new) if self.may_return(new.group) => self.begin_arrival(new)?,
                Order::CreateAgain(new) => self.create(new, None)?,
                Order::Remove(group, since) => self.remove(group, since)?,
                Order::HandOver(group, to) => self.with(group, |group, shared| {
                    let is_ready = group.keeps_up(to) && !group.node().hands_over() && !shared.away.contains(&to);
                    if is_ready { group.input(shared, Input::TransferLeadership(Some(to))) } else { Ok(()) }
                })?,
                Order::Campaign(group) => self.with(group, |group, shared| group.input(shared, Input::Campaign))?,
                Order::GoOnAlone(group) => self.go_on_alone(group)?,
                Order::Halt(group) => self.halt(group)?,
                Order::EraseCompacted => self.shared.log.erase_compacted(),
                Order::Followers(group, answer) => answer(self.followers(group)),
                Order::Leave(answer) => answer(self.leave()?),
                Order::Holdings(answer) => answer(self.holdings()),
                Order::ReadLog(read) => read(&self.shared.log),
                Order::Run(job) => self.shared.parts.push((PROCESS, PartJob::alone(job))),
            }
        }
        Ok(())
    }

    pub(super) fn go_on_alone(&mut self, id: GroupId) -> Result<(), EngineError> {
        // The new lineage gives other entries the indexes of a snapshot that is on its way.
        if self.groups.get_mut(id).is_some_and(|group| !group.abandon_snapshot()) {
            tracing::warn!(
                group = id.0,
                "skipped forced recovery of this replica because it is about to install a snapshot"
            );
            return Ok(());
        }
        self.forget_lineage(id);
        self.with(id, |group, shared| group.input(shared, Input::ForceNewCluster))
    }

    fn split_timeout(&self) -> Duration {
        self.shared.election_timeout() * SPLIT_TIMEOUTS
    }

    fn warn_of_late_children(&mut self) {
        let Lifecycle { parents, children_due, .. } = &mut self.lifecycle;
        while let Some(&(_, child)) = children_due.front().filter(|(due, _)| *due <= self.shared.now) {
            children_due.pop_front();
            if let Some(parent) = parents.get(&child) {
                tracing::warn!(
                    group = child.0,
                    parent = parent.0,
                    "a group created by a split has no quorum yet, so its parent group cannot write checkpoints and \
                     the Raft log keeps growing: start the nodes that hold the new group's other replicas, or remove \
                     the new group"
                );
            }
        }
    }

    /// Begins to create a replica.
    pub(super) fn create(&mut self, mut new: NewGroup<S>, parent: Option<GroupId>) -> Result<(), EngineError> {
        let group = new.group;
        if let Some(parent) = parent
            && !new.configuration.voters.is_empty()
            && !self.was_removed(group)
            && !self.lifecycle.parents.contains_key(&group)
            && let Some(replica) = self.replica_mut(parent)
        {
            replica.unsaved_children += 1;
            self.lifecycle.parents.insert(group, parent);
            self.lifecycle.children_due.push_back((self.shared.now + self.split_timeout(), group));
        }
        if let Some(why) = self.why_not_create(group) {
            self.release_parent_if_safe(group);
            new.machine.created(Err(why));
            return Ok(());
        }
        self.begin_arrival(new)
    }

    /// True if the group was removed, and that has ended.
    fn may_return(&self, group: GroupId) -> bool {
        self.was_removed(group) && !self.lifecycle.leaving.contains_key(&group)
    }

    fn begin_arrival(&mut self, new: NewGroup<S>) -> Result<(), EngineError> {
        let NewGroup { group, configuration, incarnation, seed, machine } = new;
        let configuration = self.shared.configurations.share(&configuration);
        let mut replica = Replica::new(group, Origin { configuration, incarnation, seed }, machine);
        if replica.origin.configuration.voters.is_empty() {
            self.record(group, FIRST_STATE.term, None, LogPosition::START);
        } else if replica.machine.recovers_first_state() {
            self.record_first_state(group, replica.machine.leads_first_term());
        } else {
            let job = replica.machine.begin_checkpoint(FIRST_STATE, &replica.origin.configuration, &|_| None);
            let reason = "cannot create the group because its state machine returned no initial checkpoint";
            let job = job.ok_or_else(|| MachineError { group: group.0, reason: reason.to_owned(), damaged: false })?;
            replica.applied = FIRST_STATE;
            self.lifecycle.jobs.push((group, job));
        }
        self.lifecycle.arriving.insert(group, replica);
        Ok(())
    }

    fn why_not_create(&self, group: GroupId) -> Option<NotCreated> {
        let is_known =
            self.machine(group).is_some() || self.is_arriving(group) || self.shared.log.recovered(group).is_some();
        match () {
            () if group == PROCESS => Some(NotCreated::Reserved),
            () if self.was_removed(group) => Some(NotCreated::Removed),
            () => is_known.then_some(NotCreated::Exists),
        }
    }

    pub(super) fn is_arriving(&self, group: GroupId) -> bool {
        self.lifecycle.arriving.contains_key(&group)
    }

    /// The first checkpoint of a new replica is durable.
    pub(super) fn first_state_saved(&mut self, group: GroupId, done: S::CheckpointDone) -> Result<(), EngineError> {
        // An empty replica saves nothing. The checkpoint is then one of the replica that was here before.
        let saves = |arriving: &&mut Replica<S>| !arriving.origin.configuration.voters.is_empty();
        if let Some(arriving) = self.lifecycle.arriving.get_mut(&group).filter(saves) {
            arriving.machine.finish_checkpoint(done)?;
            if arriving.machine.checkpointed().position.index < FIRST_STATE.index {
                self.lifecycle.without_space.push(group);
                return Ok(());
            }
            let leads = arriving.machine.leads_first_term();
            self.record_first_state(group, leads);
        }
        Ok(())
    }

    /// The state machines decide when another attempt on a full disk is due, and get ticks for that.
    fn save_first_states_again(&mut self) {
        let Lifecycle { without_space, arriving, jobs, .. } = &mut self.lifecycle;
        without_space.retain(|group| {
            let Some(Replica { machine, origin, .. }) = arriving.get_mut(group) else { return false };
            machine.tick(self.shared.now, false);
            let job = machine.begin_checkpoint(FIRST_STATE, &origin.configuration, &|_| None);
            job.map(|job| jobs.push((*group, job))).is_none()
        });
    }

    fn record_first_state(&mut self, group: GroupId, leads: bool) {
        self.record(group, FIRST_STATE.term, leads.then_some(self.shared.id), FIRST_STATE);
    }

    /// Stages a log without entries for a group.
    fn record(&mut self, group: GroupId, term: Term, voted_for: Option<NodeId>, after: LogPosition) {
        let hard_state = Some(HardState { term, voted_for });
        self.shared.log.reset(group, after);
        self.shared.log.save(Write { group, ticket: RECORDED, hard_state, entries: Vec::new() });
    }

    /// A write for a group is durable. Returns true if it creates or removes the replica.
    pub(super) fn recorded(&mut self, group: GroupId, ticket: Ticket) -> Result<bool, EngineError> {
        if ticket != RECORDED {
            return Ok(false);
        }
        if let Some(arriving) = self.lifecycle.arriving.remove(&group) {
            self.arrive(arriving)?;
        } else if let Some(mut machine) = self.lifecycle.leaving.remove(&group) {
            self.shared.log.relax(group);
            self.lifecycle.jobs.extend(machine.removed().map(|job| (group, job)));
        }
        Ok(true)
    }

    /// A new replica is durable, and takes part in its group. One member leads or starts an election at once.
    fn arrive(&mut self, mut replica: Replica<S>) -> Result<(), EngineError> {
        let id = replica.id;
        let chosen = replica.machine.starts_first_election();
        replica.machine.created(Ok(()));
        self.start_core_as(replica, chosen)?; // it has no entries that could be corrupt
        let early = self.lifecycle.early.take(id);
        self.with(id, |group, shared| match early {
            Some(EarlyMessage { from, message, payloads }) => group.receive(shared, from, message, &payloads),
            None if group.node().voted_for() == Some(shared.id) => group.lead_first_term(shared),
            None if group.seeks_leader() && chosen.unwrap_or_else(|| group.cares(|id| shared.away.contains(&id))) => {
                group.campaign(shared)
            }
            None => Ok(()),
        })
    }

    /// The groups that were split off and are not safe yet, each with its parent.
    pub(super) fn unsaved_children(&self) -> BTreeMap<GroupId, GroupId> {
        self.lifecycle.parents.clone()
    }

    /// A group that was split off is safe when it has committed an entry, because a quorum then has its first state.
    pub(super) fn release_parent_if_safe(&mut self, child: GroupId) {
        let is_safe = |group: &mut Group<S>| group.node().commit_index() > FIRST_STATE.index || group.was_excluded();
        // A start repeats the skips only while one of the forced groups has not finished its own.
        let is_waiting = self.lifecycle.parents.contains_key(&child) && !self.skips.contains_key(&child);
        if is_waiting && self.groups.get_mut(child).is_some_and(is_safe) {
            self.release_parent(child);
        }
    }

    pub(super) fn release_parent(&mut self, child: GroupId) {
        let Some(parent) = self.lifecycle.parents.remove(&child) else { return };
        if let Some(replica) = self.replica_mut(parent) {
            replica.unsaved_children -= 1;
        }
        if let Some(place) = self.groups.place(parent) {
            self.touch(place); // its checkpoint may be due
        }
    }

    /// A message has arrived for a group that is not here, or not yet.
    pub(super) fn receive_early(&mut self, group: GroupId, early: EarlyMessage) {
        self.lifecycle.early.keep(group, early, self.shared.now + self.shared.election_timeout());
    }

    /// True if a replica must not be removed yet. Other members need it to learn of its last splits, and may need this one
    /// to carry out a split that is still in its log. If the group has no quorum, that ends after some time.
    fn awaits_split(&mut self, id: GroupId) -> bool {
        let mut children = self.lifecycle.parents.iter().filter(|(_, parent)| **parent == id).peekable();
        let is_behind = |node: &Node| node.applied() < node.last_index() && node.configuration().is_voter(node.id());
        if children.peek().is_none() && !self.groups.node(id).is_some_and(is_behind) {
            return false;
        }
        let is_writing = children.any(|(child, _)| self.is_arriving(*child));
        let (now, timeout) = (self.shared.now, self.split_timeout());
        is_writing || now < *self.lifecycle.postponed.entry(id).or_insert(now + timeout)
    }

    fn remove(&mut self, id: GroupId, since: Index) -> Result<(), EngineError> {
        let may_be_member = |node: &Node| {
            let changed = node.configuration_index();
            changed > since && (changed > node.commit_index() || node.configuration().is_member(node.id()))
        };
        if self.groups.node(id).is_some_and(may_be_member) {
            self.lifecycle.postponed.remove(&id);
            return Ok(());
        }
        for child in self.machine_mut(id).map(StateMachine::split_off).unwrap_or_default() {
            self.create(child, Some(id))?;
        }
        let is_needed = self.machine(id).is_some_and(|machine| !machine.may_be_removed());
        if self.is_arriving(id) || self.awaits_split(id) || is_needed {
            self.orders().remove_unless_changed(id, since); // a later turn
            return Ok(());
        }
        self.lifecycle.postponed.remove(&id);
        let replica = match (self.groups.remove(&mut self.shared, id), self.repairs.remove(&id)) {
            (Some(mut group), _) => {
                self.forget_reliance(&mut group);
                group.retire(&mut self.shared)?.replica
            }
            (None, Some(repair)) => repair.end(self.shared.now).0,
            (None, None) => return Ok(()),
        };
        self.release_parent(id);
        self.forget_lineage(id);
        self.record(id, TOMBSTONE, None, LogPosition::START);
        self.lifecycle.leaving.insert(id, replica.machine);
        Ok(())
    }
}
