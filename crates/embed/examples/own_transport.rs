//! Three members that talk through a transport of this program. Channels stand in for its connections.
//!
//! ```text
//! cargo run -p kontiki-embed --example own_transport
//! ```

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{Arc, Mutex};

use kontiki_embed::typed::{
    ApplyError, Bytes, Context, Failure, GroupId, InMemory, Inbox, Node, NodeId, Snapshot, StateMachine, Transport,
};
use tokio::sync::mpsc;

type Directory = Arc<Mutex<BTreeMap<NodeId, mpsc::Sender<(NodeId, Bytes)>>>>;

struct Channels(NodeId, Directory);

impl Transport for Channels {
    fn start(&self, inbox: Inbox) {
        let (sender, mut receiver) = mpsc::channel(1_000);
        self.1.lock().expect("nobody panics").insert(self.0, sender);
        tokio::spawn(async move {
            while let Some((from, message)) = receiver.recv().await {
                inbox.receive(from, message).unwrap_or_else(|error| eprintln!("{error}"));
            }
        });
    }

    fn send(&self, to: NodeId, message: Bytes) {
        if let Some(channel) = self.1.lock().expect("nobody panics").get(&to) {
            let _ = channel.try_send((self.0, message)); // if it is full, Raft repeats what is missing
        }
    }
}

#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    type Command = u64;
    type Output = u64;
    type Error = ();
    type Storage = InMemory;

    fn apply(&mut self, amount: u64, _context: &Context) -> Result<u64, ApplyError<()>> {
        self.0 += amount;
        Ok(self.0)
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
    let members = [1, 2, 3].map(NodeId);
    let directory = Directory::default();
    let mut nodes = Vec::new();
    for id in members {
        let builder = Node::builder(id).in_memory().transport(Channels(id, directory.clone()), members);
        nodes.push(builder.start(|_group| Counter::default()).await?);
    }
    for node in &nodes {
        node.group(GroupId(1)).propose(1).await?;
    }
    println!("{} commands went through channels", nodes[0].group(GroupId(1)).read(|counter| counter.0).await?);
    Ok(())
}
