//! Selects the directory to which a cluster writes a tenant's backups and change log.
//!
//! A directory belongs to one branch of one cluster lineage, which is the one that has the cluster's
//! [settings](super::settings). After a forced recovery, or when the settings show that the cluster has a copy, every tenant
//! therefore moves to a new directory, dormant or not. A tenant also moves if its directory has heads that it does not descend
//! from, or files of a copy that [has no timelines](crate::legacy::tokens).

use std::sync::Arc;

use kontiki_backups::destination::{Destination, Subdirectory};
use kontiki_backups::heads::Ownership;
use kontiki_store::Store;
use kontiki_store::tenants::{BackupToken, BackupTokens, ClusterBranch, Host, Record, TenantError};

use super::cluster_branch::{self, Catalog, Cluster};
use super::member::Member;
use super::settings::SettingsDirectory;
use crate::error::BackupError;
use crate::legacy::tokens::{self, Found};
use crate::names::{Branch, RepositoryName};
use crate::past::{Fit, Past};
use crate::repository::{RECEIPT, Repository};
use crate::shared::{BackupState, ChangeLog, ClusterCheck};

/// Two moves choose the same number once in this many times. The numbers then last for about 8,000 moves of a tenant.
const SKIPPED_BRANCHES_MAX: u32 = 1 << 20;

/// The directory of a tenant at a destination.
pub fn directory(name: &str) -> String {
    format!("tenants/{name}")
}

/// The name of a tenant's branch directory. The ID of a tenant is never used again, so it also names its one lineage.
pub fn branch_name(id: u64, number: u32) -> RepositoryName {
    RepositoryName { cluster: id, branch: Some(Branch { lineage: id, number }) }
}

/// The number of a tenant's new branch. A copy of the cluster may move the tenant at the same time, even at another destination,
/// and an unchanged tenant has the same history in both. Only chance can keep their directories apart.
fn branch_number_from(lowest: u32, random: u64) -> u32 {
    let skipped = u32::try_from(random % u64::from(SKIPPED_BRANCHES_MAX)).expect("less than a u32");
    lowest.saturating_add(skipped)
}

/// The directories of one tenant.
pub struct Directories<'s> {
    pub member: &'s dyn Member,
    pub host: &'s Arc<Host>,
    pub record: &'s Arc<Record>,
}

/// Where the next files go.
pub struct Selected {
    pub repository: Repository,
    /// If they [need a token](tokens::is_needed), the result of committing one.
    pub token: Option<Result<BackupToken, TenantError>>,
    /// The files that are there. `None` in a new branch.
    pub past: Option<Past>,
}

