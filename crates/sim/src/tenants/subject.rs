//! Members that run the host of tenants.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kontiki_engine::level::Levels;
use kontiki_raft::{Attributes, Configuration, GroupId, NodeId};
use kontiki_store::tenants::{Background, Host, HostOptions, Roster, Template, TenantMachine, record_former_members};
use kontiki_store::{StartError, WatchBounds};
use kontiki_world::{DirectoryLock, Random};

use super::world::{Resident, SharedWorld, World};
use super::{backups, clients, stale};
use crate::etcd::subject::{environment, options, refusal};
use crate::executor::Spawner;
use crate::level_records::LevelRecords;
use crate::marks::SharedMarks;
use crate::observation::End;
use crate::random::{purpose, stream};
use crate::subject::{Birth, Process, StartFailure, Subject};
use crate::swarm::Plan;

/// The group of the directory of tenants.
pub const DIRECTORY: GroupId = GroupId(2);
pub const MEMBER_DIR: &str = "/kontiki";
/// Short, because a tenant becomes dormant only when its tokens have expired.
const TOKEN_TTL: Duration = Duration::from_secs(8);

/// The subject.
pub struct Tenants {
    seed: u64,
    founders: Arc<Configuration>,
    /// The member that leaves. If it loses its disk or is damaged before that, the others still have a majority.
    pub victim: NodeId,
    idle: Duration,
    memory_bytes: u64,
    pub levels: LevelRecords,
    world: SharedWorld,
}

impl Tenants {
    pub fn new(plan: &Plan, marks: SharedMarks) -> Tenants {
        let (mut random, world) = (stream(plan.seed, purpose::CLIENTS, 1), SharedWorld::default());
        let founders = Arc::new(Configuration::of((1..=plan.founders).map(NodeId)));
        world.lock().roster.send_replace(Roster { configuration: Arc::clone(&founders), removed: BTreeSet::new() });
        world.lock().marks = marks;
        Tenants {
            seed: plan.seed,
            founders,
            victim: NodeId(plan.damageable.first().copied().unwrap_or(1)),
            idle: Duration::from_millis(100 + random.below(4_000)),
            memory_bytes: if random.one_in(3) { 1 << 20 } else { 1 << 30 },
            levels: LevelRecords::default(),
            world,
        }
    }

    pub fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock()
    }

    pub fn shared_world(&self) -> SharedWorld {
        self.world.clone()
    }

    /// Does all that the tenants see of a forced recovery, besides the removal of the other members.
    fn continue_alone(&self, birth: &mut Birth) -> Result<(), StartFailure> {
        let world = self.world();
        if let Some(incarnation) = world.recovered {
            birth.incarnation = incarnation;
            return Ok(());
        }
        birth.incarnation.0 ^= 1;
        record_former_members(&*birth.disk, Path::new(MEMBER_DIR), &world.former_members).map_err(|source| {
            refusal(birth.member, &StartError::Io { action: "write to", path: MEMBER_DIR.into(), source })
        })
    }
}

/// Runs each worker after a random delay, so that reads, checkpoints, snapshots and faults meet unfinished jobs.
fn delayed_workers(birth: &Birth, random: Random) -> Background {
    let spawner = birth.spawner.clone();
    let scope = birth.scope;
    let random = Mutex::new(random);
    Arc::new(move |work| {
        let mut random = random.lock().unwrap_or_else(PoisonError::into_inner);
        let longest_ms = if random.one_in(10) { 1_500 } else { 20 };
        let delay = spawner.sleep(Duration::from_millis(random.below(longest_ms)));
        let task = async move {
            delay.await;
            work();
        };
        spawner.spawn_in(scope, Box::pin(task));
    })
}

impl Subject for Tenants {
    type Machine = TenantMachine;

    fn workers(&self) -> usize {
        4
    }

    fn groups(&self) -> Vec<GroupId> {
        vec![DIRECTORY]
    }

