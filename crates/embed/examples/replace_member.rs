//! Member 3 has lost its disk. Member 4 takes its place, and receives the state from the others.
//!
//! ```text
//! cargo run -p kontiki-embed --example replace_member
//! ```

use std::io::Read;

use kontiki_embed::typed::{
    ApplyError, Context, Failure, GroupId, InMemory, Network, Node, NodeId, Snapshot, StateMachine,
};

const GROUP: GroupId = GroupId(1);

#[derive(Default)]
struct Text(String);

impl StateMachine for Text {
    type Command = String;
    type Output = ();
    type Error = ();
    type Storage = InMemory;

    fn apply(&mut self, text: String, _context: &Context) -> Result<(), ApplyError<()>> {
        self.0 += &text;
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
    let network = Network::new([1, 2, 3].map(NodeId));
    let mut nodes = Vec::new();
    for id in [1, 2, 3].map(NodeId) {
        nodes.push(Node::builder(id).in_memory().network(&network).start(|_group| Text::default()).await?);
    }
    nodes[0].group(GROUP).propose("a text that must not get lost".to_owned()).await?;
    drop(nodes.pop()); // with its disk, which was in memory

    let new = Node::builder(NodeId(4)).in_memory().network(&network).join();
    let new = new.start(|_group| Text::default()).await?;
    nodes[0].group(GROUP).propose(", and more".to_owned()).await?; // there is a leader again after this
    // This adds the new member as a learner, lets it vote when it has caught up, and removes the lost one.
    nodes[0].group(GROUP).replace(NodeId(3), new.id()).await?;
    let text = new.group(GROUP).read(|text| text.0.clone()).await?; // it now knows everything that was done before
    println!("the voters are {:?}", new.group(GROUP).members()?.voters);
    println!("member 4 has: {text}");
    Ok(())
}
