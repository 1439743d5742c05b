//! Large values that stay in the log.

use super::*;

/// The kept segments of a machine's log.
fn kept(machine: &Machine) -> Vec<u64> {
    machine.disk.log.kept().unwrap()
}

fn large(n: usize) -> String {
    format!("value {n} ").repeat(15)
}

const VALUES: usize = 18;

fn key(n: usize) -> String {
    format!("k{n:02}")
}

/// A machine with large values in four segments.
fn filled() -> Machine {
    let mut machine = Machine::with_log();
    (0..VALUES).for_each(|n| machine.put(&key(n), &large(n)));
    machine.checkpoint();
    machine
}

/// Compacts, and makes checkpoints until all of that history is removed.
fn compact(machine: &mut Machine) {
    let revision = machine.compact();
    machine.checkpoint();
    while machine.kv.reader().swept() < revision {
        super::checkpoints::sweep(machine);
    }
}

#[test]
fn values_in_the_log_are_not_copied() {
    let machine = filled();
    assert_eq!((kept(&machine), machine.rows("segments")), (vec![1, 2, 3, 4], 4));
    assert_eq!(machine.rows("values"), VALUES as u64, "one row for each, with its position in the log");
    let machine = machine.crash();
    for n in 0..VALUES {
        assert_eq!(machine.range(&get(&key(n), "")).unwrap().kvs[0].value, large(n));
    }
    assert_eq!(kept(&machine), [1, 2, 3, 4]);
}

#[test]
fn a_segment_is_released_after_its_last_value_and_its_last_reader() {
    let mut machine = filled();
    let (before, reader) = (machine.kv.revision(), machine.kv.reader());
    let reading = reader.pages(get("k", "l")).unwrap();
    let snapshot = machine.kv.snapshot();
    machine.must(&delete("k", "l"));
    machine.put("other", "");
    compact(&mut machine);
    assert_eq!((machine.rows("segments"), machine.rows("values")), (0, 0));
    assert!(!kept(&machine).is_empty(), "revision {before} is still read");
    drop((reading, reader));
    assert!(!kept(&machine).is_empty(), "a snapshot is still sent");
    drop(snapshot);
    assert_eq!(kept(&machine), [], "nothing needs them");
}

#[test]
fn the_rest_of_a_little_used_segment_is_copied() {
    let mut machine = filled();
    let segments = kept(&machine).len();
    (0..VALUES).filter(|n| n % 6 != 1).for_each(|n| machine.put(&key(n), "x"));
    compact(&mut machine);
    machine.checkpoint();
    assert!(kept(&machine).len() < segments, "little of some segments is needed");
    let machine = machine.crash();
    assert_eq!(machine.rows("segments"), kept(&machine).len() as u64);
    for n in [1, 7, 13] {
        assert_eq!(machine.range(&get(&key(n), "")).unwrap().kvs[0].value, large(n));
    }
}

#[test]
fn a_remembered_position_is_used_only_while_its_segment_is_kept() {
    let disk = filled().disk.after_crash();
    let without_cache = Options { cache_bytes: 0, ..Options::default() };
    let kv = Kv::open_beside(KeptSegments::of(disk.log.clone()), disk.clone(), without_cache).unwrap();
    let mut machine = Machine { kv, disk, logs: true };
    let place = (machine.range(&get(&key(1), "")).unwrap().kvs[0].mod_revision, 0);
    let read_again = |machine: &Machine| file::values::read_again(&machine.kv.reader().pin().view.base, place).unwrap();
    assert_eq!(read_again(&machine), Some(bytes(&large(1))));

    (0..VALUES).filter(|n| *n != 1).for_each(|n| machine.put(&key(n), "x"));
    compact(&mut machine);
    assert_eq!(read_again(&machine), None);
    assert_eq!(machine.range(&get(&key(1), "")).unwrap().kvs[0].value, large(1));
}

