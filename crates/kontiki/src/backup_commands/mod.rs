//! `kontiki backup`: makes, lists, verifies and restores the backups in a place.

use std::process::ExitCode;
use std::sync::Arc;

use clap::{Args, Subcommand};

use crate::backup::names::SegmentName;
use crate::backup::place::{self, Place, S3Options, Wrong};
use crate::backup::shelf::{Backup, Backups, Shelf};
use crate::client::failure::Failure;

mod list;
mod now;
mod restore;
mod verify;

const EXAMPLES: &str = "\
Examples:
  kontiki backup now --to /srv/backups --endpoints http://10.0.0.1:2379
  kontiki backup list --from s3://bucket/kontiki --s3-endpoint https://storage.example.org
  kontiki backup restore --from /srv/backups --time '10m ago' --data-dir restored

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

// How to reach S3-compatible storage.
#[derive(Args, Debug)]
struct S3Flags {
    /// URL of the storage [default: AWS_ENDPOINT_URL, or that of Amazon S3]
    #[arg(long, value_name = "URL")]
    s3_endpoint: Option<String>,
    /// Region of the bucket [default: AWS_REGION, or us-east-1]
    #[arg(long, value_name = "REGION")]
    s3_region: Option<String>,
    /// Where the bucket's name is in a URL: path, host, or auto for host with Amazon S3 and path otherwise
    #[arg(long, default_value = "auto", value_name = "STYLE")]
    s3_style: String,
    /// File with the certificate authorities of the storage [default: the system's]
    #[arg(long, value_name = "FILE")]
    s3_ca_file: Option<String>,
}

impl S3Flags {
    /// Opens the place that the flag `own` names.
    fn open(&self, own: &'static str, address: &str) -> Result<Arc<dyn Place>, Failure> {
        let [endpoint, region, ca_file] =
            [&self.s3_endpoint, &self.s3_region, &self.s3_ca_file].map(|text| text.clone().unwrap_or_default());
        let place = place::open(address, &S3Options { endpoint, region, style: self.s3_style.clone(), ca_file }, "");
        place.map_err(|Wrong { flag, problem }| Failure::arguments(format!("--{}: {problem}", flag.unwrap_or(own))))
    }
}

// The backups to read.
#[derive(Args, Debug)]
struct Source {
    /// The place of the backups: a folder, or s3://BUCKET/PREFIX
    #[arg(long, value_name = "PLACE")]
    from: String,
    /// The ID of the cluster, if the place has backups of several
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    cluster: Option<u64>,
    #[command(flatten)]
    s3: S3Flags,
}

fn cluster_id(text: &str) -> Result<u64, &'static str> {
    u64::from_str_radix(text.trim(), 16).map_err(|_| "expected a hexadecimal ID, as `kontiki backup list` shows it")
}

/// The files of one cluster.
struct Found {
    shelf: Shelf,
    backups: Backups,
    segments: Vec<SegmentName>,
}

impl Source {
    /// Lists the files of all chosen clusters.
    fn survey(&self) -> Result<Vec<Found>, Failure> {
        let place = self.s3.open("from", &self.from)?;
        if let Some(folder) = place.local("").filter(|folder| !folder.is_dir()) {
            return Err(Failure::error(format!("--from: there is no folder {}", folder.display())));
        }
        let mut found = Vec::new();
        for shelf in Shelf::all(&place).map_err(Failure::error)? {
            if self.cluster.is_none_or(|cluster| cluster == shelf.cluster) {
                let backups = shelf.backups().map_err(Failure::error)?;
                let segments = shelf.segments().map_err(Failure::error)?.whole;
                found.push(Found { shelf, backups, segments });
            }
        }
        found.retain(|found| found.backups.names().next().is_some());
        Ok(found)
    }

    /// The clusters that have a good backup, or the named one. There is at least one.
    fn with_backups(&self, named: Option<&str>) -> Result<Vec<Found>, Failure> {
        let mut found = self.survey()?;
        found.retain(|found| !found.named(named).is_empty());
        if found.is_empty() {
            let name = named.map(|name| format!(" {name:?}")).unwrap_or_default();
            let cluster = self.cluster.map(|id| format!(" of cluster {id:x}")).unwrap_or_default();
            return Err(Failure::error(format!(
                "there is no complete backup{name}{cluster} in {}. `kontiki backup list` shows what a place contains",
                self.from
            )));
        }
        Ok(found)
    }
}

impl Found {
    /// The backups with this name, number or path. Without one, all backups.
    fn named(&self, text: Option<&str>) -> Vec<Backup> {
        let text = text.map(|text| text.trim().rsplit('/').next().unwrap_or_default().trim_end_matches(".db"));
        let is_meant = |backup: &Backup| {
            text.is_none_or(|text| text.parse() == Ok(backup.name.number) || text == backup.name.to_string())
        };
        self.backups.good.iter().copied().filter(is_meant).collect()
    }
}

fn print(text: &str) -> Result<(), Failure> {
    crate::output::print(text.as_bytes()).map_err(Failure::io)
}
