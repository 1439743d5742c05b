//! Thousands of groups behind handles, in one process: what it costs to have them, and to write in all of them.
//!
//! Each contestant runs in a process of its own, because an allocator keeps the memory of the one before.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kontiki_embed::typed::{
    ApplyError, Context, Failure, Group, GroupId, InMemory, Network, Node, NodeId, Snapshot, StateMachine,
};
use openraft::Config;

use crate::cluster::MEMBERS;
use crate::handle::{Handle, Openraft, Replication, Seeking};
use crate::machine::Machine;
use crate::measure::Stopwatch;

/// The work that follows the elections belongs to no part.
const SETTLE: Duration = Duration::from_secs(3);
/// How often to look for leaders.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// What to run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Groups of three replicas.
    pub groups: usize,
    /// How long nobody uses them.
    pub idle: Duration,
    /// How long clients write in all of them.
    pub busy: Duration,
    /// Clients, each with one command outstanding.
    pub outstanding: usize,
    /// Bytes of each command.
    pub command_bytes: usize,
}

type Run = fn(Plan);

const CONTESTANTS: [(&str, Run); 4] = [
    ("kontiki", |plan| run(plan, Embedded::open(plan.groups, None))),
    ("openraft", |plan| run(plan, Openrafts::open(plan.groups, many_config(), Replication::Pipelined))),
    ("openraft sequential", |plan| run(plan, Openrafts::open(plan.groups, many_config(), Replication::Sequential))),
    ("openraft defaults", |plan| run(plan, Openrafts::open(plan.groups, Config::default(), Replication::Sequential))),
];

/// Runs the contestants that are wanted, or all.
pub fn compare(plan: Plan, only: &[String]) {
    if let [name] = only {
        let (_, run) = CONTESTANTS.iter().find(|(other, _)| other == name).expect("a contestant of this suite");
        print!("{name:<19}");
        return run(plan);
    }
    println!("{plan:?}");
    println!("contestant            start s   idle cpu %   KiB/replica   writes/s   cpu us/write");
    for (name, _) in CONTESTANTS.iter().filter(|(name, _)| only.is_empty() || only.iter().any(|only| only == name)) {
        let mut child = Command::new(std::env::current_exe().expect("the system knows this program"));
        child.args(["many", "--only", name, "--groups", &plan.groups.to_string()]);
        child.args(["--idle-seconds", &plan.idle.as_secs_f64().to_string()]);
        child.args(["--milliseconds", &(plan.busy.as_secs_f64() * 1e3).to_string()]);
        child.args(["--outstanding", &plan.outstanding.to_string(), "--bytes", &plan.command_bytes.to_string()]);
        if !child.status().expect("this program can be started").success() {
            println!("  failed");
        }
    }
}

/// Many groups of three replicas.
pub trait Groups {
    /// What a client holds.
    type Handle: Handle;

    /// A handle at the leader.
    fn handle(&self, group: usize) -> Self::Handle;
}

/// Runs a contestant, and ends a line with its figures.
fn run<G: Groups>(plan: Plan, start: impl Future<Output = G>) {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_time().build().expect("the system gives threads");
    runtime.block_on(async {
        let (before, begin) = (resident_kib(), Instant::now());
        let groups = start.await;
        let started = begin.elapsed().as_secs_f64();
        tokio::time::sleep(SETTLE).await;
        let idle = Stopwatch::start();
        tokio::time::sleep(plan.idle).await;
        let idle = idle.stop(1);
        let memory = (resident_kib() - before) / (plan.groups * MEMBERS) as f64;

        let (answered, busy) = (Arc::new(AtomicU64::new(0)), Stopwatch::start());
        let clients: Vec<_> = (0..plan.outstanding)
            .map(|client| {
                let own = (client..plan.groups.max(client + 1)).step_by(plan.outstanding);
                let handles: Vec<_> = own.map(|group| groups.handle(group % plan.groups)).collect();
                tokio::spawn(write(handles, plan, answered.clone()))
            })
            .collect();
        for client in clients {
            client.await.expect("no client fails");
        }
        let cost = busy.stop(answered.load(Relaxed).max(1));
        let (idle, rate) = (idle.cpu_us / idle.wall_us * 100.0, 1e6 / cost.wall_us);
        println!("{started:>10.2} {idle:>12.2} {memory:>13.1} {rate:>10.0} {:>14.1}", cost.cpu_us);
    });
    std::process::exit(0); // nothing of the replicas is needed any more
}