#[test]
fn a_few_large_values_are_not_worth_a_segment() {
    let mut machine = Machine::with_log();
    for n in 0..40 {
        machine.put(&format!("k{n}"), if n % 10 == 0 { "more than a few bytes" } else { "x" });
    }
    machine.checkpoint();
    assert_eq!((kept(&machine), machine.rows("segments"), machine.rows("values")), (Vec::new(), 0, 4));
}

#[test]
fn segments_with_only_compacted_values_are_not_kept() {
    let mut machine = Machine::with_log();
    (0..VALUES).for_each(|n| machine.put("k", &large(n)));
    compact(&mut machine);
    assert_eq!((kept(&machine), machine.rows("segments"), machine.rows("values")), (Vec::new(), 0, 2));
    assert_eq!(machine.range(&get("k", "")).unwrap().kvs[0].value, large(VALUES - 1));
}

#[test]
fn a_snapshot_contains_the_values_in_the_log() {
    let machine = filled();
    let (hash, bytes) = (machine.kv.reader().hash().unwrap(), machine.kv.snapshot().row_bytes());
    let disk = receive(machine.kv.snapshot(), 300);
    let copy = Machine::open(disk);
    assert_eq!((copy.kv.reader().hash().unwrap(), copy.kv.snapshot().row_bytes()), (hash, bytes));
    assert_eq!((copy.rows("segments"), copy.rows("values")), (0, 2 * VALUES as u64), "two rows each");
}

#[test]
fn a_rewritten_file_refers_to_the_same_segments() {
    let mut machine = filled();
    let (segments, hash) = (kept(&machine), machine.kv.reader().hash().unwrap());
    let shrink = machine.kv.begin_shrink(Bytes::new()).unwrap();
    let small = Disk { log: machine.disk.log.clone(), ..Disk::default() };
    let shrunk = shrink.run(small.clone(), 5, || Ok(small.clone())).unwrap();
    assert!(shrunk.kept.is_none());
    drop(machine.kv.finish_checkpoint(shrunk.done));
    machine.disk = small;
    assert_eq!((kept(&machine), machine.rows("segments")), (segments.clone(), segments.len() as u64));
    let machine = machine.crash();
    assert_eq!((kept(&machine), machine.kv.reader().hash().unwrap()), (segments, hash));
}

/// As when a member receives another one's state while clients still read its own.
#[test]
fn a_state_that_replaces_another_releases_its_segments() {
    let mut machine = filled();
    let kept_by_both = KeptSegments::of(machine.disk.log.clone());
    let old = Kv::open_beside(kept_by_both.clone(), machine.disk.clone(), Options::default()).unwrap();
    let new = Disk { log: machine.disk.log.clone(), ..Disk::default() };
    machine.kv = Kv::open_beside(kept_by_both, new.clone(), Options::default()).unwrap();
    assert!(!kept(&machine).is_empty());
    assert_eq!(old.reader().range(&get("k", "l")).unwrap().0.kvs[3].value, large(3), "it can still be read");
    drop(old);
    assert_eq!(kept(&machine), []);
}

#[test]
fn damaged_values_are_never_returned() {
    let machine = filled();
    let segment = kept(&machine)[1];
    assert!(machine.kv.scrub().next(u64::MAX).unwrap().wrapped);
    machine.disk.log.edit(segment, |bytes| bytes[300] ^= 1);
    let damage = |error: &KvError| matches!(error, KvError::Segment { segment: found, .. } if *found == segment);
    let is_damage = |error: KvError| damage(&error) && error.is_damage();
    assert!(is_damage(machine.kv.scrub().next(u64::MAX).unwrap_err()));
    let Err(Failure::Storage(error)) = machine.kv.reader().range(&get("k", "l")) else { panic!("it was served") };
    assert!(error.to_string().contains("must be rebuilt from another") && is_damage(error));
    let disk = machine.disk.after_crash();
    assert!(is_damage(check_state(KeptSegments::of(disk.log.clone()), disk, &mut |_, _| ()).unwrap_err()));
    machine.disk.log.edit(segment, |bytes| bytes.truncate(100));
    assert!(is_damage(machine.kv.scrub().next(u64::MAX).unwrap_err()));
    machine.disk.log.release(segment).unwrap();
    assert!(is_damage(machine.kv.scrub().next(u64::MAX).unwrap_err()));
    let disk = machine.disk.clone();
    assert!(is_damage(Kv::open_beside(KeptSegments::of(disk.log.clone()), disk, Options::default()).unwrap_err()));
}

