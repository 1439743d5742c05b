//! Checkpoints, crashes and snapshots.

use super::*;

/// Forty keys, some of them overwritten or deleted, and a lease.
fn filled() -> Machine {
    let mut machine = Machine::new();
    machine.must(&Command::LeaseGrant { id: 7, ttl: 10 });
    for n in 0..40 {
        machine.put(&format!("k{n:02}"), "first");
    }
    for n in 0..10 {
        machine.put(&format!("k{n:02}"), "second");
    }
    machine.must(&put_leased("leased", 7));
    machine.must(&delete("k2", "k3"));
    machine
}

fn pieces(kv: &Kv, max_bytes: usize) -> Vec<Bytes> {
    let mut source = kv.snapshot();
    std::iter::from_fn(|| source.next_rows(max_bytes).unwrap()).collect()
}

#[test]
fn a_fresh_store_is_at_revision_one_with_nothing_applied() {
    let machine = Machine::new();
    assert_eq!((machine.kv.applied(), machine.kv.revision(), machine.kv.compacted()), ((0, 0), 1, -1));
    assert!(machine.kv.opaque().is_empty());
    let (allocated, in_use) = machine.kv.reader().size();
    assert!(allocated >= in_use && in_use > 0);
}

#[test]
fn a_crash_loses_exactly_what_was_applied_after_the_last_checkpoint() {
    let mut machine = filled();
    let checkpoint = machine.kv.begin_checkpoint(bytes("configuration")).unwrap();
    assert!(machine.kv.begin_checkpoint(Bytes::new()).is_none(), "one at a time");
    let (applied, hash) = (machine.kv.applied(), machine.kv.reader().hash().unwrap());
    machine.put("behind", "lost");
    let done = checkpoint.run().unwrap();
    assert_eq!(done.applied(), applied);
    drop(machine.kv.finish_checkpoint(done));
    machine.put("later", "lost");

    let mut machine = machine.crash();
    assert_eq!((machine.kv.applied(), machine.kv.reader().hash().unwrap()), (applied, hash));
    assert_eq!(machine.kv.opaque(), bytes("configuration"));
    assert!(machine.kv.begin_checkpoint(bytes("configuration")).is_none(), "nothing changed");
    machine.put("behind", "again");
}

#[test]
fn a_checkpoint_rests_while_commands_write_little() {
    let mut machine = filled();
    let rests = |checkpoint: Checkpoint, machine: &mut Machine, puts: usize| {
        let mut rests = 0;
        let mut rest = || {
            rests += 1;
            (0..puts).for_each(|n| machine.put(&format!("beside {rests} {n}"), "written meanwhile"));
        };
        let done = checkpoint.run_with_rests(&mut rest).unwrap();
        drop(machine.kv.finish_checkpoint(done));
        rests
    };
    let checkpoint = machine.begin_checkpoint(Bytes::new()).unwrap();
    assert_eq!(rests(checkpoint, &mut machine, 0), 25, "at every check");
    (0..40).for_each(|n| machine.put(&format!("k{n:02}"), "third"));
    let checkpoint = machine.begin_checkpoint(Bytes::new()).unwrap();
    assert_eq!(rests(checkpoint, &mut machine, 20), 1, "after that, half as much was written");
    (0..40).for_each(|n| machine.put(&format!("k{n:02}"), "fourth"));
    let checkpoint = machine.begin_checkpoint(Bytes::new()).unwrap();
    let some = rests(checkpoint, &mut machine, 1);
    assert!((10..50).contains(&some), "{some}: both continue at the same pace");
    let hash = machine.kv.reader().hash().unwrap();
    machine.checkpoint();
    assert_eq!(machine.crash().kv.reader().hash().unwrap(), hash);
}

#[test]
fn a_checkpoint_that_never_ran_loses_nothing_durable() {
    let mut machine = filled();
    machine.checkpoint();
    let (applied, hash) = (machine.kv.applied(), machine.kv.reader().hash().unwrap());
    machine.put("a", "1");
    let checkpoint = machine.kv.begin_checkpoint(Bytes::new()).unwrap();
    assert_eq!(machine.range(&get("a", "")).unwrap().count, 1, "frozen rows are read");
    drop(checkpoint);
    let machine = machine.crash();
    assert_eq!((machine.kv.applied(), machine.kv.reader().hash().unwrap()), (applied, hash));
}

