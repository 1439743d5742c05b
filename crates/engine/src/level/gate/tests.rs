use kontiki_sync::Mutex;
use kontiki_world::Random;

use super::*;
use crate::level::LevelPolicy;

const TIMEOUT: Duration = Duration::from_secs(1);

/// Gates that are connected by a network which can lose, repeat and reorder messages.
struct Cluster {
    now: Duration,
    members: BTreeSet<NodeId>,
    gates: BTreeMap<NodeId, Gate>,
    disks: BTreeMap<NodeId, Arc<Mutex<LevelRecord>>>,
    in_flight: Vec<(NodeId, NodeId, Message)>,
    boots: u64,
}

fn binary(supported: u32) -> LevelPolicy {
    LevelPolicy { supported, is_held: false }
}

impl Cluster {
    fn of(binaries: &[LevelPolicy]) -> Cluster {
        let (members, gates, disks, in_flight) = Default::default();
        let mut cluster = Cluster { now: TIMEOUT, members, gates, disks, in_flight, boots: 0 };
        cluster.members.extend((1..=binaries.len() as u64).map(NodeId));
        for (id, policy) in (1..).zip(binaries) {
            assert!(cluster.start(NodeId(id), *policy));
        }
        cluster
    }

    fn record(&self, id: NodeId) -> LevelRecord {
        self.disks.get(&id).map(|disk| disk.lock().clone()).unwrap_or_default()
    }

    fn committed(&self) -> Vec<u32> {
        self.members.iter().map(|id| self.record(*id).committed.number).collect()
    }

    /// Replaces a member's process. False if its data refuses the binary.
    fn start(&mut self, id: NodeId, policy: LevelPolicy) -> bool {
        let record = self.record(id);
        if record.objection(policy.supported).is_some() {
            return false;
        }
        let disk = Arc::clone(self.disks.entry(id).or_default());
        let save = move |record: &LevelRecord| {
            disk.lock().clone_from(record);
            Ok(())
        };
        self.boots += 1;
        let mut gate = Gate::new(id, LevelOptions::new(policy, record, Box::new(save), self.boots));
        gate.set_timeout(TIMEOUT);
        self.gates.remove(&id);
        for (peer, other) in &mut self.gates {
            other.connected(self.now, id);
            gate.connected(self.now, *peer);
        }
        self.gates.insert(id, gate);
        true
    }

    /// A member that finds itself outdated stops.
    fn step(&mut self, id: NodeId) {
        let Some(gate) = self.gates.get_mut(&id) else { return };
        gate.set_members(self.members.clone());
        match gate.step(self.now, &|| self.members.clone()) {
            Ok(messages) => self.in_flight.extend(messages.into_iter().map(|(to, message)| (id, to, message))),
            Err(_) => drop(self.gates.remove(&id)),
        }
    }

    fn deliver(&mut self, (from, to, message): (NodeId, NodeId, Message)) {
        if let Some(gate) = self.gates.get_mut(&to) {
            gate.receive(self.now, from, message);
        }
        self.step(to);
    }

    /// Runs for five timeouts without faults, and returns the number of messages.
    fn settle(&mut self) -> usize {
        let mut count = 0;
        for _ in 0..500 {
            self.now += TIMEOUT / 100;
            self.members.clone().into_iter().for_each(|id| self.step(id));
            count += self.in_flight.len();
            std::mem::take(&mut self.in_flight).into_iter().for_each(|message| self.deliver(message));
        }
        count
    }

    fn admits(&mut self, from: u64, to: u64) -> bool {
        self.gates.get_mut(&NodeId(from)).unwrap().admits(NodeId(to))
    }
}

#[test]
fn the_level_rises_to_what_all_support_and_then_nothing_is_sent() {
    let mut cluster = Cluster::of(&[binary(2), binary(3), binary(0)]);
    cluster.settle();
    assert_eq!(cluster.committed(), [0, 0, 0]);
    assert!(cluster.admits(1, 3), "a release without levels is served at level 0");
    assert!(cluster.start(NodeId(3), binary(3)));
    cluster.settle();
    assert_eq!(cluster.committed(), [2, 2, 2]);
    assert_eq!(cluster.settle(), 0);
    assert!(!cluster.start(NodeId(1), binary(1)));
}

