//! Members that run the host of tenants, and what their clients know.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kontiki_raft::{Attributes, Configuration, GroupId, NodeId};
use kontiki_store::tenants::{Host, HostOptions, Roster, Template, TenantMachine};
use kontiki_store::{TokenText, WatchBounds};
use kontiki_world::DirectoryLock;
use tokio::sync::watch;

use super::clients::{self, Request};
use super::{backups, stale};
use crate::backups::Backups;
use crate::etcd::subject::{options, refusal, surroundings};
use crate::executor::{Scope, Spawner};
use crate::marks::SharedMarks;
use crate::observation::End;
use crate::random::{purpose, stream};
use crate::subject::{Birth, Process, StartFailure, Subject};
use crate::swarm::Plan;

/// The group of the directory of tenants.
pub const DIRECTORY: GroupId = GroupId(2);
const MEMBER_DIR: &str = "/kontiki";
/// Short, because a tenant becomes dormant only when its tokens have expired.
const TOKEN_TTL: Duration = Duration::from_secs(8);

/// A running process.
pub struct Resident {
    pub host: Arc<Host>,
    pub scope: Scope,
    /// Requests that have not ended.
    pub working: usize,
    _lock: Arc<DirectoryLock>,
}

/// What the members, the operator and the clients share.
#[derive(Default)]
pub struct World {
    pub residents: BTreeMap<NodeId, Resident>,
    pub roster: watch::Sender<Roster>,
    /// The member that the operator wants to remove.
    pub leaving: Option<NodeId>,
    /// A member whose disk is lost.
    pub wiped: Option<NodeId>,
    /// The member that has continued alone.
    pub forced: Option<NodeId>,
    /// The requests since then.
    pub history: Vec<Request>,
    /// The values that clients have tried to write before.
    pub values_before_force: BTreeSet<String>,
    /// Tenants whose creation was confirmed, with their names.
    pub created: BTreeMap<u64, String>,
    /// Names that somebody has tried to delete.
    pub doomed: BTreeSet<String>,
    /// For tenants whose deletion was acknowledged: the epoch of the deletion, and the time of the acknowledgement in microseconds.
    pub ended: BTreeMap<u64, (u64, u64)>,
    /// A request that a member has served for such a tenant.
    pub served_after_end: Option<String>,
    /// The settings of the backups, if the members make any.
    pub backups: Option<Backups>,
    /// The values of acknowledged writes, by their tenant and their revision.
    pub written: BTreeMap<(u64, i64), String>,
    /// How a restored tenant differs from the one that was backed up.
    pub restored_wrongly: Option<String>,
    /// Tokens that were issued, with the ID of their tenant.
    pub tokens: Vec<(u64, TokenText)>,
    /// What a client has seen of another tenant.
    pub crossed: Option<String>,
    /// The highest revision that each member has shown of each tenant, in any of its processes.
    pub shown: BTreeMap<(NodeId, u64), i64>,
    /// How a member has shown a lower revision after that.
    pub went_back: Option<String>,
    pub marks: SharedMarks,
    /// No new work begins.
    pub rests: bool,
    /// Every tenant is read at every member, for the last time.
    pub is_closing: bool,
    pub last_reads: BTreeSet<(NodeId, u64)>,
}

/// The world, for the tasks.
#[derive(Clone, Default)]
pub struct SharedWorld(Arc<Mutex<World>>);

impl SharedWorld {
    /// No code panics while it holds this lock.
    pub fn lock(&self) -> MutexGuard<'_, World> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl World {
    pub fn hosts(&self) -> impl Iterator<Item = (NodeId, &Arc<Host>)> {
        self.residents.iter().filter(|(id, _)| !self.is_removed(**id)).map(|(id, resident)| (*id, &resident.host))
    }

    pub fn working(&self) -> usize {
        self.residents.values().map(|resident| resident.working).sum()
    }

    pub fn is_removed(&self, member: NodeId) -> bool {
        self.roster.borrow().removed.contains(&member.0)
    }

    pub fn remove(&self, member: NodeId) {
        self.roster.send_modify(|roster| {
            roster.removed.insert(member.0);
            Arc::make_mut(&mut roster.configuration).voters.retain(|id| *id != member);
        });
    }
}

/// The subject.
pub struct Tenants {
    seed: u64,
    founders: Arc<Configuration>,
    /// The member that leaves. If it loses its disk or is damaged before that, the others still have a majority.
    pub victim: NodeId,
    idle: Duration,
    memory_bytes: u64,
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
            world,
        }
    }

    pub fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock()
    }
}

impl Subject for Tenants {
    type Machine = TenantMachine;

    fn groups(&self) -> Vec<GroupId> {
        vec![DIRECTORY]
    }

    fn start(&mut self, mut birth: Birth) -> Result<Process<TenantMachine>, StartFailure> {
        if self.world().forced == Some(birth.member) {
            // That is all that the tenants see of `--force-new-cluster`, besides the removal of the other members.
            birth.incarnation.0 ^= 1;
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
        let template = Template::of(&flags);
        let options = HostOptions {
            member_dir: MEMBER_DIR.into(),
            lock: Arc::clone(&lock),
            cluster_id: 1,
            member_id: member.0,
            incarnation: birth.incarnation,
            founders: Arc::clone(&self.founders),
            roster: roster.subscribe(),
            template,
            memory_bytes_max: Arc::new(AtomicU64::new(self.memory_bytes)),
            idle_timeout_ms: Arc::new(AtomicU64::new(self.idle.as_millis() as u64)),
            open_after_write: Duration::ZERO, // so that tenants become dormant many times in a run
            surroundings: surroundings(&birth),
            spawn: Arc::new(move |task| spawner.spawn_in(scope, task)),
        };
        let mut parts = Host::open(options).map_err(|error| refusal(member, &error))?;
        let settings = self.world().backups.clone();
        parts.tasks.extend(settings.map(|settings| backups::task(&settings, &birth, &parts.host)));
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
