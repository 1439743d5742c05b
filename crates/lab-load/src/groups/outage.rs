//! Lets a member fail that leads many groups, and measures how long its groups take no writes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use futures_util::future::LocalBoxFuture;
use kontiki_cli::Failure;
use kontiki_embed::{GroupId, Node, NodeId};
use kontiki_world::{Damage, Fault as DiskFault, FaultyDisk, Operation, RealDisk};
use serde::Serialize;

use super::cluster::{Cluster, MEMBERS};
use super::counter::Counter;
use super::quiet::{self, Quiet};
use super::reach::{self, Reached};
use super::transfers::gather;

/// How a member fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Fault {
    /// The member exits without transferring leadership, as after `kill -9`
    Kill,
    /// The member's disk stalls on every write, while its network connections keep working
    Disk,
}

/// The time in which a member had failed, and what came before and after it. All times are in seconds.
#[derive(Debug, Serialize)]
pub struct Outage {
    pub fault: Fault,
    /// How many groups the member led.
    pub led: usize,
    /// How long it took to write in each of these groups before the fault.
    pub undisturbed: Reached,
    /// From the fault until each of them executed a command under another leader.
    pub writable: Reached,
    /// Then nobody used the groups, and the member was still away.
    pub away: Quiet,
    /// From the end of the fault until the member had executed a new command in each of all groups.
    pub back: Reached,
    /// How many groups the member led some seconds later.
    pub leads_again: usize,
}

/// Lets a member fail, and ends the fault when nobody has used the groups for the time `away`.
pub fn measure(
    cluster: &mut Cluster,
    member: NodeId,
    fault: Fault,
    leads_all: bool,
    idle: Duration,
    away: Duration,
) -> LocalBoxFuture<'_, Result<Outage, Failure>> {
    Box::pin(async move {
        let disk = FaultyDisk::new(Arc::new(RealDisk), 0);
        if fault == Fault::Disk {
            if let Some(node) = cluster.take(member) {
                node.shutdown().await;
            }
            cluster.restart(member, Some(Arc::new(disk.clone()))).await?;
            quiet::settle(idle).await;
        }
        let share = if leads_all { cluster.groups } else { cluster.groups.div_ceil(MEMBERS) };
        gather(cluster, member, share as usize).await;
        let led = cluster.led_by(member);
        let undisturbed = reach::measure(&others(cluster, member), &led, None, Instant::now()).await;
        quiet::settle(idle).await;

        let begin = Instant::now();
        let (ending, hanging) = match fault {
            // Dropping a node blocks until its threads have ended.
            Fault::Kill => (cluster.take(member).map(|node| tokio::task::spawn_blocking(move || drop(node))), None),
            Fault::Disk => (None, Some(Hanging::begin(disk))),
        };
        let writable = reach::measure(&others(cluster, member), &led, Some(member), begin).await;
        quiet::settle(idle).await;
        let away = quiet::measure(cluster, away).await;

        let begin = Instant::now();
        drop(hanging);
        if let Some(ending) = ending {
            ending.await.map_err(|error| Failure::error(error.to_string()))?;
            cluster.restart(member, None).await?;
        }
        let all: Vec<GroupId> = cluster.ids().collect();
        let returned: Vec<_> = cluster.nodes.iter().filter(|node| node.id() == member).collect();
        let back = reach::measure(&returned, &all, None, begin).await;
        quiet::settle(idle).await;
        let leads_again = cluster.led_by(member).len();
        Ok(Outage { fault, led: led.len(), undisturbed, writable, away, back, leads_again })
    })
}

fn others(cluster: &Cluster, member: NodeId) -> Vec<&Node<Counter>> {
    cluster.nodes.iter().filter(|node| node.id() != member).collect()
}

/// A disk that finishes no change until this is dropped. Reads continue, as from the system's cache.
struct Hanging(FaultyDisk);

impl Hanging {
    fn begin(disk: FaultyDisk) -> Hanging {
        use Operation::{Remove, Rename, Resize, Sync, SyncDir, Write};
        for operation in [Write, Sync, Resize, Rename, Remove, SyncDir] {
            let (name, damage) = ("*".to_owned(), Damage::Hang);
            disk.inject(DiskFault { operation, name, after: 0, times: u64::MAX, damage });
        }
        Hanging(disk)
    }
}

impl Drop for Hanging {
    fn drop(&mut self) {
        self.0.overlook(true);
        self.0.release();
    }
}
