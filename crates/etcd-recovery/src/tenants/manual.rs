//! The settings of the tenants in manual backups.
//!
//! A tenant's own history cannot show which cluster its directory belongs to, because a dormant tenant is the same in every copy
//! of a cluster. A manual backup therefore stays out of the directories that the settings of another cluster name.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::sync::Arc;

use kontiki_backups::destination::{Destination, Subdirectory};
use kontiki_backups::heads::{Ownership, Writer};
use kontiki_store::tenants::{ClusterBranch, SavedSettings, SavedTenant, SettingsBackup};

use super::directories::{branch_name, directory};
use super::settings::{NO_BRANCH, SettingsDirectory, SettingsFiles, SettingsName};
use crate::error::BackupError;
use crate::legacy::tokens::Found;
use crate::names::{Branch, RepositoryName};
use crate::repository::Repository;

/// The directories of tenants that the newest settings of other clusters name.
pub fn directories_of_others(
    destination: &Arc<dyn Destination>,
    is_own: impl Fn(&SettingsDirectory, &SettingsFiles) -> Result<bool, BackupError>,
) -> Result<BTreeSet<RepositoryName>, BackupError> {
    let mut named = BTreeSet::new();
    for directory in SettingsDirectory::all(destination)? {
        let files = directory.files()?;
        if !is_own(&directory, &files)?
            && let Some((_, settings)) = directory.newest_readable(&files)?
        {
            named.extend(settings.tenants.iter().map(|tenant| branch_name(tenant.id, tenant.branch)));
        }
    }
    Ok(named)
}

/// Whether only `backup now --all` has saved these settings, and has done so in the past of the tenant directory with this
/// `history`. A later copy of the cluster passes too, but its backup will be in none of the [sets](super::manual_sets).
pub fn is_own_manual(
    directory: &SettingsDirectory,
    files: &SettingsFiles,
    history: &impl Writer<Error = BackupError>,
) -> Result<bool, BackupError> {
    if !directory.are_manual(&files.whole)? {
        return Ok(false);
    }
    // A tenant can be backed up while the tenant directory has no quorum, or through a member that does not answer this.
    Ok(directory.heads().ownership(history).is_ok_and(|ownership| ownership == Ownership::Own))
}

/// The directory in which `backup now --all` saves the settings of a cluster.
pub struct ManualSettings {
    pub directory: SettingsDirectory,
    /// Its newest file.
    earlier: Option<(SettingsName, SavedSettings)>,
}

impl ManualSettings {
    /// Takes the branch that has the cluster's own past, or else a new one. `default` has the default tenant's backup.
    pub fn open(
        destination: &Arc<dyn Destination>,
        (cluster, default): (u64, Branch),
        backup: &SettingsBackup,
        history: &impl Writer<Error = BackupError>,
    ) -> Result<ManualSettings, BackupError> {
        let lineage = default.lineage;
        let names = SettingsDirectory::branches(destination, cluster, lineage)?;
        let existing = names.iter().rev().filter_map(|name| Some(name.branch?.number));
        let unused = Branch::after(lineage, &names).number;
        for number in [backup.tokens.branch].into_iter().chain(existing).chain([unused]) {
            let directory = SettingsDirectory::of(destination, cluster, ClusterBranch { lineage, number });
            let files = directory.files()?;
            directory.destination.check_key(&mut files.whole.iter().rev().map(|file| directory.path(file)))?;
            // A file with a later token is this cluster's if its heads say so: the members may have saved it meanwhile.
            let is_own = match directory.heads().ownership(history)? {
                Ownership::Own => true,
                Ownership::Unrecorded => !Found::in_settings(files.newest_token()).has_foreign(&backup.tokens),
                Ownership::Foreign => false,
            };
            let has_same_default =
                files.default_branches.is_empty() || files.default_branches.contains(&default.number);
            if is_own && has_same_default && directory.heads().advance(history)? != Ownership::Foreign {
                if files.default_branches.is_empty() {
                    directory.name_default_branch(default.number)?;
                }
                return Ok(ManualSettings { earlier: directory.newest_readable(&files)?, directory });
            }
        }
        Err(BackupError::OtherWriter(destination.show("")))
    }

    /// The branch that the settings name for a tenant whose backup has failed: the one that they have named before, but only if
    /// it is known to have this tenant's past. The earlier settings may be from the original of which this cluster is a copy.
    pub fn earlier_branch(
        &self,
        whole: &Arc<dyn Destination>,
        tenant: &SavedTenant,
        history: &impl Writer<Error = BackupError>,
    ) -> u32 {
        let destination: Arc<dyn Destination> = Arc::new(Subdirectory::new(whole, &directory(&tenant.name)));
        let is_own = |number: &u32| {
            let repository = Repository::new(&destination, branch_name(tenant.id, *number));
            repository.heads().ownership(history).is_ok_and(|ownership| ownership != Ownership::Foreign)
        };
        let known = self.earlier.iter().flat_map(|(_, earlier)| &earlier.tenants).find(|it| it.id == tenant.id);
        known.map(|known| known.branch).filter(is_own).unwrap_or(NO_BRANCH)
    }

    /// Writes the settings after the tenants have been backed up. Returns the file's path, for people.
    pub fn save(
        &self,
        mut backup: SettingsBackup,
        history: &impl Writer<Error = BackupError>,
        now: u64,
    ) -> Result<String, BackupError> {
        let settings = &mut backup.settings;
        if let Some((_, earlier)) = self.earlier.as_ref().filter(|(it, _)| it.token.serial <= backup.token.serial) {
            settings.remember(earlier, now);
        }
        if self.directory.heads().advance(history)? == Ownership::Foreign {
            return Err(BackupError::OtherWriter(self.directory.destination.show(&self.directory.name.to_string())));
        }
        let file = SettingsName { token: backup.token, time: now };
        self.directory.write(&file, settings)?;
        Ok(self.directory.show(&file))
    }

    /// Removes the settings of all but the newest manual backups.
    pub fn expire(&self, keep: NonZeroUsize) -> Result<(), BackupError> {
        let mut newer = 0;
        for file in self.directory.files()?.whole.iter().rev() {
            if self.directory.is_manual(file)? == Some(true) {
                newer += 1;
                if newer > keep.get() {
                    self.directory.destination.remove(&self.directory.path(file))?;
                }
            }
        }
        Ok(())
    }
}
