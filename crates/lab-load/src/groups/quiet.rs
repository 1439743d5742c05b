//! What the members cost while nobody uses the groups.

use std::time::{Duration, Instant};

use serde::Serialize;

use super::cluster::Cluster;
use super::usage::Sample;

/// After an election or a load there is some work left, which belongs to neither part.
const SETTLE: Duration = Duration::from_secs(3);
/// A short run rests this many times as long as it measures.
const SETTLE_SHARE: u32 = 3;

/// A time in which nobody used the groups.
#[derive(Debug, Serialize)]
pub struct Quiet {
    pub seconds: f64,
    /// Processor time of all members together, in percent of one core.
    pub cpu_percent: Option<f64>,
    /// Messages from one member to another and back, for each pair.
    pub messages_per_second: f64,
    /// Their bytes. Each group that does not sleep adds some.
    pub bytes_per_second: f64,
}

/// Waits until the work of the part before is done. `time` is that of [`measure`].
pub async fn settle(time: Duration) {
    tokio::time::sleep(SETTLE.min(time * SETTLE_SHARE)).await;
}

/// Leaves the groups alone for some time.
pub async fn measure(cluster: &Cluster, time: Duration) -> Quiet {
    let (begin, before, sent) = (Instant::now(), Sample::take(), sent(cluster));
    tokio::time::sleep(time).await;
    let seconds = begin.elapsed().as_secs_f64();
    let running = cluster.nodes.len() as f64;
    let pairs = (running * (running - 1.0) / 2.0).max(1.0);
    let now = self::sent(cluster);
    Quiet {
        seconds,
        cpu_percent: before.cpu_seconds().map(|used| used / seconds * 100.0),
        messages_per_second: (now.0 - sent.0) as f64 / seconds / pairs,
        bytes_per_second: (now.1 - sent.1) as f64 / seconds / pairs,
    }
}

/// Messages and bytes that the members have sent so far.
fn sent(cluster: &Cluster) -> (u64, u64) {
    let traffic = cluster.nodes.iter().map(kontiki_embed::Node::traffic);
    traffic.fold((0, 0), |(messages, bytes), node| (messages + node.messages_sent, bytes + node.bytes_sent))
}
