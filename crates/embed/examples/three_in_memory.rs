//! Three members in one process. The leader is cut off, and the others continue.
//!
//! ```text
//! cargo run -p kontiki-embed --example three_in_memory
//! ```

use std::io::Read;

use kontiki_embed::typed::{
    ApplyError, Context, Failure, GroupId, InMemory, Network, Node, NodeId, Snapshot, StateMachine,
};

/// The names of all guests.
#[derive(Default)]
struct Guests(Vec<String>);

impl StateMachine for Guests {
    type Command = String;
    type Output = ();
    type Error = ();
    type Storage = InMemory;

    fn apply(&mut self, name: String, _context: &Context) -> Result<(), ApplyError<()>> {
        self.0.push(name);
        Ok(())
    }

    fn snapshot(&self) -> Result<Snapshot, Failure> {
        Snapshot::encode(&self.0)
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        self.0 = Snapshot::decode(snapshot)?;
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let ids = [1, 2, 3].map(NodeId);
    let network = Network::new(ids);
    let mut nodes = Vec::new();
    for id in ids {
        nodes.push(Node::builder(id).in_memory().network(&network).start(|_group| Guests::default()).await?);
    }
    let guests = |place: usize| nodes[place].group(GroupId(1));

    guests(0).propose("Ada".to_owned()).await?; // the first call waits for the first leader
    let leader = guests(0).status()?.leader.ok_or("there is no leader")?;
    println!("{leader} is the leader; disconnecting it");
    network.disconnect(leader);

    let other = ids.iter().position(|id| *id != leader).ok_or("there is no other member")?;
    guests(other).propose("Grace".to_owned()).await?;
    println!("{:?} leads the others", guests(other).status()?.leader);

    network.reconnect(leader);
    for (place, id) in ids.iter().enumerate() {
        println!("{id} has {:?}", guests(place).read(|guests| guests.0.clone()).await?);
    }
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}
