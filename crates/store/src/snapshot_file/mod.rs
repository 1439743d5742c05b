//! Snapshots as files, which `Maintenance.Snapshot` sends and people keep, and how to create a member from one.
//!
//! `docs/internals/formats/snapshot.md` describes the bytes: a header, pieces from `kontiki-kv`, padding, and a digest of
//! everything before it. [`SnapshotStream`] writes them, [`SnapshotFile`] reads them, [`restore`] creates a data
//! directory from them, and [`offline_snapshot`] takes a snapshot of a stopped member.

mod adopt;
mod error;
mod file;
mod framing;
mod header;
mod offline;
mod replay;
mod replayed;
mod restore;
mod revisions;
mod stream;
mod target;
#[cfg(test)]
mod tests;
mod verify;

pub use adopt::{Adoption, adopt};
pub use error::SnapshotError;
pub use file::{SnapshotFile, SnapshotSummary};
pub use header::{SnapshotHeader, SnapshotOrigin};
pub use offline::offline_snapshot;
pub(crate) use replay::save;
pub use replay::{RecordedChange, RecordedRevision};
pub use replayed::replay_snapshot;
pub(crate) use restore::{OtherTenants, create as restore_with, mix, unpack};
pub use restore::{RestoreOptions, Restored, restore, restore_and_replay, restore_in_place, restore_state};
pub use revisions::{RecordedRevisions, restore_with_changes};
pub(crate) use stream::Hold;
pub use stream::{SnapshotBlob, SnapshotStream};
pub use target::check_restore_directories;
pub use verify::{VerifiedSnapshot, read_arriving_snapshot, verify_snapshot};

/// Length of the digest at the end.
const DIGEST_BYTES: usize = 32;
/// Everything before the digest is padded to a multiple of this. etcd's clients recognize a file with a digest by its
/// length.
const SECTOR: usize = 512;
