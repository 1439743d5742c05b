//! The simulated program: an engine with a few groups of registers, on each member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::{Engine, Inbox};
use kontiki_raft::{Configuration, GroupId, NodeId};
use kontiki_sim::{Birth, End, Process, Spawner, StartFailure, Subject, Violation};
use kontiki_transport::Frame;

use crate::clients::{self, SharedClients, of};
use crate::desk::Desks;
use crate::recipe::Rule;
use crate::registers::{Registers, Replicas};
use crate::scenario::{Scenario, Variant};
use crate::story::{self, SharedStory};

/// The registers and their clients.
pub struct Program {
    scenario: Scenario,
    clients: SharedClients,
    story: SharedStory,
    spawner: Option<Spawner>,
    /// For each running member: what adds replicas to it, and the groups that it has.
    running: BTreeMap<NodeId, (Replicas, BTreeSet<GroupId>)>,
}

impl Program {
    pub(crate) fn new(scenario: &Scenario, clients: SharedClients, story: SharedStory) -> Program {
        Program { scenario: scenario.clone(), clients, story, spawner: None, running: BTreeMap::new() }
    }

    fn now(&self) -> Duration {
        self.spawner.as_ref().map_or(Duration::ZERO, Spawner::now)
    }

    /// Starts the upper half of each range that has split on this member. After a restart, this happens again when the
    /// entry of the split is applied again.
    fn start_halves(&mut self, member: NodeId, engine: &mut Engine<Registers>) -> Result<(), StartFailure> {
        let Some((replicas, groups)) = self.running.get_mut(&member) else { return Ok(()) };
        for group in self.scenario.first_groups() {
            let half = self.scenario.upper_half(group);
            let split = engine.machine(group).and_then(Registers::split).filter(|_| !groups.contains(&half));
            let Some(split) = split.cloned() else { continue };
            let founders = replicas.founders(Configuration::of(self.scenario.founders(half)));
            let desk = replicas.add(engine, half, &founders, |mut registers| {
                registers.state.values = split.values;
                registers
            })?;
            groups.insert(half);
            of(&self.clients).split(member, &split.at, half, desk);
        }
        Ok(())
    }
}

impl Subject for Program {
    type Machine = Registers;

    fn groups(&self) -> Vec<GroupId> {
        let halves = self.scenario.first_groups().map(|group| self.scenario.upper_half(group));
        self.scenario.first_groups().chain(halves.filter(|_| self.scenario.variant == Variant::Ranges)).collect()
    }

    fn start(&mut self, birth: Birth) -> Result<Process<Registers>, StartFailure> {
        let (member, scenario) = (birth.member, &self.scenario);
        let splits = scenario.variant == Variant::Ranges;
        let compacts = scenario.recipe.rule != Rule::Compaction && !splits;
        let (mut engine, mut replicas) = Replicas::open(&birth, scenario.recipe.seed, compacts)?;
        let mut desks = Desks::new();
        for group in scenario.first_groups() {
            let founders = match scenario.founders(group) {
                _ if scenario.is_uniform() => (*birth.founders).clone(),
                founders if founders.contains(&member) => Configuration::of(founders),
                _ => continue,
            };
            let prepare = |registers: Registers| if splits { registers.may_split() } else { registers };
            desks.insert(group, replicas.add(&mut engine, group, &replicas.founders(founders), prepare)?);
        }
        self.running.insert(member, (replicas, desks.keys().copied().collect()));
        let inbox = Arc::new(Inbox::default());
        of(&self.clients).open(member, inbox.clone(), desks);
        Ok(Process { engine, inbox, tasks: Vec::new(), waits_for_space: None, log_written: None })
    }

    fn ended(&mut self, member: NodeId, _end: &End) {
        self.running.remove(&member);
        of(&self.clients).close(self.now(), member);
    }

    fn arrived(&mut self, at: Duration, sent: Duration, from: NodeId, to: NodeId, frame: &Frame) {
        story::of(&self.story).traffic.arrive(at, sent, (from, to), frame);
    }

    fn begin(&mut self, spawner: &Spawner) {
        self.spawner = Some(spawner.clone());
        clients::work(&self.clients, spawner, self.scenario.recipe.seed, self.scenario.recipe.groups);
    }

    /// A group that a member does not have would otherwise count as damaged there.
    fn changed(&mut self, _at: Duration, member: NodeId) -> Option<BTreeSet<GroupId>> {
        self.running.get(&member).filter(|_| !self.scenario.is_uniform()).map(|(_, groups)| groups.clone())
    }

    fn needs_periods(&self) -> bool {
        false
    }

    fn turned(&mut self, now: Duration, member: NodeId, engine: &mut Engine<Registers>) -> Result<(), Violation> {
        story::of(&self.story).traffic.end_turn(member);
        if self.scenario.variant == Variant::Ranges {
            let failed = |failure: StartFailure| Violation { property: "Members start", at: now, what: failure.reason };
            self.start_halves(member, engine).map_err(failed)?;
        }
        let mut clients = of(&self.clients);
        clients.collect(now, member);
        clients.report(&self.story);
        Ok(())
    }
}
