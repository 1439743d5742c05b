//! Random transactions, with repeated and late requests, against a list of what has committed.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_txn::*;

use crate::range::*;

/// Some are prefixes of others, around the length of a group of the encoding.
const KEYS: [&str; 6] = ["", "1234567", "1234567\0", "12345678", "12345678\0", "b"];

struct Txn {
    request: Prewrite,
    /// Its commit, or `Some(None)` after its rollback.
    fate: Option<Option<Timestamp>>,
}

#[derive(Default)]
struct World {
    range: Range,
    random: u64,
    now: u64,
    txns: Vec<Txn>,
    /// The locked keys with their transactions.
    locks: BTreeMap<Bytes, usize>,
    committed: BTreeMap<(Bytes, Timestamp), Mutation>,
}

impl World {
    fn below(&mut self, bound: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % bound
    }

    fn timestamp(&mut self) -> Timestamp {
        self.now += 1;
        ts(self.now)
    }

    fn begin(&mut self) {
        let (start, mut mutations) = (self.timestamp(), BTreeMap::new());
        for _ in 0..=self.below(3) {
            let key = bytes(KEYS[self.below(KEYS.len())]);
            let kind = [MutationKind::Put, MutationKind::Put, MutationKind::Delete, MutationKind::Lock][self.below(4)];
            let value = format!("{start:?}").repeat([1, 30][self.below(2)]).into();
            mutations.insert(key.clone(), Mutation { kind, key, value, ..Mutation::default() });
        }
        let primary = mutations.keys().next().unwrap().clone();
        let (mutations, one_phase) = (mutations.into_values().collect(), self.below(3) == 0);
        let request = Prewrite { mutations, primary, start, one_phase, ..Prewrite::default() };
        self.txns.push(Txn { request, fate: None });
    }

    fn end(&mut self, number: usize, commit: Option<Timestamp>) {
        self.txns[number].fate = Some(commit);
        self.locks.retain(|_, owner| *owner != number);
        for mutation in &self.txns[number].request.mutations {
            self.committed.extend(commit.map(|commit| ((mutation.key.clone(), commit), mutation.clone())));
        }
    }

    fn prewrite(&mut self, number: usize) {
        let (request, fate) = (self.txns[number].request.clone(), self.txns[number].fate);
        let (start, before) = (request.start, self.range.rows.clone());
        self.range.bounds.newest_read = self.range.bounds.newest_read.max(start);
        let reply = self.range.prewrite(request.clone());
        let blocked = request.mutations.iter().any(|Mutation { key, .. }| {
            self.locks.get(key).is_some_and(|owner| *owner != number)
                || self.committed.range((key.clone(), start.next())..=(key.clone(), Timestamp::MAX)).next().is_some()
        });
        match (fate, reply) {
            (_, Reply::Refused(errors)) if matches!(errors[0], KeyError::TooOld { .. }) => {
                assert!(start < self.range.bounds.safe_point);
            }
            (Some(Some(commit)), reply) => {
                let committed = request.one_phase.then_some(commit);
                assert_eq!((reply, &self.range.rows), (Reply::Prewritten { min_commit: None, committed }, &before));
            }
            // The rollback of a younger transaction is a conflict, too.
            (None, Reply::Refused(errors)) if !blocked => {
                let KeyError::Conflict { other_start, other_commit, .. } = errors[0] else { panic!("{errors:?}") };
                assert_eq!(other_start, other_commit);
            }
            (_, Reply::Refused(_)) => {}
            (None, Reply::Prewritten { committed: Some(commit), .. }) if !blocked => {
                assert!(commit > self.range.bounds.newest_read);
                self.end(number, Some(commit));
            }
            (None, Reply::Prewritten { .. }) if !blocked => {
                self.locks.extend(request.mutations.iter().map(|mutation| (mutation.key.clone(), number)));
            }
            other => panic!("{other:?}"),
        }
    }

    fn finish(&mut self, number: usize, commits: bool) {
        let Txn { request, fate } = &self.txns[number];
        let (start, fate) = (request.start, *fate);
        let keys = request.mutations.iter().map(|mutation| mutation.key.clone()).collect();
        let holds = self.locks.values().any(|owner| *owner == number);
        if !holds && start < self.range.bounds.safe_point {
            return;
        }
        self.range.bounds.newest_read = self.range.bounds.newest_read.max(start);
        let commit = commits.then(|| self.timestamp());
        let (request, succeeds) = match commit {
            Some(commit) => (Write::Commit { keys, start, commit }, holds || fate.flatten().is_some()),
            None => (Write::Rollback { keys, start }, fate.flatten().is_none()),
        };
        assert_eq!(self.range.write(request) == Reply::Done, succeeds);
        if succeeds && fate.is_none() {
            self.end(number, commit);
        }
    }

