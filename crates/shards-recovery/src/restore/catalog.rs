//! Finds out from the names of the files which moments can be restored, and with which files. This blocks.

use std::collections::BTreeSet;

use kontiki_backups::time::show;
use kontiki_code_size::CollectTree;
use kontiki_shards::Policy;
use kontiki_shards::backup::{Block, Manifest};
use kontiki_txn::Timestamp;

use super::chosen::Chosen;
use super::error::RestoreError;
use crate::bug::{self, planted};
use crate::error::BackupError;
use crate::repository::{Backup, Break, ChangeLog, Repository, Segment};

/// The names of the files of one cluster.
#[derive(Clone, Debug)]
pub struct Catalog {
    pub repository: Repository,
    /// The oldest is first.
    pub backups: Vec<Backup>,
    pub log: ChangeLog,
}

/// What to restore. Without either field it is the latest state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moment {
    /// The backup to begin with. Without a time, no changes are added to it.
    pub backup: Option<Timestamp>,
    pub time: Option<Timestamp>,
}

/// A stretch of time of which every moment can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    pub from: Timestamp,
    pub until: Timestamp,
}

impl Window {
    pub fn describe_all(windows: &[Window]) -> String {
        let describe = |window: &Window| match window.from == window.until {
            true => format!("at {}", show(window.from.physical())),
            false => format!("from {} to {}", show(window.from.physical()), show(window.until.physical())),
        };
        windows.iter().map(describe).collect::<Vec<_>>().join(", and ")
    }
}

impl Catalog {
    pub fn read(repository: &Repository) -> Result<Catalog, BackupError> {
        Ok(Catalog { backups: repository.backups()?, log: repository.change_log()?, repository: repository.clone() })
    }

    /// The earliest is first.
    pub fn windows(&self) -> Vec<Window> {
        self.log.restorable(&self.backups).into_iter().map(|(from, until)| Window { from, until }).collect()
    }

    /// Reads the manifest, and checks that all files are there.
    pub fn choose(&self, moment: Moment) -> Result<Chosen, RestoreError> {
        let fits = |backup: &&Backup| {
            moment.backup.is_none_or(|wanted| wanted == backup.at) && moment.time.is_none_or(|time| backup.at <= time)
        };
        let backup =
            *self.backups.iter().rfind(fits).ok_or_else(|| RestoreError::NoSuchBackup { windows: self.windows() })?;
        let at = self.reachable(&backup, moment)?;
        let mut segments = self.log.chain(backup.at);
        let needed = if at > backup.at { 1 + segments.partition_point(|segment| segment.until < at) } else { 0 };
        segments.truncate(needed.saturating_sub(usize::from(planted(bug::RESTORE_SKIPS_LAST_SEGMENT))));
        let earlier = self.backups.iter().rfind(|other| **other < backup);
        let earlier = earlier.map(|earlier| (*earlier, self.log.reach(earlier).min(at)));

        let manifest = self.read_manifest(&backup, earlier)?;
        let mut chosen = Chosen { repository: self.repository.clone(), backup, manifest, segments, at, earlier };
        update_head(&mut chosen)?;
        Ok(chosen)
    }

    /// The timestamp that a moment stands for, if the changes lead there from this backup.
    fn reachable(&self, backup: &Backup, moment: Moment) -> Result<Timestamp, RestoreError> {
        let end = self.log.reach(backup);
        match (moment.time, moment.backup) {
            // A time stands for the end of its millisecond, and the list shows the last one that was saved.
            (Some(wanted), _) if wanted.physical() > end.physical() => {
                Err(RestoreError::NotSaved { wanted, end, windows: self.windows() })
            }
            (Some(wanted), _) => Ok(wanted.min(end)),
            (None, Some(_)) => Ok(backup.at),
            (None, None) => match self.log.break_after(end) {
                Some(Break::Gap(next)) => Err(RestoreError::Gap { end, next }),
                Some(Break::Timeline(start)) => Err(RestoreError::TimelineWithoutBackup { end, start }),
                None => Ok(end),
            },
        }
    }

    fn read_manifest(&self, backup: &Backup, earlier: Option<(Backup, Timestamp)>) -> Result<Manifest, RestoreError> {
        let repository = &self.repository;
        let unusable = |cause| RestoreError::UnusableBackup { cause: Box::new(cause), earlier };
        let manifest = match repository.manifest(backup) {
            Ok(manifest) => manifest,
            Err(problem) => {
                // Without the key, the backup before does not help either.
                let both = [Some(*backup), earlier.map(|(earlier, _)| earlier)];
                let mut paths = both.iter().flatten().map(|backup| repository.manifest_path(backup));
                let has_key = repository.destination.check_key(&mut paths).is_ok();
                return Err(if has_key { unusable(problem) } else { problem.into() });
            }
        };
        match repository.missing(manifest.layers(), &repository.layers()?) {
            Some(path) => {
                Err(unusable(BackupError::MissingLayer { path: repository.destination.show(&path), backup: backup.at }))
            }
            None => Ok(manifest),
        }
    }
}

/// Brings keyspaces, permissions and limits from the time of the backup to the chosen moment.
///
/// A keyspace that is created later does no harm. Permissions and limits from later could be the very mistake that is undone.
fn update_head(chosen: &mut Chosen) -> Result<(), RestoreError> {
    let ended = chosen.segments.iter().copied().rfind(|segment| segment.until <= chosen.at);
    let segments: BTreeSet<Segment> = chosen.segments.last().copied().into_iter().chain(ended).collect_set();
    let of_backup = chosen.manifest.head.settings.clone();
    let mut latest = of_backup.clone();
    for segment in segments {
        let head = &mut chosen.manifest.head;
        let read = chosen.repository.read_segment(&segment, |block| {
            match block {
                Block::Keyspaces(mut keyspaces) => {
                    keyspaces.retain(|keyspace| !head.keyspaces.contains(keyspace));
                    head.keyspaces.extend(keyspaces);
                }
                Block::Decisions(decisions) if Some(segment) == ended => {
                    head.settings.retain(|(key, _)| !Policy::is_decision(key));
                    head.settings.extend(decisions.clone());
                    latest = decisions;
                }
                Block::Decisions(decisions) => latest = decisions,
                _ => {}
            }
            true
        });
        read.map_err(|cause| chosen.unusable_segment(cause, &segment))?;
    }
    chosen.manifest.head.rewind_deletions(chosen.at, &of_backup, &latest);
    chosen.manifest.head.timestamp = chosen.manifest.head.timestamp.max(chosen.at);
    Ok(())
}

#[cfg(test)]
mod tests;
