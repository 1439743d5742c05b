//! Selects the directory to which a cluster writes a tenant's backups and change log.
//!
//! A copy of the cluster has the same tenant IDs. Whichever of the two first finds a backup or a claim with a
//! [token](BackupTokens) that it has not issued moves to a new branch directory, so neither expires, continues or
//! restores the other's files. A cluster also moves if the files have revisions that it lacks, as after a forced
//! recovery.

use std::sync::Arc;

use kontiki_backups::destination::{Destination, Subdirectory};
use kontiki_store::Store;
use kontiki_store::tenants::{BackupToken, BackupTokens, Host, Record, TenantError};

use super::member::Member;
use crate::claim::Claim;
use crate::error::BackupError;
use crate::lineage::{Fit, Past};
use crate::names::{Branch, RepositoryName};
use crate::repository::{Backups, RECEIPT, Repository};
use crate::save;
use crate::shared::{BackupState, ChangeLog};

/// Bounds the search for a token, which the backups of release 0.1.2 lack altogether.
const RECEIPTS_READ_MAX: usize = 3;

/// The directory of a tenant at a destination.
pub fn directory(name: &str) -> String {
    format!("tenants/{name}")
}

/// The name of a tenant's branch directory. The ID of a tenant is never used again, so it also names its one lineage.
pub fn branch_name(id: u64, number: u32) -> RepositoryName {
    RepositoryName { cluster: id, branch: Some(Branch { lineage: id, number }) }
}

/// The token of the newest backup that has a readable one. A corrupt receipt must not stop the backups.
fn newest_token(repository: &Repository, backups: &Backups) -> Option<BackupToken> {
    let scheduled = backups.good.iter().rev().filter(|backup| backup.name.timeline.is_some());
    scheduled.take(RECEIPTS_READ_MAX).find_map(|backup| save::token(repository, &backup.name).ok().flatten())
}

/// The directories of one tenant.
pub struct Directories<'s> {
    pub member: &'s dyn Member,
    pub host: &'s Host,
    pub record: &'s Arc<Record>,
}

/// Where the next files go.
pub struct Selected {
    pub repository: Repository,
    /// The token for them, unless the tenant directory accepts no writes.
    pub token: Result<BackupToken, TenantError>,
    /// The files that are there. `None` in a new branch.
    pub past: Option<Past>,
}

impl Directories<'_> {
    fn destination(&self) -> Arc<dyn Destination> {
        Arc::new(Subdirectory::new(&self.member.schedule().destination, &directory(&self.record.name)))
    }

    fn tokens(&self) -> BackupTokens {
        self.host.backup_tokens(self.record.id)
    }

    /// The directory that the cluster has selected last.
    pub fn current(&self) -> Repository {
        Repository::new(&self.destination(), branch_name(self.record.id, self.tokens().branch))
    }

    /// The open tenant, in the form in which the code of the default tenant's backups expects a store.
    pub fn state(&self, store: &Store, log: Option<&Arc<ChangeLog>>) -> BackupState {
        let process = self.member.process();
        BackupState {
            store: store.clone(),
            host: process.clone(),
            schedule: self.member.schedule().clone(),
            by_all: self.member.by_all(),
            started_ms: 0,
            log: log.cloned().unwrap_or_else(|| Arc::new(ChangeLog::new(process, 0, 0))),
            tenant: Some(Arc::clone(self.record)),
            stopping: Default::default(),
            progress: Default::default(),
        }
    }

    /// Whether another copy of the cluster has written the newest of these backups.
    pub fn has_foreign_backup(&self, repository: &Repository, backups: &Backups) -> bool {
        newest_token(repository, backups).is_some_and(|token| self.tokens().is_foreign(token))
    }

    /// Chooses the directory for the next files, and commits that choice together with a new token. Returns `None` if
    /// another writer of this cluster has just moved to a new branch.
    pub fn select(&self, state: &BackupState) -> Result<Option<Selected>, BackupError> {
        let process = self.member.process();
        let id = self.record.id;
        let repository = self.current();
        let backups = repository.backups()?;
        let mut found = Claim::tokens(&repository)?;
        found.extend(newest_token(&repository, &backups));
        // After this, the member knows the token of every listed file that this cluster has written.
        process.wait(self.host.catch_up())??;
        let tokens = self.tokens();
        if branch_name(id, tokens.branch) != repository.name {
            return Ok(None);
        }
        if !found.into_iter().any(|token| tokens.is_foreign(token)) {
            let mut receipts = backups.good.iter().rev().map(|backup| repository.backup_path(&backup.name, RECEIPT));
            repository.destination.check_key(&mut receipts)?;
            let past = Past::of(state, &repository)?;
            if past.fit != Fit::Diverged {
                let token = process.wait(self.host.issue_backup_token(id, tokens.branch))?;
                let is_current = self.current().name == repository.name;
                return Ok(is_current.then_some(Selected { repository, token, past: Some(past) }));
            }
        }
        let branch = Branch::after(id, &Repository::branches(&self.destination(), id, id)?);
        let token = process.wait(self.host.issue_backup_token(id, branch.number))??;
        let chosen = self.current();
        tracing::warn!(
            tenant = self.record.name,
            from = repository.show(),
            to = chosen.show(),
            "the tenant's newest backup files were written by a copy of this cluster, or before a forced recovery; \
             continuing in a new backup directory"
        );
        Ok(Some(Selected { repository: chosen, token: Ok(token), past: None }))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use kontiki_backups::destination::Memory;

    use super::*;
    use crate::names::{BackupName, Timeline};
    use crate::repository::SNAPSHOT;

    #[test]
    fn receipts_that_are_corrupt_or_cannot_be_read_are_passed_over() {
        let destination: Arc<dyn Destination> = Arc::new(Memory::default());
        let name = RepositoryName { cluster: 1, branch: Some(Branch { lineage: 1, number: 1 }) };
        let repository = Repository::new(&destination, name);
        for (number, receipt) in [(1, r#"{"token":{"serial":1,"nonce":7}}"#), (2, "corrupt"), (3, "{}")] {
            let timeline = Some(Timeline { founder: 1, random: 0 });
            let backup = BackupName { number, time: 0, revision: 1, member: 1, timeline };
            for extension in [SNAPSHOT, RECEIPT] {
                destination.write(&repository.backup_path(&backup, extension), receipt.as_bytes()).unwrap();
            }
        }
        let backups = repository.backups().unwrap();
        destination.remove(&repository.backup_path(&backups.good[2].name, RECEIPT)).unwrap();
        assert_eq!(newest_token(&repository, &backups), Some(BackupToken { serial: 1, nonce: 7 }));
    }
}
