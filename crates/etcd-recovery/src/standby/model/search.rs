//! What can happen in each state. The search is exhaustive within a budget of commands, writes and faults.

use kontiki_kv::standby::{Action, Role, StandbyCommand};
use kontiki_sync::Mutex;
use stateright::{Model, Property};

use super::calls::{Answer, Call, Invocation, Question, Site, Verb};
use super::process::Next;
use super::runs::{RunId, Runs};
use super::stores::Reach;
use super::world::{Emergency, Violation, World};
use crate::bug::PLANTED;
use crate::standby::etcd::marker_for_export;
use crate::standby::etcd::may_have_seeded_etcd;

pub const SAFE: &str = "every promise holds";
pub const REPLACED: &str = "another cluster becomes the primary";

/// What is left to happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Budget {
    /// Commands, and the [`Deed`]s of an operator.
    pub commands: u8,
    pub writes: u8,
    pub faults: u8,
}

/// What an operator does between two commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deed {
    /// Restores the etcd from an export of this store.
    SeedEtcd(Site),
    /// `kontiki standby detach` at this source of the etcd.
    DetachEtcd(Site),
    /// Moves the clients to the etcd without promoting it.
    UseEtcd,
    Rebuild(Site),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    Start(Invocation),
    Operate(Deed),
    /// The command that runs gets the answer to its call.
    Continue,
    Write(Site),
    /// A delayed request arrives.
    Deliver,
    /// All stores respond again.
    Heal,
    // The remaining events are faults, and so is starting a second command.
    /// The other command runs.
    Overtake,
    Kill,
    LoseReply,
    Delay,
    Fail(Site, Reach),
    Disarm(Site),
    /// An etcd before 3.6 lets deletions through its fence after a NOSPACE alarm.
    WriteThroughFence,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Running {
    invocation: Invocation,
    run: RunId,
    /// True once it has run `--switch`, after which it looks at the source for the last time.
    has_switched: bool,
    /// True if somebody has tampered with the etcd's fence while it ran.
    has_met_tampering: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub world: World,
    /// The last one runs.
    commands: Vec<Running>,
    /// The state in which a command has sent a request that has not arrived yet.
    delayed: Option<RunId>,
    budget: Budget,
}

pub struct Search {
    pub start: World,
    pub budget: Budget,
    pub menu: Vec<Invocation>,
    pub deeds: Vec<Deed>,
    pub bug: u8,
    pub runs: Mutex<Runs>,
}

/// The numbers of commands outside the budget, which must not repeat its epochs.
pub const FIRST_OF_SETUP: u8 = 100;
const FIRST_OF_WAY_OUT: u8 = 200;

impl Search {
    fn call_of(&self, run: RunId) -> Option<Call> {
        match self.runs.lock().next(run) {
            Next::Calls(call) => Some(call.clone()),
            Next::Exits(_) => None,
        }
    }

    /// Runs a command without any fault. Returns whether it has succeeded.
    pub fn run_alone(&self, world: &mut World, invocation: Invocation, number: u8) -> bool {
        let mut run = self.runs.lock().start(invocation, number);
        while let Some(call) = self.call_of(run) {
            let answer = world.answer(&call);
            run = self.runs.lock().resume(run, answer);
        }
        matches!(self.runs.lock().next(run), Next::Exits(Ok(())))
    }

    /// Whether at most this many runs of `promote` or `abort` leave exactly one primary.
    fn has_way_out(&self, world: &World, commands: u8) -> bool {
        let leads_out = |pair: &Invocation| {
            [Verb::Abort, Verb::Promote].into_iter().any(|verb| {
                let mut world = world.clone();
                self.run_alone(&mut world, Invocation { verb, ..*pair }, FIRST_OF_WAY_OUT + commands);
                world.violation.is_none() && self.has_way_out(&world, commands - 1)
            })
        };
        let mut pairs = self.menu.iter().filter(|invocation| invocation.verb == Verb::Promote);
        world.primaries().len() == 1 || commands > 0 && pairs.any(leads_out)
    }

    fn is_possible(deed: Deed, world: &World) -> bool {
        let has_etcd = |site: Site| world[site].record.as_ref().is_some_and(|it| it.role == Role::SourceOfEtcd);
        match deed {
            Deed::SeedEtcd(site) => {
                world.primaries() == [site] && world[site].record.as_ref().is_none_or(may_have_seeded_etcd)
            }
            Deed::DetachEtcd(site) => world.primaries() == [site] && has_etcd(site),
            Deed::UseEtcd => world.is_etcd_isolated && world[Site::Etcd].accepts_writes(),
            Deed::Rebuild(site) => world.primaries() == [site] && world.emergency.is_none(),
        }
    }

