//! `backup`: copies the whole store into a file, which has a temporary name until it is complete, or into a pipe.

use std::ffi::OsString;
use std::fs::{File, Permissions};
use std::io::{self, BufReader, BufWriter};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use futures_util::TryStreamExt as _;
use kontiki_cli::Failure;
use kontiki_cli::file_kinds::{is_live_data, is_snapshot};
use kontiki_cli::pipes::open_stream;
use kontiki_cli::progress::Progress;
use kontiki_shards::backup::Captured;
use kontiki_shards::{Placement, Response};
use kontiki_txn::Timestamp;
use kontiki_world::data_dir::directory_of;
use kontiki_world::steady::Steady;
use tempfile::NamedTempFile;
use tokio::signal::unix::{SignalKind, signal};

use super::checked::{describe, name};
use super::file::{Head, Reader, Totals, Writer};
use crate::ranges::answer::Answer;
use crate::ranges::cluster::{Cluster, failed, unexpected};

pub async fn save(cluster: &Cluster, path: &Path) -> Result<Answer, Failure> {
    let failed = |error: io::Error| Failure::io(format!("cannot write {}: {error}", name(path)));
    let stream = open_stream(path).map_err(failed)?;
    let interrupted = interruption().map_err(|error| Failure::error(format!("cannot handle signals: {error}")))?;
    if let Some(stream) = stream {
        let (head, totals) = write(cluster, &stream, failed, interrupted).await?;
        return Ok(describe("The backup was written.", path, &head, totals).on_standard_error());
    }
    let directory = directory_of(path);
    let part = temporary(path, directory).map_err(failed)?;
    kontiki_cli::file_kinds::check_replaceable(path)?;
    if is_snapshot(path) || is_live_data(path) {
        let text = format!(
            "refusing to overwrite {}: it is a snapshot of the etcd store or part of a data directory",
            name(path)
        );
        return Err(Failure::error(text).advising(Some("Choose another file name.".to_owned())));
    }

    let (head, totals) = write(cluster, part.as_file(), failed, interrupted).await?;
    let suffix = suffix_for_keeping(path, head.cluster);
    if totals.rows == 0 && suffix.is_some() {
        let text = format!(
            "refusing to overwrite {}: it is a backup of another cluster or cannot be read, and this cluster is empty",
            name(path)
        );
        let advice =
            "To restore the file into this cluster, use `kontiki ranges restore`. Otherwise choose another file name.";
        return Err(Failure::error(text).advising(Some(advice.to_owned())));
    }

    part.as_file().sync_all().map_err(failed)?;
    let mut headline = format!("Saved {}.", name(path));
    // A refusal would stop the nightly backups of a cluster that was restored, and so has a new ID.
    if let Some(suffix) = suffix {
        let kept = PathBuf::from(OsString::from_iter([path.as_os_str(), suffix.as_ref()]));
        std::fs::rename(path, &kept).map_err(failed)?;
        headline += &format!(
            " The previous file was a backup of another cluster, or could not be read, and has been kept as {}.",
            name(&kept)
        );
    }
    part.persist(path).map_err(|error| failed(error.error))?;
    File::open(directory).and_then(|directory| directory.sync_all()).map_err(failed)?;
    Ok(describe(&headline, path, &head, totals))
}

/// Writes a whole backup. The stores release what they have captured for it, however that ends.
async fn write(
    cluster: &Cluster,
    file: &File,
    failed: impl Fn(io::Error) -> Failure,
    interrupted: impl Future<Output = Failure>,
) -> Result<(Head, Totals), Failure> {
    tokio::pin!(interrupted);
    let (captured, head) = tokio::select! {
        begun = begin(cluster) => begun?,
        failure = &mut interrupted => return Err(failure),
    };
    let copied = tokio::select! {
        copied = copy(cluster, &captured, &head, file, failed) => copied,
        failure = &mut interrupted => Err(failure),
    };
    captured.end().await;
    Ok((head, copied?))
}

/// The suffix under which an existing file is kept, if it may be a backup with the keys of another cluster.
fn suffix_for_keeping(path: &Path, cluster: u64) -> Option<String> {
    let opened = File::open(path).ok().and_then(|file| Reader::begin(BufReader::new(file)).ok());
    let Some((mut reader, head)) = opened else {
        return kontiki_cli::file_kinds::is_ranges_backup(path).then(|| ".unreadable".to_owned());
    };
    (head.cluster != cluster && !matches!(reader.rows(), Ok(None))).then(|| format!(".cluster-{}", head.cluster))
}

/// Ends when the user stops the program, so that the temporary file is removed and the stores are told.
fn interruption() -> io::Result<impl Future<Output = Failure>> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    Ok(async move {
        tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
        Failure::interrupted("the backup was interrupted, and nothing was saved")
    })
}

/// A file that only its owner can read, and that is removed when it is dropped.
fn temporary(path: &Path, directory: &Path) -> io::Result<NamedTempFile> {
    let is_other = path.is_dir() || path.to_string_lossy().ends_with('/');
    let Some(file_name) = path.file_name().filter(|_| !is_other) else {
        return Err(io::Error::other("it is not a regular file"));
    };
    directory.metadata()?; // this error does not have the temporary name in its text
    let prefix = format!("{}.", file_name.to_string_lossy());
    tempfile::Builder::new()
        .prefix(&prefix)
        .suffix(".part")
        .permissions(Permissions::from_mode(0o600))
        .tempfile_in(directory)
}

/// Captures the ranges, and then reads what placement knows.
async fn begin(cluster: &Cluster) -> Result<(Captured, Head), Failure> {
    const ATTEMPTS: usize = 3;
    for _ in 0..ATTEMPTS {
        let before = (safe_point(cluster).await?, cluster.client.policy().await.map_err(failed)?.safe_points);
        let captured = cluster.capture().await?;
        let head = captured.head().await.map_err(|error| cluster.not_captured(error));
        match head {
            Ok(head) if (head.safe_point, head.policy().safe_points) == before => return Ok((captured, head)),
            // The captured ranges may have locks from before the new safe point, whose commits would then be collected.
            Ok(_) => captured.end().await,
            Err(failure) => {
                captured.end().await;
                return Err(failure);
            }
        }
    }
    Err(Failure::error(
        "cannot start the backup, because the garbage collection safe point keeps changing: try again later",
    ))
}

async fn safe_point(cluster: &Cluster) -> Result<Timestamp, Failure> {
    match cluster.ask(Placement::RaiseSafePoint(Timestamp::ZERO)).await? {
        Response::Timestamp(safe_point) => Ok(safe_point),
        _ => Err(unexpected()),
    }
}

async fn copy(
    cluster: &Cluster,
    captured: &Captured,
    head: &Head,
    file: &File,
    failed: impl Fn(io::Error) -> Failure,
) -> Result<Totals, Failure> {
    let estimate = cluster.status.stores.iter().map(|store| store.load.bytes).sum::<u64>();
    let copies = captured.ranges[0].1.descriptor.voters.len().max(1) as u64;
    let progress = Progress::of_bytes("Saving", estimate / copies);
    let mut writer = Writer::begin(BufWriter::new(Steady(file)), head).map_err(&failed)?;
    let mut pages = captured.rows();
    while let Some(rows) = pages.try_next().await.map_err(crate::ranges::cluster::failed)? {
        writer.rows(&rows).map_err(&failed)?;
        progress.advance(Totals::of(&rows).bytes);
    }
    writer.finish().map_err(failed)
}
