//! Runs a cluster with your state machine in the simulator, with faults that follow from a seed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use kontiki_engine::Engine;
use kontiki_raft::{GroupId, NodeId};
use kontiki_sim::{
    Action, Birth, Checker, Cluster, DiskFault, End, Observation, Plan as Faults, Process, Profile, Scope, Spawner,
    StartFailure, StrikeKind, Subject, Task, Violation, checkers,
};
use kontiki_sync::Mutex;
use kontiki_world::Random;

use crate::adapter::Adapter;
use crate::adapter::common::Kind;
use crate::batch::{BatchMachine, Failure};
use crate::calls::Caller;
use crate::context::NodeContext;
use crate::error::StartError;
use crate::group::Group;
use crate::interrupt::Interrupt;
use crate::limits::Limits;
use crate::place::Place;
use crate::settings::Settings;
use crate::storage::{self, Environment, Opened, Plan};
use crate::workers::{Job, Workers};

#[cfg(test)]
mod durable_tests;
#[cfg(test)]
mod tests;

/// The group of a simulated cluster.
const GROUP: GroupId = GroupId(1);
/// Longest pause of a client between two requests.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// How long the members may take to agree after all faults have ended, in virtual time.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(120);
/// One in this many jobs of a state machine stalls.
const JOBS_PER_STALL: u64 = 300;
/// Long reads stall far more often, so that snapshots arrive during them.
const LONG_READS_PER_STALL: u64 = 4;

type MemberTask<M> = Arc<dyn Fn(Caller<M>) -> Task + Send + Sync>;
type Ended = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;
type Live<M> = Arc<dyn Fn(Client<M>) -> Ended + Send + Sync>;
type Check<M> = Arc<dyn Fn(&[&M]) -> Result<(), String> + Send + Sync>;
type Make<M> = Arc<dyn Fn(&Place<'_>) -> Result<M, Failure> + Send + Sync>;

/// A deterministic simulation test of a byte-level state machine. For the typed API, use `typed::Simulation`.
///
/// The whole cluster runs on a single thread, with the production code for the log, consensus and checkpoints. Disks,
/// networks and clocks are simulated: members crash, disks are slow or corrupt data, and messages are lost. The same
/// seed always produces the same run, so every failure is reproducible. Raft's own properties are checked as well.
///
/// The state machine and the clients must not use their own threads, real time or random numbers. They must not depend
/// on the iteration order of a `HashMap` either.
///
/// The simulator sometimes stalls a state machine for several seconds. A durable state machine keeps its files on
/// [`Place::disk`], where a crash can lose any unsynced data. The test fails if the state machine loses data that it
/// had reported as durable, or if [digests](crate::Divergence) differ.
///
/// Clients may split the group. The new groups are subject to the same faults, but only the clients check them, and
/// their members are not replaced.
pub struct Simulation<M: BatchMachine> {
    make: Make<M>,
    clients: Vec<Live<M>>,
    check: Check<M>,
    pub(crate) kind: Kind,
    /// Without limits, the seed decides how much of the log is retained.
    pub(crate) limits: Option<Limits>,
    /// These run in every process of every member.
    pub(crate) tasks: Vec<MemberTask<M>>,
}

impl<M: BatchMachine> fmt::Debug for Simulation<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulation").field("clients", &self.clients.len()).finish_non_exhaustive()
    }
}

/// A failed test.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "seed {seed}: {what}\n\nRun the same seed again to reproduce the failure. The seed injects these faults:\n{faults}"
)]
pub struct SimulationFailure {
    /// The seed of the run.
    pub seed: u64,
    /// A description of the failure.
    pub what: String,
    /// The faults that were injected.
    pub faults: String,
}

impl<M: BatchMachine> Simulation<M> {
    /// Creates a simulated cluster that runs this state machine, with no clients.
    pub fn new(machine: impl Fn(GroupId) -> M + Send + Sync + 'static) -> Simulation<M> {
        Simulation::open(move |place| Ok(machine(place.group())))
    }

