//! The operator's ordinary mistakes: volumes that come back empty, old or at the wrong machine, and a forgotten join.
//!
//! Raft promises nothing after these, so its checkers do not run. Clients write numbers, and this must hold instead:
//!
//! - **Histories are never mixed.** A number has the same predecessor at every member, at all times.
//! - **Data on a disk is never destroyed.** What a member has applied stays on its volume.
//! - **The cluster works or says why not.** At the end all members take writes and agree, or one gives a reason. Members
//!   that disagree report that on both sides.
//! - **Alarms end.** Once empty or foreign volumes are exchanged for the right ones, no member reports a conflict.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kontiki_engine::Engine;
use kontiki_raft::NodeId;
use kontiki_world::{Random, SimDisk};

use crate::cluster::Cluster;
use crate::observation::Violation;
use crate::quality::Quality;
use crate::random::{purpose, stream};
use crate::script::{Action, Target};
use crate::subject::Subject;
use crate::swarm::Plan;

/// The name of the profile that runs the etcd store with these mistakes.
pub const PROFILE: &str = "operator";
/// What the profile is, in one line.
pub const ABOUT: &str = "an operator's mistakes: volumes that are empty, old, copied or swapped, and a forgotten join";

/// Time between two writes, and between two looks at the members.
const STEP: Duration = Duration::from_millis(100);
/// Long enough for elections, and for every member to hear of a conflict.
const SETTLES: Duration = Duration::from_secs(12);

/// Ends with true if a write was acknowledged.
pub type Write = Pin<Box<dyn Future<Output = bool> + Send>>;

/// A subject whose state is a list of numbers.
pub trait Witness: Subject {
    /// Appends a number through a member. `None` if that is not running.
    fn write(&self, member: NodeId, number: u64) -> Option<Write>;

    /// The numbers that a member has applied, in their order.
    fn numbers(&self, member: NodeId, engine: &Engine<Self::Machine>) -> Vec<u64>;

    /// True if a member reports members of another history.
    fn reports_conflict(&self, member: NodeId) -> bool;

    /// True if a member has said that it is none, since the last mistake or before.
    fn was_excluded(&self, member: NodeId) -> bool;
}

/// The plan of a seed. Its script is empty, because [`run`] makes the mistakes.
#[must_use]
pub fn plan(seed: u64) -> Plan {
    let mut random = stream(seed, purpose::PLAN, u64::MAX);
    let founders = if random.one_in(3) { 5 } else { 3 };
    let loss = if random.one_in(3) { 200 } else { 0 };
    let network = Quality { jitter_us: 200 + random.below(5_000) as u32, loss, ..Quality::default() };
    Plan { spares: 1, network, ..Plan::calm(seed, founders) }
}

/// Lets a new cluster without checkers work, makes one mistake that follows from its seed, and checks what comes of it.
///
/// # Errors
/// The first violated property.
pub fn run<S: Witness>(cluster: &mut Cluster<S>) -> Result<(), Violation> {
    let (seed, founders) = (cluster.plan().seed, cluster.plan().founders);
    let mut day = Day {
        cluster,
        random: stream(seed, purpose::SCRIPT, u64::MAX),
        members: (1..=founders).map(NodeId).collect(),
        written: 0,
        acknowledged: Arc::default(),
        predecessors: BTreeMap::new(),
        applied: BTreeMap::new(),
        right_volumes: BTreeMap::new(),
    };
    day.work(Duration::from_secs(5))?;
    match day.random.below(8) {
        0 | 1 => day.wipe_some(),
        2..=4 => day.put_back_some(),
        5 => day.found_second_cluster(),
        6 => day.misplace_volume(),
        _ => day.forget_join(),
    }?;
    day.cluster.act(&Action::StartAll)?;
    day.work(SETTLES)?;
    day.check_end()?;
    day.check_repair()
}

/// A volume, with everything that was applied on it.
struct Volume {
    disk: SimDisk,
    applied: Vec<u64>,
}

struct Day<'c, S: Witness> {
    cluster: &'c mut Cluster<S>,
    random: Random,
    members: Vec<NodeId>,
    /// The last number.
    written: u64,
    acknowledged: Arc<Mutex<BTreeSet<u64>>>,
    /// For each number the one before it, or zero.
    predecessors: BTreeMap<u64, u64>,
    /// The longest list that was seen on the volume of each member.
    applied: BTreeMap<NodeId, Vec<u64>>,
    /// The volumes with which the operator can undo the mistake.
    right_volumes: BTreeMap<NodeId, Volume>,
}

