//! Marks the backup from which on a directory's files are known to be from one history.
//!
//! A writer with [heads](crate::heads) may continue a directory whose older files were written without them, by any copy of the
//! cluster. So the heads do not vouch for those files. Only what builds on a later full backup is free of them.

use crate::destination::{Destination, DestinationError};

const DIRECTORY: &str = "recorded/";

/// The mark of one directory. A *position* orders its backups: it is their number or their timestamp.
pub struct Recorded<'d> {
    destination: &'d dyn Destination,
    path: String,
}

impl<'d> Recorded<'d> {
    pub fn of(destination: &'d dyn Destination, directory: &str) -> Recorded<'d> {
        Recorded { destination, path: format!("{directory}/{DIRECTORY}") }
    }

    /// Whether the backup at this position, and all that builds on it, is from one history.
    pub fn covers(&self, position: u64) -> Result<bool, DestinationError> {
        let files = self.destination.list(&self.path)?.files;
        Ok(files.iter().filter_map(|(name, _)| name.parse::<u64>().ok()).any(|first| first <= position))
    }

    /// Call this before a backup that is full or builds on a covered one, once the cluster records its history.
    pub fn begin_at(&self, position: u64) -> Result<(), DestinationError> {
        if self.covers(position)? { Ok(()) } else { self.destination.write(&format!("{}{position}", self.path), b"\n") }
    }

    /// A warning for whoever combines the backup at this position with other files, unless it is covered.
    pub fn ambiguity(&self, position: u64) -> Option<String> {
        let reason = match self.covers(position) {
            Ok(true) => return None,
            Ok(false) => "the backup was written below feature level 1".to_owned(),
            Err(error) => format!("the record of their history cannot be listed ({error})"),
        };
        Some(format!(
            "nothing shows that these files are from one copy of the cluster, because {reason}. If a clone, or members \
             that a forced recovery left behind, could write to this destination, the files may combine to a state that \
             never existed"
        ))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::destination::Memory;

    #[test]
    fn the_backups_before_the_first_recorded_one_stay_ambiguous() {
        let storage = Memory::default();
        let recorded = Recorded::of(&storage, "backups");
        assert!(recorded.ambiguity(5).unwrap().contains("below feature level 1"));
        recorded.begin_at(5).unwrap();
        recorded.begin_at(6).unwrap();
        assert_eq!([4, 5, 6].map(|position| recorded.ambiguity(position).is_some()), [true, false, false]);
        assert_eq!(storage.list("backups/recorded/").unwrap().files.len(), 1);
    }
}
