//! Groups without clients: they cost nothing, even while a member is down, and do not disturb each other.

use std::fmt::Write as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kontiki_engine::Event;
use kontiki_raft::{GroupId, LogPosition, MemberChange, NodeId, Term};

use super::clients::of;
use super::subject::Groups;
use super::{LAST_WORK, Run, violation};
use crate::cluster::Cluster;
use crate::observation::{Checker, CoreView, Observation, Violation};
use crate::order::Report;
use crate::quality::Quality;
use crate::script::{Action, Target};
use crate::swarm::Plan;

/// The group whose trace is compared.
const GROUP: GroupId = GroupId(1);
/// By then, all groups have a leader and sleep.
const SETTLED: Duration = Duration::from_secs(200);
/// For so long nothing happens in any group.
const HOUR: Duration = Duration::from_secs(3_600);
/// The log needs only a few segments for all groups.
const SEGMENT_BYTES: u64 = 4 << 20;
/// How many notes a process sends to each other one in an election timeout.
const NOTES: u32 = 6;

impl Run<'_> {
    /// Makes a run without faults.
    pub(super) fn idle(
        &mut self,
        mut plan: Plan,
        subject: Groups,
        mut checkers: Vec<Box<dyn Checker>>,
        report: &mut Report,
    ) -> Result<(), Violation> {
        // All frames take equally long, because random delays would depend on the number of frames before.
        plan.network = Quality { jitter_us: 0, ..plan.network };
        plan.disk.log_us.1 = 0;
        plan.settings.scrub_cpu_permille = 0;
        plan.log.segment_bytes = SEGMENT_BYTES;
        plan.spares = 0;
        let alone = Groups {
            count: 1,
            clients: super::clients::SharedClients::default(),
            sleepers: super::SharedSleepers::default(),
            steps: std::collections::BTreeMap::new(),
            ..subject
        };
        let (among, own) = (Diary::default(), Diary::default());
        checkers.push(Box::new(among.clone()));
        let mut cluster = Cluster::new(plan.clone(), subject, checkers)?;
        let outcome = self.quiet_hour(&mut cluster, &among);
        self.pass_lines(&mut cluster);
        report.note(&cluster, of(&cluster.subject().clients).count());
        outcome?;
        let at = cluster.now();
        drop(cluster);
        let mut cluster = Cluster::new(plan, alone, vec![Box::new(own.clone())])?;
        work(&mut cluster, &own)?;
        let (own, among) = (own.lines(), among.lines());
        let first = own.iter().zip(&among).find(|(own, among)| own != among);
        if own.len() == among.len() && first.is_none() {
            return Ok(());
        }
        let what = format!("alone {} lines, among others {}, and first {first:?}", own.len(), among.len());
        Err(Violation { property: "a group's trace does not depend on others", at, what })
    }

    fn quiet_hour(&mut self, cluster: &mut Cluster<Groups>, diary: &Diary) -> Result<(), Violation> {
        work(cluster, diary)?;
        self.fall_asleep(cluster)?;
        let members = cluster.plan().founders;
        self.cost_nothing(cluster, members * (members - 1))?;
        if members < 3 {
            return Ok(()); // the others would be no quorum
        }
        // The others elect new leaders, and then the missing member keeps no group awake.
        cluster.act(&Action::Kill(Target::Member(1)))?;
        let others: Vec<NodeId> = (2..=members).map(NodeId).collect();
        self.agree(cluster, |_, _| others.clone(), "all but one member")?;
        let all_sleep = |cluster: &Cluster<Groups>, group| {
            others.iter().all(|id| cluster.engine(*id).is_some_and(|engine| engine.sleeps(group)))
        };
        if let Some(group) = self.wait(cluster, self.recovery, all_sleep)? {
            return Err(violation("idle groups sleep", cluster, format!("{group} does not sleep while n1 is down")));
        }
        cluster.run_for(LAST_WORK)?;
        self.cost_nothing(cluster, (members - 1) * (members - 1))
    }

    /// For an hour, nothing may happen but the notes on so many links between processes.
    fn cost_nothing(&mut self, cluster: &mut Cluster<Groups>, links: u64) -> Result<(), Violation> {
        let written = |cluster: &Cluster<Groups>| -> u64 {
            cluster.ids().into_iter().filter_map(|id| cluster.disk(id)).map(|disk| disk.bytes_written()).sum()
        };
        let before = written(cluster);
        let sleepers = self.sleepers.clone();
        let counts = || {
            let sleepers = sleepers.lock();
            (sleepers.notes, sleepers.frames)
        };
        let (notes, frames) = counts();
        self.stay_asleep(cluster, HOUR)?;
        let after = counts();
        let (notes, frames) = (after.0 - notes, after.1 - frames);
        let plan = cluster.plan();
        let timeout = plan.settings.tick * plan.settings.raft.election_timeout_ticks;
        let expected = links * (HOUR.as_nanos() / (timeout / NOTES).as_nanos()) as u64;
        let bytes = written(cluster) - before;
        if frames > 0 || bytes > 0 || notes > expected * 101 / 100 {
            let what = format!("{notes} notes ({expected} expected), {frames} other frames, {bytes} bytes written");
            return Err(violation("idle groups cost nothing", cluster, what));
        }
        Ok(())
    }
}

