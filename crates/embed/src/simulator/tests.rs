//! Groups that split while members crash, links break and disks are damaged; and a group whose operator makes mistakes.

mod journal;
mod recovery;
mod typed_api;

use std::io::Read;

use bytes::Bytes;
use kontiki_engine::{FIRST_STATE, StateMachine as _};
use kontiki_sim::mistakes::{self, Witness};

use super::*;
use crate::error::Error;
use crate::machine::{RestoreError, Snapshot, StateMachine};

/// Coins with numbers. A split takes half of them away.
#[derive(Clone, Debug, Default, PartialEq)]
struct Purse {
    coins: Vec<u64>,
    children: Vec<u64>,
}

impl StateMachine for Purse {
    fn apply(&mut self, coin: &[u8]) -> Bytes {
        self.coins.push(u64::from_le_bytes(coin.try_into().unwrap()));
        Bytes::new()
    }

    fn split(&mut self, new: GroupId, _argument: &[u8]) -> Result<Purse, String> {
        self.children.push(new.0);
        Ok(Purse { coins: self.coins.split_off(self.coins.len() / 2), children: Vec::new() })
    }

    fn snapshot(&self) -> Snapshot {
        let numbers = [&[self.coins.len() as u64][..], &self.coins, &self.children].concat();
        numbers.into_iter().flat_map(u64::to_le_bytes).collect::<Vec<u8>>().into()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        let mut numbers = bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        let count = numbers.next().ok_or("empty")? as usize;
        *self = Purse { coins: numbers.by_ref().take(count).collect(), children: numbers.collect() };
        Ok(())
    }
}

fn purse(engine: &Engine<Adapter<Purse>>, group: GroupId) -> Option<Purse> {
    Some(engine.machine(group)?.replica().task_queue.lock().state()?.machine.clone())
}

/// For each coin, whether it must be there at the end. `None` if nobody knows.
type Receipts = Arc<Mutex<BTreeMap<u64, Option<bool>>>>;

async fn pay_and_split(mut client: Client<Purse>, receipts: Receipts) -> Result<(), String> {
    let mut known = vec![GROUP];
    while let Some(first) = client.next().await {
        let group = first.sibling(known[client.random(known.len() as u64) as usize]);
        if client.random(20) == 0 {
            known.extend(group.split("").await.map(|new| new.id()));
        } else {
            let coin = client.random(u64::MAX);
            let result = group.propose(coin.to_le_bytes()).await;
            receipts.lock().insert(coin, (result != Err(Error::Unknown)).then_some(result.is_ok()));
        }
    }
    Ok(())
}

/// Returns the number of groups at the end.
fn check_splits(seed: u64, profile: Profile) -> usize {
    let receipts = Receipts::default();
    let simulation = (0..3).fold(Simulation::new(|_| Purse::default()), |simulation, _| {
        let receipts = Arc::clone(&receipts);
        simulation.client(move |client| pay_and_split(client, Arc::clone(&receipts)))
    });
    let mut faults = Faults { duration: Duration::from_secs(40), ..Faults::draw(seed, profile) };
    faults.script.lines.retain(|line| !matches!(line.action, Action::Wipe(_) | Action::Members(_)));
    let mut cluster = simulation.run_with(faults).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    cluster.run_for(Duration::from_secs(60)).unwrap();
    let (mut left, mut groups, mut coins) = (vec![GROUP], 0, BTreeSet::new());
    while let Some(group) = left.pop() {
        let purse = |id| purse(cluster.engine(id)?, group);
        let leader =
            cluster.leader(group).and_then(purse).unwrap_or_else(|| panic!("seed {seed}: nobody leads {group}"));
        for id in cluster.fit_members(GROUP) {
            assert_eq!(purse(id), Some(leader.clone()), "seed {seed}: {group} at {id}");
        }
        assert!(leader.coins.iter().all(|coin| coins.insert(*coin)), "seed {seed}: a coin is there twice");
        left.extend(leader.children.iter().copied().map(GroupId));
        groups += 1;
    }
    for (coin, paid) in receipts.lock().iter() {
        assert!(paid.is_none_or(|paid| paid == coins.contains(coin)), "seed {seed}: coin {coin} was paid: {paid:?}");
    }
    groups
}

/// `SPLIT_SEEDS=1000` in the environment runs more.
#[test]
fn splits_lose_nothing_and_double_nothing_under_faults() {
    let seeds = std::env::var("SPLIT_SEEDS").map_or(12, |seeds| seeds.parse().unwrap());
    let profiles = [Profile::Crashes, Profile::Network, Profile::Disk, Profile::Default].into_iter().cycle();
    let groups: usize = (0..seeds).zip(profiles).map(|(seed, profile)| check_splits(seed, profile)).sum();
    assert!(groups as u64 > 10 * seeds, "only {groups} groups");
}

/// Otherwise a snapshot of the old group could replace all other copies of what was split off.
#[test]
fn no_checkpoint_passes_a_split_before_a_quorum_has_the_new_group() {
    let simulation = Simulation::new(|_| Purse::default()).client(|mut client| async move {
        while let Some(group) = client.next().await {
            let _ = group.split("").await;
        }
        Ok(())
    });
    let mut faults = Faults::draw(1, Profile::Calm);
    faults.settings.checkpoint_bytes = 1;
    let (mut cluster, mut passed) = (simulation.start(faults).unwrap(), 0);
    while passed < 10 {
        assert!(cluster.now() < Duration::from_secs(60), "there are no checkpoints");
        cluster.run_for(Duration::from_micros(200)).unwrap();
        let engine = cluster.engine(NodeId(1)).unwrap();
        let first = engine.machine(GROUP).unwrap();
        if first.checkpointed().position.index == engine.node(GROUP).unwrap().applied() {
            let is_safe = |child: &GroupId| engine.node(*child).unwrap().commit_index() > FIRST_STATE.index;
            let Some(Purse { children, .. }) = purse(engine, GROUP) else { continue };
            assert!(children.iter().copied().map(GroupId).all(|child| is_safe(&child)));
            passed = children.len();
        }
    }
}

impl Witness for Members<Purse> {
    fn write(&self, member: NodeId, number: u64) -> Option<mistakes::Write> {
        let group = self.group(member)?;
        Some(Box::pin(async move { group.propose(number.to_le_bytes()).await.is_ok() }))
    }

    fn numbers(&self, _member: NodeId, engine: &Engine<Adapter<Purse>>) -> Vec<u64> {
        purse(engine, GROUP).map(|purse| purse.coins).unwrap_or_default()
    }

    fn reports_conflict(&self, member: NodeId) -> bool {
        self.group(member).is_some_and(|group| group.conflict().unwrap().is_some())
    }

    fn was_excluded(&self, member: NodeId) -> bool {
        self.group(member).is_some_and(|group| group.status().unwrap().excluded)
    }
}

impl Members<Purse> {
    fn group(&self, member: NodeId) -> Option<Group<Purse>> {
        self.town.contexts.lock().get(&member).map(|context| Group::new(Arc::clone(context), GROUP))
    }
}

#[test]
fn no_mistake_of_an_operator_mixes_or_destroys_histories() {
    for seed in 0..std::env::var("MISTAKE_SEEDS").map_or(24, |seeds| seeds.parse().unwrap()) {
        let plan = Faults { settings: Settings::default().engine(1), ..mistakes::plan(seed) };
        let members = Simulation::new(|_| Purse::default()).members(seed);
        let outcome = mistakes::run(&mut Cluster::new(plan, members, Vec::new()).unwrap());
        assert!(outcome.is_ok(), "seed {seed}: {}", outcome.unwrap_err());
    }
}
