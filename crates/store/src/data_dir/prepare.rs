//! Prepares a data directory, and adds what etcd and its scripts look for.

use std::path::Path;

use kontiki_world::{Disk, OpenMode, RealDisk};

use super::content;
use super::paths::{Paths, lock, refuse_unfinished};
use crate::error::StartError;
use crate::options::Options;

/// Checks that a member can have its data in a directory, and creates it. This is for callers that do something before
/// the start which they should not do if the start fails.
///
/// # Errors
/// If a first start would be refused there, or if another process uses the directory.
pub fn prepare_directory(data_dir: &Path, wal_dir: Option<&Path>) -> Result<(), StartError> {
    let paths = Paths::at(data_dir.join("member"), wal_dir.map(Path::to_owned));
    content::check(data_dir, &paths)?;
    refuse_unfinished(&RealDisk, data_dir)?;
    paths.make_private(data_dir)?;
    for dir in [&paths.member, &paths.log] {
        RealDisk.create_dir_all(dir).map_err(|source| StartError::Io {
            action: "create",
            path: dir.clone(),
            source,
        })?;
    }
    lock(&RealDisk, data_dir, &paths.member).map(drop)
}

/// Creates two things that only others look for: the directory `member/snap`, which backup and health scripts of etcd's
/// users expect, and a file that keeps etcd from taking this directory for an empty one. A member works without them.
pub fn make_familiar(options: &Options) {
    keep_etcd_out(&Paths::of(options));
}

/// The same for a member that has not started yet.
pub fn keep_etcd_out(paths: &Paths) {
    let (snap, not_etcds) = (paths.member.join("snap"), paths.log.join(content::NOT_ETCDS));
    let made = RealDisk.create_dir_all(&snap).map_err(|error| (&snap, error));
    let made = made.and(RealDisk.open(&not_etcds, OpenMode::ExistingOrNew).map_err(|error| (&not_etcds, error)));
    if let Err((path, error)) = made {
        tracing::warn!(
            path = %path.display(),
            %error,
            "could not create the placeholder files that etcd and its scripts check for"
        );
    }
}
