//! `kontiki sim`: simulates clusters with faults that are derived from a seed. The exit code is 0 if all runs
//! succeeded, 1 if one failed, and 2 if they could not be run.

mod many;
mod one;
mod worker;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use kontiki_sim::{GroupsProfile, Order, Profile, mistakes, shards, tenants};

/// A run failed.
const FAILED: u8 = 1;
/// Nothing could be run.
const UNUSABLE: u8 = 2;
/// Default duration in minutes.
const MINUTES_DEFAULT: f64 = 1.0;

/// Arguments and flags of `sim`.
#[derive(Args)]
pub struct SimArgs {
    /// Run a single seed. The same seed produces the same run on every machine
    #[arg(long, value_name = "N", conflicts_with_all = ["seeds", "minutes"])]
    seed: Option<u64>,
    /// Run the seeds from A up to, but not including, B
    #[arg(long, value_name = "A..B", value_parser = range, conflicts_with = "minutes")]
    seeds: Option<(u64, u64)>,
    /// Run new seeds for this many minutes [default: 1, unless --seed or --seeds is given]
    #[arg(long, value_name = "M")]
    minutes: Option<f64>,
    /// With --minutes: start at this seed and continue with higher seeds, always in the same order
    #[arg(long, value_name = "N", conflicts_with_all = ["seed", "seeds"])]
    from: Option<u64>,
    /// Profile that determines which faults to inject and how often. --profiles lists the choices
    #[arg(long, default_value = "default", value_name = "NAME")]
    profile: String,
    /// List the available profiles
    #[arg(long)]
    profiles: bool,
    /// Read the faults from this script instead of deriving them from the seed
    #[arg(long, value_name = "FILE")]
    script: Option<PathBuf>,
    /// Print every event as it happens, in this format (text if omitted)
    #[arg(long, value_name = "FORM", num_args = 0..=1, default_missing_value = "text")]
    trace: Option<TraceForm>,
    /// With --trace: write the log messages of all simulated members to this file
    #[arg(long, value_name = "FILE", requires = "trace")]
    log_file: Option<String>,
    /// If a seed fails, find the smallest script that still fails, and print it
    #[arg(long)]
    shrink: bool,
    /// Print the faults of the seed as a script, without running the simulation
    #[arg(long, requires = "seed")]
    print_script: bool,
    /// Number of worker processes that run seeds in parallel [default: the number of CPU cores]
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
    /// Fail unless the seeds together reach every required mark (a rare situation that the simulation must cover)
    #[arg(long, conflicts_with = "seed")]
    require_marks: bool,
    /// Write the summary to this file, as JSON
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Enable the planted bug with this number, in builds that include planted bugs
    #[arg(long, default_value_t = 0, hide = true)]
    planted: u8,
    /// Run as a worker process: read jobs from standard input and write reports to standard output
    #[arg(long, hide = true)]
    worker: bool,
}

/// Formats of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum TraceForm {
    /// Human-readable text
    Text,
    /// One JSON object per line
    Json,
}

fn range(text: &str) -> Result<(u64, u64), String> {
    let wrong = || format!("{text:?} is not a range of seeds; expected a range such as 0..1000");
    let (from, to) = text.split_once("..").ok_or_else(wrong)?;
    let (from, to) = (from.parse().map_err(|_| wrong())?, to.parse().map_err(|_| wrong())?);
    if from < to { Ok((from, to)) } else { Err(format!("the range {text} is empty")) }
}

/// Runs the simulation.
pub fn run(args: &SimArgs) -> ExitCode {
    if args.worker {
        return worker::run();
    }
    if args.profiles {
        let of_store = Profile::ALL.map(|profile| (profile.name(), profile.about()));
        let others = [
            (mistakes::PROFILE, mistakes::ABOUT),
            (shards::PROFILE, shards::ABOUT),
            (shards::MISTAKES, shards::ABOUT_MISTAKES),
            (shards::DISASTERS, shards::ABOUT_DISASTERS),
            (tenants::PROFILE, tenants::ABOUT),
            (tenants::RECOVERY_PROFILE, tenants::ABOUT_RECOVERY),
            (kontiki_sim::etcd::recovery::PROFILE, kontiki_sim::etcd::recovery::ABOUT),
            (kontiki_sim::etcd::standby::PROFILE, kontiki_sim::etcd::standby::ABOUT),
            (kontiki_sim::etcd::FOLLOW_UPS, kontiki_sim::etcd::ABOUT_FOLLOW_UPS),
            (kontiki_sim::etcd::releases::PROFILE, kontiki_sim::etcd::releases::ABOUT),
        ];
        let all = of_store.iter().chain(GroupsProfile::NAMES).chain(&others);
        let lines: String = all.map(|(name, about)| format!("{name:<12} {about}\n")).collect();
        return ending(kontiki_cli::output::print(lines.as_bytes()).map(|()| true));
    }
    ending(match args.seed {
        Some(seed) => order(args, seed).and_then(|order| one::run(args, &order)),
        None => order(args, 0).and_then(|order| many::run(args, &order)),
    })
}

fn ending(outcome: Result<bool, String>) -> ExitCode {
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(FAILED),
        Err(error) => {
            eprintln!("kontiki: {error}");
            ExitCode::from(UNUSABLE)
        }
    }
}

/// The order for a run, with checked flags.
fn order(args: &SimArgs, seed: u64) -> Result<Order, String> {
    let script = match &args.script {
        None => None,
        Some(path) => {
            Some(std::fs::read_to_string(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?)
        }
    };
    let order = Order { seed, profile: args.profile.clone(), script, planted: args.planted };
    kontiki_sim::check(&order).map_err(|error| error.to_string())?;
    Ok(order)
}

/// How to run a seed again.
fn replay(order: &Order, script: Option<&std::path::Path>) -> String {
    let script = script.map(|path| format!(" --script {}", path.display())).unwrap_or_default();
    let planted = if order.planted > 0 { format!(" --planted {}", order.planted) } else { String::new() };
    format!("kontiki sim --seed {} --profile {}{script}{planted}", order.seed, order.profile)
}
