//! A state that is read as a history and loaded again is the same.

use super::{Disk, Machine, at, bytes, check_file, delete, get, put, put_leased, random, receive};
use crate::{Accounts, Command, KeyValue, KvError, LoadError, Loader, Reader, Written};

fn history(reader: &Reader) -> Vec<Written> {
    let mut all = Vec::new();
    let each = |written| {
        all.push(written);
        Ok::<(), KvError>(())
    };
    reader.history(each).unwrap();
    all
}

fn some_command(seed: &mut u64, revision: i64) -> Command {
    let key = format!("k{}", random(seed) % 20);
    let id = (random(seed) % 3 + 1).cast_signed();
    match random(seed) % 16 {
        0 => Command::Compact { revision: revision - id + 1 },
        1 | 2 => Command::LeaseGrant { id, ttl: 60 },
        3 => Command::LeaseRevoke { id },
        4 => delete(&key, "k5"),
        5 | 6 => delete(&key, ""),
        7..=9 => put_leased(&key, id),
        10 => put(&key, &"large".repeat(1_000)),
        _ => put(&key, &revision.to_string()),
    }
}

#[test]
fn a_loaded_state_goes_on_as_the_original() {
    for mut seed in 1..=20 {
        let mut original = Machine::new();
        let mut next = |machine: &mut Machine| {
            let command = some_command(&mut seed, machine.kv.revision());
            let outcome = machine.apply(&command);
            if random(&mut seed).is_multiple_of(25) {
                machine.checkpoint();
            }
            (command, outcome)
        };
        (0..120).for_each(|_| drop(next(&mut original)));
        let reader = original.kv.reader();
        let leases = reader.leases().unwrap();
        let mut loader = Loader::create(Disk::default(), reader.compacted(), &leases, &reader.accounts()).unwrap();
        history(&reader).iter().for_each(|written| loader.version(written).unwrap());
        assert_eq!(loader.end_history().unwrap(), []);
        for (command, outcome) in (0..10).map(|_| next(&mut original)) {
            assert_eq!(loader.apply(&command).unwrap(), outcome.result.err());
        }
        let disk = receive(loader.finish(1, 1).unwrap(), 500);
        assert_eq!(check_file(disk.clone()).findings, [] as [String; 0]);
        let mut copy = Machine::open(disk);
        for (command, outcome) in (0..30).map(|_| next(&mut original)) {
            assert_eq!(copy.apply(&command), outcome);
        }
        assert_eq!(history(&copy.kv.reader()), history(&reader));
        for revision in 1..=reader.revision() {
            let all = at(revision, get("k", "l"));
            assert_eq!(copy.range(&all), original.range(&all));
        }
    }
}

fn version(mod_revision: i64, version: i64, lease: i64) -> Written {
    let kv = KeyValue { key: bytes("k"), create_revision: 2, mod_revision, version, lease, ..KeyValue::default() };
    Written { kv, ..Written::default() }
}

#[test]
fn holes_are_allowed_only_in_compacted_history() {
    let load = |compacted, versions: &[(i64, i64)]| {
        let mut loader = Loader::create(Disk::default(), compacted, &[], &Accounts::default())?;
        versions.iter().try_for_each(|(revision, number)| loader.version(&version(*revision, *number, 0)))
    };
    load(-1, &[(2, 1), (3, 2)]).unwrap();
    load(9, &[(7, 4), (10, 5)]).unwrap();
    for (compacted, versions) in
        [(-1, [(2, 1), (4, 2)]), (-1, [(2, 1), (3, 3)]), (9, [(7, 4), (6, 5)]), (9, [(7, 4), (11, 5)])]
    {
        assert!(matches!(load(compacted, &versions), Err(LoadError::Impossible { .. })), "{versions:?}");
    }
}

#[test]
fn a_key_with_a_lease_that_does_not_exist_stays() {
    let mut loader = Loader::create(Disk::default(), -1, &[], &Accounts::default()).unwrap();
    loader.version(&version(2, 1, 77)).unwrap();
    assert_eq!(loader.end_history().unwrap(), [77]);
    assert_eq!(check_file(receive(loader.finish(1, 1).unwrap(), 500)).findings, [] as [String; 0]);
}
