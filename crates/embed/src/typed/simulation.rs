//! Runs a typed state machine in the simulator.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::GroupId;

use crate::batch::Failure;
use crate::limits::Limits;
use crate::place::Place;
use crate::simulator::{self, SimulationFailure};
use crate::typed::erased::Erased;
use crate::typed::group::Group;
use crate::typed::leader::Leader;
use crate::typed::machine::{InMemory, StateMachine};

/// A deterministic simulation test of a state machine.
///
/// The whole cluster runs on a single thread, with the production code for the log, consensus, checkpoints and
/// deadlines. Disks, networks and clocks are simulated: members crash, disks are slow or corrupt data, clocks jump, and
/// messages are lost. The same seed always produces the same run. Raft's own properties are checked as well.
///
/// The state machine, the clients and the leader tasks must not use threads, a tokio runtime, real time or their own
/// random numbers. They must not depend on the iteration order of a `HashMap` either.
///
/// A durable state machine keeps its files on [`Place::disk`], where a crash can lose any unsynced data. The test fails
/// if the state machine loses data that it had synced, or if [digests](StateMachine::digest) differ.
pub struct Simulation<M> {
    pub(crate) erased: simulator::Simulation<Erased>,
    machine: PhantomData<fn() -> M>,
}

impl<M> fmt::Debug for Simulation<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.erased.fmt(f)
    }
}

impl<M: StateMachine> Simulation<M> {
    /// Creates a simulated cluster that runs this state machine, with no clients.
    pub fn new(machine: impl Fn(GroupId) -> M + Send + Sync + 'static) -> Simulation<M>
    where
        M: StateMachine<Storage = InMemory>,
    {
        Simulation::open(move |place| Ok(machine(place.group())))
    }

    /// Like `new`, for a state machine that is [durable](super::Durable) or can fail to open.
    pub fn open(machine: impl Fn(&Place<'_>) -> Result<M, Failure> + Send + Sync + 'static) -> Simulation<M> {
        let mut erased = simulator::Simulation::open(Erased::maker(machine));
        erased.kind = Erased::kind::<M>();
        Simulation { erased, machine: PhantomData }
    }

    /// Sets the limits of all members. Low limits make snapshots, compacted subscriptions and evicted sessions common.
    /// The simulator may write additional checkpoints, and ignores the limits for threads and shutdown.
    #[must_use]
    pub fn limits(mut self, limits: Limits) -> Simulation<M> {
        self.erased.limits = Some(limits);
        self
    }

    /// Adds a client. The client sends requests until [`Client::next`] returns `None`, and returns an error if it
    /// observes incorrect behavior.
    #[must_use]
    pub fn client<F>(mut self, run: impl Fn(Client<M>) -> F + Send + Sync + 'static) -> Simulation<M>
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.erased = self.erased.client(move |erased| {
            let running = run(Client { erased, machine: PhantomData });
            async move { running.await.map_err(|error| error.to_string()) }
        });
        self
    }

    /// Passes `task` to [`Group::run_as_leader`] whenever a member starts. As in production, an error restarts the task,
    /// so it does not fail the test. A panic does. The task must stop proposing once the clients have finished.
    #[must_use]
    pub fn leader_task<F>(mut self, task: impl Fn(Leader<M>) -> F + Send + Sync + 'static) -> Simulation<M>
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let task = Arc::new(task);
        self.erased.tasks.push(Arc::new(move |caller| {
            let task = Arc::clone(&task);
            let running = Group::<M>::new(caller).supervise(move |leader| task(leader));
            Box::pin(async move { drop(running.await) })
        }));
        self
    }

    /// Sets the final check of all members' state machines. It runs once the faults have stopped and all members have
    /// applied the same commands.
    #[must_use]
    pub fn check(mut self, check: impl Fn(&[&M]) -> Result<(), Failure> + Send + Sync + 'static) -> Simulation<M> {
        self.erased = self.erased.check(move |erased| {
            let machines: Vec<&M> = erased.iter().map(|machine| machine.get()).collect();
            check(&machines).map_err(|error| error.to_string())
        });
        self
    }

    /// Runs the test with the faults generated from this seed.
    ///
    /// # Errors
    /// If a property does not hold.
    pub fn run(&self, seed: u64) -> Result<(), SimulationFailure> {
        self.erased.run(seed)
    }
}

/// A client of a simulated cluster.
pub struct Client<M> {
    erased: simulator::Client<Erased>,
    machine: PhantomData<fn() -> M>,
}

impl<M> fmt::Debug for Client<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.erased.fmt(f)
    }
}

impl<M: StateMachine> Client<M> {
    /// Waits briefly, and returns a handle to one of the running members, or `None` when the test ends. A member that
    /// may have stale state, such as a deposed leader, is chosen more often than the others.
    pub async fn next(&mut self) -> Option<Group<M>> {
        self.erased.next_caller().await.map(Group::new)
    }

    /// Waits for this long in virtual time.
    pub async fn sleep(&self, time: Duration) {
        self.erased.sleep(time).await;
    }

    /// Cancels `future` and returns `None` unless it completes within this much virtual time. Use it for calls that have
    /// no timeout, because the test fails if a client never finishes.
    pub async fn timeout<F: Future>(&self, time: Duration, future: F) -> Option<F::Output> {
        tokio::select! {
            biased; // a random order would not follow from the seed
            output = future => Some(output),
            () = self.sleep(time) => None,
        }
    }

    /// Returns a random number below `bound`, derived from the seed.
    pub fn random(&mut self, bound: u64) -> u64 {
        self.erased.random(bound)
    }
}