    /// Like `new`, but takes the same function as [`Builder::open`](crate::Builder::open).
    pub fn open(machine: impl Fn(&Place<'_>) -> Result<M, Failure> + Send + Sync + 'static) -> Simulation<M> {
        Simulation {
            make: Arc::new(machine),
            clients: Vec::new(),
            check: Arc::new(|_| Ok(())),
            kind: Kind::of::<M>(),
            limits: None,
            tasks: Vec::new(),
        }
    }

    /// Adds a client. The client sends requests until [`Client::next`] returns `None`, and returns an error if it
    /// observes incorrect behavior.
    #[must_use]
    pub fn client<F>(mut self, live: impl Fn(Client<M>) -> F + Send + Sync + 'static) -> Simulation<M>
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        self.clients.push(Arc::new(move |client| Box::pin(live(client))));
        self
    }

    /// Adds a final check of all members' state machines. It runs once the faults have stopped and all members have
    /// applied the same commands.
    #[must_use]
    pub fn check(mut self, check: impl Fn(&[&M]) -> Result<(), String> + Send + Sync + 'static) -> Simulation<M> {
        self.check = Arc::new(check);
        self
    }

    /// Runs the test with the faults generated from this seed.
    ///
    /// # Errors
    /// If a property does not hold.
    pub fn run(&self, seed: u64) -> Result<(), SimulationFailure> {
        let faults = Faults::draw(seed, Profile::Default).with_storage_faults();
        let script = faults.script.to_string();
        let failure = |violation: Violation| SimulationFailure { seed, what: violation.to_string(), faults: script };
        self.run_with(faults).map(|_| ()).map_err(failure)
    }

    fn run_with(&self, faults: Faults) -> Result<Cluster<Members<M>>, Violation> {
        let mut cluster = self.start(faults)?;
        run_through(&mut cluster).map(|()| cluster)
    }

    fn members(&self, seed: u64) -> Members<M> {
        Members {
            make: Arc::clone(&self.make),
            clients: self.clients.clone(),
            check: Arc::clone(&self.check),
            kind: self.kind,
            limits: self.limits,
            tasks: self.tasks.clone(),
            seed,
            town: Arc::default(),
            stalls: false,
            loses_data: true,
        }
    }

    fn start(&self, faults: Faults) -> Result<Cluster<Members<M>>, Violation> {
        let loses_data = faults.script.lines.iter().any(|line| can_lose_synced_data(&line.action));
        let members = Members { stalls: true, loses_data, ..self.members(faults.seed) };
        let checkers = checkers::all().into_iter().map(|checker| Box::new(FirstGroup(checker)) as Box<dyn Checker>);
        let mut cluster = Cluster::new(faults, members, checkers.collect())?;
        cluster.enable_follow_ups();
        Ok(cluster)
    }
}

/// True if data may be missing after this fault although a sync has reported success.
fn can_lose_synced_data(action: &Action) -> bool {
    match action {
        Action::Disk(_, DiskFault::Strike(strike)) => {
            !matches!(strike.kind, StrikeKind::WriteError | StrikeKind::SyncError)
        }
        Action::Rot(..) | Action::Disk(_, DiskFault::SyncFails(_) | DiskFault::SyncsFail(_)) => true,
        _ => false,
    }
}

/// The simulator follows only the logs of the first group, so its checkers must not see the messages of those that were
/// split off.
struct FirstGroup(Box<dyn Checker>);

impl Checker for FirstGroup {
    fn property(&self) -> &'static str {
        self.0.property()
    }

    fn observe(&mut self, at: Duration, what: &Observation<'_>) -> Result<(), Violation> {
        match what {
            Observation::Sent { frame, .. } if frame.group() != GROUP => Ok(()),
            _ => self.0.observe(at, what),
        }
    }

    fn finish(&mut self, at: Duration, live: &[NodeId]) -> Result<(), Violation> {
        self.0.finish(at, live)
    }
}

