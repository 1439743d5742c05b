//! The program `kontiki`: it reads the command line, and calls a command in the crate of its product. Without a command, it
//! is the server, so that the binary can replace `etcd`.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use kontiki_cli::file_kinds::is_store_dir;
use kontiki_cli::inspect::{CheckArgs, DumpArgs};
use kontiki_etcd_member::version;
use kontiki_etcd_tools::{backup_commands, check, ctl, doctor, dump, export, import, tenant};
use kontiki_lab_bench as bench;
#[cfg(feature = "playground")]
use kontiki_lab_tools::playground;
use kontiki_lab_tools::{demo, sim};
use kontiki_shards_tools::{ranges, store};

#[cfg(test)]
mod compatibility;
mod help;
mod man;
#[cfg(test)]
mod released;
mod start;

/// The commit from which this program was built; see `build.rs`.
const COMMIT: &str = env!("KONTIKI_COMMIT");

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(
    name = "kontiki",
    about = "Kontiki keeps data safe on several machines, with Raft",
    long_about = "\
Kontiki keeps data safe on several machines, with Raft. This program contains two stores:

  the etcd store     replaces etcd, with its API, flags and metrics
  the sharded store  spreads more data over more machines, with transactions, for TiKV's clients

For a state machine of your own there is a Rust library, kontiki-embed. To try a cluster, run `kontiki demo`.",
    after_help = "\
`kontiki help COMMAND` explains a command. Without a command, `kontiki` runs a member, as `kontiki server` does."
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one member of a cluster, with etcd's flags and variables
    #[command(disable_help_flag = true)]
    Server {
        /// etcd's flags: see `kontiki server --help`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// Run one store of a sharded cluster, which TiKV's clients can use
    Store(Box<store::StoreLine>),
    /// Show and steer a sharded cluster: its ranges, stores, keys, locks and backups
    Ranges(Box<ranges::RangesArgs>),
    /// Run a whole cluster on this machine, to try things out
    Demo(demo::DemoArgs),
    /// Read and change a cluster, with etcdctl's commands
    Ctl(Box<ctl::CtlArgs>),
    /// Create, show, change, delete and restore tenants: further etcds in the same members
    Tenant(Box<tenant::TenantArgs>),
    /// Save, check and restore snapshots
    Snapshot(Box<ctl::SnapshotArgs>),
    /// Make, list, verify and restore backups in a folder or in S3-compatible storage
    Backup(Box<backup_commands::BackupArgs>),
    /// Take over the files of a stopped etcd, or copy the data of a running one
    Import(Box<import::ImportArgs>),
    /// Write a snapshot that etcd's own tools restore
    Export(Box<export::ExportArgs>),
    /// Examine a machine and a cluster, and report what to do
    ///
    /// Exit status: 0 if nothing was found, 1 if something was
    Doctor(Box<doctor::DoctorArgs>),
    /// Check the data directory of a stopped member or store
    ///
    /// Exit status: 0 if it is intact, 1 if it is damaged, 2 if it cannot be checked
    Check(CheckArgs),
    /// Print the log and the state of a stopped member or store
    Dump(DumpArgs),
    /// Simulate whole clusters with every kind of fault, and check that no data is lost
    Sim(sim::SimArgs),
    /// Try Raft on simulated clusters, in a browser
    #[cfg(feature = "playground")]
    Playground(playground::PlaygroundArgs),
    /// Measure either store, etcd, or many Raft groups in one process
    Bench(Box<bench::BenchCommand>),
    /// Print a script that completes commands and flags in a shell
    #[command(after_help = start::COMPLETION_HELP)]
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Write the manual pages of all commands to a directory
    Man(man::ManArgs),
    /// Print the version
    Version,
}

fn main() -> ExitCode {
    kontiki_cli::version::set_commit(COMMIT);
    let mut words = std::env::args_os();
    let program = words.next().unwrap_or_default();
    let words: Vec<OsString> = words.collect();
    match start::program(&program, words) {
        start::Program::Server(words) => start::server(&words),
        start::Program::Commands(words) => {
            let program = command_line();
            let words = kontiki_cli::order::arrange(words, &program, &["ctl", "snapshot", "bench"]);
            match program.try_get_matches_from(&words).and_then(|matches| Arguments::from_arg_matches(&matches)) {
                Ok(arguments) => run(arguments.command),
                Err(error) => start::refuse(&error, &words[1..], &command_line()),
            }
        }
    }
}

fn command_line() -> clap::Command {
    help::grouped(Arguments::command())
}

fn run(command: Command) -> ExitCode {
    match command {
        Command::Server { flags } => start::server(&flags),
        Command::Store(args) => store::run(&args),
        Command::Ranges(args) => ranges::run(&args),
        Command::Demo(args) => demo::run(&args),
        Command::Ctl(args) => ctl::run(*args, command_line),
        Command::Snapshot(args) => ctl::run(args.into(), command_line),
        Command::Tenant(args) => tenant::run(*args),
        Command::Backup(args) => backup_commands::run(*args),
        Command::Import(args) => import::run(&args),
        Command::Export(args) => export::run(*args),
        Command::Doctor(args) => doctor::run(*args, ranges::SPECIALIST),
        Command::Check(args) if is_store_dir(&args.dir) => store::check_dir(&args),
        Command::Check(args) => check::run(&args),
        Command::Dump(args) if is_store_dir(&args.dir) && args.tenant.is_none() => store::dump_dir(&args),
        Command::Dump(args) => dump::run(&args),
        Command::Sim(args) => sim::run(&args),
        #[cfg(feature = "playground")]
        Command::Playground(args) => playground::run(&args),
        Command::Bench(args) => bench::run(&args.into_args()),
        Command::Completion { shell } => start::print(&start::completion(shell, command_line())),
        Command::Man(args) => man::run(&args, command_line()),
        Command::Version => start::print(version::text().as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_fits_together() {
        command_line().debug_assert();
    }

    #[test]
    fn the_commit_is_nine_digits_or_unknown() {
        let commit = COMMIT.trim_end_matches("-dirty");
        let is_commit = commit.len() == 9 && commit.bytes().all(|digit| digit.is_ascii_hexdigit());
        assert!(is_commit || commit == "unknown" || option_env!("KONTIKI_GIT_SHA").is_some(), "{commit}");
    }
}
