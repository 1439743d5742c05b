//! `kontiki bench` measures the throughput and latency of a cluster of Kontiki or etcd. `docs/bench.md` explains the
//! report.
//!
//! 1. The arguments ([`command`], [`args`]) become a [`plan`], or an error that says what to change.
//! 2. [`environment`], [`servers`] and, if requested, [`disk_speed`] collect the first part of the report.
//! 3. [`run`](mod@run) starts the clients and watchers of [`kontiki_lab_load::etcd`].
//!    `kontiki bench groups` is a program of its own ([`groups`]), and so are [`shards`], [`shard_faults`], [`tenants`] and
//!    [`kubernetes`].
//! 4. [`process`] measures the server processes, and [`report`], [`text`] and [`hgrm`] write the output.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs, rustdoc::private_intra_doc_links)]

mod args;
mod command;
mod environment;
mod figures;
mod groups;
mod hgrm;
mod kubernetes;
mod plan;
mod process;
mod report;
mod run;
mod servers;
mod shard_faults;
mod shards;
mod tenants;
mod text;

use std::fs::File;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use kontiki_cli::Failure;
use kontiki_cli::disk_speed;
use kontiki_cli::output::print;
use kontiki_etcd_client::session::asked_to_end;
use kontiki_etcd_client::{Connection, Context};
use kontiki_lab_load::Operation;
use kontiki_lab_load::etcd::operate::Work;
use kontiki_lab_load::etcd::stamp::Stamps;

use args::BenchArgs;
pub use command::BenchCommand;
use environment::Environment;
use plan::{BadInput, Plan};
use report::{Around, Report, Setup};
use run::Run;

/// Runs the benchmark, and reports an error on standard error.
pub fn run(args: &BenchArgs) -> ExitCode {
    // Each client connection needs a file. If the limit stays too low, the failed connection reports it.
    let _ = kontiki_world::platform::current().raise_open_files_limit();
    let outcome = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::io(format!("cannot start the runtime threads: {error}")))
        .and_then(|runtime| match args.operation {
            Operation::Groups => runtime.block_on(groups::run(args)),
            Operation::Shards => runtime.block_on(shards::run(args)),
            Operation::ShardFaults => runtime.block_on(shard_faults::run(args)),
            Operation::Tenants => runtime.block_on(tenants::run(args)),
            Operation::Kubernetes => runtime.block_on(kubernetes::run(args)),
            _ => runtime.block_on(bench(args)),
        });
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

async fn bench(args: &BenchArgs) -> Result<(), Failure> {
    let plan = Plan::settle(args)?;
    let context = Context::new(args.settings.clone())?;
    let json = plan::as_json(&context)?;
    process::look_at(&args.pids)?; // an unknown process is an error before anything is written
    let hgrm = args.hgrm.as_deref().map(create).transpose()?;
    let environment = Environment::look();
    let servers = servers::ask(&context).await?;
    let connections = servers::connect(&context, &plan, &servers).await?;
    let members = servers::count_members(&context).await?;
    let disk = args.disk.as_deref().map(|path| measure_disk(path, plan.key_size + plan.value_size)).transpose()?;
    let place = Setup { environment, servers, members, disk };
    let work = Arc::new(work(&plan)?);

    let measured = measure(args, &plan, &context, &work, connections).await;
    let deleted = match args.cleanup {
        true => servers::clean(&context, &work).await.map(Some),
        false => Ok(None),
    };
    let (ran, mut around) = measured?;
    around.keys_deleted = deleted.as_ref().ok().copied().flatten();
    if let Some(file) = hgrm {
        let latencies = ran.tally.of_operations();
        hgrm::write(&latencies, file).map_err(|error| Failure::io(format!("--hgrm: {error}")))?;
    }
    let report = Report::new(plan, place, ran, around);
    let text = if json { report.json() + "\n" } else { report.text() };
    print(text.as_bytes()).map_err(Failure::io)?;
    deleted?;
    match report.result.operations {
        0 => Err(Failure::error("no operation succeeded during the measurement")),
        _ => Ok(()),
    }
}

/// Writes the keys if the operation reads them, then starts the run.
async fn measure(
    args: &BenchArgs,
    plan: &Plan,
    context: &Context,
    work: &Arc<Work>,
    connections: Vec<Arc<Connection>>,
) -> Result<(run::Ran, Around), Failure> {
    let (_, keys_before) = servers::revision_and_keys(context, work).await?;
    if plan.operation.needs_keys() && !servers::are_filled(context, work, keys_before).await? {
        tokio::select! {
            filled = servers::fill(&connections, work) => filled?,
            () = asked_to_end() => return Err(Failure::interrupted("interrupted while writing the keys")),
        }
    }
    let (revision_before, _) = servers::revision_and_keys(context, work).await?;
    let (time_limit, pids, progress) = (args.time_limit(), &*args.pids, args.progress);
    let ran = Run { plan, work: Arc::clone(work), connections, time_limit, pids, progress }.make().await?;
    // The report is useful even if the cluster cannot be reached any more.
    let revision_after = servers::revision_and_keys(context, work).await.ok().map(|(revision, _)| revision);
    Ok((ran, Around { keys_before, revision_before, revision_after, keys_deleted: None }))
}

fn work(plan: &Plan) -> Result<Work, Failure> {
    let run = getrandom::u64().map_err(|error| Failure::io(format!("cannot get a random number: {error}")))?;
    Ok(Work {
        operation: plan.operation,
        keys: plan.key_space(),
        value: plan.value(),
        limit: plan.limit.unwrap_or_default(),
        reads: plan.reads_percent.unwrap_or_default(),
        stamps: Stamps::new(run),
    })
}

fn measure_disk(path: &Path, bytes: usize) -> Result<disk_speed::Disk, BadInput> {
    disk_speed::measure(path, bytes)
        .map_err(|error| BadInput::Disk { path: path.display().to_string(), reason: error.to_string() })
}

fn create(path: &Path) -> Result<File, BadInput> {
    File::create(path).map_err(|error| BadInput::Hgrm { path: path.display().to_string(), reason: error.to_string() })
}
