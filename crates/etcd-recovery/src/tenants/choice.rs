//! Chooses the backup from which a tenant is restored.
//!
//! A name has a directory for each tenant that has had it, and these may have been different customers. A tenant has
//! several directories if a copy of the cluster has written to the same destination. A backup of another customer or of
//! a copy is therefore taken only by its full name. A corrupt backup is chosen like any other, and rejected when it is
//! read: only the operator may decide to lose more.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_backups::destination::{Destination, Subdirectory};
use kontiki_backups::time;
use kontiki_code_size::ColdSort;
use kontiki_store::tenants::{BackupTokens, lineage};

use super::directories::directory;
use crate::bug::{self, planted};
use crate::error::BackupError;
use crate::legacy::tokens::Found;
use crate::names::{BackupName, RepositoryName};
use crate::plan::Chain;
use crate::repository::{Backup, Backups, Repository, SNAPSHOT};

/// The tenant that has the name now.
#[derive(Clone, Debug)]
pub struct Owner {
    pub id: u64,
    /// `None` if the member that was asked runs release 0.1.2.
    pub tokens: Option<BackupTokens>,
}

/// Whose data a backup holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The tenant that has the name now.
    Current,
    /// A tenant that the current one has replaced through a restore, or that was itself undone.
    Predecessor,
    /// A tenant that was served instead of the current one, until a restore was undone or lost in a forced recovery.
    Substitute,
    /// The current tenant or a predecessor, in a history that this cluster may not share.
    Diverged,
    /// Another tenant than the current one.
    Unrelated,
    /// No tenant has the name now. This is what the IDs of the backup's tenant and its predecessors have in common.
    Lineage(u64),
}

/// A backup that the operator may mean.
#[derive(Debug)]
pub struct Candidate {
    pub repository: Repository,
    pub backup: Backup,
    pub origin: Origin,
    /// The last revision in the change log that follows the backup, if it had to be compared with another candidate.
    reaches: i64,
}

/// Why no backup was chosen.
#[derive(Debug, thiserror::Error)]
pub enum ChoiceError {
    #[error(
        "several tenants, or several copies of a cluster, have written backups under this name. Choose a backup by its \
         full name:{}\nWith --backup, the change log is replayed only if you also pass --latest, --time or --revision",
        describe(.0)
    )]
    Ambiguous(Vec<Candidate>),
    #[error(
        "there is no complete backup{} in {directory}. Set --from to the members' --backup-to, and use --of to select \
         another tenant's backups",
        .chosen.as_ref().map(|text| format!(" {text:?}")).unwrap_or_default()
    )]
    NoBackup { chosen: Option<String>, directory: String },
    #[error(transparent)]
    Backup(#[from] BackupError),
}

fn describe(candidates: &[Candidate]) -> String {
    let line = |Candidate { repository, backup, origin, .. }: &Candidate| {
        let whose = match origin {
            Origin::Current => "the current tenant".to_owned(),
            Origin::Predecessor => "the current tenant before it was restored".to_owned(),
            Origin::Substitute => {
                "a restored tenant whose restore was undone, or was lost in a forced recovery".to_owned()
            }
            Origin::Diverged => "this tenant in a COPY of the cluster, or before a forced recovery".to_owned(),
            Origin::Unrelated => "ANOTHER tenant with this name, either deleted or in a different cluster".to_owned(),
            Origin::Lineage(lineage) => format!("the tenant whose IDs begin with {lineage:x}"),
        };
        let name = backup.name;
        let taken = time::show(name.time);
        let directory = repository.name;
        format!("\n  --backup {name}\n      {taken}, revision {}, of {whose} (directory {directory})", name.revision)
    };
    candidates.iter().map(line).collect()
}

/// The backups of one directory.
struct Directory {
    repository: Repository,
    backups: Backups,
    /// The tokens of those who write its change log.
    claims: Found,
    /// It has only manual backups, whose heads show that they are from one history. Earlier releases could also put a
    /// manual backup into a directory of its own without a reason.
    is_manual_branch: bool,
}

impl Directory {
    fn tenant(&self) -> u64 {
        self.repository.name.cluster
    }

    /// Without scheduled backups, it was begun by `backup now`, and nothing says which copy of the cluster that was.
    fn is_scheduled(&self) -> bool {
        self.backups.good.iter().any(|backup| backup.name.timeline.is_some())
    }
}

/// The backups of all tenants that have had a name.
pub struct TenantBackups {
    destination: Arc<dyn Destination>,
    directories: Vec<Directory>,
}

