//! The methods for drivers that pace the elections of many groups.

use super::*;

#[test]
fn a_suspicion_starts_no_election_before_the_next_tick_and_lasts_while_the_driver_waits() {
    for seed in 0..10 {
        let mut node = started(seed, HardState { term: Term(1), voted_for: None }, 3);
        node.suspect_leader();
        assert!(!node.suspects_leader(), "it knows no leader");
        follow(&mut node, 3);
        node.suspect_leader();
        (0..10 * TIMEOUT).for_each(|_| node.await_election());
        assert!(node.suspects_leader() && node.role() == RoleKind::Follower);
        assert!(node.election_timer().is_some_and(|(elapsed, timeout)| elapsed == 0 && (1..=2).contains(&timeout)));
    }
    let mut node = leader(three());
    node.suspect_leader();
    assert!(!node.suspects_leader());
}

#[test]
fn only_a_message_that_cannot_be_the_last_words_of_the_leader_ends_a_suspicion() {
    let mut node = follower(3);
    node.suspect_leader();
    for is_suspected in [true, true, false] {
        follow(&mut node, 3);
        assert_eq!(node.suspects_leader(), is_suspected);
        node.await_election();
    }
}

#[test]
fn after_a_start_only_those_leave_out_the_pre_vote_who_cannot_disturb_a_leader() {
    use RoleKind::{Candidate, PreCandidate};
    // The term, the vote, and the number of entries of term 1.
    let cases = [
        (0, None, 0, Candidate),
        (1, Some(1), 3, Candidate),
        (1, Some(2), 3, PreCandidate),
        (1, Some(1), 0, PreCandidate),
        (2, Some(1), 3, PreCandidate),
    ];
    for (term, vote, last, role) in cases {
        let mut node = started(1, HardState { term: Term(term), voted_for: vote.map(NodeId) }, last);
        let mut effects = Vec::new();
        node.campaign_after_start(&mut effects);
        let writes = effects.iter().any(|effect| matches!(effect, Effect::Persist(_)));
        assert_eq!((node.role(), writes), (role, role == Candidate), "term {term}, vote {vote:?}, {last} entries");
    }
}

#[test]
fn a_new_leader_records_the_disks_of_its_voters_with_one_entry() {
    let mut node = candidate(three());
    hear(&mut node, 2, vote(true));
    [(2, 20), (3, 30), (3, 31)]
        .into_iter()
        .for_each(|(id, disk)| node.learn_incarnation(NodeId(id), Incarnation(disk)));
    let body = Body::AppendAccepted(AppendAccepted { matched: Index(4), session: Index(0) });
    let message = Message { term: node.term(), incarnation: Some(Incarnation(20)), body };
    turn(&mut node, Input::Receive { from: NodeId(2), message });
    let disks = [2, 3].map(|id| node.configuration().attributes(NodeId(id)).incarnation);
    assert_eq!((node.last_index(), disks), (Index(5), [20, 30].map(|disk| Some(Incarnation(disk)))));
}

#[test]
fn a_leader_that_has_a_disk_to_record_is_not_quiet() {
    let mut node = leader(three());
    accept(&mut node, 3, 4);
    assert!(node.is_quiet(|_| false));
    node.learn_incarnation(NodeId(3), Incarnation(30));
    assert!(!node.is_quiet(|_| false));
}

/// Member 1 after a start, with so many entries of term 1.
fn started(seed: u64, hard_state: HardState, last: u64) -> Node {
    let runs = if last == 0 { Vec::new() } else { vec![TermRun { first: Index(1), term: Term(1) }] };
    Node::new(Start { hard_state, runs: runs.into(), last: Index(last), seed, ..start(three()) })
}
