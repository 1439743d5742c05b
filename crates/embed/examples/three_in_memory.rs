//! Three members in one process. The leader is cut off, and the others continue.
//!
//! ```text
//! cargo run -p kontiki-embed --example three_in_memory
//! ```

use std::io::Read;

use kontiki_embed::{Bytes, GroupId, Network, Node, NodeId, RestoreError, Snapshot, StateMachine};

/// The names of all guests.
#[derive(Default)]
struct Guests(Vec<String>);

impl StateMachine for Guests {
    fn apply(&mut self, command: &[u8]) -> Bytes {
        self.0.push(String::from_utf8_lossy(command).into_owned());
        Bytes::new()
    }

    fn snapshot(&self) -> Snapshot {
        self.0.join("\n").into()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut text = String::new();
        snapshot.read_to_string(&mut text)?;
        self.0 = text.lines().map(str::to_owned).collect();
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let ids = [1, 2, 3].map(NodeId);
    let network = Network::new(ids);
    let mut nodes = Vec::new();
    for id in ids {
        nodes.push(Node::builder(id).in_memory().network(&network).start(|_group| Guests::default()).await?);
    }
    let guests = |place: usize| nodes[place].group(GroupId(1));

    guests(0).propose("Ada").await?; // the first call waits for the first leader
    let leader = guests(0).status()?.leader.ok_or("there is no leader")?;
    println!("{leader} is the leader; disconnecting it");
    network.disconnect(leader);

    let other = ids.iter().position(|id| *id != leader).ok_or("there is no other member")?;
    guests(other).propose("Grace").await?;
    println!("{:?} leads the others", guests(other).status()?.leader);

    network.reconnect(leader);
    for (place, id) in ids.iter().enumerate() {
        println!("{id} has {:?}", guests(place).read(|guests| guests.0.clone()).await?);
    }
    for node in nodes {
        node.shutdown().await;
    }
    Ok(())
}
