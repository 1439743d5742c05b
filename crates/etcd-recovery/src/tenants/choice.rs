//! Chooses the backup from which a tenant is restored.
//!
//! A name has a directory for each tenant that has had it, and these may have been different customers. So the backup of another
//! customer than the present one is taken only by its whole name, as is one of several. A damaged backup is chosen like any other,
//! and rejected when it is read: only the operator may decide to lose more.

use std::sync::Arc;

use kontiki_backups::destination::{Destination, Subdirectory};
use kontiki_backups::time;
use kontiki_store::tenants::lineage;

use crate::error::BackupError;
use crate::names::BackupName;
use crate::repository::{Backup, Repository, SNAPSHOT};

type Candidate = (Repository, Backup);

/// Why no backup was chosen.
#[derive(Debug, thiserror::Error)]
pub enum ChoiceError {
    #[error("several tenants have used this name. Choose a backup by its full name:{}", describe(.candidates, *.own))]
    Ambiguous {
        /// Each with the ID of its tenant.
        candidates: Vec<(u64, BackupName)>,
        own: Option<u64>,
    },
    #[error(
        "there is no complete backup{} in {directory}. Set --from to the members' --backup-to, and use --of to select \
         another tenant's backups",
        .chosen.as_ref().map(|text| format!(" {text:?}")).unwrap_or_default()
    )]
    NoBackup { chosen: Option<String>, directory: String },
    #[error(transparent)]
    Backup(#[from] BackupError),
}

fn describe(candidates: &[(u64, BackupName)], own: Option<u64>) -> String {
    let line = |(tenant, name): &(u64, BackupName)| {
        let whose = match own {
            Some(own) if own == *tenant => "the current tenant".to_owned(),
            Some(own) if lineage(own) == lineage(*tenant) => "the current tenant before it was restored".to_owned(),
            Some(_) => "ANOTHER tenant with this name, either deleted or in a different cluster".to_owned(),
            None => format!("the tenant whose IDs begin with {:x}", lineage(*tenant)),
        };
        format!("\n  --backup {name}\n      {}, revision {}, of {whose}", time::show(name.time), name.revision)
    };
    candidates.iter().map(line).collect()
}

fn directory_of(whole: &Arc<dyn Destination>, name: &str) -> Arc<dyn Destination> {
    Arc::new(Subdirectory::new(whole, &super::directory(name)))
}

/// The newest complete backup of each tenant that has had this name.
pub fn newest_backups(whole: &Arc<dyn Destination>, name: &str) -> Result<Vec<Candidate>, BackupError> {
    candidates(&directory_of(whole, name), None, &mut |_| ())
}

fn candidates(
    directory: &Arc<dyn Destination>,
    chosen: Option<&str>,
    unfinished: &mut dyn FnMut(String),
) -> Result<Vec<Candidate>, BackupError> {
    let is_meant = |backup: &Backup| {
        chosen.is_none_or(|text| text == backup.name.to_string() || text.parse() == Ok(backup.name.number))
    };
    let mut found = Vec::new();
    for name in Repository::all(directory)? {
        let repository = Repository::open(directory, name)?;
        let backups = repository.backups()?;
        let newest = backups.good.into_iter().rfind(is_meant);
        let is_later = |name: &BackupName| chosen.is_none() && newest.is_none_or(|newest| *name > newest.name);
        if let Some((_, path)) = backups.unfinished.iter().rfind(|(name, _)| is_later(name)) {
            unfinished(directory.show(path));
        }
        found.extend(newest.map(|backup| (repository, backup)));
    }
    found.sort_by_key(|(_, backup)| backup.name.time);
    Ok(found)
}

/// The backup that `chosen` names, or the newest, preferably of `own`. That is the ID of the tenant that has the name now.
/// `unfinished` is called with a file of each later backup that is incomplete.
pub fn choose(
    whole: &Arc<dyn Destination>,
    name: &str,
    own: Option<u64>,
    chosen: Option<&str>,
    unfinished: &mut dyn FnMut(String),
) -> Result<Candidate, ChoiceError> {
    let directory = directory_of(whole, name);
    let chosen = chosen.map(|text| text.trim().rsplit('/').next().unwrap_or_default().trim_end_matches(SNAPSHOT));
    let mut found = candidates(&directory, chosen, unfinished)?;
    let customer = |(repository, _): &Candidate| lineage(repository.name.cluster);
    // A number is ambiguous even for one customer, because each directory counts for itself.
    if chosen.is_none() && found.windows(2).all(|pair| customer(&pair[0]) == customer(&pair[1])) {
        // After a restore was undone, the newest backup is of the tenant that the operator has rejected.
        // One tenant can have several directories, and the last one has its newest backup.
        let of_own = found.iter().rposition(|(repository, _)| Some(repository.name.cluster) == own);
        found = Vec::from_iter(of_own.map(|place| found.swap_remove(place)).or_else(|| found.pop()));
    }
    let is_foreign = |candidate: &Candidate| {
        let is_named = chosen == Some(&candidate.1.name.to_string());
        own.is_some_and(|own| lineage(own) != customer(candidate)) && !is_named
    };
    if found.len() > 1 || found.iter().any(is_foreign) {
        let candidates = found.iter().map(|(repository, backup)| (repository.name.cluster, backup.name)).collect();
        return Err(ChoiceError::Ambiguous { candidates, own });
    }
    found
        .pop()
        .ok_or_else(|| ChoiceError::NoBackup { chosen: chosen.map(str::to_owned), directory: directory.show("") })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use kontiki_backups::destination::Memory;

    use super::*;
    use crate::names::{Branch, RepositoryName};
    use crate::repository::RECEIPT;

    #[test]
    fn the_newest_backup_of_a_tenant_is_chosen_from_all_its_directories() {
        let whole: Arc<dyn Destination> = Arc::new(Memory::default());
        let tenant = 7 << 32;
        for (number, time) in [(1, 3_000), (2, 2_000)] {
            let name = RepositoryName { cluster: tenant, branch: Some(Branch { lineage: tenant, number }) };
            let repository = Repository::new(&directory_of(&whole, "shop"), name);
            let backup = BackupName { number: 1, time, revision: 5, member: 1, timeline: None };
            for extension in [SNAPSHOT, RECEIPT] {
                repository.destination.write(&repository.backup_path(&backup, extension), b"content").unwrap();
            }
        }
        let (_, backup) = choose(&whole, "shop", Some(tenant), None, &mut |_| ()).unwrap();
        assert_eq!(backup.name.time, 3_000);
    }
}
