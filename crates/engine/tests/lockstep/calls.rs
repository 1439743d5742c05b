//! Reads, requests to the leader, and changes of the membership.

use kontiki_engine::{ChangeOutcome, QUESTIONS_MAX};
use kontiki_raft::{Body, MemberChange};

use super::*;

const BODY: Bytes = Bytes::from_static(b"body");

fn call(id: u64) -> Event<Ledger> {
    Event::Call { group: GROUP, id, body: BODY }
}

fn read(rig: &mut Rig, id: u64) {
    rig.ledger_mut(id).reads_wanted += 1;
    rig.post(id, Event::Read(GROUP));
}

fn reads_asked(rig: &Rig) -> usize {
    let is_read =
        |frame: &Frame| matches!(frame, Frame::Raft { message, .. } if matches!(message.body, Body::ReadIndex(_)));
    rig.frames(2, 1, |frame| is_read(frame).then_some(())).len()
}

#[test]
fn a_confirmation_serves_calls_for_half_an_election_timeout() {
    let mut rig = Rig::new(3, |_| ());
    rig.post(2, call(1));
    assert_eq!(rig.ledger(2).answers, [(1, Some(BODY))]);
    rig.isolate(1);
    rig.pass(ms(490));
    rig.post(1, call(2));
    rig.pass(TICK);
    rig.post(1, call(3));
    assert_eq!(rig.ledger(1).answers, [(2, Some(BODY))]);
    assert_eq!(rig.engine(1).held(GROUP).unwrap().questions, 1);
    rig.until(|rig| !rig.leads(1));
    assert_eq!(rig.ledger(1).answers[1..], [(3, None)], "it is told when the leader steps down");
}

#[test]
fn a_member_that_cannot_answer_says_so_at_once() {
    let mut rig = Rig::new(3, |_| ());
    rig.deliver(3, 2, Frame::Call { group: GROUP, id: 1, body: BODY });
    assert_eq!(rig.ledger(3).answers, [(1, None)], "it asked a follower");
    rig.isolate(2);
    rig.tell(2, Received::Suspect(NodeId(1)));
    rig.post(2, call(2));
    assert_eq!(rig.ledger(2).answers, [(2, None)], "it cannot reach the leader");
}

#[test]
fn calls_beyond_the_limit_are_turned_away() {
    let mut rig = Rig::new(3, |_| ());
    rig.isolate(1);
    rig.post_all(1, (0..=QUESTIONS_MAX as u64).map(call));
    assert_eq!(rig.ledger(1).answers, [(QUESTIONS_MAX as u64, None)]);
}

#[test]
fn a_read_whose_question_is_lost_is_asked_again_in_time() {
    let mut rig = Rig::new(3, |settings| settings.read_retry = ms(200));
    rig.isolate(2);
    read(&mut rig, 2);
    read(&mut rig, 2);
    rig.heal();
    assert_eq!(rig.until(|rig| !rig.ledger(2).reads_done.is_empty()), ms(10), "the second read has its own batch");
    assert_eq!(rig.until(|rig| rig.ledger(2).reads_done.len() == 2), ms(190));
    assert_eq!(reads_asked(&rig), 3);
}

#[test]
fn nobody_is_asked_for_an_empty_batch_of_reads() {
    let mut rig = Rig::new(3, |_| ());
    rig.post(2, Event::Read(GROUP));
    assert_eq!(reads_asked(&rig), 0);
    read(&mut rig, 2);
    assert_eq!((rig.ledger(2).reads_done.len(), reads_asked(&rig)), (1, 1), "the next batch need not wait");
}

#[test]
fn a_read_that_found_no_leader_is_answered_as_soon_as_there_is_one() {
    let mut rig = Rig::new(3, |settings| settings.read_retry = ms(30_000));
    rig.restart(2, |_| ());
    read(&mut rig, 2);
    rig.until(|rig| rig.ledger(2).progress.leader.is_some());
    assert_eq!(rig.ledger(2).reads_done, [rig.applied(1)]);
}

fn remove(rig: &mut Rig, id: u64, member: u64) {
    let changes = vec![MemberChange::Remove(NodeId(member))];
    rig.post(1, Event::ChangeMembership { group: GROUP, id, changes });
}

#[test]
fn a_change_that_its_leader_could_not_commit_has_an_unknown_outcome() {
    for damaged in [false, true] {
        let mut rig = Rig::new(3, |_| ());
        rig.isolate(1);
        remove(&mut rig, 7, 3);
        remove(&mut rig, 8, 2);
        assert!(matches!(Vec::from_iter(&rig.ledger(1).changes)[..], [(8, ChangeOutcome::Refused(_))]));
        if damaged {
            rig.post(1, Event::Damaged(GROUP));
        }
        rig.until(|rig| !rig.leads(1));
        assert_eq!(rig.ledger(1).changes[&7], ChangeOutcome::Unknown);
    }
}

#[test]
fn a_change_is_done_when_it_is_applied_and_the_removed_member_is_told() {
    for member in [3, 1] {
        let mut rig = Rig::new(3, |_| ());
        remove(&mut rig, 7, member);
        assert_eq!(rig.ledger(1).changes[&7], ChangeOutcome::Done);
        rig.until(|rig| rig.ledger(member).excluded.is_some());
        assert_eq!(rig.engine(2).membership(GROUP).unwrap().voters.len(), 2);
    }
}

#[test]
fn a_leader_that_has_removed_itself_reports_it_even_if_it_cannot_apply_now() {
    let mut rig = Rig::new(3, |settings| (settings.checkpoint_bytes, settings.unsaved_bytes_max) = (1, 1));
    rig.hold(1, &[Work::Checkpoint]);
    rig.write(2);
    remove(&mut rig, 7, 1);
    rig.until(|rig| rig.ledger(1).excluded.is_some());
    assert!(rig.applied(1) < rig.last(1));
    assert_eq!(rig.ledger(1).changes[&7], ChangeOutcome::Done);
}
