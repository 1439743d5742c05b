//! Checks that a restore of a whole cluster takes all tenants from the same copy of it.

use std::collections::BTreeSet;

use kontiki_etcd_recovery::plan::Target;
use kontiki_etcd_recovery::tenants::restore::{RestorePoint, SavedCluster};
use kontiki_etcd_recovery::tenants::settings::{SavedTenant, SettingsDirectory};

use super::clients::owner_mark;
use super::restores::read_point;
use super::world::World;

/// The name and the newest settings of each branch.
pub fn saved(world: &World) -> Vec<(String, SavedCluster)> {
    let Some(destination) = world.backups.as_ref().map(|backups| backups.storage.inspect()) else { return Vec::new() };
    let read = |directory: SettingsDirectory| {
        let name = directory.name.to_string();
        // A corrupt or missing file makes a restore fail, which is no mix.
        let cluster = SavedCluster::choose(&destination, Some(&name), None, None).ok()?;
        Some((name, cluster))
    };
    SettingsDirectory::all(&destination).unwrap_or_default().into_iter().filter_map(read).collect()
}

/// No branch has both a value that only this copy of the cluster has written, and one that it has never seen. `earlier` are
/// settings that a restore to an earlier time would use.
pub fn have_one_writer(
    copy: &World,
    own_values: &BTreeSet<String>,
    earlier: Vec<(String, SavedCluster)>,
) -> Result<(), String> {
    let Some((backups, elsewhere)) = copy.backups.as_ref().zip(copy.elsewhere.as_ref()) else { return Ok(()) };
    let destination = backups.storage.inspect();
    // A tenant that was restored from a backup may have any value of its predecessor.
    let last_write = |tenant: &SavedTenant| {
        let point = RestorePoint::of_saved(&destination, tenant, Target::Latest, u64::MAX).ok()?;
        read_point(&point, None, 0)?.value.filter(|value| value.starts_with(&owner_mark(tenant.id)))
    };
    for (name, cluster) in saved(copy).into_iter().chain(earlier) {
        let values: Vec<String> = cluster.settings.served().filter_map(last_write).collect();
        let own = values.iter().find(|value| own_values.contains(*value));
        let foreign = values.iter().find(|value| elsewhere.values.contains(*value));
        if let Some((own, foreign)) = own.zip(foreign) {
            return Err(format!("{name} has both {own:?} of a copy, and {foreign:?} of another cluster"));
        }
    }
    Ok(())
}
