//! The program `kontiki`: it reads the command line, and calls a command in the crate of its product. Without a command, it
//! is the server, so that the binary can replace `etcd`.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use kontiki_allocator as _;
use kontiki_cli::file_kinds::is_store_dir;
use kontiki_cli::inspect::{CheckArgs, DumpArgs};
use kontiki_etcd_member::version;
use kontiki_etcd_tools::{
    backup_commands, check, console, ctl, doctor, dump, export, import, recover, standby, tenant, top,
};
use kontiki_lab_bench as bench;
#[cfg(feature = "playground")]
use kontiki_lab_tools::playground;
use kontiki_lab_tools::{demo, sim};
use kontiki_setup::{cert, init};
use kontiki_shards_tools::{ranges, store};

#[cfg(test)]
mod compatibility;
mod either_store;
mod help;
mod man;
mod profile;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod released;
mod start;

/// The commit from which this program was built; see `build.rs`.
const COMMIT: &str = env!("KONTIKI_COMMIT");

#[derive(Parser)]
#[command(
    name = "kontiki",
    about = "Kontiki: replicated, strongly consistent key-value stores built on Raft",
    long_about = "\
Kontiki provides replicated, strongly consistent key-value storage built on Raft. This binary contains two stores:

  the etcd store     replaces etcd, with the same API, flags and metrics
  the sharded store  scales out across many machines, supports transactions, and works with TiKV clients

To replicate your own state machine, use the Rust library kontiki-embed. To try a local cluster, run `kontiki demo`.",
    after_help = "Run `kontiki help COMMAND` for details. Without a command, `kontiki` behaves like `kontiki server`."
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create the certificates, keys and configuration files of a secure cluster
    ///
    /// The cluster has mutual TLS, access control and encrypted backups from its first start. Copy each member's
    /// directory to its machine, and start the service there. The command never overwrites a key.
    Init(Box<init::InitArgs>),
    /// Issue, renew and list the certificates of a cluster that `kontiki init` has created
    Cert(cert::CertArgs),
    /// Report the health of a cluster, and how to fix any problems
    ///
    /// Exit status: 0 if the cluster is healthy
    Status(either_store::StatusArgs),
    /// Open the cluster's web console in a browser, using your client certificate
    ///
    /// The command relays the browser's requests to the cluster until you stop it, so the browser needs no certificate.
    /// It listens only on the loopback interface, under a secret URL.
    Console(Box<console::ConsoleArgs>),
    /// Show the clients and key prefixes that cause the most load
    ///
    /// Counts the requests of all tenants on all members for a moment. Watches and lease keep-alives are not counted. If
    /// authentication is enabled, this requires the root role.
    Top(Box<top::TopArgs>),
    /// Run a member of an etcd-compatible cluster, with etcd's flags and environment variables
    #[command(disable_help_flag = true)]
    Server {
        /// Server flags, compatible with etcd's: see `kontiki server --help`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// Run a store of a sharded cluster, compatible with TiKV clients
    Store(Box<store::StoreLine>),
    /// Inspect and administer a sharded cluster: ranges, stores, keys, locks and backups
    Ranges(Box<ranges::RangesArgs>),
    /// Start a local cluster for trying out Kontiki
    Demo(demo::DemoArgs),
    /// Read and write keys and administer a cluster (compatible with etcdctl)
    Ctl(Box<ctl::CtlArgs>),
    /// Manage tenants: isolated etcd instances that share one cluster
    Tenant(Box<tenant::TenantArgs>),
    /// Save, inspect and restore snapshots
    Snapshot(Box<ctl::SnapshotArgs>),
    /// Take, list, verify and restore backups in a directory or S3-compatible storage
    Backup(Box<backup_commands::BackupArgs>),
    /// Recover from permanent quorum loss
    ///
    /// For the etcd store, reads the data directories of the stopped survivors, and creates the data directory of a
    /// single-member cluster with the newest copy of every tenant. An interrupted recovery can be repeated.
    ///
    /// For a sharded cluster, pass the IDs of the lost stores instead: see `kontiki ranges recover --help`.
    ///
    /// Exit status: 0 on success, 1 on failure, 3 if the recovery needs --accept-loss
    Recover(Box<recover::RecoverArgs>),
    /// Migrate from etcd: convert a stopped member's data directory, or copy a running cluster
    Import(Box<import::ImportArgs>),
    /// Follow a running etcd or Kontiki with equal revisions, and switch over without stopping the clients
    Standby(Box<standby::StandbyArgs>),
    /// Export a snapshot in etcd's format, for `etcdutl snapshot restore`
    Export(Box<export::ExportArgs>),
    /// Diagnose problems with a host and a cluster, and recommend fixes
    ///
    /// Exit status: 0 if there are no findings, 1 if there are any, 2 if the command itself failed
    Doctor(Box<doctor::DoctorArgs>),
    /// Verify the integrity of the data directory of a stopped member or store
    ///
    /// Exit status: 0 if the directory is intact, 1 if it is corrupt, 2 if it cannot be checked
    Check(CheckArgs),
    /// Print the Raft log and the keys of a stopped member or store
    Dump(DumpArgs),
    /// Run deterministic simulations with fault injection, and check that no data is lost
    Sim(sim::SimArgs),
    /// Explore Raft with simulated clusters in a browser
    #[cfg(feature = "playground")]
    Playground(playground::PlaygroundArgs),
    /// Benchmark either store, etcd, or many Raft groups in one process
    Bench(Box<bench::BenchCommand>),
    /// Generate a shell completion script
    #[command(after_help = start::COMPLETION_HELP)]
    Completion {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Write the man pages for all commands to a directory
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
            let words = either_store::resolve(words);
            let words = kontiki_cli::order::arrange(words, &program, &["ctl", "snapshot", "bench"]);
            let words = match profile::expand(words, &program) {
                Ok(words) => words,
                Err(failure) => return failure.report(),
            };
            match program.try_get_matches_from(&words).and_then(|matches| Arguments::from_arg_matches(&matches)) {
                Ok(arguments) => run_and_clean_up(arguments.command),
                Err(error) => start::refuse(error, &words[1..], &command_line()),
            }
        }
    }
}

fn command_line() -> clap::Command {
    help::grouped(profile::with_flags(Arguments::command()))
}

/// A member may share the disk with the command's temporary files. What runs until a signal stops it does not wait for them.
fn run_and_clean_up(command: Command) -> ExitCode {
    let waits = !matches!(command, Command::Server { .. } | Command::Store(_) | Command::Standby(_));
    let code = run(command);
    if waits {
        kontiki_cli::spool::wait_until_freed();
    }
    code
}

fn run(command: Command) -> ExitCode {
    match command {
        Command::Init(args) => init::run(&args),
        Command::Cert(args) => cert::run(&args),
        Command::Status(_) => unreachable!("`either_store` has chosen the command of one store"),
        Command::Console(args) => console::run(*args),
        Command::Top(args) => top::run(*args),
        Command::Server { flags } => start::server(&flags),
        Command::Store(args) => store::run(&args),
        Command::Ranges(args) => ranges::run(&args),
        Command::Demo(args) => demo::run(&args),
        Command::Ctl(args) => ctl::run(*args, command_line),
        Command::Snapshot(args) => ctl::run(args.into(), command_line),
        Command::Tenant(args) => tenant::run(*args),
        Command::Backup(args) => backup_commands::run(*args),
        Command::Recover(args) => recover::run(&args),
        Command::Import(args) => import::run(&args),
        Command::Standby(args) => standby::run(&args),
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
