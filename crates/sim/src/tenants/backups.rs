//! The backups of tenants and their restores, in the profile `tenant-recovery`.

use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::destination::Destination;
use kontiki_backups::scheduler::Schedule;
use kontiki_etcd_recovery::repository::Backup;
use kontiki_etcd_recovery::tenants::{self, Member};
use kontiki_raft::NodeId;
use kontiki_store::SnapshotFile;
use kontiki_store::tenants::{Host, Record, State};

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
pub async fn fetch(world: &SharedWorld, spawner: &Spawner, seed: u64, tenant: &Record) -> Option<SnapshotFile> {
    let storage = world.lock().backups.clone()?.storage;
    let name = tenant.name.clone();
    let id = tenant.id;
    let own_spawner = spawner.clone();
    let (_, outcome) = run_command(spawner, seed, move |host| {
        let destination = storage.connect(&own_spawner, &host.threads);
        let chosen = tenants::choose(&destination, &name, Some(id), None, &mut |_| ()).ok()?;
        download(&chosen.0, &chosen.1).ok()
    });
    outcome.await.ok()?
}

/// The newest backup that a restore of a tenant would take.
fn newest(destination: &Arc<dyn Destination>, tenant: &Record) -> Option<(u64, Backup)> {
    let own = tenants::newest_backups(destination, &tenant.name).ok()?;
    own.into_iter().map(|(repository, backup)| (repository.name.cluster, backup)).find(|(id, _)| *id == tenant.id)
}

/// Every tenant has a backup with its last revision.
pub fn have_caught_up(world: &World) -> Result<(), String> {
    let Some(backups) = &world.backups else { return Ok(()) };
    let destination = backups.storage.inspect();
    for (_, host) in world.hosts().take(1) {
        for tenant in host.records().into_iter().filter(|record| record.state == State::Serving) {
            let saved = newest(&destination, &tenant).map(|(_, backup)| backup.name.revision);
            let revision = host.replica(tenant.id).revision;
            if saved != Some(revision) {
                return Err(format!("{:x} has revision {revision}, and its last backup {saved:?}", tenant.id));
            }
        }
    }
    Ok(())
}
