//! Opens the data of a node: its identity, the log, and the checkpoint of every group.

mod groups;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::level::LevelPolicy;
use kontiki_engine::{Engine, Holding, Settings as EngineSettings};
use kontiki_log::{Finding, Identity as LogIdentity, Log, Options as LogOptions};
use kontiki_raft::{GroupId, Incarnation, NodeId};
use kontiki_world::data_dir::take_over;
use kontiki_world::{Clock, DirectoryLock, Disk, Entropy, RealDisk};

use crate::adapter::Adapter;
use crate::adapter::common::{Common, Kind, Machines, Make};
use crate::batch::BatchMachine;
use crate::divergences::Divergences;
use crate::error::{StartError, io};
use crate::forced::{groups_to_force, skip_lost_indexes};
use crate::identity::Identity;
use crate::import::Imports;
use crate::incarnations::Incarnations;
use crate::interrupt::Interrupt;
use crate::leftovers;
use crate::limits::Limits;
use crate::states::States;
use crate::storage::groups::{Inventory, add_groups};
use crate::unused;
use crate::versions::{self, Described, History, Opening, Versions};
use crate::workers::Workers;

/// Where the data is, and from where time and chance come.
pub struct Environment {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
    pub log: LogOptions,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub workers: Arc<dyn Workers>,
    pub readers: Arc<dyn Workers>,
    pub stopping: Interrupt,
    pub export_disk: Option<Arc<dyn Disk>>,
    pub has_real_files: bool,
}

/// What a node is to be.
pub struct Plan {
    pub cluster: u64,
    pub member: NodeId,
    /// The members that found new groups. Empty if this one joins groups that exist.
    pub founders: Vec<NodeId>,
    pub groups: BTreeSet<GroupId>,
    pub engine: EngineSettings,
    pub sleep_after: Duration,
    /// The number that stands for a new directory; random if there is none.
    pub incarnation: Option<Incarnation>,
    pub force_new_cluster: bool,
    pub imports: BTreeMap<GroupId, PathBuf>,
    pub kind: Kind,
    pub limits: Limits,
    pub level: LevelPolicy,
}

/// An open node.
pub struct Opened<M: BatchMachine> {
    pub engine: Engine<Adapter<M>>,
    pub common: Arc<Common<M>>,
    pub lock: DirectoryLock,
}

/// Opens the data of a node, or begins with an empty directory.
pub fn open<M: BatchMachine>(plan: &Plan, environment: &Environment, make: Make<M>) -> Result<Opened<M>, StartError> {
    open_as(plan, environment, make, false)
}

/// What the replicas in a directory have. Nothing is founded or forced.
pub fn inspect<M: BatchMachine>(
    plan: Plan,
    environment: &Environment,
    make: Make<M>,
) -> Result<Vec<Holding>, StartError> {
    if Identity::read(&*environment.disk, &environment.dir.join("identity"))?.is_none() {
        return Err(StartError::Settings(format!(
            "{} contains no node data: check the path",
            environment.dir.display()
        )));
    }
    let opened = open_as(&Plan { groups: BTreeSet::new(), imports: BTreeMap::new(), ..plan }, environment, make, true)?;
    let mut holdings = opened.engine.holdings();
    for holding in &mut holdings {
        holding.is_damaged |= opened.common.replicas.get(holding.group).is_some_and(|replica| replica.status().failed);
    }
    environment.workers.stop();
    opened.common.replicas.close_task_queues();
    Ok(holdings)
}

