//! What a corrupt replica asks, answers and reports.

use kontiki_engine::{ChangeOutcome, Mend, NotTaken, Progress, StateMachine};
use kontiki_raft::{ChangeRefusal, Index, MemberChange, SnapshotMeta};
use kontiki_transport::Held;

use super::*;

/// Ten commands are committed. Returns the index of the entry before them.
fn filled(size: u64, change: impl FnOnce(&mut Settings)) -> (Rig, u64) {
    let mut rig = Rig::new(size, change);
    let before = rig.last(1);
    rig.write(10);
    (rig, before)
}

fn lose(rig: &mut Rig, id: u64, first: u64, last: u64) {
    rig.restart(id, |log| log.lose(GROUP, Index(first), Index(last)));
}

/// Member 3 is cut off, and has lost the commands 4 to 6 of ten.
fn corrupted(change: impl FnOnce(&mut Settings)) -> (Rig, u64) {
    let (mut rig, before) = filled(3, change);
    rig.isolate(3);
    lose(&mut rig, 3, before + 4, before + 6);
    assert!(rig.engine(3).is_mending(GROUP));
    (rig, before)
}

/// Member 3 is cut off and has lost its state, and no log has the ten commands.
fn stateless() -> Rig {
    let (mut rig, _) = filled(3, |settings| {
        (settings.checkpoint_quiet, settings.trailing_entries, settings.snapshot_chunk_bytes) = (ms(50), 0, 500);
    });
    rig.pass(ms(50));
    rig.isolate(3);
    rig.post(3, Event::Damaged(GROUP));
    rig
}

/// When member 3 has asked another one.
fn asked(rig: &Rig, to: u64) -> Vec<Duration> {
    let asks = |sent: &&Sent| (sent.from, sent.to) == (3, to) && matches!(sent.frame, Frame::Repair { .. });
    rig.sent.iter().filter(asks).map(|sent| sent.at).collect()
}

/// The response of a member to a request of member 9, and the number of entries in it.
fn ask(rig: &mut Rig, id: u64, (first, last): (u64, u64), bytes_max: u64, state: bool) -> (Held, usize) {
    rig.forget();
    rig.deliver(9, id, Frame::Repair { group: GROUP, first: Index(first), last: Index(last), bytes_max, state });
    let mut responses = rig.frames(id, 9, |frame| match frame {
        Frame::Repaired { held, payloads, .. } => Some((held.clone(), payloads.len())),
        _ => None,
    });
    assert_eq!(responses.len(), 1);
    responses.remove(0)
}

#[test]
fn all_members_are_asked_regularly_and_at_once_when_they_connect() {
    let (mut rig, _) = corrupted(|_| ());
    let begin = rig.now;
    rig.pass(ms(250));
    rig.tell(3, Received::Connected(NodeId(2)));
    assert_eq!(asked(&rig, 1), [0, 200].map(|after| begin + ms(after)));
    assert_eq!(asked(&rig, 2), [0, 200, 250].map(|after| begin + ms(after)));
    assert!(asked(&rig, 3).is_empty());
    rig.deliver(9, 3, Frame::Forward { group: GROUP, payloads: Vec::new() });
    assert_eq!(asked(&rig, 9), [rig.now], "who speaks to the group may be a newer member");
}

#[test]
fn the_report_counts_what_was_fetched_and_how_long_it_took() {
    let (mut rig, _) = corrupted(|settings| settings.repair_bytes_max = 150);
    rig.pass(ms(50));
    rig.heal();
    rig.pass(ms(300));
    let mend = Mend { entries: 3, bytes: 300, replaced: 0, snapshot: None, took: ms(200) };
    assert_eq!(rig.ledger(3).mended, [mend]);
    let text = "entries fetched: 3 (300 bytes), uncommitted entries replaced: 0, needed no snapshot, took 200ms";
    assert_eq!(mend.to_string(), text);
    assert_eq!(rig.marks(3).len(), 10);
}

