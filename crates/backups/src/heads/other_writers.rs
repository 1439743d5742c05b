//! Notices a copy of the cluster that keeps writing to another branch.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Heads;
use crate::destination::{Destination, DestinationError};

/// A writer counts for this long after its last file.
const ACTIVE_FOR: Duration = Duration::from_secs(15 * 60);
/// A directory may be unreadable for this long before that is reported.
const UNREADABLE_MAX: Duration = Duration::from_secs(60);

/// Why the cluster is not known to be the only writer of its backups.
#[derive(Debug, thiserror::Error)]
pub enum SecondWriter {
    #[error("another copy of this cluster writes backups to {0}: stop it, or change its --backup-to")]
    Active(String),
    #[error(
        "cannot check whether another copy of this cluster writes backups: {0}. Make that backup directory \
         readable, or move it out of the destination"
    )]
    Unknown(DestinationError),
}

/// What has been seen of the other branches, by their directories.
#[derive(Debug, Default)]
pub struct OtherWriters(BTreeMap<String, Branch>);

#[derive(Debug, Default)]
struct Branch {
    end: Option<End>,
    /// When it was last seen to grow.
    grown: Option<Duration>,
    unreadable_since: Option<Duration>,
}

/// The last sequence number of a directory's heads, and the name of its last backup file. An idle etcd store adds backups, but
/// no heads.
#[derive(Debug)]
struct End {
    sequence: u64,
    backup: Option<String>,
}

impl End {
    fn of(destination: &dyn Destination, directory: &str) -> Result<End, DestinationError> {
        let backups = destination.list(&format!("{directory}/backups/"))?.files;
        let sequence = Heads::of(destination, directory).list()?.sequence();
        Ok(End { sequence, backup: backups.into_iter().map(|(name, _)| name).max() })
    }

    fn is_after(&self, earlier: &End) -> bool {
        self.sequence > earlier.sequence || self.backup > earlier.backup
    }
}

impl OtherWriters {
    /// Looks at the directories of the cluster's other branches. The result is for health: it must not keep the cluster from
    /// making its own backups.
    pub fn find(
        &mut self,
        destination: &dyn Destination,
        directories: &[String],
        now: Duration,
    ) -> Option<SecondWriter> {
        self.0.retain(|directory, _| directories.contains(directory));
        let mut found = None;
        for directory in directories {
            let branch = self.0.entry(directory.clone()).or_default();
            match End::of(destination, directory) {
                Ok(end) => {
                    if branch.end.as_ref().is_some_and(|earlier| end.is_after(earlier)) {
                        branch.grown = Some(now);
                    }
                    branch.end = Some(end);
                    branch.unreadable_since = None;
                }
                Err(error) => {
                    let since = *branch.unreadable_since.get_or_insert(now);
                    if now.saturating_sub(since) >= UNREADABLE_MAX {
                        found.get_or_insert(SecondWriter::Unknown(error));
                    }
                }
            }
            if branch.grown.is_some_and(|grown| now.saturating_sub(grown) < ACTIVE_FOR) {
                found = Some(SecondWriter::Active(destination.show(directory)));
            }
        }
        found
    }
}