    /// The value and its commit, or `Err` for a lock.
    fn expected(&self, key: &Bytes, at: Timestamp) -> Option<Result<(Bytes, Timestamp), ()>> {
        let changes = |mutation: &Mutation| mutation.key == key && mutation.kind != MutationKind::Lock;
        let owner = self.locks.get(key).map(|owner| &self.txns[*owner].request);
        if owner.is_some_and(|request| request.start <= at && request.mutations.iter().any(changes)) {
            return Some(Err(()));
        }
        let mut versions = self.committed.range((key.clone(), Timestamp::ZERO)..=(key.clone(), at));
        let ((_, commit), mutation) = versions.rfind(|(_, mutation)| changes(mutation))?;
        (mutation.kind == MutationKind::Put).then(|| Ok((mutation.value.clone(), *commit)))
    }

    fn read(&mut self) {
        let safe_point = self.range.bounds.safe_point.0;
        let span = (self.now - safe_point) as usize + 1;
        let span = if self.below(2) == 0 { span } else { span.min(3) };
        let at = ts(self.now - self.below(span) as u64);
        self.range.bounds.newest_read = self.range.bounds.newest_read.max(at);
        let [start, end] = [(); 2].map(|()| bytes(KEYS[self.below(KEYS.len())]));
        let (limit, reverse) = (self.below(7), self.below(2) == 0);
        let mut keys = keys(&KEYS);
        keys.retain(|key| *key >= start && (end.is_empty() || *key < end));
        if reverse {
            keys.reverse();
        }
        let expected: Vec<_> = keys.iter().filter_map(|key| Some((key.clone(), self.expected(key, at)?))).collect();
        let found = |request| match self.range.read(request) {
            Reply::Pairs(pairs) => {
                pairs.into_iter().map(|pair| (pair.key, pair.found.map_err(drop))).collect::<Vec<_>>()
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(found(Read::Get { keys, view: view(at.0) }), expected);
        let scan = Read::Scan { start, end, limit: limit as u32, reverse, keys_only: false, view: view(at.0) };
        assert_eq!(found(scan), expected[..limit.min(expected.len())]);
    }

    fn collect(&mut self, safe_point: Timestamp) {
        self.range.bounds.safe_point = safe_point;
        let (mut found, mut from) = (Vec::new(), Some(Bytes::new()));
        while let Some(row_key) = from {
            let rows_max = self.below(20);
            let (keys, next) = find_garbage(&self.range.rows, &row_key, safe_point, rows_max).unwrap();
            found.extend(keys);
            from = next;
        }
        for key in keys(&KEYS) {
            let before = self.range.rows.clone();
            self.range.write(Write::CollectGarbage { keys: vec![key.clone()] });
            assert_eq!(self.range.rows != before, found.contains(&key));
        }
    }
}

#[test]
fn reads_see_exactly_what_has_committed() {
    for seed in 0..20 {
        let mut world = World { random: seed, ..World::default() };
        world.begin();
        for step in 1..=3000 {
            let recent = world.txns.len() - 1 - world.below(world.txns.len().min(3));
            let holder = world.locks.values().copied().min().unwrap_or(recent);
            match world.below(14) {
                0..2 => world.begin(),
                2..7 => world.prewrite(recent),
                7 => world.finish(recent, true),
                8 | 9 => world.finish(holder, true),
                10 => world.finish(recent, false),
                _ => world.read(),
            }
            if step % 1000 == 0 {
                let behind = world.below(100) as u64;
                world.collect(ts(world.now - behind));
            }
        }
        assert!(world.committed.len() > 100, "seed {seed} has only {} commits", world.committed.len());

        // In the end, only the latest values take space.
        for holder in world.locks.clone().into_values() {
            world.finish(holder, false);
        }
        let end = ts(world.now + 2);
        world.collect(end);
        let values: Vec<_> = keys(&KEYS).iter().filter_map(|key| world.expected(key, end)).collect();
        let long = values.iter().flatten().filter(|(value, _)| value.len() > 255).count();
        assert_eq!(world.range.count(Column::Write), values.len(), "seed {seed}");
        assert!(world.range.count(Column::Data) <= long, "seed {seed}");
    }
}