#[test]
fn a_replica_gets_its_core_only_when_the_repair_is_durable() {
    let (mut rig, _) = corrupted(|_| ());
    rig.hold(3, &[Work::Write]);
    rig.heal();
    rig.pass(ms(1_300));
    assert_eq!(rig.engine(3).log().gaps(GROUP), []);
    assert!(rig.engine(3).is_mending(GROUP) && rig.ledger(3).progress.disk_stalled);
    rig.hold(3, &[]);
    let (node, leader) = (rig.engine(3).node(GROUP).unwrap(), rig.engine(1).node(GROUP).unwrap());
    assert_eq!((node.term(), node.voted_for()), (leader.term(), Some(NodeId(1))));
}

#[test]
fn a_corrupt_replica_shows_its_state_and_turns_requests_away() {
    let (mut rig, before) = corrupted(|_| ());
    rig.lose(|_, _, frame| matches!(frame, Frame::Repair { .. }));
    rig.ledger_mut(3).low_on_space = true;
    rig.pass(TICK);
    let (term, last) = (rig.ledger(1).progress.term, Index(before + 10));
    assert_eq!(rig.ledger(3).progress, Progress { term, last, low_space: true, mending: true, ..Progress::default() });
    assert_eq!(rig.engine(3).membership(GROUP).unwrap().voters.len(), 3);
    let body = Bytes::from_static(b"body");
    rig.post(3, Event::Call { group: GROUP, id: 1, body: body.clone() });
    rig.deliver(1, 3, Frame::Answer { group: GROUP, id: 2, body: body.clone() });
    rig.deliver(1, 3, Frame::Answer { group: GROUP, id: 3, body: Bytes::new() });
    assert_eq!(rig.ledger(3).answers, [(1, None), (2, Some(body.clone())), (3, None)]);
    rig.deliver(2, 3, Frame::Call { group: GROUP, id: 4, body: body.clone() });
    assert_eq!(rig.ledger(2).answers, [(4, None)]);
    rig.deliver(1, 3, Frame::Refused { group: GROUP, reason: 2, payloads: vec![body.clone()] });
    assert_eq!(rig.ledger(3).refusals, [(NotTaken::NoSpace, body)]);
    rig.post(3, Event::ChangeMembership { group: GROUP, id: 5, changes: vec![MemberChange::Remove(NodeId(2))] });
    assert_eq!(rig.ledger(3).changes[&5], ChangeOutcome::Refused(ChangeRefusal::NotLeader(None)));
}

#[test]
fn proposals_and_reads_wait_for_the_repair_but_not_for_ever() {
    let (mut rig, _) = corrupted(|settings| settings.parked_patience = ms(500));
    rig.propose(3, [payload(1, 50)]);
    rig.pass(ms(510));
    rig.propose(3, [payload(2, 50)]);
    rig.ledger_mut(3).reads_wanted = 1;
    rig.post(3, Event::Read(GROUP));
    rig.heal();
    rig.pass(ms(400));
    assert_eq!((&rig.marks(1)[10..], rig.ledger(3).reads_done.len()), (&[2][..], 1));
}

#[test]
fn a_read_under_way_survives_corruption() {
    let (mut rig, _) = filled(3, |settings| settings.read_retry = ms(30_000));
    rig.isolate(3);
    rig.ledger_mut(3).reads_wanted = 1;
    rig.post(3, Event::Read(GROUP));
    rig.heal();
    rig.post(3, Event::Damaged(GROUP));
    rig.pass(ms(300));
    assert_eq!(rig.ledger(3).reads_done, [rig.applied(1)]);
}

#[test]
fn a_response_has_the_entries_that_are_whole_within_both_limits() {
    let (mut rig, before) = corrupted(|settings| settings.repair_bytes_max = 700);
    let mut count = |id, first, last, bytes_max| ask(&mut rig, id, (before + first, before + last), bytes_max, false).1;
    assert_eq!([count(1, 2, 4, 9_999), count(1, 10, 20, 9_999), count(1, 11, 20, 9_999)], [3, 1, 0]);
    assert_eq!([count(1, 1, 10, 0), count(1, 1, 10, 1)], [0, 1]);
    assert!((4..=7).contains(&count(1, 1, 10, 9_999)));
    assert_eq!([2, 3, 4, 6, 7].map(|first| count(3, first, 10, 9_999)), [2, 1, 0, 0, 4], "around its own gap");
    let gap = Some((Index(before + 4), Index(before + 6)));
    for (first, gap) in [(1, gap), (6, gap), (7, None)] {
        let (held, _) = ask(&mut rig, 3, (before + first, before + 10), 0, false);
        assert_eq!((held.asked.0, held.last.0, held.gap, held.stateless), (before + first, before + 10, gap, false));
    }
    assert_eq!(ask(&mut rig, 2, (1, 1), 0, false).0.commit.0, before + 10);
}

