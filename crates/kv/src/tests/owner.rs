//! What the thread that owns the machine can set and ask, and what errors mean for it.

use super::*;

#[test]
fn errors_distinguish_damage_from_a_broken_and_from_a_full_disk() {
    let io = |kind: io::ErrorKind| KvError::from_io("writing to", kind.into());
    let block = |kind| KvError::from_io("reading", BlockDamage { block: 1, offset: 4_096, kind }.into());
    let full = Box::new(redb::Error::Io(io::ErrorKind::StorageFull.into()));
    let corrupted = Box::new(redb::Error::Corrupted(String::new()));
    let cases = [
        (io(io::ErrorKind::Other), [false, true, false]),
        (io(io::ErrorKind::StorageFull), [false, true, true]),
        (io(io::ErrorKind::QuotaExceeded), [false, true, true]),
        (KvError::Open { source: full }, [false, false, true]),
        (block(DamageKind::Unreadable), [false, true, false]),
        (block(DamageKind::Checksum), [true, false, false]),
        (KvError::Storage { doing: "reading", source: corrupted }, [true, false, false]),
        (KvError::HalfSnapshot, [true, false, false]),
        (KvError::Stopped, [false, false, false]),
    ];
    for (error, expected) in cases {
        assert_eq!([error.is_damage(), error.is_io(), error.is_full()], expected, "{error}");
    }
    assert!(block(DamageKind::Unreadable).to_string().contains("may still be intact"));
    assert!(block(DamageKind::Checksum).to_string().contains("must be rebuilt from another"));
}

#[test]
fn a_batch_can_skip_entries() {
    let mut machine = Machine::new();
    machine.kv.batch().skip(1, 4);
    assert_eq!(machine.kv.applied(), (1, 4));
}

#[test]
fn previous_values_can_be_left_out_of_events() {
    let [shown, left_out] = [true, false].map(|shows| {
        let mut machine = Machine::new();
        machine.put("k", "1");
        machine.checkpoint();
        let mut batch = machine.kv.batch();
        batch.show_previous(shows);
        let event = batch.apply(2, 1, &put("k", "2")).unwrap().events.remove(0);
        drop(batch);
        assert_eq!((event.prev_kv.is_some(), event.lacks_previous()), (shows, !shows));
        (machine.kv.digest(), machine.kv.reader().hash().unwrap())
    });
    assert_eq!(shown, left_out);
}

#[test]
fn other_opaque_bytes_are_a_reason_for_a_checkpoint() {
    let mut machine = Machine::new();
    machine.put("k", "1");
    machine.checkpoint();
    let done = machine.begin_checkpoint(bytes("other")).unwrap().run().unwrap();
    drop(machine.kv.finish_checkpoint(done));
    assert!(machine.begin_checkpoint(bytes("other")).is_none());
    assert_eq!(machine.crash().kv.opaque(), "other");
}

#[test]
fn readers_report_the_same_figures_as_the_machine() {
    let mut machine = Machine::new();
    machine.put("k", &"v".repeat(100_000));
    machine.put("k", "1");
    let compacted = machine.compact();
    let reader = machine.kv.reader();
    assert_eq!((reader.revision(), reader.compacted(), reader.applied()), (3, compacted, machine.kv.applied()));
    let (allocated, in_use) = reader.size();
    assert!(machine.kv.size() == allocated && in_use > 100_000 && allocated > 100_000, "memory counts");
}
