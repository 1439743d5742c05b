//! The backups of tenants and their restores, in the profile `tenant-recovery`.

use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::destination::Destination;
use kontiki_backups::scheduler::Schedule;
use kontiki_etcd_recovery::repository::{Backup, Repository, SNAPSHOT};
use kontiki_etcd_recovery::save::{self, Snapshot};
use kontiki_etcd_recovery::tenants::{self, ChoiceError, Member, Origin, Owner, TenantBackups};
use kontiki_raft::NodeId;
use kontiki_store::SnapshotFile;
use kontiki_store::tenants::{BackupToken, Host, Record, State};

use super::world::{SharedWorld, World};
use crate::backups::{Backups, host_of, run_command};
use crate::etcd::recovery::download;
use crate::executor::{Spawner, Task};
use crate::subject::Birth;

/// What the backups of tenants know of the member that they run in.
struct SimulatedMember {
    id: NodeId,
    process: kontiki_backups::Host,
    schedule: Schedule,
    host: Arc<Host>,
}

impl Member for SimulatedMember {
    fn id(&self) -> u64 {
        self.id.0
    }

    fn process(&self) -> &kontiki_backups::Host {
        &self.process
    }

    fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    fn tenants(&self) -> Option<Arc<Host>> {
        Some(Arc::clone(&self.host))
    }

    fn by_all(&self) -> bool {
        false
    }

    fn other_writers(&self) -> Vec<u64> {
        Vec::new()
    }

    fn is_stopping(&self) -> bool {
        self.process.is_stopped()
    }

    fn pause(&self, time: Duration) -> bool {
        self.process.sleep(time).is_ok()
    }

    fn failed(&self, _: &str, _: &dyn std::fmt::Display) {}
}

/// The task that starts the backups of a process.
pub fn task(backups: &Backups, birth: &Birth, host: &Arc<Host>) -> Task {
    let process = host_of(birth);
    let schedule = backups.schedule(&birth.spawner, &process);
    let threads = Arc::clone(&process.threads);
    let member = SimulatedMember { id: birth.member, process, schedule, host: Arc::clone(host) };
    // This fails only if the process has already ended.
    Box::pin(async move { drop(threads.spawn("backup-tenants", Box::new(move || tenants::run(&member)))) })
}

/// Chooses and downloads a backup as `kontiki tenant restore --from` does.
pub async fn fetch(
    world: &SharedWorld,
    spawner: &Spawner,
    seed: u64,
    member: &Host,
    tenant: &Record,
) -> Option<SnapshotFile> {
    let storage = world.lock().backups.clone()?.storage;
    let name = tenant.name.clone();
    let own_spawner = spawner.clone();
    let (_, listed) = run_command(spawner, seed, move |host| {
        TenantBackups::list(&storage.connect(&own_spawner, &host.threads), &name).ok()
    });
    let listed = listed.await.ok()??;
    member.catch_up().await.ok()?;
    let owner = owner(member, tenant);
    let (_, chosen) = run_command(spawner, seed, move |_| {
        let (repository, backup) = listed.choose(Some(&owner), None).ok()?;
        Some((repository.name, backup.name, download(&repository, &backup).ok()?))
    });
    let (directory, name, snapshot) = chosen.await.ok()??;
    let mut world = world.lock();
    if directory.cluster == tenant.id && world.backups_of_copy.contains(&(directory, name)) {
        world.restored_wrongly = Some(format!("{directory}/{name} was written by a copy of the cluster"));
    }
    Some(snapshot)
}

fn owner(member: &Host, tenant: &Record) -> Owner {
    Owner { id: tenant.id, tokens: Some(member.backup_tokens(tenant.id)) }
}

/// The newest backup that a restore would take or offer as the tenant's own.
fn newest(destination: &Arc<dyn Destination>, member: &Host, tenant: &Record) -> Option<(Repository, Backup)> {
    let listed = TenantBackups::list(destination, &tenant.name).ok()?;
    match listed.choose(Some(&owner(member, tenant)), None) {
        Ok(chosen) => Some(chosen).filter(|(repository, _)| repository.name.cluster == tenant.id),
        Err(ChoiceError::Ambiguous(candidates)) => {
            let own = candidates.into_iter().rfind(|candidate| candidate.origin == Origin::Current)?;
            Some((own.repository, own.backup))
        }
        Err(ChoiceError::NoBackup { .. } | ChoiceError::Backup(_)) => None,
    }
}

/// Adds the backup that a copy of the cluster would write next: it repeats the newest one, with the copy's own token.
pub fn write_as_copy(world: &mut World, member: &Host, tenant: &Record, nonce: u32) -> Option<()> {
    let destination = world.backups.as_ref()?.storage.inspect();
    let (repository, backup) = newest(&destination, member, tenant)?;
    let token = BackupToken { serial: save::token(&repository, &backup.name).ok()??.serial + 1, nonce };
    if !member.backup_tokens(tenant.id).is_foreign(token) {
        return None;
    }
    let header = *download(&repository, &backup).ok()?.header();
    let content = repository.destination.read_all(&repository.backup_path(&backup.name, SNAPSHOT)).ok()?;
    let snapshot = Snapshot {
        header,
        estimate: backup.bytes,
        timeline: backup.name.timeline,
        last_change: None,
        token: Some(token),
    };
    let mut content = Some(content.into());
    let written = save::save(&repository, &snapshot, &mut || Ok(content.take())).ok()?;
    world.backups_of_copy.insert((repository.name, written.name));
    world.marks.lock().reach("tenant restores: backup of a copy");
    Some(())
}

/// Every tenant has a backup with its last revision.
pub fn have_caught_up(world: &World) -> Result<(), String> {
    let Some(backups) = &world.backups else { return Ok(()) };
    let destination = backups.storage.inspect();
    for (_, host) in world.hosts().take(1) {
        for tenant in host.records().into_iter().filter(|record| record.state == State::Serving) {
            let saved = newest(&destination, host, &tenant).map(|(_, backup)| backup.name.revision);
            let revision = host.replica(tenant.id).revision;
            if saved != Some(revision) {
                return Err(format!("{:x} has revision {revision}, and its last backup {saved:?}", tenant.id));
            }
        }
    }
    Ok(())
}