/// First with faults, then without faults for a majority, then without faults for all members.
fn run_through<M: BatchMachine>(cluster: &mut Cluster<Members<M>>) -> Result<(), Violation> {
    cluster.run_until(cluster.plan().duration)?;
    cluster.subject_mut().finish_work();
    let mut random = Random::new(cluster.plan().seed);
    if let Some(core) = cluster.draw_core(GROUP, &mut random) {
        cluster.heal(&core)?;
        agree(cluster, &core, false)?;
    }
    cluster.heal_all()?;
    let all = cluster.fit_members(GROUP);
    agree(cluster, &all, true)
}

/// A client may wait at a member whose clock stands still, for as long as `is_healed` is false.
fn agree<M: BatchMachine>(
    cluster: &mut Cluster<Members<M>>,
    members: &[NodeId],
    is_healed: bool,
) -> Result<(), Violation> {
    let (began, town) = (cluster.now(), Arc::clone(&cluster.subject_mut().town));
    while cluster.now() < began + CONVERGENCE_TIMEOUT {
        let is_idle = cluster.subject_mut().is_idle() || !is_healed && cluster.now() > began + CONVERGENCE_TIMEOUT / 2;
        if is_idle && cluster.converged(members) && members.iter().all(|member| town.has_settled(*member)) {
            return cluster.check(members);
        }
        cluster.run_for(PAUSE_MAX)?;
    }
    let last_end = town.last_end.lock().clone();
    let what = format!("{members:?}:\n{}\n{last_end}", cluster.describe().join("\n"));
    Err(Violation { property: "Members converge after the faults stop", at: cluster.now(), what })
}

/// What the clients share.
struct Town<M: BatchMachine> {
    /// The running members.
    contexts: Mutex<BTreeMap<NodeId, Arc<NodeContext<M>>>>,
    at_work: AtomicU64,
    closing: AtomicBool,
    complaint: Mutex<Option<String>>,
    /// Why a member has last stopped by itself.
    last_end: Mutex<String>,
}

impl<M: BatchMachine> Town<M> {
    /// True if the state machine of a member has executed all that it was given.
    fn has_settled(&self, member: NodeId) -> bool {
        let replica = self.contexts.lock().get(&member).and_then(|context| context.common.replicas.get(GROUP));
        replica.is_none_or(|replica| replica.task_queue.lock().state().is_some())
    }
}

/// Runs the jobs of a process after delays that follow from the seed.
struct SimulatedWorkers {
    spawner: Spawner,
    scope: Scope,
    random: Mutex<Random>,
    jobs_per_stall: Option<u64>,
}

impl Workers for SimulatedWorkers {
    fn run(&self, job: Job) {
        let mut random = self.random.lock();
        let stalls = self.jobs_per_stall.is_some_and(|jobs| random.one_in(jobs));
        let longest_us = if stalls { 3_000_000 } else { 300 };
        let delay = self.spawner.sleep(Duration::from_micros(random.below(longest_us)));
        let task = async move {
            delay.await;
            job();
        };
        self.spawner.spawn_in(self.scope, Box::pin(task));
    }
}

impl<M: BatchMachine> Default for Town<M> {
    fn default() -> Town<M> {
        Town {
            contexts: Mutex::default(),
            at_work: AtomicU64::new(0),
            closing: AtomicBool::new(false),
            complaint: Mutex::default(),
            last_end: Mutex::default(),
        }
    }
}

/// A client of a simulated cluster.
pub struct Client<M: BatchMachine> {
    town: Arc<Town<M>>,
    random: Random,
    spawner: Spawner,
}

impl<M: BatchMachine> fmt::Debug for Client<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

impl<M: BatchMachine> Client<M> {
    /// Waits briefly, and returns a handle to one of the running members, or `None` when the test ends. A member that
    /// may have stale state, such as a deposed leader, is chosen more often than the others.
    pub async fn next(&mut self) -> Option<Group<M>> {
        self.next_caller().await.map(|caller| Group::new(caller.context, GROUP))
    }

