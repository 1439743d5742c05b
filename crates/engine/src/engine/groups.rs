//! All replicas of a process that have a core. Those that have slept for a while are packed. Whoever needs to change
//! one gets it unpacked, and need not know this.

use std::collections::VecDeque;
use std::sync::Arc;

use kontiki_raft::{Configuration, GroupId, LogPosition, Node};

use crate::engine::inputs::GroupInput;
use crate::error::EngineError;
use crate::group::{Activity, Group, Packed};
use crate::held::Held;
use crate::machine::StateMachine;
use crate::quiescence::{Rest, Round};
use crate::requests::proposals::Proposals;
use crate::shared::TurnContext;
use crate::table::{GroupSlot, Table};

/// Limit for the groups that are packed in a tick, so that it does not take long.
const PACKED_MAX: usize = 4_000;

/// A group and what the engine notes about it. In a routine turn, only a worker looks into the group. The fields that the
/// serial part of the turn uses are kept together, so that they take few cache misses.
#[repr(C)]
pub(crate) struct Slot<S: StateMachine> {
    pub id: GroupId,
    /// True if the group is in the list of those that this turn has to serve.
    pub touched: bool,
    /// True if it is in the list of those that may be packed.
    idle: bool,
    /// About how many entries were not applied when the group was last served.
    pub unapplied: u8,
    /// The ticks, inputs and proposals that this turn has not passed to the group yet. There are none between turns.
    pub due_ticks: u32,
    pub inputs: VecDeque<GroupInput>,
    pub proposals: Proposals,
    /// Set if this turn has flushed the group and applied its entries, and nothing has happened in it since.
    pub served: Option<Served>,
    pub rest: Rest,
    pub group: Group<S>,
}

/// What the end of a turn needs to know about a group.
#[derive(Clone, Copy)]
pub(crate) struct Served {
    /// The result of [`Group::apply`].
    pub has_more: bool,
    /// The position for the commits file.
    pub applied: Option<LogPosition>,
    pub is_checkpoint_due: bool,
    pub activity: Option<Activity>,
}

impl<S: StateMachine> Slot<S> {
    fn new(group: Group<S>) -> Box<Slot<S>> {
        Box::new(Slot {
            id: group.id(),
            unapplied: 0,
            due_ticks: 0,
            group,
            touched: false,
            idle: false,
            rest: Rest::default(),
            inputs: VecDeque::new(),
            proposals: Proposals::default(),
            served: None,
        })
    }

    /// Applies committed entries. The group must have been flushed.
    pub fn apply(&mut self, shared: &mut TurnContext) -> Result<Served, EngineError> {
        let has_more = self.group.apply(shared)?;
        let is_checkpoint_due = self.group.is_checkpoint_due(shared);
        // Beginning a checkpoint can change whether the state machine needs ticks.
        let activity = if is_checkpoint_due { None } else { self.group.steady_activity(shared) };
        Ok(Served { has_more, applied: self.group.guarded_position(), is_checkpoint_due, activity })
    }

    /// While many groups are awake, they do not get every tick. A lease would then last too long, so a group that has one
    /// gets all ticks up to the present one before anything else happens in it. Such a group never quiesces.
    pub fn catch_up(&mut self, shared: &mut TurnContext, tick: u32) -> Result<(), EngineError> {
        if !shared.quiescence_enabled {
            return Ok(());
        }
        if self.group.members().lease.is_none() {
            self.rest.ticked = tick;
            return Ok(());
        }
        let missed = tick.wrapping_sub(std::mem::replace(&mut self.rest.ticked, tick));
        (0..missed).try_for_each(|_| self.group.tick(shared))
    }
}

enum Form<S: StateMachine> {
    Unpacked(Box<Slot<S>>),
    Packed(Box<Packed<S>>),
}

impl<S: StateMachine> Form<S> {
    fn unpack(self) -> Box<Slot<S>> {
        match self {
            Form::Unpacked(slot) => slot,
            Form::Packed(packed) => Slot::new(packed.unpack()),
        }
    }

