//! Compares the files in a directory with a member's state, and finds where the member can continue them.
//!
//! The directory's [heads](kontiki_backups::heads) record whose files it has. Only without heads can equal revisions make a
//! directory the member's own.

use kontiki_backups::heads::Ownership;

use crate::error::BackupError;
use crate::names::SegmentName;
use crate::plan::{Chain, ranges};
use crate::repository::{Backup, Repository};
use crate::save;
use crate::segment::{self, Record};
use crate::shared::BackupState;

/// How well files fit the member's state, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fit {
    /// The member does not descend from their heads, or they have a revision that it has not, or has with other content.
    Diverged,
    /// They have no heads, and their last revision cannot be compared, mostly because it is compacted.
    Unknown,
    /// The same, but it is the member's last revision, too.
    Likely,
    /// The member descends from their heads, or has their last revision.
    Same,
}

/// Files, compared with the member's state.
pub struct Past {
    /// How well they fit.
    pub fit: Fit,
    /// The newest scheduled backup and its changes, if more can be added to them.
    pub chain: Option<Chain>,
    /// The chain before that one, if its writer has ended before it reached that backup, and the member has what is missing.
    pub unfinished: Option<Chain>,
    /// True unless a segment ends the chain that may lack changes of users, roles or leases.
    pub has_all_notes: bool,
    /// The highest revision in them.
    pub last: i64,
    /// The times of the first and the last file.
    pub first_ms: u64,
    pub last_ms: u64,
}

impl Past {
    /// Lists a repository and compares it.
    pub fn of(shared: &BackupState, repository: &Repository) -> Result<Past, BackupError> {
        let past = Past::compare(shared, repository, &repository.backups()?.good, &repository.segments()?.whole)?;
        // A head is written before its file, so these cover everything that was listed.
        Ok(match repository.heads().ownership(shared)? {
            Ownership::Foreign => Past { fit: Fit::Diverged, chain: None, unfinished: None, ..past },
            // A machine that was cloned while it ran shares its timeline, and only the revisions show the difference.
            Ownership::Own if past.fit != Fit::Diverged => Past { fit: Fit::Same, ..past },
            Ownership::Own | Ownership::Unrecorded => past,
        })
    }

    /// Finds where the files end, and compares their last revision.
    pub fn compare(
        shared: &BackupState,
        repository: &Repository,
        backups: &[Backup],
        segments: &[SegmentName],
    ) -> Result<Past, BackupError> {
        // After this, the member has everything that any member can have saved in the listed files.
        shared.catch_up()?;
        let revision = shared.store.reader().revision();
        let is_listed = |name: &&SegmentName| backups.iter().any(|backup| backup.name.timeline == Some(name.timeline));
        let ends = segments.iter().filter(is_listed).map(|name| (name.last, name.until));
        let ends: Vec<_> = ends.chain(backups.iter().map(|backup| (backup.name.revision, backup.name.time))).collect();
        let last = ends.iter().map(|(revision, _)| *revision).max().unwrap_or(0);
        let times = ends.iter().map(|(_, time)| *time);
        let (first_ms, last_ms) = (times.clone().min().unwrap_or(u64::MAX), times.max().unwrap_or(0));
        let mut past =
            Past { fit: Fit::Diverged, chain: None, unfinished: None, has_all_notes: true, last, first_ms, last_ms };
        if last > revision {
            return Ok(past);
        }
        past.fit = if last == revision { Fit::Likely } else { Fit::Unknown };
        let Some(base) = backups.iter().rfind(|backup| backup.name.timeline.is_some()) else { return Ok(past) };
        let chain = Chain::of(*base, segments);
        let saved = match chain.segments.last().map(|name| segment::read(repository, name)) {
            None => save::last_change(repository, &base.name),
            Some(Ok(records)) => {
                past.has_all_notes = records.last().is_some_and(|record| record.has_all_notes);
                records.last().map(Record::fingerprint)
            }
            Some(Err(error)) => {
                tracing::warn!(%error, "cannot continue the existing change log");
                return Ok(past);
            }
        };
        if let Some((saved, own)) = saved.zip(shared.fingerprint(chain.last())?) {
            past.fit = if saved == own { Fit::Same } else { Fit::Diverged };
        }
        past.chain = Some(chain).filter(|chain| past.fit != Fit::Diverged && chain.beyond.is_none());
        if past.chain.as_ref().is_some_and(|chain| chain.segments.is_empty() && chain.notes.is_none()) {
            let is_before = |chain: &Chain| {
                chain.base.name.timeline == base.name.timeline
                    && chain.beyond.is_none()
                    && chain.last() < base.name.revision
            };
            // There can be several backups since the last segment.
            if let Some(before) = ranges(backups, segments).into_iter().find(is_before) {
                past.unfinished = shared.fingerprint(before.last() + 1)?.map(|_| before);
            }
        }
        Ok(past)
    }
}
