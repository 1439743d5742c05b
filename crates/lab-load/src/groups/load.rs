//! Clients that write in all groups, or in some of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use kontiki_cli::Failure;
use kontiki_embed::GroupId;
use serde::Serialize;
use tokio::task::JoinSet;

use super::cluster::Cluster;
use super::usage::Sample;

/// Loads that are compared take turns, so that other work of the machine affects all of them.
const TURNS: u32 = 4;

/// The commands of all clients.
#[derive(Clone, Copy)]
pub struct Load {
    pub clients: usize,
    pub command_bytes: usize,
    /// How long each number of groups is measured.
    pub time: Duration,
}

/// The time in which clients executed commands.
#[derive(Clone, Debug, Serialize)]
pub struct Writes {
    pub seconds: f64,
    pub clients: usize,
    pub command_bytes: usize,
    pub operations: u64,
    pub operations_per_second: f64,
    pub cpu_us_per_operation: Option<f64>,
}

/// The same with a certain number of groups.
#[derive(Debug, Serialize)]
pub struct Active {
    /// Number of groups in which the clients wrote.
    pub groups: u64,
    #[serde(flatten)]
    pub writes: Writes,
    /// Operations per second, divided by those of a single group.
    pub of_one_group: Option<f64>,
}

/// What was measured in all turns of a load.
struct Sum {
    groups: u64,
    seconds: f64,
    operations: u64,
    cpu_seconds: Option<f64>,
}

impl Load {
    /// Measures each of these numbers of groups.
    pub fn measure<'a>(
        self,
        cluster: &'a Cluster,
        numbers: &'a [u64],
    ) -> LocalBoxFuture<'a, Result<Vec<Active>, Failure>> {
        Box::pin(async move {
            let start = |groups: &u64| Sum { groups: *groups, seconds: 0.0, operations: 0, cpu_seconds: Some(0.0) };
            let mut sums: Vec<Sum> = numbers.iter().map(start).collect();
            let turns = if sums.len() == 1 { 1 } else { TURNS };
            for _ in 0..turns {
                for sum in &mut sums {
                    self.write(cluster, self.time / turns, sum).await?;
                }
            }
            let one = sums.iter().find(|sum| sum.groups == 1).map(Sum::per_second);
            Ok(sums.iter().map(|sum| self.active(sum, one)).collect())
        })
    }

    fn active(self, sum: &Sum, one: Option<f64>) -> Active {
        let writes = Writes {
            seconds: sum.seconds,
            clients: self.clients,
            command_bytes: self.command_bytes,
            operations: sum.operations,
            operations_per_second: sum.per_second(),
            cpu_us_per_operation: sum.cpu_seconds.map(|used| used * 1e6 / sum.operations.max(1) as f64),
        };
        Active { groups: sum.groups, writes, of_one_group: one.map(|one| sum.per_second() / one) }
    }

    /// Every client executes one command after the other, each in the next of its groups, at the member that leads it.
    async fn write(self, cluster: &Cluster, time: Duration, sum: &mut Sum) -> Result<(), Failure> {
        let mut share = vec![Vec::new(); self.clients];
        for place in 0..sum.groups.max(self.clients as u64) {
            let id = GroupId(place % sum.groups + 1);
            let leader = cluster.leader(id).unwrap_or(&cluster.nodes[0]);
            share[place as usize % self.clients].push(leader.group(id));
        }
        let command: Arc<[u8]> = vec![b'x'; self.command_bytes].into();
        let (begin, before, mut clients) = (Instant::now(), Sample::take(), JoinSet::new());
        for groups in share {
            let command = Arc::clone(&command);
            clients.spawn(async move {
                let mut operations = 0;
                for group in groups.iter().cycle() {
                    if begin.elapsed() >= time {
                        break;
                    }
                    group.propose(&command).await?;
                    operations += 1;
                }
                Ok::<u64, kontiki_embed::Error>(operations)
            });
        }
        while let Some(client) = clients.join_next().await {
            let done = client.map_err(|error| Failure::error(error.to_string()))?;
            sum.operations += done.map_err(|error| Failure::error(format!("a command failed: {error}")))?;
        }
        sum.seconds += begin.elapsed().as_secs_f64();
        sum.cpu_seconds = sum.cpu_seconds.zip(before.cpu_seconds()).map(|(sum, used)| sum + used);
        Ok(())
    }
}

impl Sum {
    fn per_second(&self) -> f64 {
        self.operations as f64 / self.seconds
    }
}
