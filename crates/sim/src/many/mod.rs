//! Runs with many Raft groups, which sleep when nothing happens in them.
//!
//! The profile `groups` has faults of all kinds, with pauses between them in which most groups sleep. When the faults have
//! ended, nobody asks for anything, and still every group must soon have a leader: a group that sleeps too long has lost a
//! wake-up. Then each group must take a write, and sleep again. `idle` is the profile without faults.

mod clients;
mod idle;
mod sleepers;
mod subject;
mod wake_ups;

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_raft::{GroupId, NodeId, Term};
use kontiki_world::Random;

use self::clients::of;
use self::sleepers::SharedSleepers;
use self::subject::Groups;
use self::wake_ups::WakeUps;
use crate::checkers;
use crate::cluster::Cluster;
use crate::marks::SharedMarks;
use crate::observation::{Checker, Violation};
use crate::order::Report;
use crate::random::{purpose, stream};
use crate::subject::Subject;
use crate::swarm::{GroupsProfile, Plan};
use crate::trace::Line;

/// Time between two looks at the cluster.
const POLL: Duration = Duration::from_millis(100);
/// A write may be lost together with a connection. Then the client tries again after this time.
const WRITE_TIMEOUT: Duration = Duration::from_secs(8);
/// At the end all groups must sleep for this long.
const SILENCE: Duration = Duration::from_secs(120);
/// A replica needs no ticks while its last checkpoint is written. It is done when it has done nothing for this long.
const LAST_WORK: Duration = Duration::from_secs(3);
/// Groups that keep old segments of the log write their checkpoints one after the other. Each may take this long.
const CHECKPOINT: Duration = Duration::from_millis(100);
/// Number of groups without faults.
const IDLE_GROUPS: u64 = 10_000;

/// Receives the lines of the trace.
type OnLine<'a> = Option<&'a mut dyn FnMut(&Line)>;

/// A run.
struct Run<'a> {
    on_line: OnLine<'a>,
    sleepers: SharedSleepers,
    random: Random,
    /// Within this time, members without faults must agree.
    recovery: Duration,
    search_given_up: bool,
}

/// Makes a run.
pub fn run(
    plan: Plan,
    profile: GroupsProfile,
    recovery: Duration,
    on_line: OnLine<'_>,
) -> (Report, Result<(), Violation>) {
    let mut random = stream(plan.seed, purpose::CLIENTS, 1);
    let (faults, calm) = (profile.faults, random.below(4));
    let drawn = if faults { 20 + random.below(180) } else { IDLE_GROUPS };
    let groups = profile.groups.unwrap_or(drawn);
    let marks = SharedMarks::default();
    let election_timeout = plan.settings.tick * plan.settings.raft.election_timeout_ticks;
    let sleepers = SharedSleepers::new(marks.clone(), plan.settings.tick, election_timeout);
    let subject = Groups {
        seed: plan.seed,
        count: groups,
        quiet: Duration::from_millis(200 + random.below(1_800)),
        pause_max: faults.then(|| Duration::from_millis(40 << calm)),
        clients: clients::SharedClients::default(),
        sleepers: sleepers.clone(),
        steps: BTreeMap::new(),
    };
    let mut report = Report { members: plan.founders, ..Report::default() };
    let mut run = Run { on_line, sleepers: sleepers.clone(), random, recovery, search_given_up: false };
    let mut watching: Vec<Box<dyn Checker>> = checkers::all();
    watching.push(Box::new(marks.clone()));
    watching.push(Box::new(sleepers));
    let outcome = if faults {
        Cluster::new(plan, subject, watching).and_then(|mut cluster| {
            cluster.tell_marks(marks.clone());
            let outcome = run.phases(&mut cluster);
            run.pass_lines(&mut cluster);
            report.note(&cluster, of(&cluster.subject().clients).count());
            outcome
        })
    } else {
        run.idle(plan, subject, watching, &mut report)
    };
    report.search_given_up = run.search_given_up;
    report.note_marks(&marks);
    (report, outcome)
}

