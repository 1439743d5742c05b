//! Where proposals go, and who hears of a refusal.

use kontiki_engine::NotTaken;
use kontiki_transport::REFUSED_HEAD_BYTES;

use super::*;

fn forwarded(rig: &Rig, from: u64, to: u64) -> Vec<usize> {
    rig.frames(from, to, |frame| matches!(frame, Frame::Forward { .. }).then(|| frame.payloads().len()))
}

fn parked(rig: &Rig, id: u64) -> u64 {
    rig.engine(id).held(GROUP).unwrap().parked_bytes
}

/// Member 2 believes that its connection to the leader is broken.
fn suspecting(change: impl FnOnce(&mut Settings)) -> Rig {
    let mut rig = Rig::new(3, change);
    rig.isolate(2);
    rig.tell(2, Received::Suspect(NodeId(1)));
    rig
}

#[test]
fn a_frame_of_forwarded_proposals_ends_after_a_mebibyte() {
    let half = 1 << 19;
    for (lengths, frames) in [
        (vec![half, half, 10], vec![3]),
        (vec![half, half + 1, 10, 10], vec![2, 2]),
        (vec![2 * half + 1], vec![1]),
        (vec![], vec![]),
    ] {
        let mut rig = Rig::new(3, |_| ());
        rig.isolate(2);
        rig.propose(2, lengths.iter().map(|length| payload(1, *length)));
        assert_eq!(forwarded(&rig, 2, 1), frames, "{lengths:?}");
    }
}

#[test]
fn proposals_wait_while_the_leader_is_suspected_and_follow_in_order() {
    let mut rig = suspecting(|_| ());
    rig.propose(2, [payload(1, 50), payload(2, 60)]);
    rig.pass(ms(30));
    assert_eq!((forwarded(&rig, 2, 1), parked(&rig, 2)), (vec![], 110));
    rig.heal();
    assert!(rig.until(|rig| parked(rig, 2) == 0) <= ms(100), "a heartbeat shows that the leader is there");
    assert_eq!(rig.marks(2), [1, 2]);
}

#[test]
fn a_broken_connection_to_another_follower_holds_nothing_back() {
    let mut rig = Rig::new(3, |_| ());
    rig.tell(2, Received::Suspect(NodeId(3)));
    rig.propose(2, [payload(1, 50)]);
    assert_eq!(rig.marks(2), [1]);
}

#[test]
fn what_does_not_fit_among_the_waiting_proposals_is_refused_to_its_sender() {
    let mut rig = suspecting(|settings| settings.parked_bytes_max = 100);
    rig.propose(2, [payload(1, 60), payload(2, 41), payload(3, 40)]);
    assert_eq!(parked(&rig, 2), 100);
    assert_eq!(rig.ledger(2).refusals, [(NotTaken::TooMuch, payload(2, 41))]);
    rig.lose(|from, to, _| from + to == 3);
    rig.deliver(3, 2, Frame::Forward { group: GROUP, payloads: vec![payload(4, 10), payload(5, 50)] });
    let heads = [payload(4, 10), payload(5, REFUSED_HEAD_BYTES)];
    assert_eq!(rig.ledger(3).refusals, heads.map(|head| (NotTaken::TooMuch, head)));
    assert_eq!(rig.ledger(2).refused, 1);
}

#[test]
fn a_proposal_is_dropped_just_after_its_time() {
    let mut rig = suspecting(|settings| settings.parked_patience = ms(300));
    rig.propose(2, [payload(1, 50)]);
    assert_eq!(rig.until(|rig| parked(rig, 2) == 0), ms(300) + TICK);
}

#[test]
fn a_follower_passes_proposals_on_but_never_back() {
    let mut rig = Rig::new(3, |_| ());
    rig.deliver(3, 2, Frame::Forward { group: GROUP, payloads: vec![payload(1, 50)] });
    assert_eq!((forwarded(&rig, 2, 1), rig.marks(1)), (vec![1], vec![1]));
    rig.deliver(3, 2, Frame::Forward { group: GROUP, payloads: Vec::new() });
    assert_eq!(forwarded(&rig, 2, 1), [1], "no empty frame");
}