impl TenantBackups {
    /// Lists the backups. Look up the [`Owner`] afterwards, so that it has the tokens of all listed backups.
    pub fn list(whole: &Arc<dyn Destination>, name: &str) -> Result<TenantBackups, BackupError> {
        let destination: Arc<dyn Destination> = Arc::new(Subdirectory::new(whole, &directory(name)));
        let mut directories = Vec::new();
        for name in Repository::all(&destination)? {
            let repository = Repository::open(&destination, name)?;
            let backups = repository.backups()?;
            let is_manual = !backups.good.is_empty() && backups.good.iter().all(|it| it.name.timeline.is_none());
            let is_manual_branch = is_manual && repository.heads().exist()?;
            directories.push(Directory {
                backups,
                claims: Found::in_claims(&repository)?,
                is_manual_branch,
                repository,
            });
        }
        Ok(TenantBackups { destination, directories })
    }

    /// All complete backups, each with its directory.
    pub fn backups(&self) -> impl Iterator<Item = (RepositoryName, &Backup)> {
        let directories = self.directories.iter();
        directories.flat_map(|it| it.backups.good.iter().map(|backup| (it.repository.name, backup)))
    }

    /// The oldest backup of each directory.
    pub(super) fn oldest_backups(&self) -> Vec<(RepositoryName, BackupName)> {
        self.directories.iter().filter_map(|it| Some((it.repository.name, it.backups.good.first()?.name))).collect()
    }

    /// The newest backups of the owner and of the tenants that were served in its place.
    pub(super) fn alternatives(
        &self,
        owner: &Owner,
        substitutes: &BTreeSet<u64>,
    ) -> Result<Vec<Candidate>, BackupError> {
        let mut found = self.candidates(Some(owner), None)?;
        for candidate in found.iter_mut().filter(|it| substitutes.contains(&it.repository.name.cluster)) {
            candidate.origin = Origin::Substitute;
        }
        found.retain(|it| it.origin == Origin::Substitute || it.repository.name.cluster == owner.id);
        Ok(found)
    }

    /// Whether a copy without timelines has written to the change log in a directory.
    pub(super) fn has_foreign_claim(&self, name: RepositoryName, own: &BackupTokens) -> bool {
        self.directories.iter().any(|it| it.repository.name == name && it.claims.has_foreign(own))
    }

    /// Excludes directories from the choice.
    pub(super) fn retain_directories(&mut self, keeps: impl Fn(&RepositoryName) -> bool) {
        self.directories.retain(|directory| keeps(&directory.repository.name));
    }

    /// Excludes backups from the choice.
    pub(super) fn retain_backups(&mut self, keeps: impl Fn(&BackupName) -> bool) {
        for directory in &mut self.directories {
            directory.backups.good.retain(|backup| keeps(&backup.name));
        }
    }

    /// A file of each incomplete backup that is newer than all complete backups in its directory.
    pub fn unfinished(&self) -> Vec<String> {
        let newest = |Directory { backups, .. }: &Directory| {
            let is_newer = |name: &BackupName| backups.good.last().is_none_or(|good| *name > good.name);
            let (_, path) = backups.unfinished.iter().rfind(|(name, _)| is_newer(name))?;
            Some(self.destination.show(path))
        };
        self.directories.iter().filter_map(newest).collect()
    }

    /// The backup that `chosen` names, or else the newest, preferably of the owner.
    pub fn choose(&self, owner: Option<&Owner>, chosen: Option<&str>) -> Result<(Repository, Backup), ChoiceError> {
        let chosen = chosen.map(backup_in);
        let mut found = self.candidates(owner, chosen)?;
        // A number is ambiguous even for one customer, because each directory counts for itself.
        if chosen.is_none()
            && let Some(newest) = self.newest(owner, &found)
        {
            found = vec![found.swap_remove(newest)];
        }
        let needs_full_name = |candidate: &Candidate| {
            let is_named = chosen == Some(&candidate.backup.name.to_string());
            matches!(candidate.origin, Origin::Diverged | Origin::Unrelated) && !is_named
        };
        if found.len() > 1 || found.iter().any(needs_full_name) {
            return Err(ChoiceError::Ambiguous(found));
        }
        let missing =
            || ChoiceError::NoBackup { chosen: chosen.map(str::to_owned), directory: self.destination.show("") };
        found.pop().map(|found| (found.repository, found.backup)).ok_or_else(missing)
    }