impl Run<'_> {
    fn phases(&mut self, cluster: &mut Cluster<Groups>) -> Result<(), Violation> {
        let mut wake_ups = WakeUps::default();
        while cluster.now() < cluster.plan().duration {
            cluster.run_for(POLL)?;
            self.sleepers.lock().look(cluster);
            wake_ups.check(cluster)?;
            self.pass_lines(cluster);
        }
        cluster.subject_mut().finish_work();
        if let Some(core) = self.draw_core(cluster) {
            cluster.heal(&core)?;
            self.agree(cluster, |_, _| core.clone(), "some quorum")?;
            self.write_everywhere(cluster, |_, _| core.clone())?;
        }
        cluster.heal_all()?;
        // Bad links have held some frames back for long. Each of them wakes its group.
        let last = cluster.frames().iter().filter_map(|frame| frame.arrives).max();
        cluster.run_until(last.unwrap_or_default())?;
        let fit = |cluster: &Cluster<Groups>, group| cluster.fit_members(group);
        self.agree(cluster, fit, "all members")?;
        self.fall_asleep(cluster)?;
        let terms = terms(cluster);
        self.write_everywhere(cluster, fit)?;
        if let Some((group, term)) = terms.iter().find(|(group, term)| term_of(cluster, **group) != Some(**term)) {
            let what = format!(
                "{group} had a leader in term {term} and slept, and a write woke it: {}",
                state(cluster, *group)
            );
            return Err(violation("a group that wakes keeps its leader", cluster, what));
        }
        self.fall_asleep(cluster)?;
        self.stay_asleep(cluster, SILENCE)?;
        let mut live = cluster.ids();
        for group in cluster.subject().groups() {
            let fit = cluster.fit_members(group);
            live.retain(|id| fit.contains(id));
        }
        cluster.check(&live)?;
        let checked = of(&cluster.subject().clients).check();
        self.search_given_up = !checked.map_err(|what| violation("linearizability", cluster, what))?;
        Ok(())
    }

    /// Members that are a quorum of every group.
    fn draw_core(&mut self, cluster: &Cluster<Groups>) -> Option<Vec<NodeId>> {
        let seed = self.random.next_u64();
        let mut core = Vec::new();
        for group in cluster.subject().groups() {
            core.extend(cluster.draw_core(group, &mut Random::new(seed))?);
        }
        core.sort_unstable();
        core.dedup();
        Some(core)
    }

    /// Lets time pass until something is true of all these groups. Returns one of which it is not true, if that took too
    /// long.
    fn wait(
        &mut self,
        cluster: &mut Cluster<Groups>,
        timeout: Duration,
        mut is_true: impl FnMut(&Cluster<Groups>, GroupId) -> bool,
    ) -> Result<Option<GroupId>, Violation> {
        let until = cluster.now() + timeout;
        let mut left = cluster.subject().groups();
        loop {
            // What is true of a group may change again, so all of them are looked at once more at the end.
            left.retain(|group| !is_true(cluster, *group));
            if left.is_empty() {
                left = cluster.subject().groups();
                left.retain(|group| !is_true(cluster, *group));
            }
            if left.is_empty() || cluster.now() >= until {
                return Ok(left.first().copied());
            }
            cluster.run_for(POLL)?;
            self.pass_lines(cluster);
        }
    }

    /// After the end of their faults, these members must agree about all groups, although nobody asks for anything.
    fn agree(
        &mut self,
        cluster: &mut Cluster<Groups>,
        members: impl Fn(&Cluster<Groups>, GroupId) -> Vec<NodeId>,
        whose: &str,
    ) -> Result<(), Violation> {
        let begun = cluster.now();
        let stuck =
            self.wait(cluster, self.recovery, |cluster, group| cluster.agrees(group, &members(cluster, group)))?;
        let Some(group) = stuck else { return Ok(()) };
        let took = cluster.now() - begun;
        let members = members(cluster, group);
        let what = format!(
            "{group} does not agree {took:?} after faults ended for {whose} ({members:?}): {}",
            state(cluster, group)
        );
        Err(violation("liveness", cluster, what))
    }

    /// Each group must take a write, whichever member is asked.
    fn write_everywhere(
        &mut self,
        cluster: &mut Cluster<Groups>,
        members: impl Fn(&Cluster<Groups>, GroupId) -> Vec<NodeId>,
    ) -> Result<(), Violation> {
        let mut asked: BTreeMap<GroupId, (usize, Duration)> = BTreeMap::new();
        let mut random = Random::new(self.random.next_u64());
        let stuck = self.wait(cluster, self.recovery, |cluster, group| {
            let mut clients = of(&cluster.subject().clients);
            let now = cluster.now();
            if let Some((id, since)) = asked.get(&group) {
                if clients.is_done(*id) {
                    return true;
                }
                if !clients.is_refused(*id) && now - *since < WRITE_TIMEOUT {
                    return false;
                }
            }
            let configuration = cluster.leader(group).and_then(|id| cluster.engine(id)?.membership(group));
            let mut members = members(cluster, group);
            members.retain(|id| configuration.is_some_and(|configuration| configuration.is_member(*id)));
            let Some(member) = members.get(random.below(members.len().max(1) as u64) as usize) else { return false };
            if let Some(id) = clients.ask(now, group, *member, true) {
                asked.insert(group, (id, now));
            }
            false
        })?;
        let Some(group) = stuck else { return Ok(()) };
        Err(violation("liveness", cluster, format!("{group} takes no write: {}", state(cluster, group))))
    }

    /// All groups without clients must go to sleep.
    fn fall_asleep(&mut self, cluster: &mut Cluster<Groups>) -> Result<(), Violation> {
        let sleepers = self.sleepers.clone();
        let timeout = self.recovery + CHECKPOINT * cluster.subject().count as u32;
        let stuck = self.wait(cluster, timeout, |cluster, group| {
            let sleepers = sleepers.lock();
            let has_rested = |id| sleepers.stirred(id, group).is_none_or(|at| at + LAST_WORK <= cluster.now());
            replicas(cluster, group).into_iter().all(has_rested)
        })?;
        let Some(group) = stuck else { return Ok(()) };
        let what = format!("{group} does not sleep, although nothing happens in it: {}", state(cluster, group));
        Err(violation("idle groups sleep", cluster, what))
    }

    /// No replica may do anything while nobody asks for anything.
    fn stay_asleep(&mut self, cluster: &mut Cluster<Groups>, silence: Duration) -> Result<(), Violation> {
        let begun = cluster.now();
        cluster.run_for(silence)?;
        self.pass_lines(cluster);
        let sleepers = self.sleepers.lock();
        for group in cluster.subject().groups() {
            for id in replicas(cluster, group) {
                if let Some(at) = sleepers.stirred(id, group).filter(|at| *at > begun) {
                    let what =
                        format!("{group} did something at {id} at {at:?}, although all groups slept at {begun:?}");
                    return Err(violation("idle groups sleep", cluster, what));
                }
            }
        }
        Ok(())
    }

    fn pass_lines(&mut self, cluster: &mut Cluster<Groups>) {
        if let Some(on_line) = &mut self.on_line {
            cluster.take_lines().iter().for_each(on_line);
        }
    }
}