/// The mistakes.
impl<S: Witness> Day<'_, S> {
    /// One member, most, or all start on empty volumes with their usual flags.
    fn wipe_some(&mut self) -> Result<(), Violation> {
        let (wiped, others) = self.choose();
        if !self.random.one_in(4) {
            self.stop(&others)?;
        }
        self.set_aside(&wiped)?;
        wiped.iter().try_for_each(|id| self.mount(*id, None, "wiped-volume"))?;
        self.run_only(&wiped)
    }

    /// One member, most, or all get copies of their volumes from an earlier time.
    fn put_back_some(&mut self) -> Result<(), Violation> {
        let (put_back, others) = self.choose();
        let all = self.members.clone();
        // A leader's sample and its entries travel together. Unlike real connections, lossy links would part them.
        self.cluster.act(&Action::Links(Quality { loss: 0, ..self.cluster.plan().network }))?;
        // After a stop, the copies use the same terms again. Otherwise they end a term earlier than the others.
        if self.random.one_in(2) {
            self.stop(&all)?;
        }
        let copies: Vec<Volume> = put_back.iter().map(|id| self.copy(*id)).collect();
        self.run_only(&all)?;
        self.rest(Duration::from_secs(2))?; // a member protects what it has recorded as committed
        if !self.random.one_in(4) {
            self.stop(&others)?;
        }
        put_back.iter().zip(copies).try_for_each(|(id, copy)| self.mount(*id, Some(copy), "old-volume"))?;
        self.run_only(&put_back)
    }

    /// All members start anew with the same flags, and later some get their volumes of the first cluster again.
    fn found_second_cluster(&mut self) -> Result<(), Violation> {
        let (all, (returning, _)) = (self.members.clone(), self.choose());
        self.stop(&all)?;
        let first: Vec<Volume> = returning.iter().map(|id| self.copy(*id)).collect();
        all.iter().try_for_each(|id| self.mount(*id, None, "wiped-volume"))?;
        self.run_only(&all)?;
        self.set_aside(&returning)?;
        returning.iter().zip(first).try_for_each(|(id, old)| self.mount(*id, Some(old), "volume-of-other-cluster"))
    }

    /// A member gets a copy of another one's volume, or two swap theirs.
    fn misplace_volume(&mut self) -> Result<(), Violation> {
        let (one, other) = (self.members[0], self.members[1 + self.random.below(2) as usize]);
        let (of_one, of_other) = (self.copy(one), self.copy(other));
        self.mount(other, Some(of_one), "copied-volume")?;
        if self.random.one_in(2) { self.mount(one, Some(of_other), "swapped-volume") } else { Ok(()) }
    }

    /// A new member runs alone for a while, and is then added.
    fn forget_join(&mut self) -> Result<(), Violation> {
        let (founders, new) = (self.members.clone(), NodeId(self.members.len() as u64 + 1));
        self.cluster.start_alone(new)?;
        self.members.push(new);
        self.work(Duration::from_secs(3))?;
        for _ in 0..3 {
            founders.iter().for_each(|id| self.cluster.ask_to_add(*id, new));
            self.work(Duration::from_secs(1))?;
        }
        Ok(())
    }
}

/// The operator's hands.
impl<S: Witness> Day<'_, S> {
    /// One member, the smallest majority, or all; and the others.
    fn choose(&mut self) -> (Vec<NodeId>, Vec<NodeId>) {
        let mut chosen = self.members.clone();
        let all = chosen.len();
        chosen.rotate_left(self.random.below(all as u64) as usize);
        let others = chosen.split_off([1, all, all / 2 + 1][self.random.below(6).min(2) as usize]);
        (chosen, others)
    }

    fn stop(&mut self, members: &[NodeId]) -> Result<(), Violation> {
        self.look()?;
        members.iter().try_for_each(|id| self.cluster.act(&Action::Kill(Target::Member(id.0))))
    }

    /// Starts these members, and lets them work for some time, perhaps without any write.
    fn run_only(&mut self, members: &[NodeId]) -> Result<(), Violation> {
        members.iter().try_for_each(|id| self.cluster.act(&Action::Start(Target::Member(id.0))))?;
        let time = Duration::from_millis(2_000 + self.random.below(4_000));
        if self.random.one_in(5) { self.rest(time) } else { self.work(time) }
    }

    /// Stops these members, and keeps their volumes for the repair.
    fn set_aside(&mut self, members: &[NodeId]) -> Result<(), Violation> {
        self.stop(members)?;
        self.right_volumes = members.iter().map(|id| (*id, self.copy(*id))).collect();
        Ok(())
    }

    fn copy(&mut self, id: NodeId) -> Volume {
        let disk = self.cluster.disk(id).and_then(|disk| disk.copy(self.random.next_u64()).ok());
        Volume { disk: disk.expect("no power fails here"), applied: self.applied.get(&id).cloned().unwrap_or_default() }
    }

    fn mount(&mut self, id: NodeId, volume: Option<Volume>, kind: &'static str) -> Result<(), Violation> {
        let (disk, applied) = volume.map(|volume| (volume.disk, volume.applied)).unzip();
        self.applied.insert(id, applied.unwrap_or_default());
        self.cluster.mount(id, disk, kind)
    }
}

