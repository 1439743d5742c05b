//! Starts three stores in this process, and moves money between accounts in different ranges while one store stops.
//!
//! Run it with `cargo run -p kontiki-shards --example bank`.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_shards::{Client, LocalCluster, Operation, Span, Transaction, TxnError, TxnOptions};
use kontiki_world::RealClock;

const ACCOUNTS: [&str; 4] = ["Erik", "Herman", "Knut", "Thor"];

fn balance(value: Option<Bytes>) -> i64 {
    value.and_then(|value| value[..].try_into().ok()).map_or(0, i64::from_be_bytes)
}

async fn add(transaction: &mut Transaction, account: &str, amount: i64) -> Result<(), TxnError> {
    let before = balance(transaction.get_for_update(account).await?);
    transaction.put(account, (before + amount).to_be_bytes()).await
}

/// After a conflict with another transfer, `run` begins again.
async fn transfer(client: Client, from: usize, to: usize, amount: i64) -> Result<(), TxnError> {
    let options = TxnOptions { one_phase: true, async_commit: true, ..TxnOptions::default() };
    let body = async move |transaction: &mut Transaction| {
        add(transaction, ACCOUNTS[from], -amount).await?;
        add(transaction, ACCOUNTS[to], amount).await
    };
    client.run(options, body).await
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let mut cluster = LocalCluster::start(dir.path(), 3, LocalCluster::quick_settings()).await?;
    let client = Client::new(cluster.service(), Arc::new(RealClock::default()));

    // Ranges split by themselves when they grow. These accounts are too few for that.
    let bound = Bytes::from(kontiki_txn::key::encode(b"K"));
    client.at_key(&bound, |_| Operation::Split(vec![bound.clone()])).await?;
    for account in ACCOUNTS {
        client.run(TxnOptions::default(), async |transaction| add(transaction, account, 100).await).await?;
    }

    let start = |n: usize| tokio::spawn(transfer(client.clone(), n % 4, (n + 1) % 4, n as i64));
    let transfers: Vec<_> = (1..=20).map(start).collect();
    cluster.stop(cluster.ids()[0]).await;
    for transfer in transfers {
        transfer.await??;
    }

    let mut total = 0;
    for (account, value) in client.begin(TxnOptions::default()).await?.scan(Span::default(), 100).await? {
        let balance = balance(Some(value));
        println!("{:8}{balance:4}", String::from_utf8_lossy(&account));
        total += balance;
    }
    println!("{:8}{total:4}", "total");
    assert_eq!(total, 400);
    Ok(())
}