    /// The newest matching backup of each directory, oldest first. If a copy wrote the newest backup in the owner's
    /// directory, the owner's own newest backup is included too.
    fn candidates(&self, owner: Option<&Owner>, chosen: Option<&str>) -> Result<Vec<Candidate>, BackupError> {
        let is_meant = |backup: &&Backup| {
            chosen.is_none_or(|text| text == backup.name.to_string() || text.parse() == Ok(backup.name.number))
        };
        let mut found = Vec::new();
        for directory in &self.directories {
            for (position, backup) in directory.backups.good.iter().rev().filter(is_meant).enumerate() {
                let origin = self.origin(directory, backup, owner)?;
                if position == 0 || origin != Origin::Diverged {
                    let repository = directory.repository.clone();
                    found.push(Candidate { repository, backup: *backup, origin, reaches: backup.name.revision });
                }
                if origin != Origin::Diverged || !owner.is_some_and(|owner| writes_to(owner, &directory.repository)) {
                    break;
                }
            }
        }
        if found.iter().any(|candidate| candidate.origin == Origin::Diverged) {
            for candidate in &mut found {
                candidate.reaches = Chain::of(candidate.backup, &candidate.repository.segments()?.whole).last();
            }
        }
        found.cold_sort_by_key(|candidate| candidate.backup.name.time);
        Ok(found)
    }

    fn origin(&self, directory: &Directory, backup: &Backup, owner: Option<&Owner>) -> Result<Origin, BackupError> {
        let tenant = directory.tenant();
        let Some(owner) = owner else { return Ok(Origin::Lineage(lineage(tenant))) };
        if lineage(tenant) != lineage(owner.id) {
            return Ok(Origin::Unrelated);
        }
        if tenant != owner.id {
            return Ok(if self.has_branches(tenant) { Origin::Diverged } else { Origin::Predecessor });
        }
        let is_foreign = if directory.is_manual_branch {
            self.has_branches(tenant)
        } else if writes_to(owner, &directory.repository) {
            // If the directory has heads, the plan also requires the owner to descend from them.
            let found = Found::in_backup(&directory.repository, &backup.name)?;
            owner.tokens.as_ref().is_some_and(|tokens| found.has_foreign(tokens))
        } else {
            directory.is_scheduled()
        };
        Ok(if is_foreign && !planted(bug::RESTORE_TAKES_BACKUP_OF_COPY) { Origin::Diverged } else { Origin::Current })
    }

    /// Whether several copies of a cluster have backups of this tenant.
    fn has_branches(&self, tenant: u64) -> bool {
        let is_branch = |it: &&Directory| it.tenant() == tenant && (it.is_scheduled() || it.is_manual_branch);
        self.directories.iter().filter(is_branch).count() > 1
    }

    /// The position of the candidate that the operator means by naming none. `None` if that is not certain.
    fn newest(&self, owner: Option<&Owner>, found: &[Candidate]) -> Option<usize> {
        let tenant = |candidate: &Candidate| candidate.repository.name.cluster;
        if found.windows(2).any(|pair| lineage(tenant(&pair[0])) != lineage(tenant(&pair[1]))) {
            return None;
        }
        // The directory has a newer backup, and the tenant has not moved to another one yet.
        let is_contested = |candidate: &Candidate| {
            candidate.origin == Origin::Diverged && owner.is_some_and(|owner| writes_to(owner, &candidate.repository))
        };
        if found.iter().any(is_contested) {
            return None;
        }
        // After a restore was undone, the newest backup of all is of the tenant that the operator has rejected.
        if let Some(current) = found.iter().rposition(|candidate| candidate.origin == Origin::Current) {
            // After a forced recovery, the operator may well want the backup with the writes that the cluster has lost.
            let has_more = |other: &Candidate| {
                other.origin == Origin::Diverged
                    && tenant(other) == tenant(&found[current])
                    && other.reaches > found[current].reaches
            };
            return (!found.iter().any(has_more)).then_some(current);
        }
        if found.iter().any(|candidate| candidate.origin == Origin::Diverged || self.has_branches(tenant(candidate))) {
            return None;
        }
        found.len().checked_sub(1)
    }
}

/// The name or number of a backup in what the operator has typed, which may be a path.
pub(super) fn backup_in(text: &str) -> &str {
    text.trim().rsplit('/').next().unwrap_or_default().trim_end_matches(SNAPSHOT)
}

/// Whether this is the directory of the owner's scheduled backups.
pub(super) fn writes_to(owner: &Owner, repository: &Repository) -> bool {
    let name = repository.name;
    let own = owner.tokens.as_ref().map_or(1, |tokens| tokens.branch);
    name.cluster == owner.id && name.branch.is_some_and(|branch| branch.number == own)
}

#[cfg(test)]
mod tests;