#[test]
fn opening_after_a_crash_repairs_nothing() {
    let mut machine = filled();
    machine.checkpoint();
    machine.put("dirty", "1");
    machine.checkpoint();
    let opened = redb::Builder::new()
        .set_repair_callback(|_| panic!("a repair reads the whole file"))
        .create_with_backend(seal_blocks(machine.disk.after_crash(), 0).unwrap());
    assert!(opened.is_ok());
}

#[test]
fn a_skipped_entry_counts() {
    let mut machine = Machine::new();
    machine.kv.skip(1, 4);
    assert_eq!(machine.kv.applied(), (1, 4));
    machine.checkpoint();
    assert_eq!(machine.crash().kv.applied(), (1, 4));
}

#[test]
#[should_panic(expected = "entries are applied in order")]
fn applying_an_entry_twice_panics() {
    let mut machine = Machine::new();
    machine.kv.skip(1, 1);
    machine.kv.skip(1, 1);
}

#[test]
fn readers_keep_their_revision_while_the_layers_change() {
    let mut machine = filled();
    let before = machine.kv.revision();
    let all = get("\0", "\0");
    let expected = machine.range(&all).unwrap();
    for round in 0..5 {
        machine.must(&delete("k0", "k2"));
        machine.put("k05", &format!("{round}"));
        machine.checkpoint();
    }
    assert_eq!(machine.range(&at(before, all)).unwrap(), expected);
}

#[test]
fn compacted_history_is_removed_from_the_file() {
    let mut machine = Machine::new();
    for round in 0..30 {
        for n in 0..20 {
            machine.put(&format!("k{n:02}"), &format!("value of round {round}"));
        }
        machine.must(&delete("k00", "k05"));
        machine.compact();
        machine.checkpoint();
    }
    for _ in 0..40 {
        machine.put("k10", "x");
        machine.checkpoint();
    }
    machine.compact();
    for _ in 0..60 {
        machine.must(&Command::Alarm { raise: true, member: 1, alarm: Alarm::NoSpace });
        machine.checkpoint();
    }
    let rows: usize = pieces(&machine.kv, 1 << 20).iter().map(Bytes::len).sum();
    // 15 keys exist. Each has one version, and at most one more from the compacted revision.
    assert!(rows < 2_000, "{rows} bytes are left");
    assert_eq!(machine.range(&get("\0", "\0")).unwrap().count, 15);
}

/// One more checkpoint, without any commands.
pub(super) fn sweep(machine: &mut Machine) {
    let done = machine.kv.begin_sweep(Bytes::new()).unwrap().run().unwrap();
    drop(machine.kv.finish_checkpoint(done));
}

#[test]
fn removal_includes_all_of_a_large_compacted_revision() {
    let mut machine = Machine::new();
    for n in 0..50 {
        machine.put(&format!("k{n:02}"), "value");
    }
    machine.checkpoint();
    machine.must(&delete("k", "l"));
    machine.checkpoint();
    assert_eq!(machine.rows("revisions"), 100);
    let revision = machine.compact();
    while machine.kv.reader().swept() < revision {
        sweep(&mut machine);
    }
    assert_eq!(machine.rows("revisions"), 50, "the versions before the deletions are removed");
    assert_eq!(machine.rows("keys"), 50, "the deletions can still be read");
}

#[test]
fn a_checkpoint_goes_through_a_little_more_history_than_it_writes() {
    let mut machine = Machine::new();
    (0..1_000).for_each(|n| machine.put(&format!("old{n}"), "value"));
    machine.compact();
    (0..1_000).for_each(|n| machine.put(&format!("old{n}"), "value"));
    machine.checkpoint();
    machine.compact();
    let before = machine.kv.reader().swept();
    (0..100).for_each(|n| machine.put(&format!("new{n}"), "value"));
    machine.checkpoint();
    let advance = machine.kv.reader().swept() - before;
    assert!((101..150).contains(&advance), "{advance} revisions");
}

