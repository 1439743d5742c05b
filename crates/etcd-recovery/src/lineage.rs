//! Finds the directory that has a member's own past.
//!
//! The ID of a lineage tells all clusters apart, except for those whose directories were copied, or put back from an
//! older time. Each of those gets a directory, a branch of the lineage.

use crate::error::BackupError;
use crate::legacy;
use crate::names::{Branch, RepositoryName};
use crate::past::{Fit, Past};
use crate::repository::Repository;
use crate::shared::BackupState;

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
    let fits = |(past, repository): &&(Past, Repository)| match past.fit {
        _ if Some(repository.name) == taken => false,
        Fit::Diverged => false,
        Fit::Unknown | Fit::Likely => legacy::branches::may_continue(past, repository, &found),
        Fit::Same => true,
    };
    match found.iter().filter(fits).max_by_key(|(past, repository)| (past.fit, past.last, repository.name)) {
        Some((_, repository)) => Ok(repository.clone()),
        None => {
            Ok(Repository::new(destination, RepositoryName { cluster, branch: Some(Branch::after(lineage, &names)) }))
        }
    }
}
