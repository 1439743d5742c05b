//! Checks the reported cluster health against the ground truth, which only the simulator knows.
//!
//! Several faults begin at once. Two seconds later, the health status must say whether writes succeed and how many more
//! member failures the cluster can tolerate. An operator then follows its advice, and does nothing else, until the
//! cluster is reported healthy. By then no fault may remain.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_health::{ClusterHealth, Remedy, State};
use kontiki_raft::NodeId;
use kontiki_world::Random;
use tokio::sync::oneshot;

use crate::cluster::Cluster;
use crate::observation::Violation;
use crate::script::{Action, DiskFault, Shape, Target};
use crate::subject::Subject;

/// The health status must be correct this long after a fault.
const DELAY: Duration = Duration::from_secs(2);
/// Writes work if one succeeds within this time. It covers an election whose first round is split.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(4);
/// A write that takes longer has met an outage.
const AT_ONCE: Duration = Duration::from_millis(250);
/// Time for a repaired member to start, to connect and to catch up.
const REPAIR: Duration = Duration::from_secs(6);
const STEP: Duration = Duration::from_millis(50);
/// The value of all writes. It is long enough to fill disks soon.
pub(crate) const VALUE: &[u8] = &[7; 8_000];
const ROUNDS: usize = 6;

/// What differs between the stores.
pub(crate) trait Product {
    /// Assesses the cluster's health as the operator's command does, by contacting every running member.
    fn judge(&self) -> BoxFuture<'static, ClusterHealth>;
    /// True if writes to all keys succeed within [`WRITE_TIMEOUT`].
    fn write(&self) -> BoxFuture<'static, bool>;
    /// True if a member has found its disk full.
    fn is_full(&self, member: NodeId) -> bool;
    /// The voters of each group.
    fn groups(&self) -> Vec<Vec<NodeId>>;
    /// The name of a member in the health status.
    fn name(&self, member: NodeId) -> String;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Killed,
    Crashed,
    Paused,
    Isolated,
    Deaf,
    Mute,
    DiskHangs,
    DiskFull,
}

impl Fault {
    const ALL: [Fault; 8] = [
        Fault::Killed,
        Fault::Crashed,
        Fault::Paused,
        Fault::Isolated,
        Fault::Deaf,
        Fault::Mute,
        Fault::DiskHangs,
        Fault::DiskFull,
    ];

    fn begin(self, member: Target) -> Action {
        match self {
            Fault::Killed => Action::Kill(member),
            Fault::Crashed => Action::Crash(member),
            Fault::Paused => Action::Pause(member),
            Fault::Isolated => Action::Partition(Shape::Isolate(member)),
            Fault::Deaf => Action::Partition(Shape::Deaf(member)),
            Fault::Mute => Action::Partition(Shape::Mute(member)),
            Fault::DiskHangs => Action::Disk(member, DiskFault::Hang),
            Fault::DiskFull => Action::Disk(member, DiskFault::Full(0)),
        }
    }

    fn is_of_network(self) -> bool {
        matches!(self, Fault::Isolated | Fault::Deaf | Fault::Mute)
    }
}

struct Trial<'a, S: Subject> {
    cluster: &'a mut Cluster<S>,
    product: &'a dyn Product,
    faults: BTreeMap<NodeId, Fault>,
}

/// Runs several rounds of faults in a healthy cluster. Returns the number of health statuses that were checked.
pub(crate) fn run<S: Subject>(cluster: &mut Cluster<S>, product: &dyn Product) -> Result<usize, Violation> {
    let (mut random, members) = (Random::new(cluster.plan().seed), cluster.ids());
    let (mut trial, mut checked) = (Trial { cluster, product, faults: BTreeMap::new() }, 0);
    for _ in 0..ROUNDS {
        // One member is always left to be asked.
        for _ in 0..=random.below(members.len() as u64 / 2 + 1) {
            let member = members[random.below(members.len() as u64) as usize];
            trial.faults.insert(member, Fault::ALL[random.below(Fault::ALL.len() as u64) as usize]);
        }
        trial.fill_disks()?;
        for (member, fault) in trial.faults.clone() {
            trial.cluster.act(&fault.begin(Target::Member(member.0)))?;
        }
        trial.pass(DELAY)?;
        loop {
            checked += 1;
            let health = trial.compare()?;
            if health.state == State::Healthy {
                break;
            }
            trial.follow(&health)?;
            trial.pass(REPAIR)?;
        }
    }
    Ok(checked)
}

/// Lets time pass until a task has its result.
pub(crate) fn wait<S: Subject, T: Send + 'static>(
    cluster: &mut Cluster<S>,
    task: impl Future<Output = T> + Send + 'static,
) -> Result<T, Violation> {
    let (sender, mut result) = oneshot::channel();
    cluster.spawner().spawn(async move { drop(sender.send(task.await)) });
    loop {
        match result.try_recv() {
            Ok(result) => return Ok(result),
            Err(_) => cluster.run_for(STEP)?,
        }
    }
}

