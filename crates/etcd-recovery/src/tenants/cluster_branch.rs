//! Decides whether a cluster may continue its branch of the [settings](super::settings), to which its tenants' directories belong.
//!
//! A restore combines those settings with a branch of the default tenant that their directory names. A cluster that has lost that
//! branch to a copy has lost the settings' branch too, even if the copy has never written there.

use std::num::NonZeroU64;
use std::sync::Arc;

use kontiki_backups::heads::{Ownership, Writer};
use kontiki_history::{History, Place};
use kontiki_store::tenants::{ClusterBranch, Host, SavedSettings};

use super::member::Member;
use super::settings::{NO_BRANCH, SettingsDirectory};
use crate::error::BackupError;
use crate::legacy::tokens::Found;
use crate::names::{Branch, RepositoryName};
use crate::repository::Repository;

/// The tenant directory, as the writer of the settings.
pub struct Catalog<'c> {
    pub process: &'c kontiki_backups::Host,
    pub host: &'c Host,
    pub member_id: u64,
}

impl Catalog<'_> {
    fn history(&self) -> Result<History, BackupError> {
        Ok(self.process.wait(self.host.directory_timelines())??)
    }
}

impl Writer for Catalog<'_> {
    type Error = BackupError;

    fn descends_from(&self, places: &[Place]) -> Result<bool, BackupError> {
        // Without a quorum, a member can still save the last changes of its tenants.
        Ok(self.host.applied_directory_timelines().descends_from(places) || self.history()?.descends_from(places))
    }

    fn place(&self) -> Result<Option<Place>, BackupError> {
        Ok(self.history()?.place())
    }

    fn nonce(&self) -> u64 {
        self.process.entropy.draw()
    }

    fn id(&self) -> Option<NonZeroU64> {
        NonZeroU64::new(self.member_id)
    }
}

/// A cluster in one branch of its settings.
pub struct Cluster<'c> {
    pub member: &'c dyn Member,
    pub host: &'c Arc<Host>,
    pub id: u64,
    pub branch: ClusterBranch,
}

