//! Restores a snapshot and the changes of keys that followed it.

use kontiki_kv::Reader;

use super::error::SnapshotError;
use super::file::SnapshotFile;
use super::replay::{RecordedChange, RecordedRevision};
use super::restore::{self, RestoreOptions, Restored};

/// The revisions after a snapshot, in order. An error is a text for people.
pub type RecordedRevisions<'r> = &'r mut dyn Iterator<Item = Result<RecordedRevision, String>>;

/// As [`restore_and_replay`](crate::restore_and_replay), for changes of keys alone.
///
/// # Errors
/// As [`restore`](crate::restore), and if the revisions cannot be read or do not belong to the snapshot.
pub fn restore_with_changes(
    snapshot: &SnapshotFile,
    changes: RecordedRevisions<'_>,
    options: &RestoreOptions,
    progress: &mut dyn FnMut(u64),
) -> Result<Restored, SnapshotError> {
    let mut next = |_: &Reader| Ok(changes.next().transpose()?.map(RecordedChange::Revision));
    restore::restore_and_replay(snapshot, &mut next, options, progress)
}
