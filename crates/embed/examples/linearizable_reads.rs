//! A read on any member sees what was acknowledged on any other. The members' own copies may be older.
//!
//! ```text
//! cargo run -p kontiki-embed --example linearizable_reads
//! ```

use std::io::Read;

use kontiki_embed::{Bytes, GroupId, Network, Node, NodeId, RestoreError, Snapshot, StateMachine};

#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    fn apply(&mut self, _command: &[u8]) -> Bytes {
        self.0 += 1;
        self.0.to_string().into()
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
    let network = Network::new([1, 2, 3].map(NodeId));
    let mut nodes = Vec::new();
    for id in [1, 2, 3].map(NodeId) {
        nodes.push(Node::builder(id).in_memory().network(&network).start(|_group| Counter::default()).await?);
    }
    let (writer, reader) = (nodes[0].group(GroupId(1)), nodes[1].group(GroupId(1)));
    let mut behind = 0;
    for count in 1..=1_000 {
        writer.propose("").await?;
        // `status` asks nobody, so it shows how far this member's own copy is.
        behind += u64::from(reader.status()?.applied < writer.status()?.applied);
        let seen = reader.read(|counter| counter.0).await?;
        assert_eq!(seen, count, "a read waits until its member has caught up");
    }
    println!("1000 reads, none stale; the member had to catch up before {behind} of them");
    for node in nodes {
        node.shutdown().await;
    }
    Ok(())
}