    pub(crate) async fn next_caller(&mut self) -> Option<Caller<M>> {
        loop {
            let pause = self.random.below(PAUSE_MAX.as_micros() as u64) + 1;
            self.spawner.sleep(Duration::from_micros(pause)).await;
            if self.town.closing.load(SeqCst) {
                return None;
            }
            let contexts = self.town.contexts.lock();
            let mut groups: Vec<Caller<M>> =
                contexts.values().map(|context| Caller::new(Arc::clone(context), GROUP)).collect();
            let stale = stale_members(&groups);
            let place = if !stale.is_empty() && self.random.one_in(3) {
                stale[self.random.below(stale.len() as u64) as usize]
            } else {
                self.random.below(groups.len() as u64) as usize
            };
            if place < groups.len() {
                return Some(groups.swap_remove(place));
            }
        }
    }

    /// Waits for this long in virtual time.
    pub async fn sleep(&self, time: Duration) {
        self.spawner.sleep(time).await;
    }

    /// Returns a random number below `bound`, derived from the seed.
    pub fn random(&mut self, bound: u64) -> u64 {
        self.random.below(bound)
    }
}

/// The positions of the members that lead in an old term, or are being repaired.
fn stale_members<M: BatchMachine>(groups: &[Caller<M>]) -> Vec<usize> {
    let statuses: Vec<_> = groups.iter().map(|group| group.status().ok()).collect();
    let newest_term = statuses.iter().flatten().map(|status| status.term).max();
    let is_stale = |place: &usize| {
        statuses[*place].is_some_and(|status| status.repairing || status.leads && Some(status.term) < newest_term)
    };
    (0..groups.len()).filter(is_stale).collect()
}

/// The members, as the simulator sees them.
struct Members<M: BatchMachine> {
    make: Make<M>,
    clients: Vec<Live<M>>,
    check: Check<M>,
    kind: Kind,
    limits: Option<Limits>,
    tasks: Vec<MemberTask<M>>,
    seed: u64,
    town: Arc<Town<M>>,
    /// True if a state machine may take seconds.
    stalls: bool,
    /// True if a disk may lose what was synced, which excuses a durable state machine.
    loses_data: bool,
}

impl<M: BatchMachine> Members<M> {
    fn plan(&self, birth: &Birth) -> Plan {
        let mut engine = birth.settings;
        if let Some(limits) = self.limits {
            engine.trailing_entries = limits.retained_entries;
            engine.trailing_bytes = limits.retained_bytes;
        }
        Plan {
            cluster: 1,
            member: birth.member,
            founders: birth.founders.members(),
            groups: BTreeSet::from([GROUP]),
            engine,
            sleep_after: Settings::default().sleep_after,
            incarnation: Some(birth.incarnation),
            force_new_cluster: birth.force_new_cluster,
            imports: BTreeMap::new(),
            kind: self.kind,
            limits: self.limits.unwrap_or_default(),
            level: Default::default(),
        }
    }

    fn workers(&self, birth: &Birth, jobs_per_stall: u64) -> Arc<dyn Workers> {
        Arc::new(SimulatedWorkers {
            spawner: birth.spawner.clone(),
            scope: birth.scope,
            random: Mutex::new(Random::new(birth.entropy.draw())),
            jobs_per_stall: self.stalls.then_some(jobs_per_stall),
        })
    }

    fn environment(&self, birth: &Birth) -> Environment {
        let workers = self.workers(birth, JOBS_PER_STALL);
        let readers = if self.kind.is_typed { self.workers(birth, LONG_READS_PER_STALL) } else { Arc::clone(&workers) };
        Environment {
            disk: Arc::clone(&birth.disk),
            dir: PathBuf::from("/node"),
            log: birth.log,
            clock: Arc::clone(&birth.clock),
            entropy: Arc::clone(&birth.entropy),
            readers,
            workers,
            stopping: Interrupt::default(),
            export_disk: None,
            has_real_files: false,
        }
    }

    fn open(&self, plan: &Plan, environment: &Environment) -> Result<Opened<M>, StartError> {
        plan.limits.check()?;
        let make = Arc::clone(&self.make);
        storage::open(plan, environment, Box::new(move |place| make(place)))
    }

