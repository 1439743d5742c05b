//! `kontiki bench groups`: three members with many Raft groups in this process, with real files and sockets.
//!
//! The parts run in this order, on one [`Cluster`]: elections, a [`quiet`] time, a [`Load`], a restart, [`transfers`], an
//! [`outage`] for each fault, and [`splits`]. [`reach`] finds out when groups can be written. [`report`] has all results.

mod report;

use std::time::{Duration, Instant};

use kontiki_embed::{GroupId, NodeId};
use kontiki_lab_load::groups::cluster::{Cluster, MEMBERS};
use kontiki_lab_load::groups::load::Load;
use kontiki_lab_load::groups::usage::Sample;
use kontiki_lab_load::groups::{outage, quiet, reach, splits, transfers};

use super::args::BenchArgs;
use super::environment::Environment;
use super::plan::{self, BadInput};
use kontiki_cli::Failure;
use kontiki_cli::output::print;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::session::asked_to_end;
use report::{FORMAT, Idle, Report};

/// The member that hands over its groups, and fails.
const CHOSEN: NodeId = NodeId(1);
/// Number of groups in which clients write as soon as the members have started.
const FIRST_WRITES: u64 = 100;

/// Runs the benchmark and prints the report.
pub async fn run(args: &BenchArgs) -> Result<(), Failure> {
    if args.groups == 0 || args.clients == 0 {
        return Err(Failure::arguments("--groups and --clients must be at least 1"));
    }
    if args.active.iter().any(|active| *active == 0 || *active > args.groups) {
        return Err(Failure::arguments(format!(
            "--active must be between 1 and the number of groups ({})",
            args.groups
        )));
    }
    let json = plan::as_json(&Context::new(args.settings.clone())?)?;
    let report = tokio::select! {
        report = measure(args) => report?,
        () = asked_to_end() => return Err(Failure::interrupted("interrupted")),
    };
    let text = if json { report.json()? + "\n" } else { report.text() };
    print(text.as_bytes()).map_err(Failure::io)
}

async fn measure(args: &BenchArgs) -> Result<Report, Failure> {
    let (environment, load) = (Environment::look(), load(args)?);
    let (begin, before) = (Instant::now(), Sample::take());
    let mut cluster = Cluster::start(args.groups).await?;
    // Without clients, the groups with the highest numbers would be the last to elect their leaders.
    let last: Vec<GroupId> = cluster.ids().skip(args.groups.saturating_sub(FIRST_WRITES) as usize).collect();
    let members: Vec<_> = cluster.nodes.iter().collect();
    let elect = async { cluster.elect().await.map(|()| begin.elapsed().as_secs_f64()) };
    let (first_writes, seconds_to_elect) = tokio::join!(reach::measure(&members, &last, None, begin), elect);
    let seconds_to_elect = seconds_to_elect?;
    let led = cluster.nodes.iter().map(|node| cluster.led_by(node.id()).len()).collect();

    quiet::settle(args.idle).await;
    let quiet = quiet::measure(&cluster, args.idle).await;
    let replicas = (args.groups * MEMBERS) as f64;
    let idle = Idle { quiet, memory_bytes_per_replica: before.grown().map(|bytes| bytes / replicas) };

    let mut numbers = args.active.clone();
    numbers.retain(|active| *active != args.groups);
    numbers.push(args.groups);
    let active = load.measure(&cluster, &numbers).await?;
    let writes = active[numbers.len() - 1].writes.clone();
    let seconds_to_restart = if args.restart { Some(cluster.restart_all().await?) } else { None };
    let transfers = if args.transfers { Some(transfers::measure(&cluster, CHOSEN).await) } else { None };
    let (mut outages, away) = (Vec::new(), args.away.unwrap_or(args.idle));
    for fault in &args.fault {
        outages.push(outage::measure(&mut cluster, CHOSEN, *fault, args.one_leader, args.idle, away).await?);
    }
    let splits = match args.splits {
        Some(number) => Some(splits::measure(&cluster, number).await?),
        None => None,
    };
    Ok(Report {
        format: FORMAT,
        environment,
        groups: args.groups,
        members: MEMBERS,
        seconds_to_elect,
        first_writes,
        led,
        idle,
        writes,
        active,
        transfers,
        outages,
        seconds_to_restart,
        splits,
    })
}

fn load(args: &BenchArgs) -> Result<Load, BadInput> {
    let seconds = args.seconds.unwrap_or(10.0);
    let time = Duration::try_from_secs_f64(seconds).map_err(|_| BadInput::NotPositive {
        flag: "--seconds",
        value: seconds,
        most: f64::from(u32::MAX),
    })?;
    Ok(Load { clients: args.clients, command_bytes: args.value_size, time })
}
