//! Splits new groups off.

use std::time::Instant;

use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use kontiki_cli::Failure;
use kontiki_embed::Error;
use serde::Serialize;

use super::cluster::Cluster;

/// Splits that are under way at the same time.
const AT_ONCE: usize = 2_000;

/// New groups were split off, and each has executed a command.
#[derive(Debug, Serialize)]
pub struct Splits {
    pub splits: u64,
    pub seconds: f64,
}

/// Splits the groups in turn.
pub fn measure(cluster: &Cluster, splits: u64) -> LocalBoxFuture<'_, Result<Splits, Failure>> {
    Box::pin(async move {
        let begin = Instant::now();
        let split = async |id| {
            let new = cluster.leader(id).unwrap_or(&cluster.nodes[0]).group(id).split("").await?;
            new.propose("first").await.map(|_| ())
        };
        let parents = stream::iter(cluster.ids().cycle().take(splits as usize)).map(Ok::<_, Error>);
        let done = parents.try_for_each_concurrent(AT_ONCE, split).await;
        done.map_err(|error| Failure::error(format!("a split failed: {error}")))?;
        Ok(Splits { splits, seconds: begin.elapsed().as_secs_f64() })
    })
}