fn open_as<M: BatchMachine>(
    plan: &Plan,
    environment: &Environment,
    make: Make<M>,
    only_looks: bool,
) -> Result<Opened<M>, StartError> {
    let Environment { disk, dir, clock, entropy, .. } = environment;
    let mut imports = prepare_imports(plan, environment)?;
    disk.create_dir_all(dir).map_err(io("create", dir.display()))?;
    let lock = take_over(&**disk, dir).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => StartError::Locked { dir: dir.clone() },
        _ => io("lock", dir.display())(error),
    })?;
    let disk = &lock.fence(Arc::clone(disk));
    // Without this, a new directory could get an identity but no record of its import, and would then start empty.
    if ["identity", "log"].iter().all(|name| disk.exists(&dir.join(name)).is_ok_and(|exists| !exists)) {
        imports.begin(&**disk, |_| false)?;
    }
    let described = plan.kind.describe.map(|describe| describe());
    let (identity, history) = identify(plan, environment, described.as_ref())?;
    let log_identity = LogIdentity { cluster_id: plan.cluster, member_id: plan.member.0 };
    let opened = Log::open(Arc::clone(disk), &dir.join("log"), log_identity, environment.log);
    let (mut log, mut recovered) = opened.map_err(|error| StartError::Storage(error.to_string()))?;
    for finding in log.findings() {
        match finding {
            Finding::Cut { .. } => tracing::info!(%finding, "opening the log"), // no damage: a crash may leave this
            damage => tracing::warn!(finding = %damage, "opening the log"),
        }
    }
    let forced =
        if only_looks { BTreeSet::new() } else { groups_to_force(&**disk, dir, plan.force_new_cluster, &recovered)? };
    let states = States::new(Arc::clone(disk), dir.join("states"));
    for place in [dir, &states.dir].into_iter().filter(|_| !only_looks) {
        leftovers::remove_with_exports(&**disk, place, environment.export_disk.as_deref().unwrap_or(&RealDisk));
    }
    let incarnations = Incarnations::open(&**disk, dir.join("returned"), identity.incarnation)?;
    let divergences = Divergences::open(Arc::clone(disk), dir.join("diverged"))?;
    let machines = machines(plan, environment, make);
    let opening = Opening {
        policy: plan.level,
        described,
        history,
        clock: Arc::clone(clock),
        boot: entropy.draw(),
        records_release: !only_looks,
    };
    let versions = Versions::open(disk, dir, &identity, opening)?;
    let common = Arc::new(Common::new(
        plan.member,
        incarnations,
        states,
        divergences,
        versions,
        (Arc::clone(clock), Arc::clone(entropy)),
        machines,
    ));

    let mut stored = common.states.list()?;
    imports.begin(&**disk, |group| {
        identity.founders(group).is_some() || recovered.contains_key(&group) || stored.contains_key(&group)
    })?;
    let has_live_groups = recovered.keys().any(|group| !imports.is_unfinished(*group));
    let imported = imports.install(&common, &mut log, has_live_groups, clock.time_of_day_ms())?;
    if !imported.is_empty() {
        recovered.extend(imported.iter().filter_map(|group| Some((*group, log.recovered(*group)?))));
        stored = common.states.list()?;
    }

    let mut engine = Engine::new(plan.member, log, plan.engine, clock.now());
    engine.keep_segments(
        plan.limits.log_bytes().div_ceil(environment.log.segment_bytes.max(LogOptions::default().segment_bytes)),
    );
    engine.remember_forks(Arc::clone(disk), dir).map_err(io("read the `forks` file in", dir.display()))?;
    engine.use_levels(&common.versions.levels);
    if plan.sleep_after < Duration::MAX {
        engine.let_groups_sleep(plan.sleep_after, entropy.draw());
    }
    let inventory = Inventory { identity: &identity, imports: &imports, recovered, stored, forced: &forced };
    add_groups(&mut engine, &common, inventory)?;
    if !only_looks {
        let all = common.replicas.all().into_iter().map(|replica| replica.id);
        skip_lost_indexes(&**disk, dir, &mut engine, all, &forced, clock.time_of_day_ms())?;
    }
    refuse_join_after_bootstrap(plan, environment, &engine, &identity)?;
    imports.finish(&**disk)?;
    Ok(Opened { engine, common, lock })
}

fn prepare_imports(plan: &Plan, environment: &Environment) -> Result<Imports, StartError> {
    let imports = Imports::prepare(
        &*environment.disk,
        &environment.dir,
        environment.export_disk.as_deref(),
        &plan.imports,
        &plan.groups,
    )?;
    if imports.has_work() && (plan.founders != [plan.member] || plan.force_new_cluster) {
        return Err(StartError::Settings(format!(
            "Builder::import bootstraps a new single-node cluster: start {} without other members, then start the \
             others with Builder::join and add them to the group",
            plan.member
        )));
    }
    Ok(imports)
}

