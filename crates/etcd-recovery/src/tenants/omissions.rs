//! Compares the settings from which all tenants are restored with the rest of the destination.
//!
//! The settings are stale if they could not be written, or if the cluster was rolled back to release 0.1.2. They are
//! incomplete if the cluster was lost before it had restored all tenants of its own predecessor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_backups::destination::{Destination, Subdirectory};
use kontiki_code_size::{ColdSort, CollectTree};
use kontiki_store::tenants::{check_name, lineage};

use super::directories::{branch_name, directory};
use super::restore::{RestoreError, RestorePoint, SavedCluster, cluster_of, newest_settings};
use super::settings::{SavedSettings, SavedTenant, SettingsDirectory};
use crate::error::BackupError;
use crate::names::{BackupName, RepositoryName};
use crate::plan::Target;
use crate::repository::Repository;

/// The default of `--backup-interval`, at which the settings are renewed.
const USUAL_INTERVAL_MS: u64 = 3_600_000;

/// The cluster into which tenants are restored.
#[derive(Debug, Default)]
pub struct Receiver {
    pub lineage: Option<u64>,
    /// The IDs of all its tenants, including deleted ones.
    pub ids: BTreeSet<u64>,
}

/// What a restore of all tenants must know besides the chosen settings.
#[derive(Debug, Default)]
pub struct Omissions {
    /// The names under which a tenant was backed up after the settings were saved, although no settings explain that.
    /// Each has its newest such backup.
    pub unlisted: BTreeMap<String, BackupName>,
    /// The names of the other tenants that have backups, and that the settings do not mention.
    pub unmentioned: BTreeSet<String>,
    /// For the names of served tenants, a branch that no cluster's settings name any more. A cluster leaves a tenant's branch
    /// if that has changes which the cluster lacks.
    pub left_branches: BTreeMap<String, RepositoryName>,
    /// The lineages of the tenants that the receiving cluster has or once had, if it saves its settings here.
    pub received: BTreeSet<u64>,
    /// A tenant's file from after this time suggests that the settings are stale.
    pub overdue_ms: Option<u64>,
    /// What could not be read. That does not prevent the restore of the listed tenants.
    pub unreadable: Vec<BackupError>,
}

impl Omissions {
    /// `chosen` is `None` for a restore without settings. Backups from after `until` are ignored.
    pub fn find(
        destination: &Arc<dyn Destination>,
        chosen: Option<&SavedCluster>,
        until: Option<u64>,
        receiver: &Receiver,
    ) -> Result<Omissions, BackupError> {
        let mut found = Omissions::default();
        let mut others = newest_settings(destination, &mut found.unreadable);
        let tenants = others.iter().chain(chosen).flat_map(|cluster| &cluster.settings.tenants);
        let named: BTreeSet<RepositoryName> = tenants.map(|tenant| branch_name(tenant.id, tenant.branch)).collect_set();
        others.retain(|other| chosen.is_none_or(|chosen| chosen.name != other.name));
        let own = others.iter().filter(|other| other.has_lineage(receiver.lineage));
        found.received = own.flat_map(|own| &own.settings.tenants).map(|tenant| lineage(tenant.id)).collect_set();
        let Some(chosen) = chosen else { return Ok(found) };

        let files = SettingsDirectory::new(destination, chosen.name).files()?.whole;
        let pauses = files.windows(2).filter(|pair| pair[1].time <= chosen.time);
        let interval = pauses.map(|pair| pair[1].time.saturating_sub(pair[0].time)).fold(USUAL_INTERVAL_MS, u64::max);
        found.overdue_ms = Some(chosen.time.saturating_add(interval.saturating_mul(2)));

        let served: BTreeSet<(u64, &str)> = chosen.settings.served().map(|it| (it.id, it.name.as_str())).collect_set();
        let mentioned: BTreeSet<u64> = chosen.settings.tenants.iter().map(|tenant| lineage(tenant.id)).collect_set();
        for name in destination.list(&directory(""))?.directories.into_iter().filter(|name| check_name(name).is_ok()) {
            let is_explained = |id: u64| served.contains(&(id, name.as_str())) || receiver.ids.contains(&id);
            let backups = newest_backups(destination, &name, until.unwrap_or(u64::MAX), is_explained);
            for (id, backup) in backups.map_err(|problem| found.unreadable.push(problem)).unwrap_or_default() {
                let other = cluster_of(id, &others);
                if other.is_none() && backup.time > chosen.time {
                    found.unlisted.insert(name.clone(), backup);
                } else if !mentioned.contains(&lineage(id))
                    && other.is_none_or(|other| other.settings.served().any(|tenant| tenant.id == id))
                {
                    found.unmentioned.insert(name.clone());
                }
            }
        }
        for tenant in chosen.settings.served() {
            match left_branch(destination, tenant, &named) {
                Ok(branch) => found.left_branches.extend(branch.map(|branch| (tenant.name.clone(), branch))),
                Err(problem) => found.unreadable.push(problem),
            }
        }
        found.unmentioned.retain(|name| !found.unlisted.contains_key(name));
        Ok(found)
    }
}

/// A branch of a tenant that is not among the `named` ones. Release 0.1.3 also made such directories without a reason, but they
/// have no heads.
fn left_branch(
    whole: &Arc<dyn Destination>,
    tenant: &SavedTenant,
    named: &BTreeSet<RepositoryName>,
) -> Result<Option<RepositoryName>, BackupError> {
    let destination: Arc<dyn Destination> = Arc::new(Subdirectory::new(whole, &directory(&tenant.name)));
    for name in Repository::branches(&destination, tenant.id, tenant.id)? {
        let repository = Repository::new(&destination, name);
        // The first backup in a new directory may have been interrupted.
        if !named.contains(&name) && repository.heads().exist()? && !repository.backups()?.good.is_empty() {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// The newest backup up to `until` in each directory under a name, with its tenant's ID. The oldest comes first.
fn newest_backups(
    whole: &Arc<dyn Destination>,
    name: &str,
    until: u64,
    skips: impl Fn(u64) -> bool,
) -> Result<Vec<(u64, BackupName)>, BackupError> {
    let destination: Arc<dyn Destination> = Arc::new(Subdirectory::new(whole, &directory(name)));
    let mut found = Vec::new();
    for directory in Repository::all(&destination)?.into_iter().filter(|directory| !skips(directory.cluster)) {
        let backups = Repository::open(&destination, directory)?.backups()?.good;
        found.extend(backups.iter().rfind(|it| it.name.time <= until).map(|it| (directory.cluster, it.name)));
    }
    found.cold_sort_by_key(|(_, backup)| backup.time);
    Ok(found)
}

/// The tenants that some settings list as served, and whose latest state a restore of all tenants could not find.
pub fn not_restorable(
    destination: &Arc<dyn Destination>,
    settings: &SavedSettings,
    now: u64,
) -> Vec<(String, RestoreError)> {
    let problem = |tenant: &SavedTenant| RestorePoint::of_saved(destination, tenant, Target::Latest, now).err();
    settings.served().filter_map(|tenant| Some((tenant.name.clone(), problem(tenant)?))).collect()
}