    fn machine(&mut self) -> (GroupId, &mut S) {
        match self {
            Form::Unpacked(slot) => (slot.group.id(), slot.group.machine_mut()),
            Form::Packed(packed) => (packed.id, &mut packed.machine),
        }
    }
}

/// All groups with a core.
pub(crate) struct Groups<S: StateMachine> {
    table: Table<Form<S>>,
    /// Those that need ticks, if groups may quiesce.
    pub round: Round,
    /// Quiesced groups that are not packed, with the tick at which this was noted.
    idle: VecDeque<(GroupSlot, u32)>,
    tick: u32,
}

impl<S: StateMachine> Default for Groups<S> {
    fn default() -> Groups<S> {
        Groups { table: Table::default(), round: Round::default(), idle: VecDeque::new(), tick: 0 }
    }
}

impl<S: StateMachine> Groups<S> {
    pub fn len(&self) -> usize {
        self.table.len()
    }

    pub fn place(&self, id: GroupId) -> Option<GroupSlot> {
        self.table.place(id)
    }

    /// Adds a group that is not there yet.
    pub fn insert(&mut self, group: Group<S>) -> GroupSlot {
        let (id, mut slot) = (group.id(), Slot::new(group));
        slot.rest.ticked = self.tick;
        self.table.insert(id, Form::Unpacked(slot))
    }

    /// Removes a group. The proposals of this turn wait for its next core.
    pub fn remove(&mut self, shared: &mut TurnContext, id: GroupId) -> Option<Group<S>> {
        self.round.remove(self.place(id)?);
        let Slot { mut group, proposals, inputs, .. } = *self.table.remove(id)?.unpack();
        debug_assert!(inputs.is_empty(), "queued inputs are handled before anything else happens to their group");
        if !proposals.is_empty() {
            group.replica_mut().park(shared, proposals);
        }
        Some(group)
    }

    /// Takes a group out for a worker.
    pub fn lend(&mut self, place: GroupSlot) -> Option<Box<Slot<S>>> {
        self.table.lend(place).map(Form::unpack)
    }

    pub fn put_back(&mut self, place: GroupSlot, slot: Box<Slot<S>>) {
        self.table.put_back(place, Form::Unpacked(slot));
    }

    /// The group at this place. If it was packed, it is packed again later, unless it wakes.
    pub fn at(&mut self, place: GroupSlot) -> Option<&mut Slot<S>> {
        if self.packed(place).is_some() {
            self.unpack(place);
        }
        self.unpacked(place)
    }

    pub fn get_mut(&mut self, id: GroupId) -> Option<&mut Group<S>> {
        self.at(self.place(id)?).map(|slot| &mut slot.group)
    }

    #[cold]
    fn unpack(&mut self, place: GroupSlot) {
        self.table.convert(place, |form| Form::Unpacked(form.unpack()));
        self.pack_later(place);
    }

    /// The group at this place, unless it is packed.
    pub fn unpacked(&mut self, place: GroupSlot) -> Option<&mut Slot<S>> {
        match self.table.get_mut(place)? {
            Form::Unpacked(slot) => Some(slot),
            Form::Packed(_) => None,
        }
    }

    /// The group at this place, if it is packed.
    pub fn packed(&self, place: GroupSlot) -> Option<&Packed<S>> {
        match self.table.get(place)? {
            Form::Unpacked(_) => None,
            Form::Packed(packed) => Some(packed),
        }
    }

    /// The places of all groups that are not packed, and of the packed ones for which something matters.
    pub fn places(&self, matters: impl Fn(&Packed<S>) -> bool) -> Vec<GroupSlot> {
        self.table.find(|form| match form {
            Form::Unpacked(_) => true,
            Form::Packed(packed) => matters(packed),
        })
    }

