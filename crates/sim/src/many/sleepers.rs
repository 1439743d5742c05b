//! Which replicas sleep, as seen from outside: those that have received no tick for a while. Counts what happens to them
//! ([`crate::marks`]), and the frames that are sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kontiki_raft::{GroupId, NodeId, RoleKind};
use kontiki_transport::Frame;

use crate::cluster::Cluster;
use crate::marks::SharedMarks;
use crate::observation::{Checker, CoreView, Observation, Violation};
use crate::registers::steps::Taken;
use crate::subject::Subject;

/// Notes between processes are calls to this group.
const PROCESS: GroupId = GroupId(u64::MAX);

/// A replica.
#[derive(Clone, Copy, Default)]
struct ReplicaActivity {
    /// When it last received a tick.
    ticked: Duration,
    /// When it received the first tick after it had slept.
    woke: Option<Duration>,
    /// When it last did anything.
    stirred: Duration,
    leads: bool,
}

/// All replicas.
#[derive(Default)]
pub struct Sleepers {
    marks: SharedMarks,
    /// A replica without ticks for this long sleeps.
    time_limit: Duration,
    election_timeout: Duration,
    activities: BTreeMap<(NodeId, GroupId), ReplicaActivity>,
    /// Groups that slept when the process of their leader ended.
    orphans: BTreeSet<GroupId>,
    /// When the processes ended that led sleeping groups.
    ended: BTreeMap<NodeId, Duration>,
    /// When processes ended that have not started again.
    away: BTreeMap<NodeId, Duration>,
    /// Notes between processes, and all other frames.
    pub notes: u64,
    pub frames: u64,
}

/// All replicas, shared by the subject, the checkers and the run.
#[derive(Clone, Default)]
pub struct SharedSleepers(Arc<Mutex<Sleepers>>);

impl SharedSleepers {
    pub fn new(marks: SharedMarks, tick: Duration, election_timeout: Duration) -> SharedSleepers {
        // With thousands of groups awake, some count only one of four ticks.
        let sleepers = Sleepers { marks, time_limit: tick * 10, election_timeout, ..Sleepers::default() };
        SharedSleepers(Arc::new(Mutex::new(sleepers)))
    }

    pub fn lock(&self) -> MutexGuard<'_, Sleepers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Sleepers {
    /// Takes note of the steps in a turn.
    pub fn note(&mut self, now: Duration, member: NodeId, taken: &Taken) {
        for group in &taken.ticked {
            let activity = self.activities.entry((member, *group)).or_default();
            if now - activity.ticked > self.time_limit {
                activity.woke = Some(now);
            }
            (activity.ticked, activity.stirred) = (now, now);
        }
        for group in &taken.turned {
            self.activities.entry((member, *group)).or_default().stirred = now;
        }
    }

    /// When a replica last did anything.
    pub fn stirred(&self, member: NodeId, group: GroupId) -> Option<Duration> {
        self.activities.get(&(member, group)).map(|activity| activity.stirred)
    }

    /// True if a replica sleeps, or was just woken.
    fn slept(&self, now: Duration, activity: &ReplicaActivity) -> bool {
        now - activity.ticked > self.time_limit || activity.woke.is_some_and(|woke| now - woke <= self.time_limit)
    }

    fn sleeping_leaders(&self, now: Duration, member: NodeId) -> impl Iterator<Item = (GroupId, &ReplicaActivity)> {
        let all = self.activities.range((member, GroupId(0))..=(member, GroupId(u64::MAX)));
        let sleeps = move |activity: &ReplicaActivity| activity.leads && now - activity.ticked > self.time_limit;
        all.filter(move |(_, activity)| sleeps(activity)).map(|((_, group), activity)| (*group, activity))
    }

    /// Looks for marks that only the state of the whole cluster shows.
    pub fn look<S: Subject>(&mut self, cluster: &Cluster<S>) {
        let (now, ids) = (cluster.now(), cluster.ids());
        let mut marks = Vec::new();
        for id in &ids {
            let Some(member) = cluster.member_view(*id).filter(|member| member.runs && !member.paused) else {
                continue;
            };
            let Some(newest) = self.sleeping_leaders(now, *id).map(|(_, activity)| activity.ticked).max() else {
                continue;
            };
            if cluster.engine(*id).is_some_and(|engine| engine.awake() == 0) {
                marks.push("asleep: whole process");
            }
            if member.disk_hangs {
                marks.push("asleep: disk of leader hangs");
            }
            let cut = |from, to| cluster.link_view(from, to).is_some_and(|link| link.cut);
            if ids.iter().any(|other| other != id && cut(*id, *other) != cut(*other, *id)) {
                marks.push("asleep: leader cut off one way");
            }
            if self.away.values().any(|since| newest > *since) {
                marks.push("asleep: without a member");
            }
        }
        marks.into_iter().for_each(|name| self.marks.lock().reach(name));
    }

    fn ended(&mut self, now: Duration, member: NodeId) {
        self.away.insert(member, now);
        let orphans: Vec<GroupId> = self.sleeping_leaders(now, member).map(|(group, _)| group).collect();
        if !orphans.is_empty() {
            self.marks.lock().reach("asleep: process of leader ended");
            if self.ended.values().any(|at| now - *at < self.election_timeout) {
                self.marks.lock().reach("asleep: processes of leaders ended together");
            }
            self.ended.insert(member, now);
        }
        self.orphans.extend(orphans);
        self.activities.retain(|(id, _), _| *id != member);
    }

    fn turned(&mut self, now: Duration, at: (NodeId, GroupId), before: Option<&CoreView>, view: &CoreView) {
        let slept = self.activities.get(&at).is_some_and(|activity| self.slept(now, activity));
        let leads = view.role == RoleKind::Leader;
        let led = before.is_some_and(|before| before.role == RoleKind::Leader);
        if leads && !led && self.orphans.remove(&at.1) {
            self.marks.lock().reach("asleep: leader replaced");
        }
        if led && !leads && slept {
            self.marks.lock().reach("asleep: leadership lost");
        }
        if slept && before.is_some_and(|before| before.configuration != view.configuration) {
            self.marks.lock().reach("asleep: membership changed");
        }
        self.activities.entry(at).or_default().leads = leads;
    }
}

impl Checker for SharedSleepers {
    fn property(&self) -> &'static str {
        "sleep"
    }

    fn observe(&mut self, at: Duration, what: &Observation<'_>) -> Result<(), Violation> {
        let mut sleepers = self.lock();
        match what {
            Observation::Started { member, .. } => {
                sleepers.away.remove(member);
                let timeout = sleepers.election_timeout;
                if sleepers.ended.get(member).is_some_and(|ended| at - *ended < timeout) {
                    sleepers.marks.lock().reach("asleep: process of leader back at once");
                }
            }
            Observation::Ended { member, .. } => sleepers.ended(at, *member),
            Observation::Turned { member, group, before, now: Some(now), .. } => {
                sleepers.turned(at, (*member, *group), *before, now);
            }
            Observation::Sent { frame: Frame::Call { group: PROCESS, .. }, .. } => sleepers.notes += 1,
            Observation::Sent { .. } => sleepers.frames += 1,
            _ => {}
        }
        Ok(())
    }
}
