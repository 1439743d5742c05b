//! Takes a snapshot of a stopped member: its last checkpoint. Later entries in the log are left out, because only a
//! running cluster knows which of them are committed.

use std::path::Path;

use kontiki_world::time_of_day_ms;

use super::error::SnapshotError;
use super::header::{SnapshotHeader, SnapshotOrigin};
use super::stream::{Hold, SnapshotStream};
use crate::data_dir::LineageFile;
use crate::inspect::{InspectError, StoppedMember};

/// Opens the state of a stopped member. Nothing in its directory is changed, and the member cannot start until the
/// stream is dropped.
///
/// # Errors
/// If the directory contains no member or no checkpoint, is in use, or is damaged.
pub fn offline_snapshot(data_dir: &Path) -> Result<SnapshotStream, SnapshotError> {
    let member = StoppedMember::open(data_dir, None)?;
    let dir = || data_dir.to_owned();
    let identity = member.identity()?.ok_or_else(|| InspectError::NoMember { dir: dir() })?;
    let state = member.state()?.filter(|state| !state.opaque().is_empty());
    let source = state.ok_or_else(|| SnapshotError::NoCheckpoint { dir: dir() })?.snapshot();
    let (index, term) = source.applied();
    let header = SnapshotHeader {
        cluster_id: identity.cluster_id,
        member_id: identity.member_id,
        index,
        term,
        revision: source.revision(),
        taken_ms: time_of_day_ms(),
        origin: SnapshotOrigin::Checkpoint,
    };
    let name = LineageFile::read(&*member.disk, &member.paths).ok().and_then(|file| file.name);
    Ok(SnapshotStream::new(source, header, name.map(|name| name.id), Hold::StoppedMember(Box::new(member))))
}
