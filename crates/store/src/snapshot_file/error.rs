//! Errors of reading a snapshot file and of restoring it.

use std::io;
use std::path::PathBuf;

use kontiki_kv::KvError;

use super::header::FORMAT;
use crate::error::StartError;
use crate::inspect::InspectError;

/// Why a snapshot cannot be read or restored. If the file is damaged, the text contains that of etcdutl, because
/// scripts search for it.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The operating system refused something.
    #[error("cannot {action} {}: {source}", .path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// The path.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The file does not begin like a snapshot.
    #[error("{}: {problem}", .path.display())]
    Header {
        /// The file.
        path: PathBuf,
        /// What it is instead.
        problem: HeaderProblem,
    },
    /// No complete snapshot has this length.
    #[error(
        "{}: snapshot missing hash: the file is truncated or its length has changed ({bytes} bytes is not a valid \
         snapshot size); copy the file again from its original location",
        .path.display()
    )]
    Length {
        /// The file.
        path: PathBuf,
        /// Its length.
        bytes: u64,
    },
    /// The content has changed since the snapshot was saved.
    #[error(
        "{}: the snapshot is corrupt: expected sha256 [{expected}], got [{found}]; copy the file again from its \
         original location, or use a different snapshot",
        .path.display()
    )]
    Digest {
        /// The file.
        path: PathBuf,
        /// The digest at the end of the file.
        expected: String,
        /// The computed digest.
        found: String,
    },
    /// The parts of the file are inconsistent, or one is damaged and the digest was not checked.
    #[error("{}: the snapshot is corrupt at offset {offset}: {what}; use a different snapshot", .path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// The position in the file.
        offset: u64,
        /// What is wrong.
        what: String,
    },
    /// The data directory is not empty.
    #[error(
        "data directory {} is not empty: a snapshot can only be restored into a new directory. Use a different \
         --data-dir, or move this directory away if you are sure that you no longer need its data",
        .dir.display()
    )]
    NotEmpty {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory for the log is not empty.
    #[error(
        "--wal-dir {} exists and is not empty: specify a new directory, or move the existing one away",
        .dir.display()
    )]
    WalDirExists {
        /// The directory.
        dir: PathBuf,
    },
    /// The member has no checkpoint.
    #[error(
        "{} has no checkpoint yet: all of this member's data is in its write-ahead log, and only a running cluster can \
         tell which entries are committed. Start the member and save a snapshot with --endpoints",
        .dir.display()
    )]
    NoCheckpoint {
        /// The data directory.
        dir: PathBuf,
    },
    /// The directory of a stopped member cannot be inspected.
    #[error(transparent)]
    Look(#[from] InspectError),
    /// An error in the new member's flags or files.
    #[error(transparent)]
    Member(#[from] StartError),
    /// An error of the state file.
    #[error("{}: {source}", .path.display())]
    Kv {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: KvError,
    },
}

/// What is wrong with the first bytes of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderProblem {
    /// The file has no bytes at all.
    #[error("the file is empty; save or copy the snapshot again")]
    Empty,
    /// It is a bbolt file.
    #[error(
        "the file is a bbolt database, such as an etcd snapshot, not a Kontiki snapshot: restore it with `kontiki \
         snapshot restore` or with etcdutl"
    )]
    Etcds,
    /// It is something else.
    #[error(
        "the file is not a Kontiki snapshot, or its header is corrupt; specify a file written by `kontiki snapshot \
         save` or `etcdctl snapshot save`. A copy of state.redb is not a snapshot: to create a snapshot from a data \
         directory, run `kontiki snapshot save --data-dir`"
    )]
    Foreign,
    /// The header's checksum is wrong.
    #[error("the snapshot is corrupt: header checksum mismatch; use a different snapshot")]
    Damaged,
    /// It has another format.
    #[error(
        "the snapshot has format {found}, from {} version of Kontiki, but this version reads format {FORMAT}: use the \
         version that wrote the snapshot",
        if *.found > FORMAT { "a newer" } else { "an older" }
    )]
    Format {
        /// The format in the header.
        found: u32,
    },
}
