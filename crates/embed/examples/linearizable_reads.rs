//! A read on any member sees what was acknowledged on any other. The members' own copies may be older.
//!
//! ```text
//! cargo run -p kontiki-embed --example linearizable_reads
//! ```

use std::io::Read;

use kontiki_embed::typed::{
    ApplyError, Context, Failure, GroupId, InMemory, Network, Node, NodeId, Snapshot, StateMachine,
};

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
    let network = Network::new([1, 2, 3].map(NodeId));
    let mut nodes = Vec::new();
    for id in [1, 2, 3].map(NodeId) {
        nodes.push(Node::builder(id).in_memory().network(&network).start(|_group| Counter::default()).await?);
    }
    let writer = nodes[0].group(GroupId(1));
    let reader = nodes[1].group(GroupId(1));
    let mut behind = 0;
    for count in 1..=1_000 {
        writer.propose(1).await?;
        // `status` asks nobody, so it shows how far this member's own copy is.
        behind += u64::from(reader.status()?.applied < writer.status()?.applied);
        let seen = reader.read(|counter| counter.0).await?;
        assert_eq!(seen, count, "a read waits until its member has caught up");
    }
    println!("1000 reads, none stale; the member had to catch up before {behind} of them");
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}
