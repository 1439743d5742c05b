//! A to-do list on a single node. It is still there when the program runs again.
//!
//! ```text
//! cargo run -p kontiki-embed --example one_node -- "write tests"
//! ```

use std::io::Read;

use kontiki_embed::typed::{ApplyError, Context, Failure, GroupId, InMemory, Node, NodeId, Snapshot, StateMachine};

#[derive(Default)]
struct List(Vec<String>);

impl StateMachine for List {
    type Command = String;
    type Output = usize;
    type Error = ();
    type Storage = InMemory;

    fn apply(&mut self, item: String, _context: &Context) -> Result<usize, ApplyError<()>> {
        self.0.push(item);
        Ok(self.0.len())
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
    let dir = std::env::temp_dir().join("kontiki-example-to-do");
    let node = Node::builder(NodeId(1)).data_dir(&dir).start(|_group| List::default()).await?;
    let list = node.group(GroupId(1));
    for item in std::env::args().skip(1) {
        let number = list.propose(item.clone()).await?.output;
        println!("added as number {number}: {item}");
    }
    for item in list.read(|list| list.0.clone()).await? {
        println!("- {item}");
    }
    println!("(kept in {})", dir.display());
    node.shutdown().await?;
    Ok(())
}
