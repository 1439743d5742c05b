//! Hands the leadership of groups from one member to another.

use std::time::Instant;

use futures_util::future::LocalBoxFuture;
use kontiki_embed::{GroupId, NodeId};
use serde::Serialize;
use tokio::task::JoinSet;

use super::cluster::{Cluster, MEMBERS};

/// How often to try to hand over groups that stay where they are.
const ATTEMPTS: usize = 3;

/// All groups of one member went to the others and back.
#[derive(Debug, Serialize)]
pub struct Transfers {
    /// Transfers that succeeded, in both directions.
    pub transfers: usize,
    pub failed: usize,
    pub seconds: f64,
    pub per_second: f64,
}

/// Hands all groups of a member to the others, and those that have gone back to it.
pub fn measure(cluster: &Cluster, member: NodeId) -> LocalBoxFuture<'_, Transfers> {
    Box::pin(async move {
        let others: Vec<NodeId> = (1..=MEMBERS).map(NodeId).filter(|id| *id != member).collect();
        let led = cluster.led_by(member);
        let begin = Instant::now();
        let gone = hand_over(cluster, led.iter().copied().zip(others.iter().copied().cycle())).await;
        let back = hand_over(cluster, gone.iter().map(|id| (*id, member))).await;
        let (seconds, transfers) = (begin.elapsed().as_secs_f64(), gone.len() + back.len());
        Transfers { transfers, failed: led.len() - back.len(), seconds, per_second: transfers as f64 / seconds }
    })
}

/// Lets a member lead so many groups, if it leads fewer.
pub async fn gather(cluster: &Cluster, member: NodeId, wanted: usize) {
    for _ in 0..ATTEMPTS {
        let led = cluster.led_by(member);
        let others = cluster.ids().filter(|id| led.binary_search(id).is_err());
        let missing: Vec<_> = others.take(wanted.saturating_sub(led.len())).map(|id| (id, member)).collect();
        if missing.is_empty() {
            return;
        }
        hand_over(cluster, missing).await;
    }
}

/// Hands over all these groups at the same time. Returns those that their new leader has taken.
async fn hand_over(cluster: &Cluster, groups: impl IntoIterator<Item = (GroupId, NodeId)>) -> Vec<GroupId> {
    let mut transfers = JoinSet::new();
    for (id, to) in groups {
        let Some(leader) = cluster.leader(id) else { continue };
        let group = leader.group(id);
        transfers.spawn(async move { group.transfer(to).await.map(|()| id) });
    }
    transfers.join_all().await.into_iter().flatten().collect()
}
