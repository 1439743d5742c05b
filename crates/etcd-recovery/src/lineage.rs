//! Finds the files that describe a member's own past.
//!
//! The ID of a lineage tells all clusters apart, except for those whose directories were copied, or put back from an
//! older time. Each of those gets a directory, a branch of the lineage. The directory's [heads](kontiki_backups::heads) record
//! whose files it has. Only for files from before there were heads does the member compare revisions instead.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_backups::heads::Ownership;
use kontiki_code_size::CollectTree;

use crate::error::BackupError;
use crate::inherited::{self, Inherited};
use crate::names::{Branch, RepositoryName, SegmentName, Timeline};
use crate::plan::{Chain, lines, ranges};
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
    last: i64,
    /// The times of the first and the last file.
    times: (u64, u64),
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

    fn compare(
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
        let times = (times.clone().min().unwrap_or(u64::MAX), times.max().unwrap_or(0));
        let mut past = Past { fit: Fit::Diverged, chain: None, unfinished: None, has_all_notes: true, last, times };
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

/// The branch of a lineage that has the member's past, or else a new one. `taken` is one that belongs to a copy.
pub fn branch(shared: &BackupState, lineage: u64, taken: Option<RepositoryName>) -> Result<Repository, BackupError> {
    let destination = &shared.schedule.destination;
    let cluster = shared.store.status().cluster_id;
    let mut found = Vec::new();
    let names = Repository::branches(destination, cluster, lineage)?;
    for name in &names {
        let repository = Repository::open(destination, *name)?;
        found.push((Past::of(shared, &repository)?, repository));
    }
    // Without a proof, only a branch will do that began after all others had ended. No living copy has such a one.
    let is_successor = |past: &Past, repository: &Repository| {
        found
            .iter()
            .all(|(other, of)| of.name == repository.name || of.name < repository.name && other.times.1 <= past.times.0)
    };
    let fits = |(past, repository): &&(Past, Repository)| match past.fit {
        _ if Some(repository.name) == taken => false,
        Fit::Diverged => false,
        Fit::Unknown => is_successor(past, repository),
        Fit::Likely | Fit::Same => true,
    };
    match found.iter().filter(fits).max_by_key(|(past, repository)| (past.fit, past.last, repository.name)) {
        Some((_, repository)) => Ok(repository.clone()),
        None => {
            Ok(Repository::new(destination, RepositoryName { cluster, branch: Some(Branch::after(lineage, &names)) }))
        }
    }
}

/// The directory for clusters without a lineage, and which of its files lead to the member's state. The past is that of
/// these files.
pub fn before_lineage(shared: &BackupState) -> Result<(Repository, Option<Past>), BackupError> {
    let name = RepositoryName { cluster: shared.store.status().cluster_id, branch: None };
    let mut repository = Repository::new(&shared.schedule.destination, name);
    let backups = repository.backups()?;
    let incarnations = shared.incarnations()?;
    // An incarnation is the random number of a data directory, so no other cluster has it.
    let own = |backup: &Backup| backup.name.timeline.filter(|timeline| incarnations.contains(&timeline.founder));
    let Some(newest) = backups.good.iter().rev().find_map(own) else { return Ok((repository, None)) };
    let segments = repository.segments()?.whole;
    let is_newest = |backup: &Backup| backup.name.timeline == Some(newest);
    let mut line =
        lines(&backups.good, &segments).into_iter().find(|line| line.iter().any(is_newest)).unwrap_or_default();
    // Timelines of members that were replaced come before the newest of ours. Later ones are another cluster's.
    let earlier = line.iter().take_while(|it| !is_newest(it)).map(|it| it.name.timeline).collect_set();
    line.retain(|it| is_newest(it) || it.name.timeline.is_none() || earlier.contains(&it.name.timeline));
    let last_timeline: Vec<Backup> = line.iter().copied().filter(is_newest).collect();
    let past = Past::compare(shared, &repository, &last_timeline, &segments)?;
    if past.fit == Fit::Diverged {
        return Ok((repository, None));
    }
    let revision = shared.store.reader().revision();
    line.retain(|backup| backup.name.revision <= revision);
    let proven: BTreeSet<Timeline> = line.iter().filter_map(own).collect_set();
    let mut inherited =
        Inherited { backups: line.iter().map(|backup| backup.name).collect_set(), proven, ..Inherited::default() };
    // A former leader may still be writing one.
    inherited
        .backups
        .extend(backups.unfinished.iter().map(|(name, _)| *name).filter(|name| name.timeline == Some(newest)));
    for segment in segments.iter().filter(|name| line.iter().any(|backup| backup.name.timeline == Some(name.timeline)))
    {
        let last = inherited.changes.entry(segment.timeline).or_default();
        *last = segment.last.max(*last);
    }
    repository.inherited = Arc::new(inherited);
    Ok((repository, Some(past)))
}

/// Gives a lineage's directory the files that members of an earlier version wrote. There can be more each time, because
/// such a member may have led again meanwhile.
pub fn inherit(shared: &BackupState, repository: &mut Repository) -> Result<(), BackupError> {
    // The first branch has them, and its retention alone decides about them.
    if repository.name.branch.is_none_or(|branch| branch.number != 1) {
        return Ok(());
    }
    let (former, fit) = match before_lineage(shared) {
        Ok((former, Some(past))) => (former, past.fit),
        Ok((_, None)) => return Ok(()),
        // A directory of another user stays unreadable, and must not keep this cluster from making backups.
        Err(error) if repository.destination.local("").is_some() && repository.former().backups().is_err() => {
            tracing::warn!(
                %error,
                "cannot read the backups written by an earlier version of Kontiki; leaving them untouched"
            );
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    // What was added since the first time needs a proof, because a copy of the cluster can have written it.
    let both = repository.inherited.with(&former.inherited);
    if both == *repository.inherited || fit == Fit::Unknown && !repository.inherited.backups.is_empty() {
        return Ok(());
    }
    match repository.destination.write(&format!("{}/{}", repository.name, inherited::FILE), &both.encode()) {
        Ok(()) => repository.inherited = Arc::new(both),
        Err(error) if repository.inherited.backups.is_empty() => return Err(error.into()),
        // Some buckets let no file be replaced.
        Err(error) => tracing::warn!(
            %error,
            "cannot update the list of backups inherited from earlier versions; leaving those backups untouched"
        ),
    }
    Ok(())
}