#[test]
fn recently_read_values_are_not_read_again() {
    let machine = filled();
    let list = |machine: &Machine| machine.kv.reader().range(&get("k", "l")).map(|(found, _)| found);
    let found = list(&machine).unwrap();
    machine.disk.log.edit(kept(&machine)[1], |bytes| bytes.fill(0));
    assert_eq!(list(&machine).unwrap(), found, "they were checked when they were read first");
    assert!(machine.kv.scrub().next(u64::MAX).is_err(), "the scrub still finds the damage");
    assert!(list(&machine.crash()).is_err());
}

/// The log returns a part that does not have the entry. The value is then copied.
#[test]
fn a_state_refers_only_to_values_that_it_found() {
    let mut machine = Machine::with_log();
    (0..VALUES).for_each(|n| machine.put(&key(n), &large(n)));
    let mut checkpoint = machine.kv.begin_checkpoint(Bytes::new()).unwrap();
    let part = |index| machine.disk.log.part(if index % 4 == 0 { 1 } else { index });
    checkpoint.find_in_log(|index| Some(LogPart { last: index, ..part(index)? }));
    drop(machine.kv.finish_checkpoint(checkpoint.run().unwrap()));
    assert_eq!(machine.rows("values"), 14 + 2 * 4, "every fourth value is not in the returned part");
    let found = machine.crash().range(&get("k", "l")).unwrap();
    assert!((0..VALUES).all(|n| found.kvs[n].value == large(n)));
}

/// As after a checkpoint that failed.
#[test]
fn a_segment_that_is_kept_already_can_be_used() {
    let mut machine = Machine::with_log();
    (0..VALUES).for_each(|n| machine.put(&key(n), &large(n)));
    machine.disk.log.keep(1).unwrap();
    machine.checkpoint();
    assert_eq!((kept(&machine), machine.rows("segments")), (vec![1, 2, 3, 4], 4));
}

#[test]
fn kept_segments_count_for_the_size_on_disk_and_are_scrubbed() {
    let machine = filled();
    let bytes = machine.disk.image().len() as u64 + 4 * TestLog::SEGMENT_BYTES;
    let reader = machine.kv.reader();
    assert_eq!((reader.file_bytes(), reader.kept_segments()), (bytes, 4));
    let disk = machine.disk.after_crash();
    assert_eq!(check_state(KeptSegments::of(disk.log.clone()), disk, &mut |_, _| ()).unwrap().file_bytes, bytes);
    let values = (0..VALUES).map(|n| large(n).len() as u64).sum::<u64>();
    let scrubbed = machine.kv.scrub().next(u64::MAX).unwrap();
    assert_eq!(scrubbed.bytes % 4_096, values, "whole blocks, and the values in the log");
}

/// Puts this many values into one entry of the log.
fn put_together(machine: &mut Machine, values: impl Iterator<Item = String>) {
    let puts = values.enumerate().map(|(n, value)| RequestOp::Put(put_request(&key(n), &value)));
    machine.must(&Command::Txn(TxnRequest { success: puts.collect(), ..TxnRequest::default() }));
}

#[test]
fn many_values_in_one_part_of_the_log_are_found() {
    let mut machine = Machine::with_log();
    // All begin with the same bytes.
    put_together(&mut machine, (0..30).map(|n| format!("{}{n}", "-".repeat(150))).chain(["short value".to_owned()]));
    let expected = machine.range(&get("k", "l")).unwrap();
    machine.checkpoint();
    assert_eq!(machine.rows("values"), 31, "a copied value has two rows");
    assert_eq!(machine.crash().range(&get("k", "l")).unwrap(), expected);
}