#[test]
fn forwarded_payloads_that_could_not_be_applied_are_dropped() {
    let mut rig = Rig::new(3, |_| ());
    let before = rig.last(1);
    let unknown = Bytes::from_static(&[0xee; 20]);
    let payloads = vec![payload(1, 8), Bytes::new(), unknown, payload(2, 9)];
    rig.deliver(2, 1, Frame::Forward { group: GROUP, payloads });
    assert_eq!((rig.last(1) - before, rig.marks(1)), (1, vec![2]));
}

#[test]
fn proposals_during_a_handover_go_to_the_next_leader() {
    let mut rig = Rig::new(3, |_| ());
    let propose = Event::Propose { group: GROUP, payload: payload(1, 50) };
    rig.post_all(1, [Event::Transfer(GROUP, Some(NodeId(3))), propose]);
    rig.pass(ms(200));
    assert!(rig.leads(3));
    assert_eq!((forwarded(&rig, 1, 3), rig.marks(3), rig.ledger(1).refused), (vec![1], vec![1], 0));
}

#[test]
fn a_state_machine_proposes_only_while_its_replica_leads_and_means_to_stay() {
    let mut rig = Rig::new(3, |_| ());
    (1..=2).for_each(|id| rig.ledger_mut(id).own = Some(payload(id as u8, 50)));
    rig.pass(ms(30));
    assert_eq!((rig.marks(3), rig.ledger(2).own_proposed), (vec![1, 1, 1], 0));
    rig.isolate(3);
    rig.post(1, Event::Transfer(GROUP, Some(NodeId(3))));
    rig.pass(ms(30));
    assert_eq!(rig.ledger(1).own_proposed, 3);
}

#[test]
fn a_turn_takes_a_limited_number_of_messages_and_keeps_the_order_of_the_rest() {
    let mut rig = Rig::new(1, |_| ());
    let answer = |id| {
        let frame = Frame::Answer { group: GROUP, id, body: Bytes::new() };
        Received::Frame { from: NodeId(2), frame }
    };
    let events = |ids: std::ops::Range<u64>| ids.map(|id| Event::Received(vec![answer(id)])).collect::<Vec<_>>();
    let now = rig.now;
    let Member { engine, desk, .. } = rig.member(1);
    assert!(engine.turn(now, events(0..4_100), desk).unwrap(), "work is left");
    assert_eq!(engine.machine(GROUP).unwrap().answers.len(), 4_096);
    assert!(!engine.turn(now, events(4_100..4_110), desk).unwrap());
    assert!(rig.ledger(1).answers.iter().map(|(id, _)| *id).eq(0..4_110));
}

/// Member 2 repeats what is lost, and has asked the leader whether it may.
fn repeating() -> Rig {
    let mut rig = Rig::new(3, |_| ());
    rig.ledger_mut(2).repeats = true;
    rig.pass(ms(50));
    rig
}

#[test]
fn a_proposal_that_is_lost_with_its_leader_is_repeated_and_a_late_copy_is_dropped() {
    let mut rig = repeating();
    rig.isolate(1);
    rig.propose(2, [payload(1, 50)]);
    let late = rig.frames(2, 1, |frame| matches!(frame, Frame::Forward { .. }).then(|| frame.clone())).pop().unwrap();
    rig.until(|rig| rig.marks(3) == [1]);
    rig.heal();
    rig.until(|rig| rig.marks(1) == [1]);
    (1..=3).for_each(|to| rig.deliver(if to == 2 { 3 } else { 2 }, to, late.clone()));
    rig.pass(ms(500));
    assert_eq!(rig.marks(2), [1]);
}

#[test]
fn a_proposal_that_the_next_leader_has_is_not_repeated() {
    let mut rig = repeating();
    rig.lose(|from, to, _| (from, to) == (1, 2) || (from, to) == (3, 1));
    rig.propose(2, [payload(1, 50)]);
    rig.isolate(1);
    rig.until(|rig| !rig.marks(2).is_empty());
    rig.pass(ms(500));
    assert_eq!(rig.marks(2), [1]);
}

#[test]
fn a_leader_of_an_earlier_version_gets_plain_proposals() {
    let mut rig = Rig::new(3, |_| ());
    rig.lose(|_, _, frame| frame.group() != GROUP);
    rig.ledger_mut(2).repeats = true;
    rig.pass(ms(50));
    rig.propose(2, [payload(1, 50)]);
    assert_eq!(rig.marks(2), [1]);
}