/// One client: the next command in the next group when the last one is answered.
async fn write(handles: Vec<impl Handle>, plan: Plan, answered: Arc<AtomicU64>) {
    let (begin, command) = (Instant::now(), vec![0xa5; plan.command_bytes]);
    for place in (0..handles.len()).cycle() {
        if begin.elapsed() >= plan.busy {
            break;
        }
        handles[place].write(&command).await;
        answered.fetch_add(1, Relaxed);
    }
}

/// Memory of this process.
fn resident_kib() -> f64 {
    let status = std::fs::read_to_string(Path::new("/proc/self/status")).expect("this suite needs Linux");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("a process has memory");
    line.trim_end_matches("kB").trim().parse().expect("a number")
}

/// openraft's settings, with the timers that Kontiki uses for many groups.
fn many_config() -> Config {
    Config {
        heartbeat_interval: 333,
        // Suppresses heartbeats in busy groups. It is below the interval, so that idle groups keep their rate.
        heartbeat_min_interval: Some(300),
        election_timeout_min: 1000,
        election_timeout_max: 2000,
        ..Config::default()
    }
}

/// Groups of `openraft`.
struct Openrafts(Vec<Openraft>);

impl Openrafts {
    /// Starts the groups and waits until each has a leader. The leaders are spread over the members.
    async fn open(groups: usize, config: Config, replication: Replication) -> Openrafts {
        let start = |group| tokio::spawn(Openraft::open(config.clone(), replication, group % MEMBERS));
        let starting: Vec<_> = (0..groups).map(start).collect();
        let mut started = Vec::new();
        for group in starting {
            started.push(group.await.expect("a group can start"));
        }
        Openrafts(started)
    }
}

impl Groups for Openrafts {
    type Handle = Seeking;

    fn handle(&self, group: usize) -> Seeking {
        self.0[group].seeking_handle()
    }
}

/// Three nodes of `kontiki-embed` with its typed API, with the network in memory.
pub struct Embedded(Vec<Node<Machine>>);

impl Groups for Embedded {
    type Handle = Group<Machine>;

    fn handle(&self, group: usize) -> Group<Machine> {
        let id = GroupId(group as u64 + 1);
        self.leader(id).unwrap_or(&self.0[0]).group(id)
    }
}

impl Embedded {
    /// Starts the nodes and waits for leaders. The logs are in directories below `directory`, or else in memory.
    pub async fn open(groups: usize, directory: Option<&Path>) -> Embedded {
        let members = (1..=MEMBERS as u64).map(NodeId);
        let network = Network::new(members.clone());
        let ids = || (1..=groups as u64).map(GroupId);
        let mut nodes = Vec::new();
        for id in members {
            let node = Node::builder(id).network(&network).groups(ids());
            let node = match directory {
                Some(directory) => node.data_dir(directory.join(id.to_string())),
                None => node.in_memory(),
            };
            nodes.push(node.start(|_group| Machine::default()).await.expect("a new node starts"));
        }
        let started = Embedded(nodes);
        for id in ids() {
            while started.leader(id).is_none() {
                tokio::time::sleep(LOOK_AGAIN).await;
            }
        }
        started
    }

    fn leader(&self, id: GroupId) -> Option<&Node<Machine>> {
        self.0.iter().find(|node| node.group(id).status().is_ok_and(|status| status.leads))
    }
}

impl Handle for Group<Machine> {
    async fn write(&self, command: &[u8]) {
        self.propose(Bytes::copy_from_slice(command)).await.expect("every group has a leader");
    }
}

impl StateMachine for Machine {
    type Command = Bytes;
    type Output = ();
    type Error = ();
    type Storage = InMemory;

    fn apply(&mut self, command: Bytes, _context: &Context) -> Result<(), ApplyError<()>> {
        Machine::apply(self, &command);
        Ok(())
    }

    fn snapshot(&self) -> Result<Snapshot, Failure> {
        Snapshot::encode(&[self.count, self.checksum])
    }

    fn restore(&mut self, snapshot: &mut dyn std::io::Read) -> Result<(), Failure> {
        let [count, checksum] = Snapshot::decode(snapshot)?;
        *self = Machine { count, checksum };
        Ok(())
    }
}