#[test]
fn a_deletion_is_removed_only_with_all_versions_before_it() {
    let mut machine = Machine::new();
    for round in 0..3 {
        for n in 0..30 {
            machine.put(&format!("k{n:02}"), &format!("{round}"));
        }
        machine.checkpoint();
        machine.must(&delete("k0", "k1"));
        machine.must(&delete("k1", "k3"));
        machine.checkpoint();
    }
    machine.put("other", "1");
    let revision = machine.compact();
    let mut portions = 0;
    while machine.kv.reader().swept() < revision {
        sweep(&mut machine);
        portions += 1;
        let count = |at| machine.range(&RangeRequest { revision: at, ..get("\0", "\0") }).unwrap().count;
        assert_eq!((count(0), count(revision)), (1, 1), "none of the deleted keys exists");
    }
    assert!(portions > 5, "{portions} portions are too few to see anything between them");
    assert_eq!((machine.rows("revisions"), machine.rows("keys")), (1, 1));
}

#[test]
fn all_changes_of_the_compacted_revision_stay_readable() {
    let mut machine = Machine::new();
    (0..5).for_each(|n| machine.put("k", &format!("{n}")));
    machine.must(&super::pending::written_twice("k"));
    let revision = machine.compact();
    let events = |machine: &Machine| machine.kv.reader().events(revision, 9, 1_000).unwrap().events;
    let expected = events(&machine);
    assert_eq!(expected.len(), 2);
    (0..3).for_each(|_| sweep(&mut machine));
    assert_eq!((machine.kv.reader().swept(), events(&machine)), (revision, expected));
}

#[test]
fn a_snapshot_creates_an_equal_store() {
    let mut machine = filled();
    machine.must(&Command::Compact { revision: 20 });
    machine.must(&Command::MemberAttributes(Member { id: 3, name: "three".into(), ..Member::default() }));
    let checkpoint = machine.kv.begin_checkpoint(bytes("opaque")).unwrap();
    let done = checkpoint.run().unwrap();
    drop(machine.kv.finish_checkpoint(done));
    let (applied, hash) = (machine.kv.applied(), machine.kv.reader().hash().unwrap());
    let source = machine.kv.snapshot();
    machine.put("later", "not in it");
    machine.checkpoint();
    assert_eq!((source.applied(), source.opaque().clone()), (applied, bytes("opaque")));
    drop(machine);

    let mut copy = Machine::open(receive(source, 64));
    assert_eq!((copy.kv.applied(), copy.kv.reader().hash().unwrap()), (applied, hash));
    assert_eq!(copy.kv.opaque(), bytes("opaque"));
    assert_eq!(copy.range(&get("\0", "\0")).unwrap().count, 31);
    copy.put("works", "on");
}

#[test]
fn a_damaged_snapshot_does_not_become_a_state() {
    let mut machine = filled();
    machine.checkpoint();
    let pieces = pieces(&machine.kv, 200);
    assert!(pieces.len() > 4);
    let receive = |pieces: &[Bytes]| {
        let mut sink = SnapshotSink::create(Disk::default(), 9)?;
        pieces.iter().try_for_each(|piece| sink.write(piece))?;
        sink.finish()
    };
    receive(&pieces).unwrap();
    let mut flipped = pieces.clone();
    let mut piece = flipped[1].to_vec();
    piece[20] ^= 1;
    flipped[1] = piece.into();
    let mut exchanged = pieces.clone();
    exchanged.swap(1, 2);
    let mut doubled = pieces.clone();
    doubled.insert(2, pieces[1].clone());
    let without = |n: usize| [&pieces[..n], &pieces[n + 1..]].concat();
    let cut = vec![pieces[0].slice(..3)];
    for broken in [flipped, exchanged, doubled, without(1), without(pieces.len() - 1), cut, vec![]] {
        assert!(matches!(receive(&broken), Err(KvError::Snapshot { .. })));
    }
}

