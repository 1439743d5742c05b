//! Snapshots between replicas that have their cores.

use kontiki_engine::StateMachine;
use kontiki_raft::{Index, LogPosition, SnapshotMeta};

use super::*;

/// Member 3 has missed twenty entries that the others no longer keep. It is still cut off.
fn behind(change: impl FnOnce(&mut Settings)) -> Rig {
    let mut rig = Rig::new(3, |settings| {
        (settings.checkpoint_quiet, settings.trailing_entries, settings.follower_bytes_max) = (ms(50), 0, 0);
        (settings.snapshot_chunk_bytes, settings.snapshot_window) = (500, 2);
        change(settings);
    });
    rig.isolate(3);
    rig.write(20);
    rig.pass(ms(2_500));
    rig.forget();
    rig
}

fn is_part(frame: &Frame) -> bool {
    matches!(frame, Frame::SnapshotChunk { .. })
}

/// The same, but only the parts of snapshots get lost. The first two are sent.
fn sending(change: impl FnOnce(&mut Settings)) -> Rig {
    let mut rig = behind(change);
    rig.lose(|_, _, frame| is_part(frame));
    rig.until(|rig| rig.engine(1).snapshots_under_way() == 1);
    assert_eq!(parts(&rig), [0, 1]);
    rig
}

fn parts(rig: &Rig) -> Vec<u64> {
    rig.frames(1, 3, |frame| if let Frame::SnapshotChunk { sequence, .. } = frame { Some(*sequence) } else { None })
}

fn answers(rig: &Rig, to: u64) -> Vec<(u64, bool)> {
    rig.frames(3, to, |frame| match frame {
        Frame::SnapshotAck { sequence, accepted, .. } => Some((*sequence, *accepted)),
        _ => None,
    })
}

fn answer(position: LogPosition, sequence: u64, accepted: bool) -> Frame {
    Frame::SnapshotAck { group: GROUP, position, sequence, accepted }
}

fn first_part(meta: SnapshotMeta) -> Frame {
    Frame::SnapshotChunk { group: GROUP, meta, sequence: 0, last: false, rows: Bytes::from_static(b"rows") }
}

#[test]
fn each_part_is_sent_once_and_entries_follow_at_once() {
    let mut rig = behind(|_| ());
    rig.heal();
    rig.until(|rig| !parts(rig).is_empty());
    assert_eq!(parts(&rig), [0, 1, 2, 3, 4, 5]);
    assert_eq!(rig.engine(1).snapshots_under_way(), 0);
    assert_eq!((rig.applied(3), rig.kept(3)), (rig.applied(1), 0));
    rig.pass(ms(100));
    assert!(rig.begun(3, Work::Checkpoint).is_empty(), "the snapshot is its checkpoint");
    rig.write(1);
    assert_eq!(rig.marks(3).len(), 21);
}

#[test]
fn parts_are_repeated_after_a_second_and_a_silent_transfer_is_given_up() {
    let mut rig = sending(|settings| settings.snapshot_timeout = ms(1_500));
    rig.isolate(3);
    assert_eq!(rig.until(|rig| parts(rig).len() > 2), ms(1_000));
    assert_eq!(rig.until(|rig| rig.engine(1).snapshots_under_way() == 0), ms(500) + TICK);
    assert_eq!(parts(&rig), [0, 1, 0, 1]);
    rig.heal();
    rig.until(|rig| rig.marks(3).len() == 20);
}

#[test]
fn a_transfer_rests_while_its_connection_is_broken_and_continues_at_once() {
    let mut rig = sending(|_| ());
    rig.tell(1, Received::Connected(NodeId(2)));
    rig.tell(1, Received::Suspect(NodeId(3)));
    rig.pass(ms(200));
    assert_eq!(parts(&rig), [0, 1]);
    rig.heal();
    rig.tell(1, Received::Connected(NodeId(3)));
    assert_eq!(rig.marks(3).len(), 20);
}

#[test]
fn only_answers_about_the_present_snapshot_count() {
    let mut rig = sending(|_| ());
    let position = rig.ledger(1).checkpointed().position;
    rig.deliver(3, 1, answer(LogPosition { index: Index(5), ..position }, 0, false));
    rig.deliver(2, 1, answer(position, 0, false));
    rig.deliver(3, 1, answer(position, 0, true));
    assert_eq!(parts(&rig), [0, 1, 2]);
    rig.deliver(3, 1, answer(position, 1, false));
    assert_eq!(rig.engine(1).snapshots_under_way(), 0);
}

