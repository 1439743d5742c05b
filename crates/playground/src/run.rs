//! A run: a simulated cluster that follows from a recipe, and can be played forward and back.

mod interventions;
mod refusals;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kontiki_engine::Settings;
use kontiki_raft::{Configuration, GroupId, NodeId};
use kontiki_sim::{Action, Checker, Cluster, Pace, Plan, Quality, Violation, checkers};

use crate::clients::{self, Clients, SharedClients};
use crate::command::{Call, Command, CommandError, Request};
use crate::disks::{Disks, Stored};
use crate::instruction::{Instruction, Timed};
use crate::properties::PROPERTIES;
use crate::recipe::{ELECTION_TICKS, END, Recipe, Rule, TICK};
use crate::registers::ENTRY_BYTES;
use crate::scenario::{Scenario, Variant};
use crate::story::{self, Counted, SharedStory, Teller};
use crate::subject::Program;
use crate::words;

/// A link without faults. Slow enough that people can follow the messages.
const LINK: Quality =
    Quality { delay_us: 45_000, jitter_us: 30_000, loss: 0, doubled: 0, reordered: 0, late: 0, late_ms: 0 };

/// Where going forward ends early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// After the next event or message.
    Event,
    /// After the next election that has a winner.
    Election,
    /// After the next commit.
    Commit,
}

/// A simulated cluster that follows from a recipe.
pub struct Run {
    scenario: Scenario,
    cluster: Cluster<Program>,
    clients: SharedClients,
    story: SharedStory,
    /// The steps of the scenario.
    steps: Vec<Timed>,
    next_step: usize,
    end: Duration,
    violation: Option<Violation>,
    /// The requests that were checked last, and what was wrong.
    checked: (usize, Option<(u64, String)>),
    disks: Mutex<Disks>,
}

impl Run {
    /// Starts a run. Nothing of the recipe has happened yet.
    ///
    /// # Errors
    /// If this build cannot break the recipe's rule.
    pub fn new(recipe: Recipe) -> Result<Run, String> {
        Run::of(recipe.into())
    }

    /// Starts the run of a scenario.
    ///
    /// # Errors
    /// As [`Run::new`].
    pub fn of(scenario: Scenario) -> Result<Run, String> {
        if scenario.planted() != 0 && cfg!(not(feature = "broken")) {
            return Err(format!(
                "this build of the playground cannot disable Raft's safety rules; `{}` requires a build with the \
                 `broken` feature",
                scenario.rule()
            ));
        }
        let (clients, story) = (Arc::new(Mutex::new(Clients::new(&scenario))), SharedStory::default());
        plant(&scenario);
        let program = Program::new(&scenario, clients.clone(), story.clone());
        let mut all: Vec<Box<dyn Checker>> =
            vec![Box::new(Teller { story: story.clone(), is_basic: scenario.is_basic })];
        // With a broken rule, people should see what follows from that. So only the properties that the rules protect
        // are checked, and not the rules themselves.
        let follows_all = scenario.recipe.rule == Rule::None && scenario.planted() == 0;
        let is_checked = |name: &str| follows_all || PROPERTIES.iter().any(|own| own.name == name);
        for checker in checkers::all().into_iter().filter(|checker| is_checked(checker.property())) {
            all.push(Box::new(Counted { checker, story: story.clone() }));
        }
        let mut cluster = Cluster::new(plan(&scenario), program, all).map_err(|violation| violation.to_string())?;
        cluster.simplify_ends();
        let (end, disks) = (Duration::ZERO, Mutex::default());
        Ok(Run {
            steps: scenario.steps(),
            scenario,
            cluster,
            clients,
            story,
            next_step: 0,
            end,
            violation: None,
            checked: (0, None),
            disks,
        })
    }

    /// The recipe of this run. To repeat a run, use [`Run::scenario`], which may have further settings and steps.
    pub fn recipe(&self) -> &Recipe {
        &self.scenario.recipe
    }

    /// The recipe with all settings.
    pub fn scenario(&self) -> &Scenario {
        &self.scenario
    }

    /// The groups that exist now. Ranges are in the order of their keys.
    pub fn groups(&self) -> Vec<GroupId> {
        match self.scenario.variant {
            Variant::Ranges => clients::of(&self.clients).ranges.iter().map(|(_, group)| group).collect(),
            _ => (1..=self.scenario.recipe.groups).map(GroupId).collect(),
        }
    }

    /// What the disk of a member has of a group.
    pub(crate) fn stored(&self, member: NodeId, group: GroupId) -> Option<Arc<Stored>> {
        self.disks.lock().unwrap_or_else(PoisonError::into_inner).read(&self.cluster, member, group)
    }

    /// The cluster.
    pub fn cluster(&self) -> &Cluster<Program> {
        &self.cluster
    }

    /// The clients.
    pub fn clients(&self) -> &SharedClients {
        &self.clients
    }

    /// The story so far.
    pub fn story(&self) -> &SharedStory {
        &self.story
    }

    /// The present time.
    pub fn now(&self) -> Duration {
        self.cluster.now()
    }

