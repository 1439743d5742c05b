//! Why a store does not start, or why it stops by itself.

use std::io;
use std::path::{Path, PathBuf};

use kontiki_world::{Unsafe, remedy};

use crate::api::StoreId;

/// What to do about a store whose data is lost.
pub(super) const REPLACE: &str = "run `kontiki ranges drain` for this store, and start a new store with an empty data \
    directory and --join. Keep the old directory until the cluster is healthy, because it may hold the only copy of some \
    ranges. If there is no other store, restore a backup instead. Do not restore an older copy of the directory";

/// Why a store does not start, or why it stops by itself. The text says what is wrong, where, and what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The data directory has something other than the complete data of a store.
    #[error("{0}")]
    Directory(String),
    /// Other users could change the data.
    #[error(transparent)]
    Unsafe(#[from] Unsafe),
    /// Another process uses the data directory.
    #[error(
        "data directory {} is in use{}: stop that store, or give each store its own directory",
        .dir.display(),
        .holder.map(|process| format!(" by process {process}")).unwrap_or_default()
    )]
    Locked {
        /// The directory.
        dir: PathBuf,
        /// The number of that process, if it is known.
        holder: Option<u32>,
    },
    /// The operating system has refused something.
    #[error("cannot {action} {}: {source}; {}", .path.display(), remedy(.source))]
    Io {
        /// What was tried.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// The store cannot become part of the cluster.
    #[error("cannot join the cluster: {0}")]
    Join(String),
    /// A cluster has a store at this address, or this store runs at another one.
    #[error("{0}")]
    AddressTaken(String),
    /// An operator has removed the store.
    #[error(
        "store {store} was removed from its cluster and cannot rejoin. Move its data directory {} aside. Keep that \
         directory if the cluster went through a forced recovery without this store, because it may contain writes \
         that the cluster lost. To add this machine as a new store, start it with an empty data directory and --join",
        .dir.display()
    )]
    Removed {
        /// The store.
        store: StoreId,
        /// Its data directory.
        dir: PathBuf,
    },
    /// The log or the state file cannot be used.
    #[error("{0}")]
    Storage(String),
    /// The identity is damaged, or files that it names are missing.
    #[error("the data in {} is corrupt: {reason}. To replace the store, {REPLACE}", .dir.display())]
    #[doc(alias("corrupt", "corruption"))]
    Damaged {
        /// The data directory.
        dir: PathBuf,
        /// What was found.
        reason: String,
    },
    /// The store cannot go on, for example because its disk has reported an error.
    #[error(
        "the store in {} failed: {reason}. Fix the cause and restart the store. If its disk has failed, {REPLACE}",
        .dir.display()
    )]
    Failed {
        /// The data directory.
        dir: PathBuf,
        /// What has happened.
        reason: String,
    },
}

/// Adds to an error of the system what was tried, and where.
pub(super) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> NodeError {
    let path = path.to_owned();
    move |source| NodeError::Io { action, path, source }
}
