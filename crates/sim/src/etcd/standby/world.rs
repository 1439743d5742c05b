//! Runs the two clusters and the tasks outside them in lockstep.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use tokio::sync::oneshot;

use super::environment::Environment;
use super::scenario::Scenario;
use super::site::{NAMES, Site};
use super::subject::Members;
use super::truth::Truth;
use crate::cluster::Cluster;
use crate::executor::Executor;
use crate::marks::SharedMarks;
use crate::observation::Violation;
use crate::order::Report;
use crate::random::{purpose, stream};
use crate::swarm::Plan;
use crate::trace::{Line, Trace};

/// In the trace, this is added to the numbers of the second cluster's members.
const SECOND_CLUSTER_OFFSET: u64 = 10;
/// If tasks wake each other this often while no time passes, they will never stop.
const ROUNDS_MAX: u32 = 1_000_000;

/// Identifies a task outside the clusters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskId(u64);

/// The [`Executor`] cannot run the commands, because their futures are not `Send`.
struct LocalTask {
    future: Pin<Box<dyn Future<Output = ()>>>,
    woken: Arc<Woken>,
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

pub struct World {
    pub environment: Rc<Environment>,
    clusters: [Cluster<Members>; 2],
    /// Has the timers of the local tasks, and no tasks of its own.
    timers: Executor,
    tasks: BTreeMap<TaskId, LocalTask>,
    spawned: u64,
}

impl World {
    pub fn new(scenario: Scenario, first: Plan, marks: &SharedMarks) -> Result<World, Violation> {
        let second_seed = stream(first.seed, purpose::CLIENTS, 1).next_u64();
        let second = Plan { keep_trace: first.keep_trace, ..Plan::draw_for_standby(second_seed) };
        let random = RefCell::new(stream(first.seed, purpose::CLIENTS, 2));
        let trace = RefCell::new(Trace::new(first.keep_trace));
        let truth = Rc::new(RefCell::new(Truth::new(scenario, marks.clone())));
        let start = |side, plan| Cluster::new(plan, Members::new(side, truth.clone()), Vec::new());
        let mut clusters = [start(0, first)?, start(1, second)?];
        clusters.iter_mut().for_each(|cluster| cluster.tell_marks(marks.clone()));
        let site = |cluster: &Cluster<Members>| {
            Site::new(cluster.subject().directory.clone(), cluster.spawner().clone(), cluster.plan().founders)
        };
        let timers = Executor::default();
        let environment = Rc::new(Environment {
            scenario,
            sites: clusters.each_ref().map(site),
            truth,
            marks: marks.clone(),
            timers: timers.spawner().clone(),
            trace,
            random,
            has_faults: Cell::new(true),
            clients_rest: Cell::new(false),
            is_etcd_disconnected: Cell::new(false),
            is_etcd_isolated: Cell::new(false),
        });
        environment.say("scenario", &format!("{scenario:?}"));
        Ok(World { environment, clusters, timers, tasks: BTreeMap::new(), spawned: 0 })
    }

    /// The time at which the clusters' faults end.
    pub fn duration(&self) -> Duration {
        self.clusters[0].plan().duration
    }

    /// Starts a task. Its result arrives in the channel, unless the task is killed.
    pub fn spawn<T: 'static>(&mut self, future: impl Future<Output = T> + 'static) -> (TaskId, oneshot::Receiver<T>) {
        let (sender, result) = oneshot::channel();
        let future = Box::pin(async move { drop(sender.send(future.await)) });
        self.spawned += 1;
        self.tasks.insert(TaskId(self.spawned), LocalTask { future, woken: Arc::new(Woken(AtomicBool::new(true))) });
        (TaskId(self.spawned), result)
    }

    pub fn kill(&mut self, task: TaskId) {
        self.tasks.remove(&task);
    }

    pub fn run_for(&mut self, time: Duration) -> Result<(), Violation> {
        let until = self.environment.now() + time;
        let mut rounds = 0;
        loop {
            let now = self.environment.now();
            let woken = self.tasks.values().any(|task| task.woken.0.load(Relaxed)).then_some(now);
            let events = self.clusters.iter().map(Cluster::next_event).chain([woken, self.timers.next_timer()]);
            let next = events.flatten().min().filter(|next| *next <= until);
            rounds = if next == Some(now) { rounds + 1 } else { 0 };
            assert!(rounds < ROUNDS_MAX, "tasks wake each other endlessly at {now:?}");
            self.step(next.unwrap_or(until))?;
            if next.is_none() {
                return Ok(());
            }
        }
    }

    /// The clusters affect each other only through the local tasks, which run after both have reached this time.
    fn step(&mut self, at: Duration) -> Result<(), Violation> {
        self.timers.advance(at);
        self.clusters.iter_mut().try_for_each(|cluster| cluster.run_until(at))?;
        self.tasks.retain(|_, task| {
            if !task.woken.0.swap(false, Relaxed) {
                return true;
            }
            let waker = Waker::from(task.woken.clone());
            task.future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending()
        });
        self.environment.truth.borrow_mut().violation.take().map_or(Ok(()), Err)
    }

    /// Ends all faults.
    pub fn heal(&mut self) -> Result<(), Violation> {
        self.environment.has_faults.set(false);
        self.environment.sites.iter().for_each(|site| site.is_partitioned.set(false));
        self.clusters.iter_mut().try_for_each(Cluster::heal_all)
    }

    /// The state of both clusters, for error messages.
    pub fn describe(&self) -> String {
        let truth = self.environment.truth.borrow();
        let describe = |side: usize| {
            let members = self.clusters[side].describe().join("\n    ");
            format!("\n  {}: {:?}\n    {members}", NAMES[side], truth.sides[side])
        };
        describe(0) + &describe(1)
    }

    /// The lines of all traces, in the order of time.
    pub fn take_lines(&mut self) -> Vec<Line> {
        let renumber = |line: Line| match line.member {
            Some(member) => Line { member: Some(member + SECOND_CLUSTER_OFFSET), ..line },
            None => Line { what: format!("in {}: {}", NAMES[1], line.what), ..line },
        };
        let mut lines = self.clusters[0].take_lines();
        lines.extend(self.clusters[1].take_lines().into_iter().map(renumber));
        lines.extend(self.environment.trace.borrow_mut().take_lines());
        lines.sort_by_key(|line| line.at_us);
        lines
    }

    /// Ends all tasks, and reports what both clusters have counted.
    pub fn end(mut self) -> Report {
        self.tasks.clear();
        let environment = &self.environment;
        let mut report =
            Report { time: environment.now(), calls: environment.truth.borrow().requests, ..Report::default() };
        let mut fingerprint = environment.trace.borrow().fingerprint();
        for cluster in &mut self.clusters {
            report.members += cluster.plan().founders;
            report.turns += cluster.turns();
            for (kind, count) in cluster.counts().iter() {
                *report.faults.entry(kind.to_owned()).or_default() += count;
            }
            fingerprint.fold(cluster.trace().fingerprint().value());
            cluster.drop_tasks();
        }
        Report { hash: fingerprint.value(), ..report }
    }
}