#[test]
fn a_former_leader_sends_no_more() {
    let mut rig = sending(|_| ());
    rig.post(1, Event::Transfer(GROUP, Some(NodeId(2))));
    assert!(rig.leads(2));
    assert_eq!(rig.engine(1).snapshots_under_way(), 0);
}

#[test]
fn only_the_leader_interrupts_a_snapshot_that_still_arrives() {
    let mut rig = sending(|_| ());
    let meta = rig.ledger(1).checkpointed();
    rig.deliver(2, 3, first_part(meta.clone()));
    rig.deliver(4, 3, first_part(meta.clone()));
    rig.deliver(1, 3, first_part(meta.clone()));
    assert_eq!([2, 4, 1].map(|to| answers(&rig, to)), [[(0, true)], [(0, false)], [(0, true)]]);
    rig.pass(ms(2_990));
    rig.deliver(4, 3, first_part(meta.clone()));
    rig.pass(TICK);
    rig.deliver(4, 3, first_part(meta));
    assert_eq!(answers(&rig, 4)[1..], [(0, false), (0, true)], "after three seconds of silence");
}

#[test]
fn a_snapshot_of_what_is_committed_counts_as_arrived_and_is_not_written() {
    let mut rig = Rig::new(3, |settings| settings.checkpoint_bytes = 1);
    rig.write(2);
    rig.deliver(1, 3, first_part(rig.ledger(1).checkpointed()));
    assert_eq!((answers(&rig, 1), rig.begun(3, Work::Part)), (vec![(u64::MAX, true)], vec![]));
}

#[test]
fn entries_after_a_snapshot_stay_for_its_receiver_as_far_as_the_snapshot_is_long() {
    let mut rig = sending(|_| ());
    rig.deliver(3, 1, answer(rig.ledger(1).checkpointed().position, 1, true));
    rig.write(3);
    rig.pass(ms(50));
    assert_eq!(rig.kept(1), 3);
    rig.write(20);
    rig.pass(ms(50));
    assert!((5..=10).contains(&rig.kept(1)), "a thousand bytes have arrived: {}", rig.kept(1));
}

#[test]
fn a_checkpoint_that_ends_after_a_snapshot_was_installed_is_ignored() {
    let mut rig = Rig::new(3, |settings| {
        (settings.checkpoint_quiet, settings.trailing_entries, settings.follower_bytes_max) = (ms(50), 0, 0);
    });
    rig.hold(3, &[Work::Checkpoint]);
    rig.write(1);
    rig.pass(ms(50));
    rig.isolate(3);
    rig.write(5);
    rig.pass(ms(50));
    rig.heal();
    rig.until(|rig| rig.marks(3).len() == 6);
    rig.hold(3, &[]);
    assert_eq!(rig.ledger(3).checkpointed().position.index.0, rig.applied(1));
    rig.write(1);
    rig.pass(ms(50));
    assert_eq!(rig.ledger(3).checkpointed().position.index.0, rig.applied(1), "the next one counts");
}

#[test]
fn a_replica_is_not_forced_while_it_writes_a_complete_snapshot() {
    let mut rig = behind(|settings| settings.snapshot_window = 10);
    rig.hold(3, &[Work::Part]);
    rig.heal();
    rig.until(|rig| parts(rig).len() == 6);
    rig.isolate(3);
    rig.member(3).engine.orders().go_on_alone(GROUP);
    rig.pass(ms(50));
    assert!(!rig.leads(3));

    rig.hold(3, &[]);
    rig.member(3).engine.orders().go_on_alone(GROUP);
    rig.until(|rig| rig.leads(3));
    assert_eq!(rig.marks(3).len(), 20);
}

#[test]
fn a_forced_replica_writes_no_snapshot_of_its_former_group() {
    let mut rig = behind(|_| ());
    let meta = rig.ledger(1).checkpointed();
    rig.deliver(1, 3, first_part(meta.clone()));
    rig.member(3).engine.orders().go_on_alone(GROUP);
    rig.until(|rig| rig.leads(3));
    rig.forget();

    let rows = Bytes::from_static(b"rows");
    rig.deliver(1, 3, Frame::SnapshotChunk { group: GROUP, meta: meta.clone(), sequence: 1, last: true, rows });
    rig.deliver(1, 3, first_part(meta));
    assert_eq!(answers(&rig, 1), [(1, false), (0, false)]);
    assert!(rig.begun(3, Work::Part).is_empty());
}