    /// The time until which this run has been played.
    pub fn end(&self) -> Duration {
        self.end
    }

    /// The first violated property. Nothing happens after it.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// The fingerprint of everything that has happened.
    pub fn hash(&self) -> String {
        self.cluster.trace().fingerprint().to_string()
    }

    /// A copy of this run at the same time, with the same future.
    ///
    /// # Errors
    /// As [`Run::new`].
    pub fn fork(&self) -> Result<Run, String> {
        let mut copy = Run::of(self.scenario.clone())?;
        copy.seek(self.now(), None)?;
        copy.end = self.end;
        Ok(copy)
    }

    /// Goes forward or back to a time. Going forward may end earlier.
    ///
    /// # Errors
    /// As [`Run::new`].
    pub fn seek(&mut self, to: Duration, stop: Option<Stop>) -> Result<(), String> {
        let to = to.min(END);
        if to < self.now() {
            let end = self.end;
            *self = Run::of(self.scenario.clone())?;
            self.end = end;
        }
        plant(&self.scenario);
        match stop {
            None => self.play(to),
            Some(stop) => {
                let before = self.mark(stop);
                while self.violation.is_none() && self.now() < to && self.mark(stop) == before {
                    let next = self.cluster.next_event().unwrap_or(to);
                    let step = self.steps.get(self.next_step).map_or(to, |step| step.at);
                    self.play(next.min(step).min(to));
                }
            }
        }
        self.end = self.end.max(self.now());
        Ok(())
    }

    /// Changes when the event has happened for which the run should stop.
    fn mark(&self, stop: Stop) -> (usize, usize) {
        let story = story::of(&self.story);
        match stop {
            Stop::Event => (story.events.len(), story.traffic.count() as usize),
            Stop::Election => (story.reigns.len(), 0),
            Stop::Commit => (story.events.iter().filter(|event| event.kind == "committed").count(), 0),
        }
    }

    /// Runs until a time, with the steps of the recipe.
    fn play(&mut self, to: Duration) {
        while let Some(step) = self.steps.get(self.next_step).filter(|step| step.at <= to) {
            let step = step.clone();
            self.next_step += 1;
            self.run_until(step.at);
            match &step.instruction {
                Instruction::Command(command) => self.carry_out(command),
                Instruction::Intervention(intervention) => self.intervene(intervention),
            }
            self.run_until(step.at);
        }
        self.run_until(to);
    }

    fn run_until(&mut self, to: Duration) {
        if self.violation.is_none()
            && let Err(violation) = self.cluster.run_until(to)
        {
            self.stop(violation);
        }
        self.hear_clients();
    }

    fn stop(&mut self, mut violation: Violation) {
        // Checkers begin with the name of the group, which is of no use here.
        if let Some((group, rest)) = violation.what.split_once(": ")
            && group.starts_with('g')
            && !group.contains(' ')
        {
            violation.what = rest.to_owned();
        }
        violation.what = words::spell_positions(&violation.what);
        let text = format!("{} is violated: {}", violation.property, violation.what);
        story::of(&self.story).say(violation.at, None, "violation", text);
        self.violation = Some(violation);
    }

    /// Adds the results of clients to the story that no member has reported.
    fn hear_clients(&mut self) {
        let mut clients = clients::of(&self.clients);
        clients.expire(self.cluster.now());
        clients.report(&self.story);
    }

    /// Does something now. Later steps of the recipe are removed.
    ///
    /// # Errors
    /// If it is not possible.
    pub fn act(&mut self, command: Command) -> Result<(), String> {
        self.instruct(Instruction::Command(command))
    }

    /// As [`Run::act`], for any instruction.
    pub(crate) fn instruct(&mut self, instruction: Instruction) -> Result<(), String> {
        if let Some(violation) = &self.violation {
            return Err(format!(
                "the simulation stopped because {} was violated; rewind the timeline first",
                violation.property
            ));
        }
        if self.now() >= END {
            return Err("a run is limited to one hour; rewind the timeline first".to_owned());
        }
        match &instruction {
            Instruction::Command(command) => self.check(command)?,
            Instruction::Intervention(intervention) => {
                self.check_intervention(intervention).map_err(|refusal| refusal.to_string())?
            }
        }
        self.add_step(instruction);
        Ok(())
    }

    /// Does something now, as a step of a recipe does: it has no effect if it is not possible.
    pub fn apply(&mut self, command: Command) {
        self.add_step(Instruction::Command(command));
    }

    /// As [`Run::apply`], for the text of any step that a [`Scenario`] can have.
    ///
    /// # Errors
    /// If the text is not a command.
    pub fn apply_text(&mut self, text: &str) -> Result<(), CommandError> {
        self.add_step(text.parse()?);
        Ok(())
    }

    pub(crate) fn add_step(&mut self, instruction: Instruction) {
        plant(&self.scenario);
        self.steps.truncate(self.next_step);
        self.steps.push(Timed { at: self.now(), instruction });
        self.scenario.set_steps(&self.steps);
        self.play(self.now());
        self.end = self.now();
    }

