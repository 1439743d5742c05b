//! `kontiki backup`: makes, lists, verifies and restores the backups at a destination.

use std::process::ExitCode;

use clap::{Args, Subcommand};

mod list;
mod location;
mod now;
mod restore;
mod restore_all;
mod source;
mod verify;

const EXAMPLES: &str = "\
Examples:
  kontiki backup now --all --to /srv/backups --endpoints https://10.0.0.1:2379
  kontiki backup list --from s3://bucket/kontiki --s3-endpoint https://storage.example.org
  kontiki backup restore --from /srv/backups --time '10m ago' --data-dir restored
  kontiki backup restore --all --config-file /etc/kontiki/kontiki.yaml

`kontiki server --backup-to` takes scheduled backups and writes a change log for point-in-time recovery (PITR).
S3 credentials are read from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the AWS credentials file.

For a sharded cluster, which the profile, the configuration file, the endpoints or the destination identify, the
subcommands take the flags that `kontiki ranges backups --help` lists.";

/// Take, list, verify and restore backups in a directory or S3-compatible storage
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Subcommand, Debug)]
enum BackupCommand {
    /// Take a backup of a running cluster and verify it
    Now(Box<now::NowArgs>),
    /// List the backups and the windows available for point-in-time recovery
    List(list::ListArgs),
    /// Verify the integrity of backups and the change log. Exit status: 0 if everything is intact, 1 otherwise
    Verify(verify::VerifyArgs),
    /// Restore a backup, or recover to a point in time, into the data directory of a new cluster's member. Without
    /// --all, this restores only the default tenant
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