impl<'c> Cluster<'c> {
    /// The member's cluster in its present branch. `None` while the lineage is unknown.
    pub fn own(member: &'c dyn Member, host: &'c Arc<Host>) -> Option<Cluster<'c>> {
        let (id, lineage) = member.cluster()?;
        Some(Cluster { member, host, id, branch: own(host, lineage) })
    }

    pub fn settings(&self) -> SettingsDirectory {
        SettingsDirectory::of(&self.member.schedule().destination, self.id, self.branch)
    }

    pub fn catalog(&self) -> Catalog<'c> {
        Catalog { process: self.member.process(), host: self.host, member_id: self.member.id() }
    }

    fn default_directory(&self, number: u32) -> Repository {
        let name = RepositoryName { cluster: self.id, branch: Some(Branch { lineage: self.branch.lineage, number }) };
        Repository::new(&self.member.schedule().destination, name)
    }

    /// Whether a copy has written to the settings, or to a branch of the default tenant that they name.
    pub fn is_lost(&self) -> Result<bool, BackupError> {
        let settings = self.settings();
        let files = settings.files()?;
        // After this, the member knows the token of every listed file that this cluster has written.
        self.member.process().wait(self.host.catch_up())??;
        if settings.heads().ownership(&self.catalog())? == Ownership::Foreign
            || Found::in_settings(files.newest_token()).has_foreign(&self.host.backup_tokens(Host::SETTINGS_ID))
        {
            return Ok(true);
        }
        for &number in &files.default_branches {
            if self.member.default_ownership(&self.default_directory(number))? == Ownership::Foreign {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Leaves heads that stop every other cluster's tenants, including the default one. False if another cluster was first.
    pub fn take_over(&self) -> Result<bool, BackupError> {
        let settings = self.settings();
        if settings.heads().exist()? && settings.heads().advance(&self.catalog())? == Ownership::Foreign {
            return Ok(false);
        }
        let named = settings.files()?.default_branches;
        for &number in &named {
            if self.member.take_default(&self.default_directory(number))? == Ownership::Foreign {
                return Ok(false);
            }
        }
        self.leave_defaults_of_others(&named).map(|()| true)
    }

    /// The default tenant may still descend from a directory that a restore would combine with another cluster's tenants.
    fn leave_defaults_of_others(&self, own: &[u32]) -> Result<(), BackupError> {
        let destination = &self.member.schedule().destination;
        for name in SettingsDirectory::branches(destination, self.id, self.branch.lineage)? {
            if name == self.settings().name {
                continue;
            }
            for number in SettingsDirectory::new(destination, name).files()?.default_branches {
                let directory = self.default_directory(number);
                if !own.contains(&number) && self.member.default_ownership(&directory)? == Ownership::Own {
                    directory.heads().seal(&self.catalog())?;
                }
            }
        }
        Ok(())
    }

    /// Makes the default tenant leave its directory if the settings of any branch name it.
    pub fn seal_if_named(&self, directory: &Repository) -> Result<(), BackupError> {
        let destination = &self.member.schedule().destination;
        for name in SettingsDirectory::branches(destination, self.id, self.branch.lineage)? {
            let named = SettingsDirectory::new(destination, name).files()?.default_branches;
            if directory.name.branch.is_some_and(|branch| named.contains(&branch.number)) {
                return Ok(directory.heads().seal(&self.catalog())?);
            }
        }
        Ok(())
    }

    /// Records that this is the cluster's branch of the default tenant.
    pub fn name_default(&self, number: u32) -> Result<(), BackupError> {
        // A copy from before the first tenant never looks at the settings, but does not descend from this head.
        let directory = self.default_directory(number);
        if self.member.take_default(&directory)? == Ownership::Foreign {
            return Err(BackupError::OtherWriter(directory.show()));
        }
        self.settings().name_default_branch(number)
    }

    /// The number of the branch with the default tenant's scheduled backups at this member's destination, once there is one. Any
    /// member can find it, and not only the one that writes there.
    pub fn find_default(&self) -> Result<Option<u32>, BackupError> {
        let Cluster { member, id, branch, .. } = *self;
        let destination = &member.schedule().destination;
        for name in Repository::branches(destination, id, branch.lineage)?.into_iter().rev() {
            let number = name.branch.map(|branch| branch.number);
            let repository = Repository::new(destination, name);
            let is_own = match member.default_ownership(&repository)? {
                // The cluster also descends from a manual backup of an older copy, but its members have not written that one.
                Ownership::Own => repository.heads().last_writer()?.is_some(),
                // Below feature level 1, only the writer knows.
                Ownership::Unrecorded => number == member.default_branch(),
                Ownership::Foreign => false,
            };
            if is_own {
                return Ok(number);
            }
        }
        Ok(None)
    }

    /// Moves the cluster to a new branch, unless another thread or member has done so.
    pub fn leave(&self) -> Result<(), BackupError> {
        let process = self.member.process();
        let lineage = self.branch.lineage;
        let names = SettingsDirectory::branches(&self.member.schedule().destination, self.id, lineage)?;
        // Otherwise the listing could have the branch to which the cluster has just moved.
        process.wait(self.host.catch_up())??;
        if own(self.host, lineage) == self.branch {
            tracing::warn!(
                "a copy of this cluster may have written backups; switching all tenants to new backup directories"
            );
            // The present branch may have no directory at this destination.
            let number = Branch::after(lineage, &names).number.max(self.branch.number.saturating_add(1));
            process.wait(self.host.issue_backup_token(Host::SETTINGS_ID, number, None))??;
        }
        Ok(())
    }
}

/// The cluster's own branch, as far as this member knows.
pub fn own(host: &Host, lineage: u64) -> ClusterBranch {
    ClusterBranch { lineage, number: host.backup_tokens(Host::SETTINGS_ID).branch }
}

/// The present settings. They name no directory that still belongs to another branch, because a copy may write there.
pub fn settings(host: &Host, lineage: u64) -> SavedSettings {
    let mut settings = SavedSettings::of(host);
    let own = own(host, lineage);
    for tenant in settings.tenants.iter_mut().filter(|tenant| tenant.deleted_ms.is_none()) {
        if !host.owns_backup_directory(tenant.id, own) {
            tenant.branch = NO_BRANCH;
        }
    }
    settings
}
