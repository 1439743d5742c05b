//! What the tests share.

use std::io::Read;
use std::time::Duration;

use kontiki_embed::{
    Bytes, Error, Group, GroupId, Network, Node, NodeId, RestoreError, Settings, Snapshot, StateMachine,
};

pub const GROUP: GroupId = GroupId(1);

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
pub async fn leader(nodes: &[Node<Sum>]) -> usize {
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