/// Clients and checks.
impl<S: Witness> Day<'_, S> {
    fn work(&mut self, time: Duration) -> Result<(), Violation> {
        let end = self.cluster.now() + time;
        while self.cluster.now() < end {
            let member = self.members[self.random.below(self.members.len() as u64) as usize];
            self.write(member);
            self.rest(STEP)?;
        }
        Ok(())
    }

    fn rest(&mut self, time: Duration) -> Result<(), Violation> {
        self.cluster.run_for(time)?;
        self.look()
    }

    fn write(&mut self, member: NodeId) -> u64 {
        self.written += 1;
        let (number, acknowledged) = (self.written, Arc::clone(&self.acknowledged));
        if let Some(write) = self.cluster.subject().write(member, number) {
            self.cluster.spawner().spawn(async move {
                if write.await {
                    acknowledged.lock().unwrap_or_else(PoisonError::into_inner).insert(number);
                }
            });
        }
        number
    }

    fn look(&mut self) -> Result<(), Violation> {
        let at = self.cluster.now();
        for id in &self.members {
            let Some(engine) = self.cluster.engine(*id) else { continue };
            let numbers = self.cluster.subject().numbers(*id, engine);
            for (before, number) in [0].iter().chain(&numbers).zip(&numbers) {
                let known = *self.predecessors.entry(*number).or_insert(*before);
                if known != *before {
                    let what = format!("{id} has {number} after {before}, but elsewhere it follows {known}");
                    return Err(Violation { property: "Histories are never mixed", at, what });
                }
            }
            let applied = self.applied.entry(*id).or_default();
            if let Some((had, has)) = applied.iter().zip(&numbers).find(|(had, has)| had != has) {
                let what = format!("{id} had applied {had}, and now has {has} in its place");
                return Err(Violation { property: "Data on a disk is never destroyed", at, what });
            }
            if numbers.len() > applied.len() {
                *applied = numbers;
            }
        }
        Ok(())
    }

    /// Puts the right volumes back. The other members keep running, and must notice that.
    fn check_repair(&mut self) -> Result<(), Violation> {
        if self.right_volumes.is_empty() {
            return Ok(());
        }
        for (id, volume) in std::mem::take(&mut self.right_volumes) {
            self.mount(id, Some(volume), "right-volume")?;
        }
        self.cluster.act(&Action::StartAll)?;
        self.work(SETTLES)?;
        let Some(id) = self.members.iter().find(|id| self.cluster.subject().reports_conflict(**id)) else {
            return Ok(());
        };
        let what = format!("{id} still reports a conflict:\n    {}", self.cluster.describe().join("\n    "));
        Err(Violation { property: "Alarms end", at: self.cluster.now(), what })
    }

    fn check_end(&mut self) -> Result<(), Violation> {
        let members = self.members.clone();
        // A forwarded write may get lost, so each member gets several.
        let mut last = Vec::new();
        for _ in 0..4 {
            last.extend(members.iter().map(|id| (*id, self.write(*id))));
            self.rest(Duration::from_secs(2))?;
        }
        let acknowledged = self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let serves = |id: &NodeId| last.iter().any(|(member, number)| member == id && acknowledged.contains(number));
        let (cluster, subject) = (&*self.cluster, self.cluster.subject());
        let explains =
            |id: &NodeId| subject.reports_conflict(*id) || subject.was_excluded(*id) || cluster.refuses_to_start(*id);
        let violation = |what: String| {
            let what = format!("{what}:\n    {}", cluster.describe().join("\n    "));
            Err(Violation { property: "The cluster works or says why not", at: cluster.now(), what })
        };
        if let Some(id) = members.iter().find(|id| !serves(id)).filter(|_| !members.iter().any(explains)) {
            return violation(format!("{id} takes no write, and no member gives a reason"));
        }
        let applied = |id: &NodeId| self.applied.get(id).into_iter().flatten();
        for (one, other) in members.iter().flat_map(|one| members.iter().map(move |other| (one, other))) {
            if applied(one).zip(applied(other)).all(|(mine, theirs)| mine == theirs) {
                continue;
            }
            if serves(one) && serves(other) {
                return violation(format!("{one} and {other} have different histories, and both take writes"));
            }
            let other_explains = explains(other);
            if serves(one) && !(other_explains && members.iter().filter(|id| serves(id)).any(explains)) {
                return violation(format!("{one} and {other} have different histories, and not both sides say so"));
            }
        }
        Ok(())
    }
}
