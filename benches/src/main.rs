//! Measures what a commit costs: Kontiki's consensus beside its peers'. README.md has the rules.

mod allocations;
mod batch;
mod closed_loop;
mod cluster;
mod contestants;
mod durable;
mod handle;
mod machine;
mod many;
mod measure;
mod memory_log;
mod table;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};

use crate::closed_loop::{Load, Order};
use crate::contestants::{BareReplica, KontikiReplica, RaftReplica};
use crate::handle::{Channel, Engines, Openraft, SequentialOpenraft};
use crate::measure::Cost;
use crate::table::Row;

#[global_allocator]
static ALLOCATOR: allocations::CountingAllocator = allocations::CountingAllocator;

/// CPU time per commit of three replicas in one process.
#[derive(Parser)]
struct Arguments {
    /// What to measure.
    #[arg(value_enum, required = true)]
    suites: Vec<Suite>,
    /// How often each contestant is run under each load; they take turns.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// How long each run is measured.
    #[arg(long, default_value_t = 300.0)]
    milliseconds: f64,
    /// Count allocations per commit instead of time.
    #[arg(long)]
    allocations: bool,
    /// Threads of the runtime in `handle` and `durable`.
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Only these contestants.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Only commands of so many bytes.
    #[arg(long)]
    bytes: Option<usize>,
    /// Only so many outstanding.
    #[arg(long)]
    outstanding: Option<usize>,
    /// Groups in `many`.
    #[arg(long, default_value_t = 1000)]
    groups: usize,
    /// How long nobody uses the groups in `many`.
    #[arg(long, default_value_t = 5.0)]
    idle_seconds: f64,
    /// Makes this process one run of `durable`, with its files in this directory.
    #[arg(long, hide = true, requires_all = ["only", "outstanding"])]
    run_in: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Suite {
    /// One group, the cores in a loop.
    Core,
    /// One group behind handles, with concurrent clients.
    Handle,
    /// Many groups, the cores in a loop.
    Groups,
    /// Many groups behind handles: start, idle cost and writes, once for each contestant.
    Many,
    /// One group behind handles, with logs on real files: writes, CPU time and latency.
    Durable,
}

type Run = fn(&Load) -> Cost;

const CORES: [(&str, Run); 3] = [
    ("loop", closed_loop::run::<BareReplica>),
    ("raft", closed_loop::run::<RaftReplica>),
    ("kontiki", closed_loop::run::<KontikiReplica>),
];

const HANDLES: [(&str, Run); 5] = [
    ("openraft", handle::run::<Openraft>),
    ("openraft sequential", handle::run::<SequentialOpenraft>),
    ("raft", handle::run::<Channel<RaftReplica>>),
    ("kontiki core", handle::run::<Channel<KontikiReplica>>),
    ("kontiki", handle::run::<Engines>),
];

fn main() {
    let arguments = Arguments::parse();
    if arguments.allocations {
        allocations::start_counting();
    }
    if let Some(directory) = &arguments.run_in {
        return durable::run(&arguments.only[0], &loads(Suite::Durable, &arguments)[0], directory);
    }
    for suite in &arguments.suites {
        if let Suite::Many = suite {
            many::compare(many_plan(&arguments), &arguments.only);
            continue;
        }
        println!("\n{suite:?}: {} rounds of {} ms", arguments.rounds, arguments.milliseconds);
        if let Suite::Durable = suite {
            durable::compare(&loads(*suite, &arguments), arguments.rounds, &arguments.only);
            continue;
        }
        let contestants: &[_] = if let Suite::Handle = suite { &HANDLES } else { &CORES };
        let rows = measure(contestants, &loads(*suite, &arguments), &arguments);
        table::print(&rows, "raft", arguments.allocations);
    }
}

fn many_plan(arguments: &Arguments) -> many::Plan {
    many::Plan {
        groups: arguments.groups,
        idle: Duration::from_secs_f64(arguments.idle_seconds),
        busy: Duration::from_secs_f64(arguments.milliseconds / 1e3),
        outstanding: arguments.outstanding.unwrap_or(1024),
        command_bytes: arguments.bytes.unwrap_or(16),
    }
}

fn loads(suite: Suite, arguments: &Arguments) -> Vec<Load> {
    use Order::{ByGroup, ByMember};
    let (groups, orders, sizes, outstanding): (&[usize], &[Order], &[usize], &[usize]) = match suite {
        Suite::Core | Suite::Handle => (&[1], &[ByMember], &[16, 256], &[1, 64, 1024]),
        Suite::Groups => (&[1000, 10_000], &[ByGroup, ByMember], &[16], &[1024]),
        Suite::Durable => (&[1], &[ByMember], &[256], &[1, 64]),
        Suite::Many => return Vec::new(), // it has a plan of its own
    };
    let (threads, milliseconds) = (arguments.threads, arguments.milliseconds);
    let mut loads = Vec::new();
    for &groups in groups {
        for &order in orders {
            for &command_bytes in sizes {
                for &outstanding in outstanding {
                    loads.push(Load { groups, order, command_bytes, outstanding, threads, milliseconds });
                }
            }
        }
    }
    loads.retain(|load| {
        arguments.bytes.is_none_or(|bytes| bytes == load.command_bytes)
            && arguments.outstanding.is_none_or(|count| count == load.outstanding)
    });
    loads
}

/// Runs all contestants under each load, in turns, so that what the machine does meanwhile meets all of them.
fn measure(contestants: &[(&'static str, Run)], loads: &[Load], arguments: &Arguments) -> Vec<Row> {
    let wanted = |name: &str| arguments.only.is_empty() || arguments.only.iter().any(|only| only == name);
    let mut rows = Vec::new();
    for load in loads {
        let mut of_load: Vec<(Run, Row)> = contestants
            .iter()
            .filter(|(name, _)| wanted(name))
            .map(|(contestant, run)| (*run, Row { contestant, load: load.to_string(), rounds: Vec::new() }))
            .collect();
        for _ in 0..arguments.rounds {
            for (run, row) in &mut of_load {
                row.rounds.push(run(load));
            }
        }
        rows.extend(of_load.into_iter().map(|(_, row)| row));
    }
    rows
}