    fn start(&mut self, mut birth: Birth) -> Result<Process<TenantMachine>, StartFailure> {
        if self.world().forced == Some(birth.member) {
            self.continue_alone(&mut birth)?;
        }
        if self.world().is_copy {
            let original = self.world().roster.borrow().configuration.attributes(birth.member).incarnation;
            birth.incarnation = original.unwrap_or(birth.incarnation);
        }
        let (member, spawner, scope) = (birth.member, birth.spawner.clone(), birth.scope);
        let roster = self.world().roster.clone();
        roster.send_modify(|roster| {
            let mut members =
                Configuration::of(roster.configuration.voters.iter().copied().chain([member]).collect::<BTreeSet<_>>());
            roster
                .configuration
                .voters
                .iter()
                .for_each(|id| members.set_attributes(*id, roster.configuration.attributes(*id)));
            members
                .set_attributes(member, Attributes { incarnation: Some(birth.incarnation), ..Attributes::default() });
            roster.configuration = Arc::new(members);
        });
        let lock = Arc::new(DirectoryLock::unshared(Path::new(MEMBER_DIR)));
        let mut flags = options(&birth, WatchBounds::default());
        flags.auth.token_ttl = TOKEN_TTL;
        let mut template = Template::of(&flags);
        let mut random = stream(self.seed, purpose::CLIENTS, 59);
        if random.one_in(2) {
            template.operations_in_turn = 0;
        }
        let apply_in_background = delayed_workers(&birth, random);
        let levels = Levels::new(member, self.levels.options(&birth));
        let options = HostOptions {
            member_dir: MEMBER_DIR.into(),
            lock: Arc::clone(&lock),
            cluster_id: 1,
            member_id: member.0,
            incarnation: birth.incarnation,
            founders: Arc::clone(&self.founders),
            roster: roster.subscribe(),
            levels: levels.clone(),
            member_name: Arc::new(|id| id.to_string()),
            template,
            memory_bytes_max: Arc::new(AtomicU64::new(self.memory_bytes)),
            idle_timeout_ms: Arc::new(AtomicU64::new(self.idle.as_millis() as u64)),
            open_after_write: Duration::ZERO, // so that tenants become dormant many times in a run
            environment: environment(&birth),
            spawn: Arc::new(move |task| spawner.spawn_in(scope, task)),
            apply_in_background,
        };
        let mut parts = Host::open(options).map_err(|error| refusal(member, &error))?;
        // In a real process, the engine of the default tenant does this.
        parts.engine.use_levels(&levels);
        let settings = self.world().backups.clone();
        let lineage = self.world().lineage();
        parts.tasks.extend(settings.map(|settings| backups::task(&settings, lineage, &birth, &parts.host)));
        let waits_for_space = Some(Box::new(parts.hold()) as Box<dyn Fn(bool) + Send>);
        let former =
            self.world().residents.insert(member, Resident { host: parts.host, scope, working: 0, _lock: lock });
        drop(former); // not under the lock: this wakes tasks
        Ok(Process { engine: parts.engine, inbox: parts.inbox, tasks: parts.tasks, waits_for_space, log_written: None })
    }

    fn ended(&mut self, member: NodeId, _: &End) {
        let ended = self.world().residents.remove(&member);
        drop(ended);
    }

    fn is_connected(&mut self, from: NodeId, to: NodeId) -> bool {
        let world = self.world();
        !world.is_removed(from) && !world.is_removed(to)
    }

    fn loses_disk(&mut self, member: NodeId) -> Option<bool> {
        if member == self.victim {
            self.world().wiped = Some(member);
        }
        Some(member == self.victim)
    }

    fn stays_down(&self, member: NodeId) -> bool {
        let world = self.world();
        world.is_removed(member) || world.wiped == Some(member)
    }

    fn begin(&mut self, spawner: &Spawner) {
        clients::work(&self.world, spawner, self.seed);
        spawner.spawn(stale::watch(self.world.clone(), spawner.clone(), self.seed));
    }

    fn finish_work(&mut self) {
        self.world().rests = true;
    }

    /// The checkers of Raft's properties follow a fixed set of groups, so they do not run here.
    fn changed(&mut self, _: Duration, _: NodeId) -> Option<BTreeSet<GroupId>> {
        Some(BTreeSet::new())
    }

    fn needs_periods(&self) -> bool {
        false
    }
}
