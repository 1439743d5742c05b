//! `kontiki tenant restore --from`, up to the snapshot that it sends to a member, and the checks of that snapshot.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use kontiki_backups::destination::Destination;
use kontiki_etcd_recovery::names::{BackupName, RepositoryName};
use kontiki_etcd_recovery::plan::Target;
use kontiki_etcd_recovery::tenants::TenantBackups;
use kontiki_etcd_recovery::tenants::restore::{Request, RestorePoint, TenantPlan, replay};
use kontiki_history::Place;
use kontiki_kv::{RangeRequest, Reader};
use kontiki_store::tenants::{Host, Record, RestoredSettings, lineage, replay_snapshot};
use kontiki_store::{SnapshotFile, SnapshotHeader};
use kontiki_world::{Disk, Random, SimDisk};

use super::backups::owner;
use super::clients::range;
use super::world::{SharedWorld, World};
use crate::backups::run_command;
use crate::etcd::recovery::download;
use crate::executor::Spawner;

const SCRATCH: &str = "/scratch";

/// What the command has read from the backup destination.
pub struct Fetched {
    pub snapshot: SnapshotFile,
    pub settings: Option<RestoredSettings>,
    /// The value of the clients' key.
    pub value: Option<String>,
    directory: RepositoryName,
    base: BackupName,
    target: Option<Target>,
    /// The roles in the snapshot.
    roles: BTreeSet<String>,
    has_auth: bool,
    /// False if the command warns that changes of users and roles may be missing.
    claims_roles: bool,
}

/// Restores a random point of the backups under a name. `tenant` has that name now.
pub async fn fetch(
    world: &SharedWorld,
    spawner: &Spawner,
    seed: u64,
    member: &Arc<Host>,
    name: &str,
    tenant: Option<&Record>,
) -> Option<Fetched> {
    let storage = world.lock().backups.clone()?.storage;
    let own_spawner = spawner.clone();
    let own_name = name.to_owned();
    let (_, listed) = run_command(spawner, seed, move |host| {
        let destination = storage.connect(&own_spawner, &host.threads);
        let listed = TenantBackups::list(&destination, &own_name).ok()?;
        Some((destination, listed))
    });
    let (destination, listed) = listed.await.ok()??;
    member.catch_up().await.ok()?;
    let owner = tenant.map(|tenant| owner(member, tenant));
    let revision = tenant.map_or(1, |tenant| member.replica(tenant.id).revision);
    let name = name.to_owned();
    let own_cluster = Some(world.lock().lineage());
    let (_, fetched) = run_command(spawner, seed, move |host| {
        let mut random = Random::new(seed);
        let now = host.time_of_day_ms();
        let target = match random.below(6) {
            0 => None,
            1 | 2 => Some(Target::Latest),
            3 => Some(Target::Time(now.saturating_sub(random.below(10_000)))),
            _ => Some(Target::Revision((revision - random.below(6).cast_signed()).max(1))),
        };
        let request =
            Request { name: &name, owner: owner.as_ref(), own_cluster, backup: None, cluster: None, target, now };
        read(&destination, listed, &request)
    });
    let (fetched, places) = fetched.await.ok()??;
    if let Some(tenant) = tenant.filter(|_| !places.is_empty())
        && !member.known_timelines(member.record(tenant.id)?).await.descends_from(&places)
    {
        return None;
    }
    check(&mut world.lock(), &fetched, tenant);
    Some(fetched)
}

/// Also returns the places from which the tenant must descend.
fn read(
    destination: &Arc<dyn Destination>,
    listed: TenantBackups,
    request: &Request<'_>,
) -> Option<(Fetched, Vec<Place>)> {
    let plan = TenantPlan::new(destination, listed, request).ok()?;
    let places = plan.places_to_confirm(request).ok()?;
    Some((read_point(&plan.point, plan.settings, request.now)?, places))
}

