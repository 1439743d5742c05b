//! The backups of tenants and their restores, in the profile `tenant-recovery`.

use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::destination::Destination;
use kontiki_backups::heads::Ownership;
use kontiki_backups::scheduler::Schedule;
use kontiki_etcd_recovery::BackupError;
use kontiki_etcd_recovery::names::{Branch, RepositoryName};
use kontiki_etcd_recovery::plan::Target;
use kontiki_etcd_recovery::repository::{Backup, Repository, SNAPSHOT};
use kontiki_etcd_recovery::save::{self, Snapshot};
use kontiki_etcd_recovery::tenants::restore::{RestorePoint, SavedCluster};
use kontiki_etcd_recovery::tenants::{self, ChoiceError, Member, Origin, Owner, TenantBackups};
use kontiki_raft::NodeId;
use kontiki_store::tenants::{BackupToken, Host, Record, State};

use super::world::World;
use crate::backups::{Backups, host_of};
use crate::etcd::recovery::download;
use crate::executor::Task;
use crate::subject::Birth;

/// What the backups of tenants know of the member that they run in.
struct SimulatedMember {
    id: NodeId,
    lineage: u64,
    process: kontiki_backups::Host,
    schedule: Schedule,
    host: Arc<Host>,
}

impl Member for SimulatedMember {
    fn id(&self) -> u64 {
        self.id.0
    }

    fn cluster(&self) -> Option<(u64, u64)> {
        Some((1, self.lineage))
    }

    fn default_branch(&self) -> Option<u32> {
        None
    }

    fn has_default_timelines(&self) -> bool {
        false
    }

    fn default_ownership(&self, _: &Repository) -> Result<Ownership, BackupError> {
        Ok(Ownership::Unrecorded)
    }

    fn take_default(&self, _: &Repository) -> Result<Ownership, BackupError> {
        Ok(Ownership::Unrecorded)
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
pub fn task(backups: &Backups, lineage: u64, birth: &Birth, host: &Arc<Host>) -> Task {
    let process = host_of(birth);
    let schedule = backups.schedule(&birth.spawner, &process);
    let threads = Arc::clone(&process.threads);
    let member = SimulatedMember { id: birth.member, lineage, process, schedule, host: Arc::clone(host) };
    Box::pin(async move {
        for (name, work) in tenants::threads(Arc::new(member), Arc::default()) {
            drop(threads.spawn(name, work)); // this fails only if the process has already ended
        }
    })
}

pub fn owner(member: &Host, tenant: &Record) -> Owner {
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

/// Adds the backup that a copy with release 0.1.3 would finish: it repeats the newest one, with the copy's own token.
pub fn write_as_copy(world: &mut World, member: &Host, tenant: &Record, nonce: u32) -> Option<()> {
    let destination = world.backups.as_ref()?.storage.inspect();
    let (repository, backup) = newest(&destination, member, tenant)?;
    let token = BackupToken { serial: u64::MAX, nonce };
    let header = *download(&repository, &backup).ok()?.header();
    let content = repository.destination.read_all(&repository.backup_path(&backup.name, SNAPSHOT)).ok()?;
    let snapshot = Snapshot {
        header,
        estimate: backup.bytes,
        timeline: backup.name.timeline,
        last_change: None,
        token: Some(token),
        is_recorded: false,
    };
    let mut content = Some(content.into());
    let written = save::save(&repository, &snapshot, &mut || Ok(content.take())).ok()?;
    world.backups_of_copy.insert((repository.name, written.name));
    world.marks.lock().reach("tenant restores: backup of a copy");
    Some(())
}

/// Every tenant has a backup with its last revision, and the newest saved settings are the current ones.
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
        have_current_settings(&destination, world.lineage(), host)?;
    }
    Ok(())
}

/// Every tenant's last revision can be restored, if only from its change log.
pub fn have_saved_changes(world: &World) -> Result<(), String> {
    let Some((backups, (_, host))) = world.backups.as_ref().zip(world.hosts().next()) else { return Ok(()) };
    have_current_settings(&backups.storage.inspect(), world.lineage(), host)
}

/// A restore of all tenants would bring back exactly those that are served, as they are.
fn have_current_settings(destination: &Arc<dyn Destination>, lineage: u64, host: &Host) -> Result<(), String> {
    let number = host.backup_tokens(Host::SETTINGS_ID).branch;
    let directory = RepositoryName { cluster: 1, branch: Some(Branch { lineage, number }) }.to_string();
    let cluster = SavedCluster::choose(destination, Some(&directory), None, None).map_err(|error| error.to_string())?;
    let served: Vec<Arc<Record>> = host.records().into_iter().filter(|it| it.state == State::Serving).collect();
    if !cluster.settings.served().map(|saved| saved.id).eq(served.iter().map(|tenant| tenant.id)) {
        return Err(format!("the saved settings list other tenants than those that are served: {cluster:?}"));
    }
    for (saved, tenant) in cluster.settings.served().zip(&served) {
        let restored = cluster.settings.restored(saved);
        let admitted = tenant.admits.iter().filter(|name| served.iter().any(|other| other.name == **name));
        if restored.limits != tenant.limits || !restored.admits.keys().eq(admitted) {
            return Err(format!("{tenant:?} would be restored with {restored:?}"));
        }
        let point = RestorePoint::of_saved(destination, saved, Target::Latest, u64::MAX);
        let last = point.map_err(|error| format!("{:x} cannot be restored: {error}", tenant.id))?.chain.last();
        if last != host.replica(tenant.id).revision {
            return Err(format!("{:x} would be restored to revision {last}, which is not its last", tenant.id));
        }
    }
    Ok(())
}
