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
        "{}: snapshot missing hash: the file is cut short, or its length was changed. No complete snapshot has \
         {bytes} bytes; copy it again from where it was saved",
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
        "{}: the snapshot is damaged: expected sha256 [{expected}], got [{found}]; copy it again from where it was \
         saved, or use another one",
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
    #[error("{}: the snapshot is damaged at byte {offset}: {what}; use another one", .path.display())]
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
        "data directory {} is not empty: a snapshot can only be restored into a new one. Name another one with \
         --data-dir, or move this one away if you are sure that its member is not needed",
        .dir.display()
    )]
    NotEmpty {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory for the log is not empty.
    #[error("--wal-dir {} exists and is not empty: name a new directory, or move this one away", .dir.display())]
    WalDirExists {
        /// The directory.
        dir: PathBuf,
    },
    /// The member has no checkpoint.
    #[error(
        "{} has no checkpoint yet: all data of this member is in its log, and only a running cluster knows which \
         entries are committed. Start the member and save a snapshot with --endpoints",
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
    /// It is a bbolt file.
    #[error(
        "this is a bbolt file, such as a snapshot of etcd, and not a snapshot of Kontiki: restore it with `kontiki \
         snapshot restore`, or with etcdutl"
    )]
    Etcds,
    /// It is something else.
    #[error(
        "this is no snapshot of Kontiki's, or its first bytes are damaged; name a file that `kontiki snapshot save` \
         or `etcdctl snapshot save` has written. A copy of state.redb is none: `kontiki snapshot save --data-dir` makes one \
         from a whole data directory"
    )]
    Foreign,
    /// The header's checksum is wrong.
    #[error("the snapshot is damaged: the checksum of its header does not match; use another one")]
    Damaged,
    /// It has another format.
    #[error(
        "the snapshot has format {found}, of {} version; this one reads {FORMAT}: use the version that wrote it",
        if *.found > FORMAT { "a newer" } else { "an older" }
    )]
    Format {
        /// The format in the header.
        found: u32,
    },
}