/// Downloads a backup and replays its changes. `None` if a file is missing or corrupt.
pub fn read_point(point: &RestorePoint, settings: Option<RestoredSettings>, now: u64) -> Option<Fetched> {
    let changes = point.changes();
    let mut snapshot = download(&point.repository, &point.chain.base).ok()?;
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(now));
    let mut claims_roles = true;
    if let Some(mut changes) = changes {
        let mut stream = replay(&snapshot, &mut changes, &disk, Path::new(SCRATCH)).ok()?;
        let mut bytes = Vec::new();
        while let Some(blob) = stream.next_blob().expect("the disk has no faults") {
            bytes.extend_from_slice(&blob.bytes);
        }
        snapshot =
            SnapshotFile::in_memory(bytes.into(), Path::new(SCRATCH)).expect("a replay yields an intact snapshot");
        claims_roles = changes.has_exact_accounts();
    }
    let mut roles = BTreeSet::new();
    let mut has_auth = false;
    let mut value = None;
    let mut inspect = |state: &Reader| {
        let (found, _) = state.range(&RangeRequest { range: range(), ..RangeRequest::default() }).expect("no faults");
        value = found.kvs.first().map(|row| String::from_utf8_lossy(&row.value).into_owned());
        has_auth = state.auth_status().0;
        roles.extend(state.accounts().roles.into_iter().map(|(name, _)| name));
        Ok(None)
    };
    replay_snapshot(&snapshot, &mut inspect, &disk, Path::new(SCRATCH)).expect("the snapshot is intact");
    let directory = point.repository.name;
    let base = point.chain.base.name;
    Some(Fetched { snapshot, settings, value, directory, base, target: point.target, roles, has_auth, claims_roles })
}

fn check(world: &mut World, fetched: &Fetched, tenant: Option<&Record>) {
    let Fetched { directory, base, target, .. } = *fetched;
    let SnapshotHeader { cluster_id: id, revision, .. } = *fetched.snapshot.header();
    if tenant.is_some_and(|tenant| tenant.id == id) && world.backups_of_copy.contains(&(directory, base)) {
        world.restored_wrongly = Some(format!("{directory}/{base} was written by a copy of the cluster"));
    }
    if matches!(target, Some(Target::Revision(wanted)) if wanted != revision) {
        world.restored_wrongly = Some(format!("a restore of {id:x} to {target:?} yields revision {revision}"));
    }
    if revision > base.revision && target != Some(Target::Latest) {
        world.marks.lock().reach("tenant restores: point in time");
    }
    if let Some(elsewhere) = &world.elsewhere {
        // Only a tenant that is served can say which history is its own.
        if tenant.is_none_or(|tenant| tenant.id != id) {
            return;
        }
        if let Some(role) = fetched.roles.iter().find(|role| elsewhere.roles.contains(&(id, (*role).clone()))) {
            world.restored_wrongly =
                Some(format!("{id:x} is restored from {directory} with {role} of another history"));
        }
    }
    // After a forced recovery, the files may be those of the history that was lost.
    if !fetched.claims_roles || world.forced.is_some() {
        return;
    }
    // A role that was created at the restored revision itself may come before or after the restored point.
    let is_wrong = |((of, role), made_at): &(&(u64, String), &i64)| {
        let is_missing = **made_at < revision && !fetched.roles.contains(role);
        // If nobody saw when authentication was enabled, a restore takes later accounts rather than leave the keys open.
        let is_early = **made_at > revision && fetched.roles.contains(role) && !fetched.has_auth;
        *of == id && (is_missing || is_early)
    };
    if let Some(((_, role), made_at)) = world.roles.iter().find(is_wrong) {
        let roles = &fetched.roles;
        world.restored_wrongly =
            Some(format!("{id:x} got {role} at revision {made_at}, and is restored to {revision} with {roles:?}"));
    }
}

/// A deleted tenant returns as the same customer, and with a quota that it once had.
pub fn check_settings(world: &mut World, restored: &Record, settings: &RestoredSettings, header: &SnapshotHeader) {
    world.marks.lock().reach("tenant restores: settings");
    let was_set = |quota| world.quotas.contains(&(restored.name.clone(), quota));
    let is_right = lineage(restored.id) == lineage(header.cluster_id)
        && restored.limits == settings.limits
        && restored.limits.quota_bytes.is_none_or(was_set)
        && restored.admits.iter().all(|name| settings.admits.contains_key(name));
    if !is_right {
        world.restored_wrongly = Some(format!("{:x} with {settings:?} is restored as {restored:?}", header.cluster_id));
    }
}
