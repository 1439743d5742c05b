//! `snapshot save`, `status` and `restore`. `save` connects to a member or reads the directory of a stopped one; the
//! others work on files.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use kontiki_api::rpc::SnapshotRequest;
use kontiki_cli::Failure;
use kontiki_cli::file_kinds::refuse_ranges_backup;
use kontiki_cli::pipes::with_plain_file;
use kontiki_cli::progress::Progress;
use kontiki_etcd_client::Context;
use kontiki_etcd_files::Database;
use kontiki_store::{SnapshotFile, SnapshotHeader, SnapshotOrigin};

use super::restore::{self, RestoreArgs};
use super::show::{self, print};
use super::snapshot_etcd::{self, EtcdState};
use super::snapshot_save::Saving;
use super::snapshot_show::State;

/// Commands about snapshots.
#[derive(Subcommand, Debug)]
pub enum SnapshotCommand {
    /// Save a snapshot of a member to a file.
    Save(SaveArgs),
    /// Verify a snapshot file and summarize its contents.
    Status {
        /// Kontiki or etcd snapshot file, optionally compressed with gzip or zstd; - reads standard input
        #[arg(num_args = 0..)]
        file: Vec<PathBuf>,
    },
    /// Restore a snapshot file into the data directory of a new cluster's member.
    #[command(after_help = super::examples::RESTORE)]
    Restore(Box<RestoreArgs>),
}

impl SnapshotCommand {
    /// True if the command works only on files.
    pub fn is_offline(&self) -> bool {
        match self {
            SnapshotCommand::Save(args) => args.data_dir.is_some(),
            SnapshotCommand::Status { .. } | SnapshotCommand::Restore(_) => true,
        }
    }
}

/// Arguments and flags of `snapshot save`.
#[derive(Args, Debug)]
pub struct SaveArgs {
    /// Output file; - writes to standard output. An existing file is replaced only after the new snapshot is complete
    #[arg(num_args = 0..)]
    file: Vec<PathBuf>,
    /// Read the last checkpoint of a stopped member from its data directory, instead of connecting to a running member.
    /// With --tenant, the tenant's log is applied too
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// Runs one of the commands.
pub async fn run(context: &Context, command: SnapshotCommand) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Save(args) => {
            let path = only_file("save", &args.file)?;
            match args.data_dir {
                Some(data_dir) => save_stopped(&data_dir, context.settings.tenant.as_deref(), path),
                None => save(context, path).await,
            }
        }
        SnapshotCommand::Status { file } => {
            with_plain_file(only_file("status", &file)?, &std::env::temp_dir(), |plain| {
                refuse_ranges_backup(plain).and_then(|()| status(context, plain))
            })
        }
        SnapshotCommand::Restore(args) => restore::run(*args),
    }
}

/// The single file argument of a command.
pub(super) fn only_file<'a>(command: &str, files: &'a [PathBuf]) -> Result<&'a Path, Failure> {
    match files {
        [file] if !file.as_os_str().is_empty() => Ok(file),
        _ => Err(Failure::arguments(format!(
            "snapshot {command} requires exactly one argument: the path of the snapshot file"
        ))),
    }
}

