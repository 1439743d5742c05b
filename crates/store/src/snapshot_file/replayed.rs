//! Makes a new snapshot from a snapshot and the changes that followed it. A tenant is restored to a point in time from
//! the result.

use std::path::Path;
use std::sync::Arc;

use kontiki_kv::{Kv, KvError, Options, SnapshotSink};
use kontiki_world::{DirectoryLock, Disk};

use super::error::SnapshotError;
use super::file::SnapshotFile;
use super::header::SnapshotHeader;
use super::replay::{RecordedRevisions, ReplayError, replay};
use super::stream::{Hold, SnapshotStream};
use crate::data_dir::StateDir;

/// Applies changes to the state in a snapshot. The state is kept in a file in the empty directory `scratch`. That file
/// is unlinked at once, so it does not outlive the process.
///
/// # Errors
/// If the snapshot is corrupt, if the changes cannot be read or do not belong to it, or if the file cannot be written.
pub fn replay_snapshot(
    snapshot: &SnapshotFile,
    changes: RecordedRevisions<'_>,
    disk: &Arc<dyn Disk>,
    scratch: &Path,
) -> Result<SnapshotStream, SnapshotError> {
    let io = |source| SnapshotError::Io { action: "create a temporary file in", path: scratch.to_owned(), source };
    let failed = |source| SnapshotError::Kv { path: scratch.to_owned(), source };
    let state = StateDir::open(Arc::clone(disk), scratch, Arc::new(DirectoryLock::unshared(scratch))).map_err(io)?;
    state.close(); // a full disk is an error here, because nothing would wait for space
    let written = state.open_current().map_err(io)?;
    let reopened = state.open_current().map_err(io)?;
    disk.remove(&state.current()).map_err(io)?;

    let mut sink = SnapshotSink::create(written, 0).map_err(failed)?;
    snapshot.pieces(&mut |offset, piece| {
        sink.write(&piece).map_err(|error| match error {
            KvError::Snapshot { .. } => snapshot.damaged(offset, error),
            error => failed(error),
        })
    })?;
    sink.finish().map_err(failed)?;
    let mut kv = Kv::open(reopened, Options::default()).map_err(failed)?;
    replay(&mut kv, changes).map_err(|error| match error {
        ReplayError::Kv(source) => failed(source),
        ReplayError::Changes(what) => SnapshotError::Io {
            action: "replay the change log on top of",
            path: snapshot.path().to_owned(),
            source: std::io::Error::other(what),
        },
    })?;

    let source = kv.snapshot();
    let (index, term) = source.applied();
    let header = SnapshotHeader { index, term, revision: source.revision(), ..*snapshot.header() };
    Ok(SnapshotStream::new(source, header, None, Hold::Nothing))
}
