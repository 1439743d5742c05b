//! Opens the state of every group at startup, and adds the groups to the engine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_code_size::ColdSort;
use kontiki_engine::{Engine, EngineError, FIRST_STATE, GroupStart};
use kontiki_log::Recovered;
use kontiki_raft::{Configuration, GroupId};
use kontiki_sync::Mutex;

use crate::adapter::Adapter;
use crate::adapter::common::Common;
use crate::adapter::family::missing_children;
use crate::adapter::opening::{Found, Origin};
use crate::batch::BatchMachine;
use crate::error::StartError;
use crate::identity::Identity;
use crate::import::Imports;
use crate::states::{States, Stored, Unusable};

/// How many state machines are opened at the same time. They mostly wait for the disk.
const OPENING_THREADS: usize = 16;

/// What the data directory says about the groups.
pub struct Inventory<'a> {
    pub identity: &'a Identity,
    pub imports: &'a Imports,
    pub recovered: BTreeMap<GroupId, Recovered>,
    pub stored: BTreeMap<GroupId, Stored>,
    /// The groups that continue alone at this start.
    pub forced: &'a BTreeSet<GroupId>,
}

type Opening<M> = (GroupId, Result<Found<M>, StartError>);

/// Adds the groups that were named at any start, and those that the log knows. A group whose state cannot be opened is
/// added as failed, unless that is true of all groups.
pub fn add_groups<M: BatchMachine>(
    engine: &mut Engine<Adapter<M>>,
    common: &Arc<Common<M>>,
    mut inventory: Inventory<'_>,
) -> Result<(), StartError> {
    let seed = common.entropy.draw();
    let openings = open_states(common, live_groups(engine, common, &mut inventory)?)?;
    let has_working_group = openings.iter().any(|(_, found)| found.is_ok());
    let mut parents = Vec::new();
    let mut opened = Vec::with_capacity(openings.len());
    for (group, found) in openings {
        let founders =
            common.share(Configuration::of(inventory.identity.founders(group).unwrap_or_default().iter().copied()));
        let start = GroupStart {
            group,
            configuration: Arc::clone(&founders),
            incarnation: Some(common.incarnations.of(group)),
            seed: seed.wrapping_add(group.0),
            force_new_cluster: inventory.forced.contains(&group),
        };
        let is_imported = inventory.imports.is_unfinished(group);
        match found {
            Ok(found) if is_imported && found.origin != Origin::Checkpoint => {
                return Err(StartError::Storage(format!(
                    "Builder::import: the copy of group {} in the data directory is corrupt: check the disk, and \
                     repeat the import",
                    group.0
                )));
            }
            Ok(found) => {
                if !found.state.children().is_empty() {
                    parents.push((group, found.state.children().to_vec()));
                }
                opened.push((start, Adapter::open(common, group, founders, found)));
            }
            // A restore or a forced recovery must not report success for only some of the groups.
            Err(error) if is_imported => return Err(inventory.imports.name_export(group, error)),
            Err(error) if !has_working_group || start.force_new_cluster => return Err(error),
            Err(error) => {
                let adapter = Adapter::failed(common, group, founders, error);
                let replica = Arc::clone(adapter.replica());
                engine.add_halted_group(start, adapter);
                replica.set_configuration(engine.membership(group).cloned().unwrap_or_default());
            }
        }
    }
    // In one loop, the blocks of the replicas could lie between those of the engine, which it soon frees, and keep their pages.
    for (start, adapter) in opened {
        let recovered = inventory.recovered.remove(&start.group);
        engine.add_group(start, recovered, adapter).map_err(|error| StartError::Storage(error.to_string()))?;
    }
    // The node may have ended right after it had installed the snapshot that names them.
    for (group, children) in parents {
        let missing =
            missing_children(common, group, &children).map_err(|source| StartError::Machine { group, source })?;
        missing.into_iter().for_each(|child| engine.orders().create(child));
    }
    delete_leftovers(engine, &common.states, inventory.stored)
}

/// The groups that have not been removed, with their checkpoints.
fn live_groups<M: BatchMachine>(
    engine: &Engine<Adapter<M>>,
    common: &Common<M>,
    inventory: &mut Inventory<'_>,
) -> Result<Vec<(GroupId, Stored)>, StartError> {
    let mut groups: Vec<GroupId> = inventory.identity.groups().chain(inventory.recovered.keys().copied()).collect();
    groups.cold_sort();
    groups.dedup();
    let mut live = Vec::with_capacity(groups.len());
    for group in groups {
        if engine.was_removed(group) {
            common.replicas.remove(group);
            common.divergences.remove(group);
            common.clear_removed_machine(group);
            continue;
        }
        let mut checkpoints = inventory.stored.remove(&group).unwrap_or_default();
        if let Some(log) = inventory.recovered.get(&group) {
            let removed = common.states.remove_superseded(group, &mut checkpoints, log.compacted.index);
            removed.map_err(|error| StartError::Storage(error.to_string()))?;
        }
        live.push((group, checkpoints));
    }
    Ok(live)
}

/// Opens the states in parallel, and returns them in the order of their groups.
fn open_states<M: BatchMachine>(
    common: &Common<M>,
    groups: Vec<(GroupId, Stored)>,
) -> Result<Vec<Opening<M>>, StartError> {
    let stopping = &common.machines.stopping;
    // Small checkpoints are in memory already, and one thread opens thousands of them fastest.
    let with_files = groups.iter().filter(|(_, stored)| common.is_durable() || stored.has_file).count();
    let done = Mutex::new(Vec::with_capacity(groups.len()));
    let waiting = Mutex::new(groups.into_iter());
    common.machines.workers.in_parallel(with_files.min(OPENING_THREADS), &|| {
        while !stopping.is_raised() {
            let Some((group, stored)) = waiting.lock().next() else { return };
            let found = common.find_state(group, stored);
            done.lock().push((group, found));
        }
    });
    stopping.check().map_err(|error| StartError::Storage(error.to_string()))?;
    let mut openings = std::mem::take(&mut *done.lock());
    openings.cold_sort_by_key(|(group, _)| *group);
    Ok(openings)
}

/// Deletes the checkpoints of groups that were being created or removed when the node ended.
fn delete_leftovers<M: BatchMachine>(
    engine: &Engine<Adapter<M>>,
    states: &States,
    stored: BTreeMap<GroupId, Stored>,
) -> Result<(), StartError> {
    let mut requests = Vec::new();
    for (group, stored) in stored {
        if !engine.was_removed(group) {
            check_unused(states, group, stored)?;
        }
        requests.push((group, states.request(group, None)));
    }
    let deleted = requests.iter().try_for_each(|(group, request)| states.complete_removal(*group, request));
    deleted.map_err(|error| StartError::Storage(error.to_string()))
}

/// Fails unless the checkpoints of a group that the log does not know are from its creation.
fn check_unused(states: &States, group: GroupId, stored: Stored) -> Result<(), StartError> {
    for checkpoint in states.open_each(group, stored) {
        let unreadable = |Unusable { path, problem }| {
            StartError::Storage(format!(
                "{} {problem}. It may be all that is left of group {}, which is not in the Raft log: make the file \
                 readable, or move it out of the data directory if this node never stored data for that group",
                path.display(),
                group.0
            ))
        };
        let position = checkpoint.map_err(unreadable)?.head.meta.position;
        if position > FIRST_STATE {
            let lost = EngineError::LogLost { group: group.0, checkpoint: position.index.0 };
            return Err(StartError::Storage(lost.to_string()));
        }
    }
    Ok(())
}