    fn operate(&self, deed: Deed, world: &mut World) {
        match deed {
            Deed::SeedEtcd(site) => {
                PLANTED.set(self.bug);
                let record = world[site].record.as_ref();
                let marker = marker_for_export(site.cluster_id(), record, record.is_none());
                world[Site::Etcd] = world[site].exported(marker);
                world.is_etcd_isolated = true;
            }
            Deed::DetachEtcd(site) => {
                let epoch = world[site].record.as_ref().unwrap().epoch;
                drop(world[site].apply(&StandbyCommand { epoch, action: Action::Forget }));
            }
            Deed::UseEtcd => {
                world.emergency = Some(Emergency::Unannounced);
                world.is_etcd_isolated = false;
                world.write(Site::Etcd);
            }
            Deed::Rebuild(site) => {
                world.emergency = Some(Emergency::Unannounced);
                world[site] = world[site].rebuilt(u8::MAX);
            }
        }
    }

    /// Nothing can notice a change at an etcd after the last look of a cutover, or once that etcd has been replaced.
    fn may_tamper_with_etcd(&self, state: &State) -> bool {
        let world = &state.world;
        let is_decided =
            |site: Site| world[site].record.as_ref().is_some_and(|it| it.is_promoted() || !it.is_standby());
        let is_too_late = state.commands.iter().any(|command| command.has_switched)
            || state.delayed.and_then(|run| self.call_of(run)).is_some_and(|call| call.is_promotion());
        !(world[Site::Etcd].fences().is_empty() || is_too_late || is_decided(Site::A) || is_decided(Site::B))
    }

    fn faults(&self, state: &State, events: &mut Vec<Event>) {
        let world = &state.world;
        let running = state.commands.last();
        let call = running.and_then(|command| self.call_of(command.run));
        if let (Some(command), Some(call)) = (running, &call) {
            // A store that fails earlier makes no difference until it is called. An etcd that is stopped cannot be asked
            // whether its fence has been lifted just before.
            if world[call.site].reach == Reach::Up && !call.is_local() {
                events.push(Event::Fail(call.site, Reach::Partitioned));
                if call.site == Site::Etcd && !command.has_met_tampering {
                    events.push(Event::Fail(call.site, Reach::Stopped));
                }
            }
            if call.is_write() {
                events.extend([Event::Kill, Event::LoseReply]);
            }
            // The fence of a follower that stops belongs to no cutover, so its epoch is not checked.
            let is_idle_fence = command.invocation.verb == Verb::Follow && call.raises_fence();
            let may_be_late = call.has_epoch() && !is_idle_fence || call.question == Question::Switched;
            if may_be_late && state.delayed.is_none() {
                events.push(Event::Delay);
            }
        }
        match state.commands.len() {
            // A write is the only thing that the other command can notice.
            1 if state.budget.commands > 0 && call.as_ref().is_some_and(Call::is_write) => {
                events.extend(self.menu.iter().copied().map(Event::Start));
            }
            2 if call.as_ref().is_some_and(Call::is_write) => events.push(Event::Overtake),
            _ => {}
        }
        for site in [Site::A, Site::B] {
            if !world[site].fences().is_empty() {
                events.push(Event::Disarm(site));
            }
        }
        if self.may_tamper_with_etcd(state) {
            events.push(Event::Disarm(Site::Etcd));
            events.extend((state.budget.writes > 0).then_some(Event::WriteThroughFence));
        }
    }

    fn events(&self, state: &State) -> Vec<Event> {
        let State { world, budget, .. } = state;
        let mut events = Vec::new();
        if world.violation.is_some() {
            return events;
        }
        if !state.commands.is_empty() {
            events.push(Event::Continue);
        } else if budget.commands > 0 {
            events.extend(self.menu.iter().copied().map(Event::Start));
            events.extend(
                self.deeds.iter().filter(|deed| Search::is_possible(**deed, world)).map(|it| Event::Operate(*it)),
            );
            events.extend((!world.is_healed()).then_some(Event::Heal));
        }
        if budget.writes > 0 {
            let primaries = world.primaries().into_iter();
            events.extend(primaries.filter(|site| world[*site].reach != Reach::Stopped).map(Event::Write));
        }
        events.extend(state.delayed.map(|_| Event::Deliver));
        if budget.faults > 0 {
            self.faults(state, &mut events);
        }
        events
    }