#[test]
fn one_hold_keeps_a_rollback_possible_for_all() {
    let mut cluster = Cluster::of(&[binary(1), binary(1), LevelPolicy { supported: 1, is_held: true }]);
    cluster.settle();
    let status = cluster.gates[&NodeId(1)].status();
    assert!(status.is_held() && status.allows_rollback());
    assert_eq!(status.steps_to(1, &|id| format!("m{}", id.0), "the hold"), ["restart m3 without the hold"]);
    for id in [1, 2, 3] {
        assert!(cluster.start(NodeId(id), binary(0)));
        cluster.settle();
    }
    assert_eq!(cluster.committed(), [0, 0, 0]);
}

#[test]
fn a_committed_level_stays_while_a_member_is_down() {
    let mut cluster = Cluster::of(&[binary(1); 3]);
    cluster.settle();
    cluster.gates.remove(&NodeId(3));
    assert!(cluster.start(NodeId(1), binary(1)));
    cluster.settle();
    assert_eq!(cluster.gates[&NodeId(1)].record().committed.number, 1);
    assert!(cluster.admits(1, 2) && cluster.admits(2, 1));
}

#[test]
fn a_new_member_adopts_the_level_or_gets_nothing() {
    let mut cluster = Cluster::of(&[binary(2); 2]);
    cluster.settle();
    cluster.members.insert(NodeId(3));
    for (supported, runs) in [(0, true), (1, false)] {
        assert!(cluster.start(NodeId(3), binary(supported)));
        cluster.settle();
        assert_eq!((cluster.admits(1, 3), cluster.gates.contains_key(&NodeId(3))), (false, runs));
        assert_eq!(cluster.record(NodeId(3)), LevelRecord::default());
    }
    assert!(cluster.start(NodeId(3), LevelPolicy { supported: 2, is_held: true }));
    cluster.settle();
    assert!(cluster.admits(1, 3));
    assert_eq!(cluster.committed(), [2, 2, 2]);
}

#[test]
fn no_member_is_sent_data_above_its_level() {
    for seed in 0..100 {
        let mut random = Random::new(seed);
        let mut cluster = Cluster::of(&[binary(0); 3]);
        let mut highest_commit = 0;
        for event in 0..4_000 {
            cluster.now += TIMEOUT / 200;
            let id = NodeId(1 + random.below(cluster.members.len() as u64));
            match random.below(200) {
                0 if cluster.members.len() < 5 && random.one_in(10) => {
                    cluster.members.insert(NodeId(cluster.members.len() as u64 + 1));
                }
                1..5 => {
                    let current = 1 + event / 1_400;
                    let supported = if random.one_in(5) { random.below(4) as u32 } else { current };
                    cluster.start(id, LevelPolicy { supported, is_held: random.one_in(10) });
                }
                5..160 if !cluster.in_flight.is_empty() => {
                    let at = random.below(cluster.in_flight.len() as u64) as usize;
                    let message = cluster.in_flight.swap_remove(at);
                    match random.below(10) {
                        0 => {}
                        1 => cluster.in_flight.extend([message.clone(), message]),
                        _ => cluster.deliver(message),
                    }
                }
                _ => cluster.step(id),
            }
            let committed = cluster.committed().into_iter().max().unwrap();
            if committed > std::mem::replace(&mut highest_commit, committed) {
                let has_promised = |id: &NodeId| cluster.record(*id).promised.number >= committed;
                assert!(cluster.members.iter().all(has_promised), "seed {seed}: {committed} lacks a promise");
            }
            for to in cluster.members.clone() {
                let promised = cluster.record(to).promised.number;
                for gate in cluster.gates.values_mut().filter(|gate| gate.id != to) {
                    let is_safe = !gate.admits(to) || promised >= gate.record().committed.number;
                    assert!(is_safe, "seed {seed}: {} sends data to {to}, which has promised {promised}", gate.id);
                }
            }
        }
        for id in cluster.members.clone() {
            assert!(cluster.start(id, binary(3)));
        }
        cluster.settle();
        assert!(cluster.committed().iter().all(|level| *level == 3), "seed {seed}: {:?}", cluster.committed());
    }
}