    fn launch(&self, plan: &Plan, environment: Environment) -> Result<Process<Adapter<M>>, StartFailure> {
        let member = plan.member;
        let refusal = |error: StartError| StartFailure { member, reason: error.to_string(), damaged: false };
        let Opened { mut engine, common, .. } = self.open(plan, &environment).map_err(refusal)?;
        let context = NodeContext::new(common, engine.orders(), environment.clock, Settings::default());
        let caller = Caller::new(Arc::clone(&context), GROUP);
        let mut tasks: Vec<Task> = self.tasks.iter().map(|task| task(caller.clone())).collect();
        if self.kind.is_typed {
            tasks.push(Box::pin(Arc::clone(&context).run_timers()));
        }
        let inbox = Arc::clone(&context.inbox);
        self.town.contexts.lock().insert(member, context);
        Ok(Process { engine, inbox, tasks, waits_for_space: None, log_written: None })
    }
}

impl<M: BatchMachine> Subject for Members<M> {
    type Machine = Adapter<M>;

    fn workers(&self) -> usize {
        4
    }

    fn start(&mut self, birth: Birth) -> Result<Process<Adapter<M>>, StartFailure> {
        self.launch(&self.plan(&birth), self.environment(&birth))
    }

    fn gives_up(&self, member: NodeId) -> Option<String> {
        self.town.contexts.lock().get(&member)?.failure.borrow().clone()
    }

    fn handles_full_disk(&self) -> bool {
        true
    }

    fn ended(&mut self, member: NodeId, end: &End) {
        if let End::Itself(reason) = end {
            *self.town.last_end.lock() = format!("{member} has stopped: {reason}");
        }
        if let Some(context) = self.town.contexts.lock().remove(&member) {
            context.stop();
            context.common.replicas.close_task_queues();
        }
    }

    fn begin(&mut self, spawner: &Spawner) {
        for (number, live) in (1..).zip(&self.clients) {
            let random = Random::new(self.seed.wrapping_mul(31).wrapping_add(number));
            let client = Client { town: Arc::clone(&self.town), random, spawner: spawner.clone() };
            let (life, town) = (live(client), Arc::clone(&self.town));
            town.at_work.fetch_add(1, SeqCst);
            spawner.spawn(async move {
                if let Err(complaint) = life.await {
                    town.complaint.lock().get_or_insert(complaint);
                }
                town.at_work.fetch_sub(1, SeqCst);
            });
        }
    }

    fn finish_work(&mut self) {
        self.town.closing.store(true, SeqCst);
    }

    fn is_idle(&self) -> bool {
        self.town.at_work.load(SeqCst) == 0
    }

    fn turned(&mut self, at: Duration, member: NodeId, engine: &mut Engine<Adapter<M>>) -> Result<(), Violation> {
        let violation = |property, what| Err(Violation { property, at, what });
        if let Some(what) = self.town.complaint.lock().take() {
            return violation("Client checks pass", what);
        }
        if let Some(divergence) = engine.machine(GROUP).and_then(|adapter| adapter.replica().divergence()) {
            return violation("The state machine is deterministic", format!("{member}: {divergence}"));
        }
        let contexts = self.town.contexts.lock();
        match contexts.get(&member).and_then(|context| context.common.broken_promise.get()) {
            Some(what) if !self.loses_data => {
                violation("Data reported as durable survives", format!("{member}: {what}"))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn check(&mut self, at: Duration, engines: &mut [(NodeId, &mut Engine<Adapter<M>>)]) -> Result<(), Violation> {
        let adapters = engines.iter().filter_map(|(_, engine)| engine.machine(GROUP));
        let task_queues: Vec<_> = adapters.map(|adapter| adapter.replica().task_queue.lock()).collect();
        let states: Vec<_> =
            task_queues.iter().map(|task_queue| task_queue.state().expect("the members have settled")).collect();
        let machines: Vec<&M> = states.iter().map(|state| &state.machine).collect();
        (self.check)(&machines).map_err(|what| Violation { property: "The final check passes", at, what })?;
        let sessions: Vec<_> = states.iter().map(|state| state.replicated_sessions()).collect();
        for pair in sessions.windows(2) {
            if let Some(session) = pair[0].symmetric_difference(&pair[1]).next() {
                let what = format!("session {session:?} exists on some members but not on others");
                return Err(Violation { property: "All members have the same sessions", at, what });
            }
        }
        Ok(())
    }
}