#[test]
fn a_member_saves_its_state_for_a_request_if_it_has_committed_what_is_wanted() {
    let (mut rig, before) = filled(3, |_| ());
    for (first, state, sends) in [(11, true, 0), (10, false, 0), (10, true, 1)] {
        let (_, entries) = ask(&mut rig, 2, (before + first, before + first), 9_999, state);
        assert_eq!((rig.engine(2).snapshots_under_way(), rig.begun(2, Work::Checkpoint).len()), (sends, sends));
        assert_eq!(entries, usize::from(!state));
    }
    ask(&mut rig, 2, (before + 10, before + 10), 0, true);
    assert_eq!(rig.sent.len(), 1, "the transfer does not begin again");
}

#[test]
fn a_corrupt_member_sends_a_checkpoint_that_has_what_is_wanted_until_nobody_answers() {
    let (mut rig, before) = filled(3, |settings| {
        (settings.checkpoint_quiet, settings.snapshot_timeout) = (ms(50), ms(300));
    });
    rig.pass(ms(50));
    rig.write(2);
    rig.isolate(3);
    lose(&mut rig, 3, before + 12, before + 12);
    let parts = |rig: &Rig| rig.frames(3, 9, |frame| matches!(frame, Frame::SnapshotChunk { .. }).then_some(())).len();
    for (first, state, sent) in [(11, true, 0), (10, false, 0), (10, true, 2), (10, true, 0)] {
        ask(&mut rig, 3, (before + first, before + first), 0, state);
        assert_eq!(parts(&rig), sent);
    }
    rig.tell(3, Received::Connected(NodeId(9)));
    rig.pass(TICK);
    assert_eq!(parts(&rig), 2, "again on the new connection");
    assert_eq!(rig.until(|rig| rig.engine(3).snapshots_under_way() == 0), ms(300));
    ask(&mut rig, 3, (before + 10, before + 10), 0, true);
    let position = rig.ledger(3).checkpointed().position;
    rig.deliver(9, 3, Frame::SnapshotAck { group: GROUP, position, sequence: 1, accepted: true });
    assert_eq!(rig.engine(3).snapshots_under_way(), 0, "it has arrived");
    ask(&mut rig, 3, (before + 10, before + 10), 0, true);
    rig.post(3, Event::Damaged(GROUP));
    assert_eq!((rig.engine(3).snapshots_under_way(), rig.applied(3)), (0, 0), "the state is damaged, too");
}

#[test]
fn a_loss_everywhere_is_reported_once_and_then_asked_for_rarely() {
    let (mut rig, before) = filled(3, |_| ());
    let (index, term) = (before + 4, rig.ledger(1).progress.term);
    rig.lose(|_, _, _| true);
    (1..=3).for_each(|id| lose(&mut rig, id, index, index));
    rig.heal();
    rig.until(|rig| !rig.ledger(3).stopped.is_empty());
    rig.forget();
    rig.pass(ms(10_100));
    assert!((2..=3).contains(&asked(&rig, 2).len()), "every five seconds, and when it becomes the source");
    let [report] = &rig.ledger(3).stopped[..] else { panic!("{:?}", rig.ledger(3).stopped) };
    assert!(report.contains(&format!("entry {index} of term {term}")), "{report}");
    assert!(report.contains(&format!("n2 has lost entries {index} to {index}")), "{report}");
}

#[test]
fn a_member_that_is_to_continue_alone_asks_nobody() {
    let (mut rig, before) = filled(3, |_| ());
    let disk = rig.stop(3);
    rig.start(3, disk, true, |log| log.lose(GROUP, Index(before + 4), Index(before + 4))).unwrap();
    rig.pass(ms(300));
    assert_eq!((asked(&rig, 1), asked(&rig, 2), rig.ledger(3).stopped.len()), (vec![], vec![], 1));
}

