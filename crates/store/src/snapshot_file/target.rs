//! The directories of a restore. They must be empty, as a fresh volume is, and a restore that fails leaves them so.

use std::fs::{self, DirEntry};
use std::io;
use std::path::Path;

use kontiki_world::{RealDisk, directory_content};

use super::error::SnapshotError;
use crate::data_dir::{UNFINISHED, lock};

/// Checks that a member can be restored into a data directory, and into a directory for its log. A restore does this
/// itself; this is for callers that have much to do before it.
///
/// # Errors
/// If one of them has content, or cannot be read.
pub fn check_restore_directories(data_dir: &Path, wal_dir: Option<&Path>) -> Result<(), SnapshotError> {
    let content = |dir: &Path| {
        directory_content(dir).map_err(|source| SnapshotError::Io { action: "read", path: dir.to_owned(), source })
    };
    // The volume for the log may be mounted inside the data directory.
    let log = wal_dir.and_then(|dir| dir.canonicalize().ok());
    let is_expected =
        |entry: &DirEntry| entry.file_name() == UNFINISHED || log.is_some() && entry.path().canonicalize().ok() == log;
    if !content(data_dir)?.iter().all(is_expected) {
        return Err(SnapshotError::NotEmpty { dir: data_dir.to_owned() });
    }
    match wal_dir.filter(|dir| dir.symlink_metadata().is_ok()) {
        Some(dir) if !dir.is_dir() || !content(dir)?.is_empty() => {
            Err(SnapshotError::WalDirExists { dir: dir.to_owned() })
        }
        _ => Ok(()),
    }
}

/// Directories that were found empty.
pub(super) struct Target<'t> {
    data_dir: &'t Path,
    wal_dir: Option<&'t Path>,
    had_wal_dir: bool,
}

impl<'t> Target<'t> {
    /// Checks the directories, and removes what an interrupted restore has left. That member has never run.
    pub(super) fn prepare(data_dir: &'t Path, wal_dir: Option<&'t Path>) -> Result<Target<'t>, SnapshotError> {
        check_restore_directories(data_dir, wal_dir)?;
        let path = data_dir.join(UNFINISHED);
        if path.exists() {
            let _lock = lock(&RealDisk, data_dir, &path)?; // that restore may still be running
            fs::remove_dir_all(&path).map_err(|source| SnapshotError::Io { action: "remove", path, source })?;
        }
        Ok(Target { data_dir, wal_dir, had_wal_dir: wal_dir.is_some_and(Path::exists) })
    }

    /// Removes the files of a restore that has failed.
    pub(super) fn clean_up(&self) {
        let unfinished = self.data_dir.join(UNFINISHED);
        report(&unfinished, fs::remove_dir_all(&unfinished));
        let Some(dir) = self.wal_dir else { return };
        let files = directory_content(dir).unwrap_or_default().into_iter().map(|entry| entry.path());
        files.filter(|path| path.is_file()).for_each(|path| report(&path, fs::remove_file(&path)));
        if !self.had_wal_dir {
            report(dir, fs::remove_dir(dir));
        }
    }
}

fn report(path: &Path, removed: io::Result<()>) {
    if let Some(error) = removed.err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        tracing::warn!(
            path = %path.display(),
            %error,
            "cannot clean up after the incomplete snapshot restore; remove the files manually"
        );
    }
}