#[test]
fn incomplete_snapshots_and_files_in_use_are_refused() {
    let mut machine = filled();
    machine.checkpoint();
    let disk = Disk::default();
    let mut sink = SnapshotSink::create(disk.clone(), 9).unwrap();
    sink.write(&pieces(&machine.kv, 500)[0]).unwrap();
    assert!(matches!(Kv::open(disk.after_crash(), Options::default()), Err(KvError::HalfSnapshot)));
    assert!(matches!(SnapshotSink::create(machine.disk.after_crash(), 9), Err(KvError::NotEmpty)));
    let garbage = Disk::of(vec![7; 100_000]);
    assert!(Kv::open(garbage, Options::default()).unwrap_err().is_damage());
}

#[test]
fn the_size_follows_the_rows_and_not_the_file() {
    let mut machine = Machine::new();
    for _ in 0..10 {
        for n in 0..300 {
            machine.put(&format!("k{n:03}"), &"v".repeat(1_000));
        }
        machine.compact();
        machine.checkpoint();
        machine.checkpoint();
    }
    let (allocated, in_use) = machine.kv.reader().size();
    assert!((300_000..400_000).contains(&in_use), "{in_use}");
    assert!((300_000..700_000).contains(&allocated), "{allocated}");
}

#[test]
fn memory_is_counted_and_freed() {
    let mut machine = Machine::new();
    assert_eq!(machine.kv.memory_bytes(), 0);
    machine.put("k", &"v".repeat(1000));
    let used = machine.kv.memory_bytes();
    assert!((1000..2000).contains(&used), "{used}");
    machine.checkpoint();
    assert_eq!(machine.kv.memory_bytes(), 0);
}

#[test]
fn a_failed_disk_stops_the_machine() {
    let mut machine = Machine::new();
    for n in 0..1_000 {
        machine.put(&format!("k{n:03}"), &"v".repeat(500));
    }
    machine.checkpoint();
    let disk = machine.disk.after_crash();
    // The cache holds much less than the file.
    let mut kv = Kv::open(disk.clone(), Options { cache_bytes: 40_000, ..Options::default() }).unwrap();
    let (index, reader) = (kv.applied().0, kv.reader());
    disk.break_down();
    // This does not show that the data is damaged. So the replica stops, but keeps its state.
    let unreadable = |error: &KvError| matches!(error, KvError::Block(_)) && !error.is_damage();
    assert!(matches!(reader.range(&get("\0", "\0")), Err(Failure::Storage(error)) if unreadable(&error)));
    assert!(matches!(kv.batch().apply(index + 1, 1, &delete("\0", "\0")), Err(error) if unreadable(&error)));
    assert!(unreadable(&kv.scrub().next(u64::MAX).unwrap_err()));
    assert!(matches!(kv.batch().apply(index + 2, 1, &put("x", "")), Err(KvError::Stopped)));
    let kv = Kv::open(disk.after_crash(), Options::default()).unwrap();
    assert_eq!((kv.applied().0, kv.scrub().next(u64::MAX).unwrap().wrapped), (index, true));
}

#[test]
fn a_failed_checkpoint_leaves_the_previous_one() {
    let mut machine = filled();
    machine.checkpoint();
    let applied = machine.kv.applied();
    machine.put("a", "1");
    let checkpoint = machine.kv.begin_checkpoint(Bytes::new()).unwrap();
    machine.disk.break_down();
    assert!(matches!(checkpoint.run(), Err(KvError::Storage { .. })));
    assert_eq!(Machine::open(machine.disk.after_crash()).kv.applied(), applied);
}

#[test]
fn a_failed_sync_is_not_repeated() {
    let mut machine = filled();
    machine.checkpoint();
    machine.put("a", "1");
    let checkpoint = machine.kv.begin_checkpoint(Bytes::new()).unwrap();
    machine.disk.fail_next_sync();
    assert!(matches!(checkpoint.run(), Err(KvError::Storage { .. })), "a later sync does not help");
}
