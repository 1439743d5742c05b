//! `kontiki cert`: issues, renews and lists the certificates in a cluster directory.

mod issue;
mod list;
mod renew;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use kontiki_cli::Failure;
use kontiki_cli::output::print_text;

use crate::directory::{DEFAULT_PATH, Directory};

const EXAMPLES: &str = "\
Examples:
  kontiki cert issue tenant shop
  kontiki cert issue member m3=10.0.0.4
  kontiki cert renew
  kontiki cert list --running";

/// The command line of `kontiki cert`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct CertArgs {
    /// Cluster directory that `kontiki init` has created
    #[arg(long, global = true, default_value = DEFAULT_PATH, value_name = "DIR")]
    dir: PathBuf,
    #[command(subcommand)]
    command: CertCommand,
}

#[derive(Subcommand, Debug)]
enum CertCommand {
    /// Create the key, the certificates and the configuration for a new member or client
    #[command(subcommand)]
    Issue(issue::IssueCommand),
    /// Renew certificates, keeping their keys. Members load the new files without a restart
    Renew(renew::RenewArgs),
    /// Show when the certificates expire
    ///
    /// Exit status: 0 if all certificates are valid for at least 30 more days, 1 if not or if one cannot be checked
    List(list::ListArgs),
}

/// Runs the command, and reports an error on standard error.
pub fn run(args: &CertArgs) -> ExitCode {
    dispatch(args).map_or_else(|failure| failure.report(), |()| ExitCode::SUCCESS)
}

fn dispatch(args: &CertArgs) -> Result<(), Failure> {
    let directory = Directory::open(&args.dir).map_err(Failure::caused_by)?;
    match &args.command {
        CertCommand::Issue(command) => print_text(&issue::run(directory, command).map_err(Failure::caused_by)?),
        CertCommand::Renew(args) => print_text(&renew::run(&directory, args).map_err(Failure::caused_by)?),
        CertCommand::List(args) => list::run(&directory, args),
    }
}
