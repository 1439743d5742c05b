//! Finds the cluster lineages at a backup destination, and their files.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_backups::destination::Destination;
use kontiki_code_size::CollectTree;

use crate::error::BackupError;
use crate::names::{BackupName, RepositoryName, SegmentName};
use crate::plan::lines;
use crate::repository::{Backup, Backups, Repository};

/// The files of one lineage.
pub struct Lineage {
    /// The value of `--cluster` that means this lineage alone.
    pub id: String,
    /// Where the files are.
    pub repository: Repository,
    /// Its backups.
    pub backups: Backups,
    /// Its segments, and perhaps those of other timelines.
    pub segments: Vec<SegmentName>,
}

/// The lineages that `chosen` can mean, or all.
pub fn lineages(destination: &Arc<dyn Destination>, chosen: Option<&str>) -> Result<Vec<Lineage>, BackupError> {
    let is_meant = |name: &RepositoryName| {
        let (cluster, lineage) =
            (format!("{:x}", name.cluster), name.branch.map(|branch| format!("{:x}", branch.lineage)));
        chosen.is_none_or(|chosen| {
            [Some(name.to_string()), lineage].contains(&Some(chosen.to_owned()))
                || chosen.split("-old").next() == Some(&cluster)
        })
    };
    let (known, former): (Vec<_>, Vec<_>) =
        Repository::all(destination)?.into_iter().filter(is_meant).partition(|name| name.branch.is_some());
    let mut found = Vec::new();
    for name in known {
        let repository = Repository::open(destination, name)?;
        found.push(Lineage {
            id: name.to_string(),
            backups: repository.backups()?,
            segments: repository.segments()?.whole,
            repository,
        });
    }
    for name in former {
        let heirs: Vec<&Lineage> = found.iter().filter(|found| found.repository.name.cluster == name.cluster).collect();
        let others = without_lineage(&Repository::new(destination, name), &heirs)?;
        found.extend(others);
    }
    found.retain(|found| found.backups.names().next().is_some());
    found.retain(|found| chosen.is_none_or(|chosen| !chosen.contains("-old") || chosen == found.id));
    Ok(found)
}

/// The files in an earlier version's directory that no lineage has inherited, split wherever they cannot belong to one
/// lineage.
fn without_lineage(repository: &Repository, heirs: &[&Lineage]) -> Result<Vec<Lineage>, BackupError> {
    let Backups { mut good, mut unfinished } = repository.backups()?;
    let segments = repository.segments()?.whole;
    let mut inherited: BTreeSet<BackupName> = BTreeSet::new();
    for heir in heirs {
        let revisions = heir.backups.good.iter().map(|backup| backup.name.revision);
        let last = revisions.chain(heir.segments.iter().map(|name| name.last)).max().unwrap_or(0);
        // If a member of an earlier version has led since, the latest changes are only here.
        let further: BTreeSet<_> =
            segments.iter().filter(|name| name.last > last).map(|name| Some(name.timeline)).collect_set();
        inherited.extend(heir.repository.inherited.backups.iter().filter(|name| !further.contains(&name.timeline)));
    }
    good.retain(|backup| !inherited.contains(&backup.name));
    unfinished.retain(|(name, _)| !inherited.contains(name));
    let mut lines = lines(&good, &segments);
    if lines.is_empty() {
        lines.push(Vec::new());
    }
    // With the time of its first backup, an ID never comes to mean another lineage.
    let found = |good: Vec<Backup>| Lineage {
        id: format!("{}-old{}", repository.name, good.first().map_or(0, |first| first.name.time)),
        repository: repository.clone(),
        backups: Backups { good, unfinished: std::mem::take(&mut unfinished) },
        segments: segments.clone(),
    };
    Ok(lines.into_iter().map(found).collect())
}

impl Lineage {
    /// The backups with this name, number or path. Without one, all backups.
    pub fn named(&self, text: Option<&str>) -> Vec<Backup> {
        let text = text.map(|text| text.trim().rsplit('/').next().unwrap_or_default().trim_end_matches(".db"));
        let is_meant = |backup: &Backup| {
            text.is_none_or(|text| text.parse() == Ok(backup.name.number) || text == backup.name.to_string())
        };
        self.backups.good.iter().copied().filter(is_meant).collect()
    }
}
