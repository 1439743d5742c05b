//! `kontiki export`: writes a snapshot that etcd's own tools restore.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use kontiki_cli::Failure;
use kontiki_cli::file_kinds::refuse_ranges_backup;
use kontiki_cli::output::{gotext, print};
use kontiki_cli::pipes::{is_stream, with_plain_file};
use kontiki_etcd_client::Context;
use kontiki_etcd_client::settings::Settings;
use kontiki_etcd_files::{Database, Error as FileError};
use kontiki_etcd_recovery::standby::marker_for_export;
use kontiki_kv::Kv;
use kontiki_kv::standby::Phase;
use kontiki_store::SnapshotOrigin;
use kontiki_world::data_dir::directory_of;

use crate::download::{append, download};
use crate::etcd::{Error, save, spool_file};
use crate::runtime::runtime;
use crate::unpack::unpack;

const EXAMPLES: &str = "\
Examples:
  kontiki export etcd.db --endpoints https://10.0.0.1:2379
  kontiki export etcd.db --snapshot backup.db
  etcdutl snapshot restore etcd.db --data-dir /var/lib/etcd";

/// The command line of `kontiki export`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct ExportArgs {
    /// Output file. An existing file is replaced only after the new snapshot is complete
    file: PathBuf,
    /// Export the last checkpoint in the data directory of a stopped member, instead of connecting to a running member
    #[arg(long, value_name = "DIR", conflicts_with = "snapshot")]
    data_dir: Option<PathBuf>,
    /// Export a Kontiki snapshot file, instead of connecting to a running member
    #[arg(long, value_name = "FILE")]
    snapshot: Option<PathBuf>,
    /// Mark the export as the seed of an etcd that will be this store's standby, so that no other standby can take over from
    /// that etcd. This is the default from a cutover until `standby detach`
    #[arg(long)]
    as_standby: bool,
    #[command(flatten)]
    settings: Settings,
}

/// Runs the export, and reports an error on standard error.
pub fn run(args: ExportArgs) -> ExitCode {
    export(args).map_or_else(|failure| failure.report(), |()| ExitCode::SUCCESS)
}

fn export(ExportArgs { file: path, data_dir, snapshot, as_standby, settings }: ExportArgs) -> Result<(), Failure> {
    if snapshot.is_some() {
        settings.refuse_tenant()?;
    }
    let dir = directory_of(&path);
    let is_source = |source: &PathBuf| {
        source.canonicalize().is_ok_and(|source| path.canonicalize().is_ok_and(|path| path == source))
    };
    if !dir.is_dir() || path.is_dir() || is_stream(&path) || snapshot.as_ref().is_some_and(is_source) {
        return Err(Failure::arguments(format!(
            "cannot write {}: the output must be a regular file in an existing directory, and must differ from the \
             source file",
            path.display()
        )));
    }
    let received = spool_file(dir)?;
    let is_of_file = snapshot.is_some();
    let source = match (snapshot, data_dir) {
        (Some(snapshot), _) => snapshot,
        (None, Some(data_dir)) => copy_stopped(&data_dir, settings.tenant.as_deref(), received.file(), dir)
            .map(|()| received.path().to_owned())?,
        (None, None) => fetch(settings, received.file(), dir).map(|()| received.path().to_owned())?,
    };
    let (state, header) = with_plain_file(&source, dir, |plain| {
        refuse_ranges_backup(plain)?;
        if Database::is_one(plain) {
            return Err(Failure::error(
                "the source is already in etcd's format: use `kontiki snapshot save` to write a file that etcdutl can \
                 restore",
            ));
        }
        Ok(unpack(plain, dir)?)
    })?;
    drop(received);
    // Unlike a snapshot of ours, the export would not remember this.
    if state.reader().standby().is_some_and(|record| matches!(record.phase, Phase::Copying { .. })) {
        return Err(Failure::error(
            "cannot export a standby that is still copying its source: try again once the copy is complete",
        ));
    }
    // For the other sources, this was said when they were read.
    if is_of_file && kontiki_store::tenants::has_tenants(&state.opaque()) {
        crate::download::warn_of_missing_tenants();
    }
    let marker = marker_for_export(header.cluster_id, state.reader().standby().as_deref(), as_standby);
    let bytes = write(&state, marker.as_deref(), &path, dir)?;
    let mut text = format!(
        "Exported revision {} to {} ({}). Restore it with `etcdutl snapshot restore`\n",
        state.revision(),
        path.display(),
        gotext::size(bytes)
    );
    if let Some(marker) = marker {
        text += &format!(
            "The export contains the role {marker}, which marks the restored etcd cluster as a standby, so that it \
             cannot be the source of a cutover. If that cluster replaces this store, delete the role\n"
        );
    }
    text += match header.origin {
        SnapshotOrigin::Confirmed => "",
        SnapshotOrigin::Alone => "WARNING: the member had no leader, so other members may have more recent writes\n",
        SnapshotOrigin::Checkpoint => {
            "WARNING: the export contains the last checkpoint of a stopped member, so later writes in the member's \
             log are missing. To include them, start the member and export with --endpoints\n"
        }
    };
    print(text.as_bytes()).map_err(Failure::io)
}

fn copy_stopped(data_dir: &Path, tenant: Option<&str>, file: &File, dir: &Path) -> Result<(), Failure> {
    if tenant.is_none() {
        crate::scope::note_directory(data_dir, "export --data-dir", crate::scope::USE_FLAG);
    }
    let (mut stream, _scratch) = crate::download::read_stopped(data_dir, tenant)?;
    while let Some(blob) = stream.next_blob().map_err(|error| Failure::error(error.to_string()))? {
        append(file, &blob.bytes, dir)?;
    }
    Ok(())
}

fn fetch(mut settings: Settings, file: &File, dir: &Path) -> Result<(), Failure> {
    runtime()?.block_on(async {
        settings.discover().await?;
        download(&Context::new(settings)?, file, dir).await
    })
}

/// Writes the file under a temporary name, and renames it when it is durable.
fn write(state: &Kv, marker: Option<&str>, path: &Path, dir: &Path) -> Result<u64, Error> {
    let io = FileError::io("write", path);
    let part = tempfile::Builder::new().prefix("export-").suffix(".part").tempfile_in(dir).map_err(&io)?;
    let bytes = save::save(&state.reader(), marker, part.as_file(), path)?;
    part.as_file().sync_all().map_err(&io)?;
    part.persist(path).map_err(|failed| io(failed.error))?;
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(&io)?;
    Ok(bytes)
}
