//! `kontiki bench tenants`: what tenants cost, and what they notice of each other, in [`members`] that it starts.
//!
//! The parts are [`live`] tenants, [`neighbours`] that flood, [`dormant`] tenants, idle [`connections`], the [`memory`] of a
//! greedy tenant, running [`control_planes`] and [`busy`] tenants. `docs/bench.md` describes their loads.

mod busy;
mod connections;
mod control_planes;
mod dormant;
mod live;
mod members;
mod memory;
mod neighbours;

use std::time::Duration;

use kontiki_cli::Failure;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::session::asked_to_end;
use kontiki_world::platform;

use super::args::{BenchArgs, TenantPhase};
use super::figures::Report;
use super::plan;

const TENANTS_MAX: usize = 90_000;
const LIVE_MAX: usize = 2_000;
const CONTROL_PLANES_MAX: usize = 10_000;

/// Runs the benchmark and prints the report.
pub async fn run(args: &BenchArgs) -> Result<(), Failure> {
    plan::check_time(args)?;
    let counts = [
        ("--tenants", args.tenants, TENANTS_MAX),
        ("--live", args.live, LIVE_MAX),
        ("--control-planes", args.control_planes, CONTROL_PLANES_MAX),
    ];
    for (flag, value, most) in counts {
        if value > most {
            return Err(Failure::arguments(format!("{flag} must be from 0 to {most}")));
        }
    }
    let is_json = plan::as_json(&Context::new(args.settings.clone())?)?;
    let mut report = Report::new(is_json);
    tokio::select! {
        measured = measure(args, &mut report) => measured.map_err(Failure::error)?,
        () = asked_to_end() => return Err(Failure::interrupted("interrupted")),
    }
    report.finish()
}

async fn measure(args: &BenchArgs, report: &mut Report) -> Result<(), String> {
    let time = Duration::from_secs_f64(args.seconds.unwrap_or(20.0));
    let runs = |phase| args.only.is_empty() || args.only.contains(&phase);
    if let Some(etcd) = args.etcd.as_ref().filter(|_| runs(TenantPhase::Live)) {
        live::of_etcd(etcd, time, report).await?;
    }
    if args.live > 0 && runs(TenantPhase::Live) {
        live::of_tenants(args.live, time, report).await?;
    }
    if args.live > 0 && runs(TenantPhase::Neighbors) {
        neighbours::measure(time, report).await?;
    }
    if args.tenants > 0 && runs(TenantPhase::Dormant) {
        dormant::measure(args.tenants, time, report).await?;
    }
    if runs(TenantPhase::Connections) {
        connections::measure(report).await.map_err(|error| format!("cannot measure connections: {error}"))?;
    }
    if runs(TenantPhase::Memory) {
        memory::measure(report).await.map_err(|error| format!("cannot measure a tenant's memory: {error}"))?;
    }
    if args.control_planes > 0 && runs(TenantPhase::ControlPlanes) {
        let measured = control_planes::measure(args.control_planes, time, report).await;
        measured.map_err(|error| format!("cannot measure control planes: {error}"))?;
    }
    if args.live > 0 && args.only.contains(&TenantPhase::Busy) {
        busy::measure(args.live, time, report).await?;
    }
    Ok(())
}

/// Raises this process's open file limit as far as possible, and returns it.
fn raise_open_files() -> usize {
    drop(platform::current().raise_open_files_limit()); // if that fails, the current limit applies
    platform::open_files_limit().and_then(|files| usize::try_from(files).ok()).unwrap_or(usize::MAX)
}