impl Directories<'_> {
    fn destination(&self) -> Arc<dyn Destination> {
        Arc::new(Subdirectory::new(&self.member.schedule().destination, &directory(&self.record.name)))
    }

    /// The tokens that the cluster has issued for the tenant.
    pub fn tokens(&self) -> BackupTokens {
        self.host.backup_tokens(self.record.id)
    }

    /// The directory that the cluster has selected last.
    pub fn current(&self) -> Repository {
        self.of_branch(self.tokens().branch)
    }

    /// The tenant's directory with this number.
    pub fn of_branch(&self, number: u32) -> Repository {
        Repository::new(&self.destination(), branch_name(self.record.id, number))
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
            cluster_check: self.cluster_check(),
            tenants_check: None,
            stopping: Default::default(),
            progress: Default::default(),
        }
    }

    /// A tenant's own heads do not show that a copy has taken over the settings, and writes to the other tenants' directories.
    fn cluster_check(&self) -> Option<ClusterCheck> {
        let (cluster_id, lineage) = self.member.cluster()?;
        let process = self.member.process().clone();
        let destination = Arc::clone(&self.member.schedule().destination);
        let host = Arc::clone(self.host);
        let member_id = self.member.id();
        let id = self.record.id;
        Some(Box::new(move || {
            let own = cluster_branch::own(&host, lineage);
            let catalog = Catalog { process: &process, host: &host, member_id };
            let ownership = SettingsDirectory::of(&destination, cluster_id, own).heads().ownership(&catalog)?;
            Ok(ownership != Ownership::Foreign && host.owns_backup_directory(id, own))
        }))
    }

    /// The cluster's own branch, as far as this member knows.
    pub fn cluster_branch(&self) -> Option<ClusterBranch> {
        let (_, lineage) = self.member.cluster()?;
        Some(cluster_branch::own(self.host, lineage))
    }

    /// Whether the directory was selected before a forced recovery, or before the cluster parted from a copy.
    pub fn is_of_other_branch(&self) -> bool {
        self.cluster_branch().is_some_and(|own| !self.host.owns_backup_directory(self.record.id, own))
    }

    /// Chooses the directory for the next files, and commits that choice if it is new. Returns `None` if
    /// the cluster is moving to a new branch, or another of its writers has just moved the tenant. The member must have
    /// finished its [comparison](super::comparison).
    pub fn select(&self, state: &BackupState) -> Result<Option<Selected>, BackupError> {
        let process = self.member.process();
        let id = self.record.id;
        let Some(own) = Cluster::own(self.member, self.host) else { return Ok(None) };
        let cluster = own.branch;
        let repository = self.current();
        let backups = repository.backups()?;
        let found = Found::in_directory(&repository, &backups)?;
        // After this, the member knows the token of every listed file that this cluster has written.
        if own.is_lost()? {
            return own.leave().map(|()| None);
        }
        let tokens = self.tokens();
        if self.cluster_branch() != Some(cluster) || branch_name(id, tokens.branch) != repository.name {
            return Ok(None);
        }
        if !self.is_of_other_branch() && !found.has_foreign(&tokens) {
            let mut receipts = backups.good.iter().rev().map(|backup| repository.backup_path(&backup.name, RECEIPT));
            repository.destination.check_key(&mut receipts)?;
            let past = Past::of(state, &repository)?;
            if past.fit != Fit::Diverged {
                let token = if tokens.cluster.is_none() || tokens::is_needed(state, &repository)? {
                    Some(self.commit(state, &repository, tokens.branch, cluster)?)
                } else {
                    None
                };
                let is_current = self.current().name == repository.name;
                return Ok(is_current.then_some(Selected { repository, token, past: Some(past) }));
            }
        }
        let unused = Branch::after(id, &Repository::branches(&self.destination(), id, id)?).number;
        // The present directory may have no files yet, or only at another destination.
        let lowest = unused.max(tokens.branch.saturating_add(u32::from(tokens.has_directory())));
        let number = branch_number_from(lowest, process.entropy.draw());
        process.wait(self.host.catch_up())??;
        if self.tokens() != tokens {
            return Ok(None); // the listing may have the directory that another writer of this cluster has just chosen
        }
        let token = process.wait(self.host.move_backups(id, tokens.branch, number, cluster))??;
        let chosen = self.current();
        if chosen.name != repository.name && tokens.has_directory() {
            tracing::warn!(
                tenant = self.record.name,
                from = repository.show(),
                to = chosen.show(),
                "the tenant's backups are shared with a copy of this cluster, or are from before a forced recovery; \
                 continuing in a new backup directory"
            );
        }
        tokens::mark(state, &chosen, token, &self.tokens())?;
        Ok(Some(Selected { repository: chosen, token: Some(Ok(token)), past: None }))
    }

    /// Records that the cluster continues its directory, together with a new token.
    fn commit(
        &self,
        state: &BackupState,
        repository: &Repository,
        branch: u32,
        cluster: ClusterBranch,
    ) -> Result<Result<BackupToken, TenantError>, BackupError> {
        let token = self.member.process().wait(self.host.issue_backup_token(self.record.id, branch, Some(cluster)))?;
        if let Ok(token) = token {
            tokens::mark(state, repository, token, &self.tokens())?;
        }
        Ok(token)
    }
}
