//! Why a forced recovery has failed.

use std::io;
use std::path::{Path, PathBuf};

use kontiki_kv::KvError;
use kontiki_log::LogError;

use crate::error::StartError;
use crate::inspect::InspectError;

/// Why a forced recovery has failed. The survivors' directories are unchanged in every case.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The list of survivors is empty.
    #[error("specify the data directory of at least one surviving member")]
    NoSurvivors,
    /// A survivor is running, is not a member, or cannot be read.
    #[error(transparent)]
    Survivor(#[from] InspectError),
    /// An identity file is corrupt, or the new directory is not empty.
    #[error(transparent)]
    Directory(#[from] StartError),
    /// A log cannot be read or written.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A survivor has no identity file.
    #[error("{} has no identity file, so its cluster is unknown: leave this directory out", .0.display())]
    NoIdentity(PathBuf),
    /// A survivor's log is not in the default location.
    #[error(
        "{} has no write-ahead log. If the member used --wal-dir, add --survivor-wal-dir {}=WAL_DIR. If the log is \
         lost, use an empty directory as WAL_DIR",
        .dir.display(),
        .dir.display()
    )]
    LogMissing {
        /// The survivor.
        dir: PathBuf,
    },
    /// A survivor was given with the log of another member.
    #[error("the write-ahead log in {} belongs to a different member than {}", .log.display(), .dir.display())]
    ForeignLog {
        /// The survivor.
        dir: PathBuf,
        /// The log.
        log: PathBuf,
    },
    /// Two survivors have different cluster IDs.
    #[error(
        "{} belongs to cluster {found:x}, but {} belongs to cluster {expected:x}: specify only members of one cluster",
        .dir.display(),
        .first.display()
    )]
    OtherCluster {
        /// The survivor.
        dir: PathBuf,
        /// Its cluster.
        found: u64,
        /// The first survivor.
        first: PathBuf,
        /// The cluster of the first survivor.
        expected: u64,
    },
    /// Two survivors have the same cluster ID, but no common history.
    #[error(
        "{} and {} belong to different cluster lineages, so their data cannot be combined. One of them was \
         bootstrapped again, restored or force-recovered, or never received any data. Specify only directories from \
         the same lineage",
        .dir.display(),
        .first.display()
    )]
    OtherLineage {
        /// The survivor.
        dir: PathBuf,
        /// The first survivor.
        first: PathBuf,
    },
    /// A survivor has recorded a split brain.
    #[error(
        "{} has diverged from other members (split brain), so its data cannot be combined with theirs. Recover from \
         this directory alone, or leave it out",
        .0.display()
    )]
    Diverged(PathBuf),
    /// The newest configuration lacks the first survivor.
    #[error(
        "the member in {} is not part of the cluster's latest membership: list the data directory of a current member \
         first",
        .0.display()
    )]
    NotAMember(PathBuf),
    /// The default tenant, which has the list of members, is lost.
    #[error(
        "no survivor has an intact copy of the default tenant, which holds the cluster's membership: specify the data \
         directories of more surviving members, or restore a backup"
    )]
    NoDefaultTenant,
    /// The new directory already has a member.
    #[error(
        "{} already contains a member's data, which recovery never overwrites. If an earlier recovery created this \
         directory, start the member. Otherwise move the directory aside, or use a different --data-dir",
        .0.display()
    )]
    Exists(PathBuf),
    /// The new directory has the log of a member.
    #[error("{} already contains a write-ahead log: use an empty --wal-dir", .0.display())]
    LogExists(PathBuf),
    /// Writing the new directory would change a survivor.
    #[error(
        "{} overlaps with the survivor's directory {}, which must not be changed: use a separate directory",
        .new.display(),
        .survivor.display()
    )]
    Overlap {
        /// The new data directory, or its log.
        new: PathBuf,
        /// The survivor's data directory, or its log.
        survivor: PathBuf,
    },
    /// The second reading of a log lacks an entry that the first has found.
    #[error(
        "entry {index} of group {group:x} was missing when the log was read a second time: check the surviving \
         members' disks, and run the command again"
    )]
    Unsteady {
        /// The group.
        group: u64,
        /// The entry.
        index: u64,
    },
    /// A tenant cannot be read from a stopped member.
    #[error("cannot extract tenant {tenant:?}: {problem}")]
    NotExtracted {
        /// Its name or ID.
        tenant: String,
        /// The reason.
        problem: String,
    },
    /// An entry of the tenant directory is unknown to this version.
    #[error(
        "cannot decode Raft entry {0} of the tenant directory (the cluster's list of tenants): use the newest version \
         of Kontiki that has run in this cluster"
    )]
    UnknownEntry(u64),
    /// The disk of the new directory is full.
    #[error("cannot write {}: the disk is full. Free up space, and repeat the command", .0.display())]
    Full(PathBuf),
    /// The operating system refused something in the new directory.
    #[error("cannot write {}: {source}", .path.display())]
    Write {
        /// The path.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// A new state file cannot be written or read.
    #[error("{}: {source}", .path.display())]
    State {
        /// The state file.
        path: PathBuf,
        /// What is wrong.
        source: KvError,
    },
}

/// Describes an error of the operating system in the new directory.
pub(super) fn write_error(path: &Path) -> impl Fn(io::Error) -> RecoveryError + use<> {
    let path = path.to_owned();
    move |source| match kontiki_world::is_full(&source) {
        true => RecoveryError::Full(path.clone()),
        false => RecoveryError::Write { path: path.clone(), source },
    }
}

/// Describes an error of a new state file.
pub(super) fn state_error(path: &Path) -> impl Fn(KvError) -> RecoveryError + use<> {
    let path = path.to_owned();
    move |source| match source.is_full() {
        true => RecoveryError::Full(path.clone()),
        false => RecoveryError::State { path: path.clone(), source },
    }
}
