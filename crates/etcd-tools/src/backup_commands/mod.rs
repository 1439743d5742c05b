//! `kontiki backup`: makes, lists, verifies and restores the backups in a place.

use std::process::ExitCode;

use clap::{Args, Subcommand};

mod list;
mod location;
mod now;
mod restore;
mod source;
mod verify;

const EXAMPLES: &str = "\
Examples:
  kontiki backup now --to /srv/backups --endpoints http://10.0.0.1:2379
  kontiki backup list --from s3://bucket/kontiki --s3-endpoint https://storage.example.org
  kontiki backup restore --from /srv/backups --time '10m ago' --data-dir restored
  kontiki backup restore --config-file /etc/kontiki/kontiki.yaml

`kontiki server --backup-to` makes backups by itself, and saves the changes between them.
The keys for S3 come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the credentials file.";

/// Make, list, verify and restore backups in a folder or in S3-compatible storage
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Subcommand, Debug)]
enum BackupCommand {
    /// Make a backup of a running cluster, and verify it
    Now(Box<now::NowArgs>),
    /// Show the backups, and the moments that can be restored
    List(list::ListArgs),
    /// Read backups and changes, and check them. Exit status: 0 if all are intact, otherwise 1
    Verify(verify::VerifyArgs),
    /// Create the data directory of a member of a new cluster, with the state of a chosen moment
    Restore(Box<restore::RestoreArgs>),
}

/// Runs a command, and reports an error on standard error.
pub fn run(args: BackupArgs) -> ExitCode {
    let outcome = match args.command {
        BackupCommand::Now(args) => now::run(*args),
        BackupCommand::List(args) => list::run(&args),
        BackupCommand::Verify(args) => verify::run(&args),
        BackupCommand::Restore(args) => restore::run(&args),
    };
    outcome.map_or_else(|failure| failure.report(), |()| ExitCode::SUCCESS)
}