impl<S: Subject> Trial<'_, S> {
    /// Clients write meanwhile, because nobody can know about a disk that is not used.
    fn pass(&mut self, time: Duration) -> Result<(), Violation> {
        let until = self.cluster.now() + time;
        while self.cluster.now() < until {
            let write = self.product.write();
            self.cluster.spawner().spawn(async move { _ = write.await });
            self.cluster.run_for(4 * STEP)?;
        }
        Ok(())
    }

    /// The log reserves its space, so a full disk becomes a fault only when the log needs more.
    fn fill_disks(&mut self) -> Result<(), Violation> {
        let full: Vec<NodeId> =
            self.faults.iter().filter(|(_, it)| **it == Fault::DiskFull).map(|(id, _)| *id).collect();
        full.iter().try_for_each(|member| self.cluster.act(&Fault::DiskFull.begin(Target::Member(member.0))))?;
        let until = self.cluster.now() + 5 * REPAIR;
        while !full.iter().all(|member| self.product.is_full(*member)) && self.cluster.now() < until {
            self.pass(STEP)?;
        }
        for member in full.into_iter().filter(|member| !self.product.is_full(*member)) {
            self.faults.remove(&member);
            self.cluster.act(&Action::Disk(Target::Member(member.0), DiskFault::Free))?;
        }
        Ok(())
    }

    fn compare(&mut self) -> Result<ClusterHealth, Violation> {
        let (spawner, began, write) = (self.cluster.spawner().clone(), self.cluster.now(), self.product.write());
        let write = async move { write.await.then(|| spawner.now() - began) };
        let (health, took) = wait(self.cluster, futures_util::future::join(self.product.judge(), write))?;
        // If an outage ends while the health status is being computed, either result is correct.
        let is_written = took.is_some_and(|took| took < AT_ONCE || health.state != State::Down);
        let spare_in = |voters: Vec<NodeId>| {
            voters.iter().filter(|voter| !self.faults.contains_key(voter)).count().checked_sub(voters.len() / 2 + 1)
        };
        let spare = self.product.groups().into_iter().map(spare_in).min().flatten();
        let state = match is_written {
            false => State::Down,
            true if self.faults.is_empty() => State::Healthy,
            true => State::Degraded,
        };
        if health.state != state || is_written && health.spare != spare {
            return Err(self.violation(
                "the verdict is true",
                format!("it is {state:?} with {spare:?} to spare"),
                &health,
            ));
        }
        Ok(health)
    }

    /// Repairs only the faults that the advice fits: advice to start a member does not fix a paused process.
    fn follow(&mut self, health: &ClusterHealth) -> Result<(), Violation> {
        let is_among = |member: &NodeId, names: &[String]| names.contains(&self.product.name(*member));
        let helps = |(member, fault): &(&NodeId, &Fault)| match &health.remedy {
            Some(Remedy::Start(_, names)) => is_among(member, names) && matches!(fault, Fault::Killed | Fault::Crashed),
            Some(Remedy::Resume(names)) => is_among(member, names) && **fault == Fault::Paused,
            Some(Remedy::Disks(names)) => {
                is_among(member, names) && matches!(fault, Fault::DiskHangs | Fault::DiskFull)
            }
            Some(Remedy::NetworkOf(names) | Remedy::NetworkBetween(names)) => {
                is_among(member, names) && fault.is_of_network()
            }
            None => false,
        };
        let most = if let Some(Remedy::Start(count, _)) = health.remedy { count } else { usize::MAX };
        let repaired: Vec<NodeId> = self.faults.iter().filter(helps).map(|(member, _)| *member).take(most).collect();
        if repaired.is_empty() {
            return Err(self.violation(
                "the advice heals",
                "there is nothing of that kind to repair".to_owned(),
                health,
            ));
        }
        for member in repaired {
            let target = Target::Member(member.0);
            let actions = match self.faults.remove(&member).expect("it was found there") {
                Fault::Killed | Fault::Crashed => vec![Action::Start(target)],
                Fault::Paused => vec![Action::Kill(target), Action::Start(target)],
                Fault::DiskHangs => vec![Action::Disk(target, DiskFault::Unhang)],
                Fault::DiskFull => vec![Action::Disk(target, DiskFault::Free)],
                Fault::Isolated | Fault::Deaf | Fault::Mute => {
                    let others = self.faults.iter().filter(|(_, fault)| fault.is_of_network());
                    [Action::Heal]
                        .into_iter()
                        .chain(others.map(|(id, fault)| fault.begin(Target::Member(id.0))))
                        .collect()
                }
            };
            actions.iter().try_for_each(|action| self.cluster.act(action))?;
        }
        Ok(())
    }

    fn violation(&self, property: &'static str, truth: String, health: &ClusterHealth) -> Violation {
        let (members, faults, ClusterHealth { state, spare, .. }) = (self.cluster.ids().len(), &self.faults, health);
        let what = format!(
            "with {faults:?} among {members} members, {truth}, but the verdict is {state:?} with {spare:?}: {health}"
        );
        Violation { property, at: self.cluster.now(), what }
    }
}