    fn carry_out(&mut self, command: &Command) {
        if self.violation.is_some() || self.check_limits(command).is_err() {
            return;
        }
        self.disks = Mutex::default(); // a command may replace or damage a disk without a write
        if !matches!(command, Command::Request(_)) {
            story::of(&self.story).say(self.cluster.now(), None, "done", command.to_string());
        }
        match command {
            // The core would hand over to another member.
            Command::Action(Action::Transfer(target)) if self.cluster.resolve(*target) == self.leader() => {}
            Command::Action(action) => {
                if let Err(violation) = self.cluster.act(action) {
                    self.stop(violation);
                }
                if self.scenario.is_basic {
                    self.drop_messages_of_crashed_members();
                }
            }
            Command::Link(from, to, kind) => {
                let action = Action::Link(*from, *to, kind.quality(LINK));
                if let Err(violation) = self.cluster.act(&action) {
                    self.stop(violation);
                }
            }
            Command::Drop(id) => drop(self.cluster.drop_frame(*id)),
            Command::Hold(id) => drop(self.cluster.hold_frame(*id)),
            Command::Deliver(id) => drop(self.cluster.deliver_frame(*id)),
            Command::Clients(on) => clients::of(&self.clients).work = *on,
            Command::Request(request) => self.request(request),
        }
    }

    /// Makes it possible to crash a leader between its local append and the replication, as the paper's figures do.
    fn drop_messages_of_crashed_members(&mut self) {
        for frame in self.cluster.frames() {
            if self.cluster.engine(frame.from).is_none() {
                self.cluster.drop_frame(frame.id);
            }
        }
    }

    fn leader(&self) -> Option<NodeId> {
        self.cluster.leader(GroupId(1))
    }

    fn request(&mut self, request: &Request) {
        let Request { group, member, key, call } = request;
        let Some(member) = self.cluster.resolve(*member) else { return };
        let (group, member) = clients::of(&self.clients).route((GroupId(*group), member), key, call);
        let here = match call {
            Call::ReadLocal => self.cluster.engine(member).and_then(|engine| engine.machine(group)),
            Call::Read | Call::Write(_) => None,
        };
        let here = here.and_then(|machine| machine.state.values.get(key).cloned());
        clients::of(&self.clients).ask(self.cluster.now(), (group, member), key, call, here, false);
    }

    /// What is wrong with the results of the clients, if anything is.
    pub fn check_clients(&mut self) -> Option<String> {
        self.wrong_answer().map(|(_, what)| what)
    }

    /// The number of the request whose result does not fit the others, and what is wrong with it.
    pub(crate) fn wrong_answer(&mut self) -> Option<(u64, String)> {
        let clients = clients::of(&self.clients);
        let ended = clients.asked().iter().filter(|one| one.ended.is_some()).count();
        if ended != self.checked.0 {
            self.checked = (ended, clients.check());
        }
        self.checked.1.clone()
    }

    /// The quality of links without faults.
    pub fn good_link(&self) -> Quality {
        LINK
    }
}

/// The newest configuration of a group that any running member has.
pub fn membership(run: &Run, group: GroupId) -> Arc<Configuration> {
    let cluster = run.cluster();
    let running = cluster.ids().into_iter().filter_map(|id| cluster.engine(id)?.node(group));
    let newest = running.max_by_key(|node| (node.term(), node.commit_index()));
    match newest {
        Some(node) if !node.configuration().members().is_empty() => node.configuration().clone(),
        _ => Arc::new(Configuration::of(run.scenario().founders(group))),
    }
}

/// Breaks the rule of this scenario in the core, for all that this thread does next.
fn plant(scenario: &Scenario) {
    #[cfg(feature = "broken")]
    kontiki_raft::planted::plant(scenario.planted());
    #[cfg(not(feature = "broken"))]
    let _ = scenario;
}

/// The properties of the cluster. All times are long enough that people can follow what happens.
fn plan(scenario: &Scenario) -> Plan {
    let recipe = &scenario.recipe;
    let hour = Duration::from_secs(3_600);
    let mut plan = Plan::calm(recipe.seed, recipe.members);
    plan.spares = recipe.spares;
    plan.network = LINK;
    plan.disk = Pace { log_us: (12_000, 12_000), background_us: (40_000, 20_000) };
    let defaults = Settings::default();
    plan.settings = Settings {
        tick: TICK,
        raft: kontiki_raft::Settings {
            election_timeout_ticks: ELECTION_TICKS,
            heartbeat_interval_ticks: 12,
            pre_vote: recipe.pre_vote && recipe.rule != Rule::RandomTimeouts,
            check_quorum: !scenario.is_basic,
            append_bytes_max: 1, // one entry in each message
            ..defaults.raft
        },
        checkpoint_bytes: recipe.snapshot_after * ENTRY_BYTES,
        unsaved_bytes_max: u64::MAX / 2,
        checkpoint_quiet: hour,
        checkpoint_age: hour,
        trailing_entries: 4,
        follower_bytes_max: 0,
        read_retry: Duration::from_secs(1),
        repair_retry: Duration::from_secs(1),
        scrub_cpu_permille: 0,
        ..defaults
    };
    plan
}