#[test]
fn values_in_a_segment_that_is_kept_anyway_are_not_copied() {
    let mut machine = Machine::with_log();
    (0..3).for_each(|n| machine.put(&key(n), &large(n)));
    machine.checkpoint();
    machine.put(&key(3), &large(3));
    machine.checkpoint();
    assert_eq!((machine.rows("segments"), machine.rows("values")), (1, 4));
}

#[test]
fn a_part_of_the_log_is_requested_once() {
    let mut machine = Machine::with_log();
    (0..VALUES).for_each(|n| machine.put(&key(n), &large(n)));
    let (mut checkpoint, requested) = (machine.kv.begin_checkpoint(Bytes::new()).unwrap(), Mutex::new(Vec::new()));
    checkpoint.find_in_log(|index| {
        requested.lock().push(index);
        Some(LogPart { last: index + 5, ..machine.disk.log.part(index)? })
    });
    assert_eq!(requested.into_inner(), [1, 7, 13]);
}

#[test]
fn if_the_log_cannot_be_read_values_are_copied() {
    let mut machine = Machine::with_log();
    let zeros = "\0".repeat(150);
    (0..VALUES).for_each(|n| machine.put(&key(n), &zeros));
    let mut checkpoint = machine.kv.begin_checkpoint(Bytes::new()).unwrap();
    checkpoint.find_in_log(|index| Some(LogPart { offset: 1 << 20, ..machine.disk.log.part(index)? }));
    drop(machine.kv.finish_checkpoint(checkpoint.run().unwrap()));
    assert_eq!(machine.rows("values"), 2 * VALUES as u64);
    assert!(machine.crash().range(&get("k", "l")).unwrap().kvs.iter().all(|kv| kv.value == zeros));
}

#[test]
fn a_checkpoint_copies_only_some_little_used_segments() {
    let mut machine = filled();
    let segment = |index: usize| machine.disk.log.part(index as u64).map(|part| part.segment);
    let (first, others): (Vec<_>, Vec<_>) = (0..VALUES).partition(|&n| segment(n) != segment(n + 1));
    others.iter().for_each(|n| machine.put(&key(*n), "x"));
    machine.compact();
    let mut left = vec![kept(&machine).len()];
    for _ in 0..20 {
        let done = machine.kv.begin_sweep(Bytes::new()).unwrap().run().unwrap();
        drop(machine.kv.finish_checkpoint(done));
        left.push(kept(&machine).len());
    }
    assert!(left.windows(2).all(|pair| pair[0] - pair[1] <= 1) && left.ends_with(&[0]), "{left:?}");
    assert!(first.into_iter().all(|n| machine.range(&get(&key(n), "")).unwrap().kvs[0].value == large(n)));
}

#[test]
fn values_from_several_checkpoints_are_copied_out_of_a_segment() {
    let mut machine = Machine::with_log();
    (0..3).for_each(|n| machine.put(&key(n), &large(n)));
    machine.checkpoint();
    machine.put(&key(3), &large(3));
    machine.checkpoint();
    assert_eq!(machine.rows("segments"), 1);
    (1..4).for_each(|n| machine.put(&key(n), "x"));
    compact(&mut machine);
    assert_eq!(machine.rows("segments"), 0);
    assert_eq!(machine.crash().range(&get(&key(0), "")).unwrap().kvs[0].value, large(0));
}

#[test]
fn a_released_segment_can_be_kept_again() {
    let mut machine = Machine::with_log();
    machine.put("gone", &"g".repeat(300));
    machine.must(&delete("gone", ""));
    machine.put("other", "");
    compact(&mut machine);
    assert_eq!(kept(&machine), []);
    machine.put("k", &"k".repeat(300));
    machine.checkpoint();
    assert_eq!((kept(&machine), machine.rows("segments")), (vec![1], 1));
}