/// Lets something happen in one group, with pauses in which it sleeps. Every cluster does this at the same time.
fn work(cluster: &mut Cluster<Groups>, diary: &Diary) -> Result<(), Violation> {
    let (first, second, third) = (NodeId(1), NodeId(2), NodeId(3));
    let post = |cluster: &Cluster<Groups>, event: &dyn Fn() -> Event<_>| {
        cluster.ids().into_iter().for_each(|id| of(&cluster.subject().clients).post(id, event()));
    };
    cluster.run_until(SETTLED / 2)?;
    // Elections may have had another result among others. After these transfers, the same member has led for the same time.
    // Only the leader follows them.
    post(cluster, &|| Event::Transfer(GROUP, Some(second)));
    cluster.run_for(Duration::from_secs(10))?;
    post(cluster, &|| Event::Transfer(GROUP, Some(first)));
    cluster.run_until(SETTLED)?;
    let Some(node) = cluster.engine(first).and_then(|engine| engine.node(GROUP)) else { return Ok(()) };
    diary.begin(node.term(), node.last_position());
    let ask = |cluster: &Cluster<Groups>, member, writes| {
        of(&cluster.subject().clients).ask(cluster.now(), GROUP, member, writes);
    };
    let change = |change: MemberChange| Event::ChangeMembership { group: GROUP, id: 1, changes: vec![change] };
    for (round, member) in [first, second, third].into_iter().enumerate() {
        for _ in 0..5 {
            ask(cluster, member, true);
            cluster.run_for(Duration::from_millis(3))?;
            ask(cluster, member, false);
            cluster.run_for(Duration::from_millis(700))?;
        }
        cluster.run_for(Duration::from_secs(10))?;
        match round {
            0 => post(cluster, &|| Event::Transfer(GROUP, Some(second))),
            1 => post(cluster, &|| change(MemberChange::Demote(third))),
            _ => post(cluster, &|| change(MemberChange::Promote(third))),
        }
        cluster.run_for(Duration::from_secs(10))?;
    }
    diary.end();
    Ok(())
}

/// Everything that happens to one group, with the time. Terms and indexes are counted from its beginning.
#[derive(Clone, Default)]
struct Diary(Arc<Mutex<Pages>>);

#[derive(Default)]
struct Pages {
    begun: Option<(Term, LogPosition)>,
    lines: Vec<String>,
}

impl Diary {
    fn begin(&self, term: Term, last: LogPosition) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).begun = Some((term, last));
    }

    fn end(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).begun = None;
    }

    fn lines(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner).lines)
    }
}

impl Checker for Diary {
    fn property(&self) -> &'static str {
        "diary"
    }

    fn observe(&mut self, at: Duration, what: &Observation<'_>) -> Result<(), Violation> {
        let Observation::Turned { member, group: GROUP, now: Some(now), appended, decisions, .. } = what else {
            return Ok(());
        };
        let mut pages = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some((term, last)) = pages.begun else { return Ok(()) };
        let CoreView { role, leader, commit, applied, durable, .. } = now;
        let index = |index: kontiki_raft::Index| index.0 as i64 - last.index.0 as i64;
        let mut line = format!(
            "{at:?} {member} {role:?} {leader:?} term {} commit {} applied {} durable {}",
            now.term.0 - term.0,
            index(*commit),
            index(*applied),
            index(*durable),
        );
        for entry in *appended {
            let _ = write!(line, " {}@{}", index(entry.index), entry.term.0 - term.0); // to a string it cannot fail
        }
        let _ = write!(line, " {} decisions", decisions.len());
        pages.lines.push(line);
        Ok(())
    }
}
