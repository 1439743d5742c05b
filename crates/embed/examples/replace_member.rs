//! Member 3 has lost its disk. Member 4 takes its place, and receives the state from the others.
//!
//! ```text
//! cargo run -p kontiki-embed --example replace_member
//! ```

use std::io::Read;

use kontiki_embed::{Bytes, GroupId, Network, Node, NodeId, RestoreError, Snapshot, StateMachine};

const GROUP: GroupId = GroupId(1);

#[derive(Default)]
struct Text(String);

impl StateMachine for Text {
    fn apply(&mut self, command: &[u8]) -> Bytes {
        self.0 += &String::from_utf8_lossy(command);
        Bytes::new()
    }

    fn snapshot(&self) -> Snapshot {
        self.0.clone().into()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        snapshot.read_to_string(&mut self.0)?;
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let network = Network::new([1, 2, 3].map(NodeId));
    let mut nodes = Vec::new();
    for id in [1, 2, 3].map(NodeId) {
        nodes.push(Node::builder(id).in_memory().network(&network).start(|_group| Text::default()).await?);
    }
    nodes[0].group(GROUP).propose("a text that must not get lost").await?;
    drop(nodes.pop()); // with its disk, which was in memory

    let new = Node::builder(NodeId(4)).in_memory().network(&network).join();
    let new = new.start(|_group| Text::default()).await?;
    nodes[0].group(GROUP).propose(", and more").await?; // there is a leader again after this
    // This adds the new member as a learner, lets it vote when it has caught up, and removes the lost one.
    nodes[0].group(GROUP).via_leader().replace(NodeId(3), new.id()).await?;
    let text = new.group(GROUP).read(|text| text.0.clone()).await?; // it now knows everything that was done before
    println!("the voters are {:?}", new.group(GROUP).members()?.voters);
    println!("member 4 has: {text}");
    Ok(())
}
