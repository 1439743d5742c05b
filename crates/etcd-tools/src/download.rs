//! Gets the snapshot of a running cluster or a stopped member.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use kontiki_api::rpc::SnapshotRequest;
use kontiki_cli::Failure;
use kontiki_cli::progress::Progress;
use kontiki_etcd_client::Context;
use kontiki_etcd_files::Error as FileError;
use kontiki_store::recovery::extract_tenant;
use kontiki_store::{SnapshotStream, offline_snapshot};
use kontiki_world::steady::Steady;
use tempfile::TempDir;

use crate::etcd::Error;

/// Writes to a temporary file in `dir`.
pub fn append(file: &File, bytes: &[u8], dir: &Path) -> Result<(), Error> {
    Ok(Steady(file).write_all(bytes).map_err(FileError::io("write a temporary file in", dir))?)
}

/// Says if a snapshot leaves out tenants.
pub fn with_notice<T>(response: tonic::Response<T>) -> tonic::Response<T> {
    if response.metadata().contains_key(kontiki_server::TENANTS_HEADER) {
        warn_of_missing_tenants();
    }
    response
}

/// Says that a snapshot is not enough to restore its cluster.
pub fn warn_of_missing_tenants() {
    eprintln!(
        "WARNING: this snapshot contains only the default tenant. The cluster's other tenants are not included. Save \
         each of them with `kontiki snapshot save --tenant NAME`, or the whole cluster with `kontiki backup now --all`"
    );
}

/// A tenant, or else the default tenant's last checkpoint, from the directory of a stopped member. The stream needs the
/// temporary directory.
pub fn read_stopped(data_dir: &Path, tenant: Option<&str>) -> Result<(SnapshotStream, Option<TempDir>), Failure> {
    let Some(name) = tenant else {
        return Ok((offline_snapshot(data_dir).map_err(|error| Failure::error(error.to_string()))?, None));
    };
    let scratch = tempfile::Builder::new().prefix("kontiki-tenant-").tempdir().map_err(|error| {
        Failure::io(format!("cannot create a temporary directory: {error}. Set TMPDIR to a writable directory"))
    })?;
    let stream = extract_tenant(data_dir, name, scratch.path()).map_err(|error| Failure::error(error.to_string()))?;
    Ok((stream, Some(scratch)))
}

/// Receives a snapshot from the first endpoint that can be reached.
pub async fn download(context: &Context, file: &File, dir: &Path) -> Result<(), Failure> {
    let mut connection = context.connect(0).await;
    for next in 1..context.settings.endpoints.len() {
        if connection.is_err() {
            connection = context.connect(next).await;
        }
    }
    let connection = connection?;
    let failed = |status: tonic::Status| connection.failure(&status);
    let mut blobs =
        with_notice(connection.maintenance().snapshot(SnapshotRequest {}).await.map_err(failed)?).into_inner();
    let (progress, mut bytes) = (Progress::of_bytes("receiving", 0), 0);
    while let Some(blob) = blobs.message().await.map_err(failed)? {
        append(file, &blob.blob, dir)?;
        bytes += blob.blob.len() as u64;
        progress.expect(bytes.saturating_add(blob.remaining_bytes));
        progress.reach(bytes);
    }
    Ok(())
}
