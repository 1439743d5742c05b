//! `kontiki bench tenants`: what tenants cost, and what they notice of each other, in three [`members`] that it starts.
//!
//! The parts are [`live`] tenants, [`neighbours`] that flood, and [`dormant`] tenants. `docs/bench.md` describes their loads.

mod dormant;
mod live;
mod members;
mod neighbours;
mod report;

use std::time::Duration;

use kontiki_cli::Failure;
use kontiki_cli::output::print;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::session::asked_to_end;

use super::args::BenchArgs;
use super::plan;
use report::Report;

const TENANTS_MAX: usize = 90_000;
const LIVE_MAX: usize = 2_000;

/// Runs the benchmark and prints the report.
pub async fn run(args: &BenchArgs) -> Result<(), Failure> {
    plan::check_time(args)?;
    for (flag, value, most) in [("--tenants", args.tenants, TENANTS_MAX), ("--live", args.live, LIVE_MAX)] {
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
    let json = serde_json::to_string(&report).map_err(|error| Failure::io(error.to_string()))? + "\n";
    if is_json { print(json.as_bytes()).map_err(Failure::io) } else { Ok(()) }
}

async fn measure(args: &BenchArgs, report: &mut Report) -> Result<(), String> {
    let time = Duration::from_secs_f64(args.seconds.unwrap_or(20.0));
    if let Some(etcd) = &args.etcd {
        live::of_etcd(etcd, time, report).await?;
    }
    if args.live > 0 {
        live::of_tenants(args.live, time, report).await?;
        neighbours::measure(time, report).await?;
    }
    if args.tenants > 0 {
        dormant::measure(args.tenants, time, report).await?;
    }
    Ok(())
}
