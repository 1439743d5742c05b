//! A thousand accounts, each a group of its own. All share one log, so many payments need only a few syncs.
//!
//! ```text
//! cargo run --release -p kontiki-embed --example many_groups
//! ```

use std::io::Read;
use std::time::Instant;

use kontiki_embed::typed::{ApplyError, Context, Failure, GroupId, InMemory, Node, NodeId, Snapshot, StateMachine};

const ACCOUNTS: u64 = 1_000;

#[derive(Default)]
struct Account(u64);

impl StateMachine for Account {
    type Command = u64;
    type Output = ();
    type Error = ();
    type Storage = InMemory;

    fn apply(&mut self, coins: u64, _context: &Context) -> Result<(), ApplyError<()>> {
        self.0 += coins;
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
    let dir = std::env::temp_dir().join("kontiki-example-accounts");
    let builder = Node::builder(NodeId(1)).data_dir(dir).groups((1..=ACCOUNTS).map(GroupId));
    let node = builder.start(|_group| Account::default()).await?;

    let begin = Instant::now();
    let mut payments = Vec::new();
    for id in 1..=ACCOUNTS {
        let account = node.group(GroupId(id));
        payments.push(tokio::spawn(async move { account.propose(3).await }));
    }
    for payment in payments {
        payment.await??;
    }
    println!("{ACCOUNTS} payments to {ACCOUNTS} groups in {:?}", begin.elapsed());

    let coins = node.group(GroupId(7)).read(|account| account.0).await?;
    println!("account 7 has {coins} coins");
    node.shutdown().await?;
    Ok(())
}
