//! What the tests share.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use kontiki_embed::{
    Applied, Batch, BatchMachine, Bytes, Error, Failure, Group, GroupId, Network, Node, NodeId, Outcome, RestoreError,
    Settings, Snapshot, StateMachine,
};

pub const GROUP: GroupId = GroupId(1);
pub const OTHER: GroupId = GroupId(2);

/// Adds numbers of 8 bytes.
#[derive(Default)]
pub struct Sum(pub u64);

impl StateMachine for Sum {
    fn apply(&mut self, command: &[u8]) -> Bytes {
        let Ok(number) = command.try_into() else { return "not a number".into() };
        self.0 += u64::from_le_bytes(number);
        self.0.to_string().into()
    }

    /// Gives half of the sum away.
    fn split(&mut self, _new: GroupId, _argument: &[u8]) -> Result<Sum, String> {
        if self.0 % 2 == 1 {
            return Err("the sum is odd".to_owned());
        }
        self.0 /= 2;
        Ok(Sum(self.0))
    }

    fn snapshot(&self) -> Snapshot {
        self.0.to_le_bytes().to_vec().into()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut bytes = [0; 8];
        snapshot.read_exact(&mut bytes)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

/// Adds a number, and returns the new sum.
pub async fn add(group: &Group<Sum>, number: u64) -> Result<u64, Error> {
    let sum = group.propose(number.to_le_bytes()).await?;
    Ok(std::str::from_utf8(&sum).unwrap().parse().unwrap())
}

pub async fn sum(group: &Group<Sum>) -> Result<u64, Error> {
    group.read(|sum| sum.0).await
}

pub type Hook = Arc<dyn Fn(&[u8]) -> Result<u64, Failure> + Send + Sync>;

/// Keeps a total. A test decides what a command adds to it, and what else happens meanwhile.
pub struct Probe {
    pub total: u64,
    pub hook: Hook,
}

impl BatchMachine for Probe {
    fn apply_batch(&mut self, batch: Batch<'_>) -> Result<Applied, Failure> {
        batch.apply_each(|command| {
            self.total += (self.hook)(command.bytes)?;
            Ok(Outcome::from(self.total.to_string()).with_digest(self.total))
        })
    }

    fn save_snapshot(&self) -> Result<Snapshot, Failure> {
        Ok(self.total.to_le_bytes().to_vec().into())
    }

    fn load_snapshot(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        let mut bytes = [0; 8];
        snapshot.read_exact(&mut bytes)?;
        self.total = u64::from_le_bytes(bytes) + (self.hook)(b"load")? - 1;
        Ok(())
    }
}

/// Starts members 1 to 3 in memory, with the groups 1 and 2. The hook gets the number of the member.
pub async fn three_probes(
    settings: Settings,
    hook: impl Fn(u64, &[u8]) -> Result<u64, Failure> + Send + Sync + 'static,
) -> (Network, Vec<Node<Probe>>) {
    let (network, hook, mut nodes) = (Network::new([1, 2, 3].map(NodeId)), Arc::new(hook), Vec::new());
    for id in 1..=3 {
        let builder = Node::builder(NodeId(id)).in_memory().network(&network).settings(settings).groups([GROUP, OTHER]);
        let all = Arc::clone(&hook);
        let hook: Hook = Arc::new(move |command| all(id, command));
        nodes.push(builder.start(move |_| Probe { total: 0, hook: Arc::clone(&hook) }).await.unwrap());
    }
    (network, nodes)
}

/// Waits for a future that has no time limit of its own.
pub async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), future).await.expect("this takes less than a minute")
}

/// Lets code of a state machine wait until a test opens it, or ends.
#[derive(Clone)]
pub struct Gate(tokio::sync::watch::Receiver<()>);

impl Gate {
    /// Dropping the first value opens the gate.
    pub fn new() -> (tokio::sync::watch::Sender<()>, Gate) {
        let (key, gate) = tokio::sync::watch::channel(());
        (key, Gate(gate))
    }

    /// As an asynchronous state machine waits. This panics on a thread of the runtime.
    pub fn pass(&self) {
        let _ = tokio::runtime::Handle::current()
            .block_on(tokio::time::timeout(Duration::from_secs(60), self.0.clone().changed()));
    }
}

/// Short times, so that tests are quick.
pub fn quick() -> Settings {
    Settings {
        heartbeat_interval: Duration::from_millis(50),
        election_timeout: Duration::from_millis(500),
        request_timeout: Duration::from_secs(20),
        ..Settings::default()
    }
}

/// Starts members 1 to 3 in memory.
pub async fn three(network: &Network, settings: Settings) -> Vec<Node<Sum>> {
    let mut nodes = Vec::new();
    for id in [1, 2, 3].map(NodeId) {
        let builder = Node::builder(id).in_memory().network(network).settings(settings);
        nodes.push(builder.start(|_| Sum::default()).await.unwrap());
    }
    nodes
}

/// Waits until one of the nodes leads, and returns its place in the list.
pub async fn leader<M: BatchMachine>(nodes: &[Node<M>]) -> usize {
    let mut leader = None;
    until("there is a leader", || {
        leader = nodes.iter().position(|node| node.group(GROUP).status().unwrap().leads);
        leader.is_some()
    })
    .await;
    leader.unwrap()
}

/// Waits until something is true.
pub async fn until(what: &str, mut is_true: impl FnMut() -> bool) {
    for _ in 0..6_000 {
        if is_true() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("not true after a minute: {what}");
}
