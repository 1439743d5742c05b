//! A state that is read as a history and loaded again is the same.
#![allow(clippy::unwrap_used)]

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_kv::{
    Accounts, Command, DeleteRangeRequest, KeyRange, KeyValue, Kv, KvError, LoadError, Loader, Options, Outcome,
    PutRequest, RangeRequest, Reader, SnapshotSink, Written,
};
use redb::StorageBackend;
use redb::backends::InMemoryBackend;

/// A file in memory that can be opened again.
#[derive(Clone, Debug, Default)]
struct Disk(Arc<InMemoryBackend>);

impl StorageBackend for Disk {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }
}

fn open(disk: Disk) -> Kv {
    Kv::open(disk, Options::default()).unwrap()
}

fn apply(kv: &mut Kv, command: &Command) -> Outcome {
    let index = kv.applied().0 + 1;
    kv.batch().apply(index, 1, command).unwrap()
}

/// Sends the result to a new file, as a new member gets it.
fn finish(loader: Loader) -> Kv {
    let (mut source, disk) = (loader.finish(1, 1).unwrap(), Disk::default());
    let mut sink = SnapshotSink::create(disk.clone(), 0).unwrap();
    while let Some(piece) = source.next_rows(1 << 16).unwrap() {
        sink.write(&piece).unwrap();
    }
    sink.finish().unwrap();
    open(disk)
}

fn random(seed: &mut u64) -> u64 {
    *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    *seed >> 33
}

fn range(key: &str, end: &str) -> KeyRange {
    KeyRange { key: key.to_owned().into(), range_end: end.to_owned().into() }
}

fn delete(key: &str, end: &str) -> Command {
    Command::DeleteRange(DeleteRangeRequest { range: range(key, end), prev_kv: false })
}

fn put(key: String, value: String, lease: i64) -> Command {
    Command::Put(PutRequest { key: key.into(), value: value.into(), lease, ..PutRequest::default() })
}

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
        7..=9 => put(key, String::new(), id),
        10 => put(key, "large".repeat(1_000), 0),
        _ => put(key, revision.to_string(), 0),
    }
}

#[test]
fn a_loaded_state_goes_on_as_the_original() {
    for mut seed in 1..=20 {
        let mut original = open(Disk::default());
        let mut next = |kv: &mut Kv| {
            let command = some_command(&mut seed, kv.revision());
            let outcome = apply(kv, &command);
            if random(&mut seed).is_multiple_of(25) {
                let done = kv.begin_sweep(Bytes::new()).unwrap().run().unwrap();
                drop(kv.finish_checkpoint(done));
            }
            (command, outcome)
        };
        (0..120).for_each(|_| drop(next(&mut original)));
        let reader = original.reader();
        let leases = reader.leases().unwrap();
        let mut loader = Loader::create(Disk::default(), reader.compacted(), &leases, &reader.accounts()).unwrap();
        history(&reader).iter().for_each(|written| loader.version(written).unwrap());
        assert_eq!(loader.end_history().unwrap(), []);
        for (command, outcome) in (0..10).map(|_| next(&mut original)) {
            assert_eq!(loader.apply(&command).unwrap(), outcome.result.err());
        }
        let mut copy = finish(loader);
        for (command, outcome) in (0..30).map(|_| next(&mut original)) {
            assert_eq!(apply(&mut copy, &command), outcome);
        }
        assert_eq!(history(&copy.reader()), history(&reader));
        for revision in 1..=reader.revision() {
            let all = RangeRequest { range: range("k", "l"), revision, ..RangeRequest::default() };
            assert_eq!(copy.reader().range(&all).ok(), reader.range(&all).ok());
        }
    }
}

fn version(mod_revision: i64, version: i64, lease: i64) -> Written {
    let kv = KeyValue { key: "k".into(), create_revision: 2, mod_revision, version, lease, ..KeyValue::default() };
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
    let reader = finish(loader).reader();
    assert!(reader.lease(77).unwrap().is_some());
    assert_eq!(reader.lease_keys(77).unwrap(), ["k"]);
}

#[test]
fn a_history_can_be_larger_than_what_stays_in_memory() {
    let value = Bytes::from(vec![7; 1 << 20]);
    let large = |revision| {
        let small = version(revision, revision - 1, 0);
        Written { kv: KeyValue { value: value.clone(), ..small.kv }, ..small }
    };
    let mut loader = Loader::create(Disk::default(), 68, &[], &Accounts::default()).unwrap();
    (2..72).for_each(|revision| loader.version(&large(revision)).unwrap());
    loader.end_history().unwrap();
    assert!(history(&finish(loader).reader()) == [68, 69, 70, 71].map(large));
}