#[test]
fn lost_entries_that_the_checkpoint_has_are_not_fetched() {
    for (lost, kept, fetched) in [((4, 6), 6, 0), ((9, 10), 2, 0), ((10, 11), 2, 1), ((11, 11), 12, 1)] {
        let (mut rig, before) =
            filled(3, |settings| (settings.checkpoint_quiet, settings.trailing_entries) = (ms(50), 10));
        rig.pass(ms(50));
        rig.write(2);
        lose(&mut rig, 3, before + lost.0, before + lost.1);
        let entries = rig.ledger(3).mended.iter().map(|mend| mend.entries).sum::<u64>();
        assert_eq!((rig.kept(3), entries, rig.engine(3).is_mending(GROUP)), (kept, fetched, false), "{lost:?}");
    }
}

#[test]
fn a_lost_state_is_replaced_by_one_snapshot() {
    let mut rig = stateless();
    assert!(ask(&mut rig, 3, (1, 1), 0, false).0.stateless);
    rig.heal();
    rig.until(|rig| !rig.engine(3).is_mending(GROUP));
    let position = rig.ledger(1).checkpointed().position;
    let [mend] = rig.ledger(3).mended[..] else { panic!() };
    assert_eq!((mend.snapshot, mend.entries, rig.marks(3).len()), (Some(position), 0, 10));
    assert!(mend.to_string().contains(&format!("installed a snapshot at {position}")));
    let begins = |sent: &&Sent| matches!(sent.frame, Frame::SnapshotChunk { sequence: 0, .. });
    assert_eq!(rig.sent.iter().filter(begins).count(), 1);
}

#[test]
fn a_corrupt_replica_takes_one_useful_snapshot_at_a_time_and_asks_nobody_meanwhile() {
    let mut rig = stateless();
    let whole = rig.ledger(1).checkpointed();
    let mut old = whole.clone();
    old.position.index = old.position.index.previous();
    let nobody = SnapshotMeta { configuration: Arc::default(), ..whole.clone() };
    for (from, meta, taken) in [(1, old, false), (1, nobody, false), (1, whole.clone(), true), (2, whole, false)] {
        rig.forget();
        let rows = Bytes::from_static(b"rows");
        rig.deliver(from, 3, Frame::SnapshotChunk { group: GROUP, meta, sequence: 0, last: false, rows });
        let accepted =
            |frame: &Frame| if let Frame::SnapshotAck { accepted, .. } = frame { Some(*accepted) } else { None };
        assert_eq!(rig.frames(3, from, accepted), [taken]);
    }
    assert_eq!(rig.until(|rig| !asked(rig, 2).is_empty()), ms(3_000));
}

#[test]
fn a_corrupt_replica_asks_the_members_of_its_newest_readable_configuration() {
    // The two entries after the commands remove the members 5 and 4.
    for (lost, members) in [(4, 3), (11, 3), (12, 4)] {
        let (mut rig, before) = filled(5, |_| ());
        for id in [5, 4] {
            rig.post(1, Event::ChangeMembership { group: GROUP, id, changes: vec![MemberChange::Remove(NodeId(id))] });
        }
        assert_eq!(rig.last(3), before + 12);
        rig.isolate(3);
        lose(&mut rig, 3, before + lost, before + lost);
        assert_eq!(rig.engine(3).membership(GROUP).unwrap().voters.len(), members, "without {lost}");
        assert_eq!((asked(&rig, 4).len(), asked(&rig, 5).len()), (members - 3, 0));
    }
}

#[test]
fn a_corrupt_replica_without_a_configuration_in_its_log_asks_the_members_of_its_checkpoint() {
    let mut rig = Rig::new(4, |settings| (settings.checkpoint_quiet, settings.trailing_entries) = (ms(50), 0));
    rig.post(1, Event::ChangeMembership { group: GROUP, id: 1, changes: vec![MemberChange::Remove(NodeId(4))] });
    rig.pass(ms(50));
    rig.write(1);
    assert_eq!(rig.kept(3), 1);
    rig.isolate(3);
    let last = rig.last(3);
    lose(&mut rig, 3, last, last);
    assert_eq!([1, 2, 4].map(|to| asked(&rig, to).len()), [1, 1, 0]);
}
