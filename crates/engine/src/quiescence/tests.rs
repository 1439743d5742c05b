use kontiki_raft::GroupId;

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const G: GroupId = GroupId(1);

fn offer(number: u64) -> Offer {
    Offer { reign: Reign { group: G, term: Term(1) }, number }
}

/// Delivers a control message from a process that has not heard from this process yet.
fn hear(quiescence: &mut Quiescence, from: NodeId, boot: u64) -> Vec<Change> {
    let message = ControlMessage { boot, ..ControlMessage::default() };
    quiescence.receive(from, &message.encode()).unwrap().0
}

#[test]
fn only_the_first_answer_to_the_present_question_counts() {
    let mut quiescence = Quiescence::new(7, SECOND, Duration::ZERO);
    let (earlier, present) = (quiescence.question(SECOND), quiescence.question(SECOND));
    let number = present.number;
    assert!(!Agreement::Open.note(NodeId(2), number), "nothing was asked");
    let mut agreement = Agreement::Asked(Box::new(present));
    assert!(!agreement.note(NodeId(2), earlier.number));
    assert!(agreement.note(NodeId(2), number) && !agreement.note(NodeId(2), number));
    assert!(agreement.note(NodeId(3), number));
}

#[test]
fn an_offer_that_a_later_control_message_has_overtaken_does_not_count() {
    let (mut one, mut two) = (Contact::new(SECOND), Contact::new(SECOND));
    let mut messages = [1, 2].map(|number| {
        one.offers.push(offer(number));
        one.news(10)
    });
    messages.iter_mut().rev().for_each(|message| drop(two.hear(NodeId(1), 20, message, SECOND)));
    assert_eq!(messages.map(|message| message.offers), [vec![], vec![offer(2)]]);
    let mut again = ControlMessage { boot: 11, number: 1, offers: vec![offer(3)], ..ControlMessage::default() };
    two.hear(NodeId(1), 20, &mut again, SECOND);
    assert_eq!(again.offers, [offer(3)], "a new run counts from the beginning");
}

#[test]
fn another_process_is_lost_when_it_is_silent_or_new() {
    let mut quiescence = Quiescence::new(7, SECOND, Duration::ZERO);
    let peer = NodeId(2);
    assert_eq!(hear(&mut quiescence, peer, 1), []);
    assert_eq!(hear(&mut quiescence, peer, 2), [Change::Lost(peer), Change::Back(peer)]);
    let contact = quiescence.contacts.get_mut(&peer).unwrap();
    assert!(!contact.pass_time(SECOND / 2, SECOND));
    assert!(contact.pass_time(SECOND, SECOND));
    assert!(!contact.pass_time(SECOND, SECOND), "this is news only once");
    assert_eq!(hear(&mut quiescence, peer, 2), [Change::Back(peer)]);
    assert_eq!(hear(&mut quiescence, peer, 2), []);
}

#[test]
fn the_time_in_which_this_process_did_not_listen_is_no_silence_of_others() {
    let mut quiescence = Quiescence::new(7, SECOND, Duration::ZERO);
    hear(&mut quiescence, NodeId(2), 1);
    quiescence.listen(60 * SECOND, false, SECOND);
    assert!(quiescence.listened < SECOND, "it was paused for a minute");
    let before = quiescence.listened;
    quiescence.listen(61 * SECOND, true, SECOND);
    assert_eq!(quiescence.listened, before, "messages are waiting");
    for tick in 1..=100 {
        quiescence.listen(61 * SECOND + tick * SECOND / 100, false, SECOND);
    }
    assert_eq!(quiescence.listened, before + SECOND);
}

#[test]
fn what_was_given_up_is_told_until_it_is_acknowledged() {
    let (mut one, mut two) = (Contact::new(SECOND), Contact::new(SECOND));
    let reigns = [1, 2, 3].map(|term| Reign { group: G, term: Term(term) });
    let hears = |of: &mut Contact, mut message: ControlMessage| {
        of.hear(NodeId(1), 20, &mut message, SECOND);
        message.given_up
    };
    one.give_up(reigns[0]);
    one.give_up(reigns[1]);
    assert_eq!(hears(&mut two, one.news(10)), [], "only beats repeat the list");
    assert_eq!(hears(&mut two, one.beat(10)), reigns[..2]);
    assert_eq!(hears(&mut two, one.beat(10)), [], "known");
    one.give_up(reigns[2]);
    one.hear(NodeId(2), 10, &mut two.beat(20), SECOND);
    let message = one.beat(10);
    assert_eq!(message.given_up, reigns[2..], "the others are acknowledged");
    assert_eq!(hears(&mut two, message), reigns[2..]);

    // The second process starts again, and has forgotten everything.
    let mut two = Contact::new(SECOND);
    assert_eq!(hears(&mut two, one.beat(10)), reigns[2..]);
    one.hear(NodeId(2), 10, &mut two.beat(21), SECOND);
    assert_eq!(one.beat(10).given_up, []);

    for _ in 0..=contact::GIVEN_UP_MAX {
        one.give_up(reigns[0]);
    }
    let message = one.beat(10);
    assert!(message.boot != 10 && message.given_up.is_empty(), "too many: the other process relies on nothing");
    one.hear(NodeId(2), 10, &mut two.beat(21), SECOND);
    one.give_up(reigns[1]);
    assert_eq!(hears(&mut two, one.beat(10)), reigns[1..2]);
}
