//! Three members that talk through a transport of this program. Channels stand in for its connections.
//!
//! ```text
//! cargo run -p kontiki-embed --example own_transport
//! ```

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{Arc, Mutex};

use kontiki_embed::{Bytes, GroupId, Inbox, Node, NodeId, RestoreError, Snapshot, StateMachine, Transport};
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
    fn apply(&mut self, _command: &[u8]) -> Bytes {
        self.0 += 1;
        self.0.to_le_bytes().to_vec().into()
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

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (members, directory, mut nodes) = ([1, 2, 3].map(NodeId), Directory::default(), Vec::new());
    for id in members {
        let builder = Node::builder(id).in_memory().transport(Channels(id, directory.clone()), members);
        nodes.push(builder.start(|_group| Counter::default()).await?);
    }
    for node in &nodes {
        node.group(GroupId(1)).propose("count").await?;
    }
    println!("{} commands went through channels", nodes[0].group(GroupId(1)).read(|counter| counter.0).await?);
    Ok(())
}
