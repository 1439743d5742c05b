use std::path::Path;

use kontiki_log::{Identity, Options};
use kontiki_raft::{HardState, Term, Ticket};
use kontiki_world::{Random, SimDisk};

use super::*;

fn empty_log() -> Log {
    let identity = Identity { cluster_id: 1, member_id: 1 };
    Log::open(Arc::new(SimDisk::new(1)), Path::new("/log"), identity, Options::default()).unwrap().0
}

/// A write that appends entries, replaces some, or has none.
fn random_write(random: &mut Random, group: GroupId, last: Index, number: u64) -> Write {
    let term = Term(number);
    let first = 1 + last.0.saturating_sub(random.below(2) * random.below(5));
    let indexes = (first..first + random.below(5)).map(Index);
    let entry = |index| Entry { index, term, payload: vec![7; random.below(40) as usize].into() };
    let entries = indexes.map(entry).collect();
    let hard_state = (random.below(3) == 0).then_some(HardState { term, voted_for: None });
    Write { group, ticket: Ticket(number), hard_state, entries }
}

fn make_durable(log: &mut Log) -> Vec<(GroupId, Ticket)> {
    let done = log.start_write().unwrap().run().unwrap();
    log.finish_write(done)
}

#[test]
fn a_worker_reads_and_writes_what_the_owner_would() {
    let groups = [GroupId(1), GroupId(2)];
    let mut random = Random::new(1);
    let mut model = empty_log();
    let mut owner = LogAccess::Owned(empty_log());
    let mut number = 0;
    for _ in 0..200 {
        let log = owner.lend();
        let mut worker = LogAccess::Shared { log: Arc::clone(&log), writes: Vec::new() };
        for group in groups {
            for _ in 0..=random.below(3) {
                number += 1;
                let write = random_write(&mut random, group, model.last(group), number);
                model.save(write.clone());
                worker.save(write);
                assert_eq!(worker.last(group), model.last(group));
                for _ in 0..20 {
                    let first = Index(1 + model.last(group).0.saturating_sub(random.below(10)));
                    let last = Index(first.0 - 1 + random.below(10));
                    let bytes = random.below(300);
                    assert_eq!(worker.fit(group, first, last, bytes), model.fit(group, first, last, bytes));
                    let expected = model.entries(group, first, last, bytes).unwrap();
                    assert_eq!(worker.entries(group, first, last, bytes).unwrap(), expected);
                }
            }
        }
        let writes = worker.into_writes();
        owner.take_back(log);
        writes.into_iter().for_each(|write| owner.save(write));
        assert_eq!(make_durable(&mut owner), make_durable(&mut model));
        assert_eq!(groups.map(|group| owner.recovered(group)), groups.map(|group| model.recovered(group)));
    }
}