/// The members of a group, if all of them are fit. Otherwise the group may have to wait for one, and is not expected to
/// sleep.
fn replicas(cluster: &Cluster<Groups>, group: GroupId) -> Vec<NodeId> {
    let configuration = cluster.leader(group).and_then(|leader| cluster.engine(leader)?.membership(group));
    let members = configuration.map(|configuration| configuration.members()).unwrap_or_default();
    let fit = cluster.fit_members(group);
    if members.iter().all(|id| fit.contains(id)) { members } else { Vec::new() }
}

fn term_of(cluster: &Cluster<Groups>, group: GroupId) -> Option<Term> {
    let leader = cluster.leader(group)?;
    Some(cluster.engine(leader)?.node(group)?.term())
}

/// The terms of all groups that are expected to sleep.
fn terms(cluster: &Cluster<Groups>) -> BTreeMap<GroupId, Term> {
    let groups = cluster.subject().groups().into_iter().filter(|group| !replicas(cluster, *group).is_empty());
    groups.filter_map(|group| Some((group, term_of(cluster, group)?))).collect()
}

/// The replicas of a group in words.
fn state(cluster: &Cluster<Groups>, group: GroupId) -> String {
    let state = |id: NodeId| {
        let engine = cluster.engine(id);
        let node = engine.and_then(|engine| engine.node(group)).map(kontiki_raft::Node::status);
        format!("\n    {id}: {} groups awake, {node:?}", engine.map_or(0, kontiki_engine::Engine::awake))
    };
    cluster.ids().into_iter().map(state).collect()
}

fn violation(property: &'static str, cluster: &Cluster<Groups>, what: String) -> Violation {
    Violation { property, at: cluster.now(), what }
}
