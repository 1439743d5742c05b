//! Pessimistic transactions that all change the same key.

use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use futures_util::future::try_join_all;
use kontiki_shards::{Client, TxnError, TxnOptions};

use super::results::HotKey;

/// Lets so many clients increase one counter for this time.
pub fn commits<'a>(
    client: &'a Client,
    key: &'a str,
    clients: usize,
    time: Duration,
) -> LocalBoxFuture<'a, Result<HotKey, TxnError>> {
    Box::pin(async move {
        let began = Instant::now();
        let work = async |_| {
            let mut commits = 0_u64;
            while began.elapsed() < time {
                let mut transaction = client.begin(TxnOptions { pessimistic: true, ..TxnOptions::default() }).await?;
                let old = transaction.get_for_update(key).await?.and_then(|old| old[..].try_into().ok());
                transaction.put(key, (old.map_or(0, u64::from_be_bytes) + 1).to_be_bytes()).await?;
                transaction.commit().await?;
                commits += 1;
            }
            Ok::<_, TxnError>(commits)
        };
        let commits = try_join_all((0..clients).map(work)).await?;
        let per_second = commits.iter().sum::<u64>() as f64 / began.elapsed().as_secs_f64();
        client.run(TxnOptions::default(), async |transaction| transaction.delete(key).await).await?;
        let (fewest, most) = (commits.iter().min().copied().unwrap_or(0), commits.iter().max().copied().unwrap_or(0));
        Ok(HotKey { clients, commits_per_second: per_second, fewest, most })
    })
}