    /// All groups, in no certain order.
    pub fn ids(&self) -> impl Iterator<Item = GroupId> {
        let id = |place| match self.table.get(place)? {
            Form::Unpacked(slot) => Some(slot.group.id()),
            Form::Packed(packed) => Some(packed.id),
        };
        self.places(|_| true).into_iter().filter_map(id)
    }

    /// Packs a group when it has slept for a while.
    pub fn pack_later(&mut self, place: GroupSlot) {
        if self.unpacked(place).is_some_and(|slot| !std::mem::replace(&mut slot.idle, true)) {
            self.idle.push_back((place, self.tick));
        }
    }

    /// True if no quiesced group waits to be packed.
    pub fn are_all_packed(&self) -> bool {
        self.idle.is_empty()
    }

    /// Packs groups that have slept for an election timeout. `tick` is the number of the present tick.
    pub fn pack_idle(&mut self, shared: &mut TurnContext, tick: u32) {
        self.tick = tick;
        let timeout_ticks = shared.raft.election_timeout_ticks;
        let is_old = |since: u32| tick.wrapping_sub(since) >= timeout_ticks;
        for _ in 0..PACKED_MAX {
            let Some(&(place, _)) = self.idle.front().filter(|(_, since)| is_old(*since)) else { break };
            self.idle.pop_front();
            let Some(slot) = self.unpacked(place) else { continue };
            slot.idle = false;
            if is_old(slot.rest.ticked) {
                self.pack(shared, place);
            } else {
                self.pack_later(place);
            }
        }
        if self.idle.is_empty() {
            self.idle = VecDeque::new();
        }
    }

    /// Packs a group if it is quiesced and nothing waits in it.
    pub fn pack(&mut self, shared: &mut TurnContext, place: GroupSlot) {
        let sleeps = !self.round.is_awake(place);
        if sleeps && self.unpacked(place).is_some_and(|slot| !slot.touched && slot.group.can_pack()) {
            self.table.convert(place, |form| Form::Packed(Box::new(form.unpack().group.pack(shared))));
        }
    }
}

/// What can be seen of a group without unpacking it.
impl<S: StateMachine> Groups<S> {
    fn view<'g, T>(
        &'g self,
        id: GroupId,
        unpacked: impl FnOnce(&'g Slot<S>) -> T,
        packed: impl FnOnce(&'g Packed<S>) -> T,
    ) -> Option<T> {
        Some(match self.table.get(self.place(id)?)? {
            Form::Unpacked(slot) => unpacked(slot),
            Form::Packed(group) => packed(group),
        })
    }

    pub fn node(&self, id: GroupId) -> Option<&Node> {
        self.view(id, |slot| slot.group.node(), Packed::node)
    }

    pub fn members(&self, id: GroupId) -> Option<&Arc<Configuration>> {
        self.view(id, |slot| slot.group.members(), Packed::members)
    }

    pub fn held(&self, id: GroupId) -> Option<Held> {
        let packed = |packed: &Packed<S>| Held { unsaved_bytes: packed.machine.unsaved_bytes(), ..Held::default() };
        self.view(id, |slot| slot.group.held(), packed)
    }

    pub fn sleeps(&self, id: GroupId) -> bool {
        self.place(id).is_some_and(|place| !self.round.is_awake(place))
    }

    pub fn awaits_followers(&self, id: GroupId) -> bool {
        self.view(id, |slot| slot.group.awaits_followers(), |_| false).unwrap_or(false)
    }

    pub fn machine(&self, id: GroupId) -> Option<&S> {
        self.view(id, |slot| slot.group.machine(), |packed| &packed.machine)
    }

    pub fn machine_mut(&mut self, id: GroupId) -> Option<&mut S> {
        self.table.get_mut(self.place(id)?).map(|form| form.machine().1)
    }

    /// All state machines, beginning with the one after this group's.
    pub fn machines(&mut self, after: Option<GroupId>) -> impl Iterator<Item = (GroupId, &mut S)> {
        self.table.around(after).map(Form::machine)
    }
}