    /// Lets the running command make its call. `fault` replaces the answer.
    fn call(&self, state: &mut State, fault: Option<Event>) {
        let command = state.commands.last_mut().unwrap();
        let call = self.call_of(command.run).unwrap();
        let world = &mut state.world;
        let is_etcd_in_use = world.emergency == Some(Emergency::Unannounced) && !world.is_etcd_isolated;
        if command.invocation.verb == Verb::Follow && call.site == Site::Etcd && call.raises_fence() && is_etcd_in_use {
            world.violate(Violation::PrimaryFenced);
        }
        let answer = match fault {
            Some(Event::Delay) => {
                state.delayed = Some(command.run);
                Answer::Lost
            }
            Some(_) => {
                world.answer(&call);
                Answer::Lost
            }
            None => world.answer(&call),
        };
        let has_late_switch = state.delayed.and_then(|run| self.call_of(run)).is_some_and(|late| late.is_local());
        match call.question {
            Question::SwitchEnded if has_late_switch => state.delayed = None,
            Question::SwitchedBack if has_late_switch => world.violate(Violation::SwitchedAfterAbort),
            _ => {}
        }
        command.has_switched |= call.question == Question::Switched;
        command.run = self.runs.lock().resume(command.run, answer);
        if self.call_of(command.run).is_none() {
            state.commands.pop();
        }
    }

    fn apply(&self, state: &mut State, event: Event) {
        let State { world, budget, commands, .. } = state;
        let is_fault = match event {
            Event::Start(_) => !commands.is_empty(),
            Event::Operate(_) | Event::Continue | Event::Write(_) | Event::Deliver | Event::Heal => false,
            _ => true,
        };
        budget.faults -= u8::from(is_fault);
        budget.commands -= u8::from(matches!(event, Event::Start(_) | Event::Operate(_)));
        budget.writes -= u8::from(matches!(event, Event::Write(_) | Event::WriteThroughFence));
        for command in commands.iter_mut() {
            command.has_met_tampering |= matches!(event, Event::Disarm(Site::Etcd) | Event::WriteThroughFence);
        }
        match event {
            Event::Start(invocation) => {
                let run = self.runs.lock().start(invocation, budget.commands);
                commands.push(Running { invocation, run, has_switched: false, has_met_tampering: false });
            }
            Event::Operate(deed) => self.operate(deed, world),
            Event::Continue => return self.call(state, None),
            Event::LoseReply | Event::Delay => return self.call(state, Some(event)),
            Event::Write(site) => world.write(site),
            Event::WriteThroughFence => world.write(Site::Etcd),
            Event::Deliver => drop(world.answer(&self.call_of(state.delayed.take().unwrap()).unwrap())),
            Event::Heal => world.heal(),
            Event::Overtake => commands.reverse(),
            Event::Kill => drop(commands.pop()),
            Event::Fail(site, reach) => {
                world[site].reach = reach;
                return self.call(state, None);
            }
            Event::Disarm(site) => world[site].disarm(),
        }
        world.check();
    }

    /// The calls and answers of a path, for people.
    pub fn describe(&self, events: &[Event]) -> String {
        let mut state = self.init_states().remove(0);
        let mut lines = Vec::new();
        let mut events = events.iter().copied();
        while let Some(event) =
            (self.events(&state) == [Event::Continue]).then_some(Event::Continue).or_else(|| events.next())
        {
            let call = state.commands.last().and_then(|command| self.call_of(command.run));
            match event {
                Event::Continue => lines.extend(call.filter(Call::is_write).map(|call| format!("    {call:?}"))),
                _ => lines.push(format!("{event:?} before {call:?}")),
            }
            self.apply(&mut state, event);
        }
        format!("{}\n{:?}", lines.join("\n"), state.world)
    }
}

impl Model for Search {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        vec![State { world: self.start.clone(), commands: Vec::new(), delayed: None, budget: self.budget }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Event>) {
        actions.extend(self.events(state));
    }

    fn next_state(&self, state: &State, event: Event) -> Option<State> {
        let mut state = state.clone();
        self.apply(&mut state, event);
        // A state without a choice need not be stored.
        while self.events(&state) == [Event::Continue] {
            self.apply(&mut state, Event::Continue);
        }
        let is_at_rest = state.commands.is_empty() && state.delayed.is_none();
        if is_at_rest && state.world.emergency != Some(Emergency::Unannounced) && state.world.violation.is_none() {
            let mut healed = state.world.clone();
            healed.heal();
            if !self.has_way_out(&healed, 2) {
                state.world.violate(Violation::DeadEnd);
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Search>> {
        let is_replaced = |search: &Search, state: &State| {
            let primaries = state.world.primaries();
            primaries.len() == 1 && primaries != search.start.primaries()
        };
        vec![
            Property::always(SAFE, |_, state: &State| state.world.violation.is_none()),
            Property::sometimes(REPLACED, is_replaced),
        ]
    }
}
