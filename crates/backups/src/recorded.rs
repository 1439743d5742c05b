//! Marks the backups that are known to be from the history of their directory's heads.
//!
//! A writer with [heads](crate::heads) may continue a directory whose older files were written without them, by any copy of the
//! cluster. So the heads do not vouch for those files. Only what builds on a later full backup is free of them.
//!
//! The etcd store's tokens and claims turn away a copy without heads, so its first mark covers all later backups. Nothing turns
//! away such a copy of the sharded store, which therefore marks each backup.

use std::collections::BTreeSet;

use kontiki_code_size::CollectTree;

use crate::destination::{Destination, DestinationError};

const DIRECTORY: &str = "recorded/";

/// The marks of one directory. A *position* orders its backups: it is their number or their timestamp.
pub struct Recorded<'d> {
    destination: &'d dyn Destination,
    path: String,
}

impl<'d> Recorded<'d> {
    pub fn of(destination: &'d dyn Destination, directory: &str) -> Recorded<'d> {
        Recorded { destination, path: format!("{directory}/{DIRECTORY}") }
    }

    /// The positions that are marked.
    pub fn marks(&self) -> Result<BTreeSet<u64>, DestinationError> {
        let files = self.destination.list(&self.path)?.files;
        Ok(files.iter().filter_map(|(name, _)| name.parse().ok()).collect_set())
    }

    /// Whether this position or an earlier one is marked.
    pub fn covers(&self, position: u64) -> Result<bool, DestinationError> {
        Ok(self.marks()?.first().is_some_and(|first| *first <= position))
    }

    /// Marks a full backup before it is written, unless it is covered already.
    pub fn begin_at(&self, position: u64) -> Result<(), DestinationError> {
        if self.covers(position)? {
            return Ok(());
        }
        // Another member may write the same mark at the same time.
        self.mark(position).or_else(|error| if self.covers(position)? { Ok(()) } else { Err(error) })
    }

    /// Marks a backup that is full or builds on a marked one, before it is written.
    pub fn mark(&self, position: u64) -> Result<(), DestinationError> {
        self.destination.write(&format!("{}{position}", self.path), b"\n")
    }

    /// Removes the mark of a backup that is gone. One that stays does no harm, and some destinations forbid deletion.
    pub fn unmark(&self, position: u64) {
        drop(self.destination.remove(&format!("{}{position}", self.path)));
    }

    /// A warning for whoever combines the backup at this position with other files, unless it is covered.
    pub fn ambiguity(&self, position: u64) -> Option<String> {
        warning(self.covers(position), "the backup was taken before the cluster reached feature level 1")
    }

    /// A warning unless each of these backups is marked.
    pub fn ambiguity_of_each(&self, positions: &[u64]) -> Option<String> {
        let are_marked = self.marks().map(|marks| positions.iter().all(|position| marks.contains(position)));
        warning(
            are_marked,
            "their directory has backups without a recorded timeline history, such as backups from an earlier release",
        )
    }
}

fn warning(is_recorded: Result<bool, DestinationError>, reason: &str) -> Option<String> {
    let reason = match is_recorded {
        Ok(true) => return None,
        Ok(false) => reason.to_owned(),
        Err(error) => format!("the records of their timeline history cannot be listed ({error})"),
    };
    Some(format!(
        "cannot confirm that these files all come from the same copy of the cluster, because {reason}. If a clone of \
         the cluster, or members left over from a forced recovery, could write to this destination, restoring the \
         files may produce a state that never existed"
    ))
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
        assert!(recorded.ambiguity(5).unwrap().contains("before the cluster reached feature level 1"));
        recorded.begin_at(5).unwrap();
        recorded.begin_at(6).unwrap();
        assert_eq!([4, 5, 6].map(|position| recorded.ambiguity(position).is_some()), [true, false, false]);
        assert_eq!(storage.list("backups/recorded/").unwrap().files.len(), 1);
        recorded.mark(7).unwrap();
        assert!(recorded.ambiguity_of_each(&[5, 7]).is_none() && recorded.ambiguity_of_each(&[5, 6, 7]).is_some());
        recorded.unmark(7);
        assert_eq!(recorded.marks().unwrap(), BTreeSet::from([5]));
    }
}