async fn save(context: &Context, path: &Path) -> Result<(), Failure> {
    let endpoints = &context.settings.endpoints;
    if endpoints.len() > 1 {
        return Err(Failure::arguments(format!(
            "snapshot must be requested to one selected node, not multiple {endpoints:?}: specify a single address \
             with --endpoints"
        )));
    }
    let connection = context.connect(0).await?;
    let failed = |status: tonic::Status| connection.failure(&status);
    // As in etcdctl, there is no time limit for a snapshot. If the member fails, the connection notices it.
    let mut blobs =
        crate::download::with_notice(connection.maintenance().snapshot(SnapshotRequest {}).await.map_err(failed)?)
            .into_inner();
    let mut saving = Saving::begin(path)?;
    let progress = Progress::of_bytes("saving", 0);
    let (mut version, mut bytes, mut header) = (String::new(), 0, None);
    while let Some(blob) = blobs.message().await.map_err(failed)? {
        saving.write(&blob.blob)?;
        header = header.or_else(|| SnapshotHeader::at_start_of(&blob.blob).filter(|_| bytes == 0));
        bytes += blob.blob.len() as u64;
        progress.expect(bytes + blob.remaining_bytes);
        progress.advance(blob.blob.len() as u64);
        version = blob.version;
    }
    drop(progress);
    if let Some(header) = header.filter(|header| header.origin == SnapshotOrigin::Alone) {
        eprintln!(
            "Warning: this member has no leader, so its data (revision {}) may be stale. If other members are \
             healthy, take the snapshot from one of them",
            header.revision
        );
    }
    let mut text = format!("Snapshot saved at {}\n", path.display());
    if !version.is_empty() {
        text += &format!("Server version {version}\n");
    }
    finish(saving, &text)
}

fn save_stopped(data_dir: &Path, tenant: Option<&str>, path: &Path) -> Result<(), Failure> {
    let (mut stream, _scratch) = crate::download::read_stopped(data_dir, tenant)?;
    if stream.omits_tenants() {
        crate::download::warn_of_missing_tenants();
    }
    let mut saving = Saving::begin(path)?;
    let progress = Progress::of_bytes("saving", stream.estimated_bytes());
    while let Some(blob) = stream.next_blob().map_err(|error| Failure::error(error.to_string()))? {
        saving.write(&blob.bytes)?;
        progress.advance(blob.bytes.len() as u64);
    }
    drop(progress);
    let header = stream.header();
    if let Some(name) = tenant {
        let text = format!(
            "Snapshot saved at {}\nIt contains tenant {name} (ID {:x}) at revision {}, with all entries in this member's \
             log.\nOther members may have later writes, and the last entries may never have been acknowledged.\n",
            path.display(),
            header.cluster_id,
            header.revision,
        );
        return finish(saving, &text);
    }
    let text = format!(
        "Snapshot saved at {}\nIt contains the member's last checkpoint: revision {}, log index {}. Later log entries \
         are not included,\nbecause a single member cannot tell which of them were committed. If the cluster is \
         running, use --endpoints instead.\nAfter a crash, many entries may be missing; `kontiki check` shows the \
         last log index. To include those entries, start a member\nwith --force-new-cluster on a copy of the data \
         directory, and take a snapshot of that member.\n",
        path.display(),
        header.revision,
        header.index,
    );
    finish(saving, &text)
}

/// Completes the snapshot, and prints the report where it cannot become part of the snapshot.
fn finish(saving: Saving, report: &str) -> Result<(), Failure> {
    let is_stream = saving.is_stream();
    saving.finish()?;
    if is_stream {
        eprint!("{report}");
        return Ok(());
    }
    print(report.as_bytes())
}

fn status(context: &Context, path: &Path) -> Result<(), Failure> {
    if Database::is_one(path) {
        return show::printer::<EtcdState>(context)?.print(&snapshot_etcd::status(path)?);
    }
    let printer = show::printer::<State>(context)?;
    let length = path.metadata().map_or(0, |metadata| metadata.len());
    // The file is read twice: for the hash, and for the contents.
    let progress = Progress::of_bytes("checking", 2 * length);
    let failed = |error: kontiki_store::SnapshotError| Failure::error(error.to_string());
    let file = SnapshotFile::open(path, true, &mut |bytes| progress.advance(bytes)).map_err(failed)?;
    let summary = file.summary(&mut |bytes| progress.advance(bytes)).map_err(failed)?;
    drop(progress);
    if file.omits_tenants().map_err(failed)? {
        crate::download::warn_of_missing_tenants();
    }
    printer.print(&State(summary))
}
