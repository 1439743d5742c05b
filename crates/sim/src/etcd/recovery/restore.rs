//! `kontiki backup restore`, on simulated disks.

use std::io::Read as _;
use std::sync::Arc;

use kontiki_backups::Host;
use kontiki_backups::destination::Destination;
use kontiki_etcd_recovery::lineages::{Lineage, lineages};
use kontiki_etcd_recovery::names::Branch;
use kontiki_etcd_recovery::plan::{Chain, Target, Unreachable, plan};
use kontiki_etcd_recovery::replay::Changes;
use kontiki_etcd_recovery::repository::{Backup, Repository, SNAPSHOT};
use kontiki_etcd_recovery::{BackupError, save};
use kontiki_kv::Reader;
use kontiki_store::{RestoreOptions, SnapshotError, SnapshotFile, restore_in_place};
use kontiki_world::{Random, SimDisk};

use super::truth::State;
use crate::etcd::subject::{DATA_DIR, initial_member, name, number};
use crate::swarm::Dice;

/// What the operator asks for.
#[derive(Clone, Copy, Debug)]
pub enum Choice {
    /// This moment of a branch.
    Exactly(Branch, Target),
    /// The latest state of a branch, from a backup that is not later than this time.
    LatestFrom(Branch, u64),
    /// Any time, any revision or the latest state, of any history.
    Any,
}

/// The volumes of a new cluster.
pub struct Restored {
    pub target: Target,
    /// The revision of the backup with which the restore began.
    pub base_revision: i64,
    /// The time of the last saved change. A restore to a later time ends there, and the command says so.
    pub saved_until: u64,
    pub state: State,
    /// False if the command warns that changes of users and leases may be missing.
    pub has_exact_accounts: bool,
    pub volumes: Vec<SimDisk>,
}

/// Why a restore has failed.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("the destination has no such history")]
    NoHistory,
    #[error(transparent)]
    Unreachable(#[from] Unreachable),
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error("cannot download the snapshot: {0}")]
    Download(#[from] std::io::Error),
    /// This one is a bug.
    #[error("the members of one restore have different states: {0:?}")]
    Diverged(Box<[State; 2]>),
}

/// Restores the members 1 to `members` of a new cluster.
pub fn restore(
    host: &Host,
    destination: &Arc<dyn Destination>,
    choice: Choice,
    members: u64,
) -> Result<Restored, Refusal> {
    let mut random = Random::new(host.entropy.draw());
    let (lineage, target) =
        choose(lineages(destination, None)?, choice, host, &mut random).ok_or(Refusal::NoHistory)?;
    let good = &lineage.backups.good;
    let chain = plan(target, good, good, &lineage.segments, host.time_of_day_ms())?;
    let snapshot = download(&lineage.repository, &chain.base)?;
    let mut restored: Option<Restored> = None;
    // As the command advises, the other members are restored to the revision and the index that the first one has reached.
    let mut own_target = target;
    let mut log_index = None;
    for member in 1..=members {
        let mut changes = Changes::of(&lineage.repository, &chain, own_target, log_index);
        let volume = SimDisk::new(random.next_u64());
        let state = restore_member(host, &snapshot, &mut changes, &volume, (member, members))?;
        (own_target, log_index) = (Target::Revision(changes.revision), log_index.or(changes.same_index));
        let restored = restored.get_or_insert_with(|| Restored {
            target,
            base_revision: chain.base.name.revision,
            saved_until: chain.until(),
            state: state.clone(),
            has_exact_accounts: changes.has_exact_accounts(),
            volumes: Vec::new(),
        });
        if restored.state != state {
            return Err(Refusal::Diverged(Box::new([restored.state.clone(), state])));
        }
        volume.crash(); // a restore that has ended is durable
        restored.volumes.push(volume);
    }
    Ok(restored.expect("a cluster has a member"))
}

fn choose(mut found: Vec<Lineage>, choice: Choice, host: &Host, random: &mut Random) -> Option<(Lineage, Target)> {
    found.retain(|lineage| !lineage.backups.good.is_empty());
    if let Choice::LatestFrom(branch, time) = choice {
        let (mut lineage, target) = choose(found, Choice::Exactly(branch, Target::Latest), host, random)?;
        lineage.backups.good.retain(|backup| backup.name.time <= time);
        return Some((lineage, target));
    }
    if let Choice::Exactly(branch, target) = choice {
        return Some((found.into_iter().find(|lineage| lineage.repository.name.branch == Some(branch))?, target));
    }
    let index = Dice(random).pick(&Vec::from_iter(0..found.len()))?;
    let lineage = found.swap_remove(index);
    let good = &lineage.backups.good;
    let first = good.first()?.name;
    let last = Chain::reaching_furthest(*good.last()?, good, &lineage.segments).last();
    let mut dice = Dice(random);
    let target = match dice.between(0, 4) {
        0 => Target::Latest,
        1 | 2 => Target::Time(dice.between(first.time, host.time_of_day_ms().max(first.time))),
        _ => Target::Revision(dice.between(first.revision as u64, last.max(first.revision) as u64).cast_signed()),
    };
    Some((lineage, target))
}

/// Reads and checks the snapshot of a backup.
pub fn download(repository: &Repository, backup: &Backup) -> Result<SnapshotFile, Refusal> {
    let path = repository.backup_path(&backup.name, SNAPSHOT);
    let mut bytes = Vec::new();
    repository.destination.read(&path).map_err(BackupError::from)?.read_to_end(&mut bytes)?;
    let snapshot = SnapshotFile::in_memory(bytes.into(), path.as_ref())?;
    save::check_header(repository, &backup.name, snapshot.header())?;
    Ok(snapshot)
}

fn restore_member(
    host: &Host,
    snapshot: &SnapshotFile,
    changes: &mut Changes<'_>,
    volume: &SimDisk,
    (member, members): (u64, u64),
) -> Result<State, Refusal> {
    let options = RestoreOptions {
        name: name(member),
        data_dir: DATA_DIR.into(),
        wal_dir: None,
        initial_cluster: (1..=members).map(initial_member).collect(),
        initial_cluster_token: "restored".into(),
        bump_revision: 0,
    };
    changes.begin_after(snapshot.header().index);
    let mut last = None;
    let mut next_change = |reader: &Reader| {
        let change = changes.next(reader).map_err(|error| error.to_string())?;
        if change.is_none() {
            last = Some(State::of(reader).map_err(|error| error.to_string())?);
        }
        Ok(change)
    };
    restore_in_place(Arc::new(volume.clone()), &*host.entropy, number, snapshot, &mut next_change, &options)?;
    Ok(last.expect("a restore reads the changes to their end"))
}
