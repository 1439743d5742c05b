//! Finds a cluster's own files in the directory of release 0.1.1, which all clusters with the same ID share.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_code_size::CollectTree;

use crate::error::BackupError;
use crate::names::{RepositoryName, Timeline};
use crate::past::{Fit, Past};
use crate::plan::lines;
use crate::repository::legacy::{INHERITED, Inherited};
use crate::repository::{Backup, Repository};
use crate::shared::BackupState;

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
    match repository.destination.write(&format!("{}/{}", repository.name, INHERITED), &both.encode()) {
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