fn machines<M>(plan: &Plan, environment: &Environment, make: Make<M>) -> Machines<M> {
    Machines {
        make,
        workers: Arc::clone(&environment.workers),
        readers: Arc::clone(&environment.readers),
        kind: plan.kind,
        limits: plan.limits,
        stopping: environment.stopping.clone(),
        export_disk: environment.export_disk.clone(),
        dir: environment.dir.join("machines"),
        has_real_files: environment.has_real_files,
    }
}

/// A node that has run alone would go on alone, and acknowledge commands that the cluster which it is to join never sees.
fn refuse_join_after_bootstrap<M: BatchMachine>(
    plan: &Plan,
    environment: &Environment,
    engine: &Engine<Adapter<M>>,
    identity: &Identity,
) -> Result<(), StartError> {
    let alone = [plan.member];
    let ran_alone = |group: &&GroupId| {
        identity.founders(**group) == Some(&alone)
            && engine.membership(**group).is_some_and(|now| now.members() == alone)
    };
    match plan.groups.iter().filter(|_| plan.founders.is_empty() && !plan.force_new_cluster).find(ran_alone) {
        None => Ok(()),
        Some(group) => Err(StartError::Settings(format!(
            "{} is configured to join a cluster, but has already bootstrapped group {} as its only member in {}: start \
             the node with an empty data directory, or without Builder::join to keep using that data",
            plan.member,
            group.0,
            environment.dir.display()
        ))),
    }
}

/// Reads the identity of the directory, or creates one, and records who founds the new groups. Refuses a release
/// that cannot use the directory.
fn identify(
    plan: &Plan,
    environment: &Environment,
    described: Option<&Described>,
) -> Result<(Identity, History), StartError> {
    let Environment { disk, dir, entropy, .. } = environment;
    let path = dir.join("identity");
    let mut found = Identity::read(&**disk, &path)?;
    let joins = plan.founders.is_empty() && !plan.groups.is_empty() && !plan.force_new_cluster;
    if let Some(former) = &found
        && joins
        && unused::is_replaceable(disk, dir, former, plan.cluster, plan.member)
    {
        tracing::warn!(
            former = former.member.0,
            "reusing the data directory of another member that never received any data"
        );
        unused::remove(&**disk, dir).map_err(io("empty", dir.display()))?;
        found = None;
    }
    let is_new = found.is_none();
    if is_new && disk.exists(&dir.join("log")).map_err(io("look for", dir.display()))? {
        return Err(StartError::Storage(format!(
            "{} is missing, although the directory contains a log: restore the file from a backup, or keep the \
             directory and, if the other members have a quorum, replace this member with a new one",
            path.display()
        )));
    }
    if is_new && plan.force_new_cluster {
        return Err(StartError::Settings(format!(
            "Builder::force_new_cluster requires the data of an existing member, but {} contains none: check the path",
            dir.display()
        )));
    }
    let incarnation = || plan.incarnation.unwrap_or_else(|| Incarnation(entropy.draw()));
    let create = || Identity::new(plan.cluster, plan.member, incarnation());
    let mut identity = found.unwrap_or_else(create);
    if (identity.cluster, identity.member) != (plan.cluster, plan.member) {
        return Err(StartError::Settings(format!(
            "{} belongs to member {} of cluster {}, but this node was started as member {} of cluster {}: choose a \
             different directory, or correct the IDs",
            dir.display(),
            identity.member.0,
            identity.cluster,
            plan.member.0,
            plan.cluster
        )));
    }
    if let Some(objection) = identity.level.objection(plan.level.supported) {
        return Err(StartError::Settings(format!("cannot use {}: {objection}", dir.display())));
    }
    let history = match described {
        Some(described) if !is_new => versions::check(&**disk, dir, &identity.level, described)?,
        _ => History::default(),
    };
    let new: Vec<GroupId> = plan.groups.iter().copied().filter(|group| identity.founders(*group).is_none()).collect();
    if is_new || !new.is_empty() {
        identity.found(new, &plan.founders);
        identity.write(&**disk, &path)?;
    }
    Ok((identity, history))
}
