//! Measures what a change feed costs those who write.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::future::try_join_all;
use kontiki_shards::{Client, Span, TxnError, TxnOptions};

use super::results::FeedCost;

/// The two ways take turns so often, because the speed of a machine drifts.
const ROUNDS: u32 = 5;

/// Lets so many clients write keys of their own, for this time without a feed and for this time with one of `reader`.
pub fn cost<'a>(
    [client, reader]: [&'a Client; 2],
    prefix: &'a str,
    value: &'a Bytes,
    clients: usize,
    time: Duration,
) -> LocalBoxFuture<'a, Result<FeedCost, TxnError>> {
    Box::pin(async move {
        let span = Span::with_prefix(prefix.as_bytes());
        let write = async |key: String, until: Instant| {
            let mut commits = 0_u64;
            while Instant::now() < until {
                let mut transaction = client.begin(TxnOptions::default()).await?;
                transaction.put(format!("{key}/{commits}"), value).await?;
                transaction.commit().await?;
                commits += 1;
            }
            Ok::<_, TxnError>(commits)
        };
        let (mut commits, mut changes) = ([0; 2], 0);
        for (round, has_feed) in (0..ROUNDS).flat_map(|round| [(round, round % 2 == 0), (round, round % 2 == 1)]) {
            let (mut feed, until) = (reader.feed(&span, client.timestamp().await?), Instant::now() + time / ROUNDS);
            let writers =
                try_join_all((0..clients).map(|writer| write(format!("{prefix}{round}/{has_feed}/{writer}"), until)));
            let read = async {
                while has_feed && Instant::now() < until {
                    changes += feed.next().await?.changes.len() as u64;
                }
                Ok(())
            };
            commits[usize::from(has_feed)] += tokio::try_join!(writers, read)?.0.iter().sum::<u64>();
        }
        let [without, with, changes] = [commits[0], commits[1], changes].map(|count| count as f64 / time.as_secs_f64());
        let all = span.encoded();
        for range in client.ranges(all.clone()).await? {
            client
                .at_key(&range.descriptor.span.start.max(all.start.clone()), |_| {
                    kontiki_shards::Operation::Destroy(span.clone())
                })
                .await?;
        }
        Ok(FeedCost {
            clients,
            commits_per_second: without,
            commits_per_second_with_feed: with,
            changes_per_second: changes,
        })
    })
}
