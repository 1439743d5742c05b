//! One replica that a test feeds by hand, for the exact tick or index at which something changes, and for what a driver
//! can ask between two steps.

mod many_groups;

use std::collections::VecDeque;
use std::sync::Arc;

use kontiki_raft::*;

/// The default, in ticks.
const TIMEOUT: u32 = 10;

struct OneByteEach;

impl EntrySizes for OneByteEach {
    fn fit(&self, first: Index, last: Index, _: u64) -> (Index, u64) {
        (last, last.0 + 1 - first.0)
    }
}

fn at(index: u64, term: u64) -> LogPosition {
    LogPosition { index: Index(index), term: Term(term) }
}

fn three() -> Configuration {
    Configuration::of((1..=3).map(NodeId))
}

/// Member 1 in term 1, with three entries of which none is known to be committed.
fn replica(configuration: Configuration) -> Node {
    Node::new(start(configuration))
}

fn start(configuration: Configuration) -> Start {
    Start {
        id: NodeId(1),
        incarnation: None,
        hard_state: HardState { term: Term(1), voted_for: None },
        compacted: LogPosition::START,
        runs: vec![TermRun { first: Index(1), term: Term(1) }].into(),
        last: Index(3),
        configuration: Arc::new(configuration),
        configurations: Vec::new(),
        applied: Index(0),
        seed: 1,
        settings: Arc::default(),
    }
}

/// One input, with a disk and a state machine that take no time.
fn turn(node: &mut Node, input: Input) -> Vec<Effect> {
    let (mut inputs, mut effects) = (VecDeque::from([input]), Vec::new());
    while let Some(input) = inputs.pop_front() {
        let before = effects.len();
        node.step(input, &mut effects);
        node.flush(&OneByteEach, &mut effects);
        inputs.extend(effects[before..].iter().filter_map(|effect| match effect {
            Effect::Persist(persist) => Some(Input::Persisted(persist.ticket)),
            Effect::Committed(index) => Some(Input::Applied(*index)),
            _ => None,
        }));
    }
    effects
}

fn hear(node: &mut Node, from: u64, body: Body) -> Vec<Effect> {
    let message = Message { term: node.term(), incarnation: None, body };
    turn(node, Input::Receive { from: NodeId(from), message })
}

/// Member 2 leads, and says that so many of the three entries are committed.
fn follow(node: &mut Node, commit: u64) {
    let entries = Entries { prev: at(3, 1), last: Index(3), runs: TermRuns::None, configurations: Default::default() };
    hear(node, 2, Body::AppendEntries(AppendEntries { entries, leader_commit: Index(commit), session: Index(0) }));
}

fn follower(commit: u64) -> Node {
    let mut node = replica(three());
    follow(&mut node, commit);
    node
}

fn accept(node: &mut Node, from: u64, matched: u64) {
    hear(node, from, Body::AppendAccepted(AppendAccepted { matched: Index(matched), session: Index(0) }));
}

fn vote(granted: bool) -> Body {
    Body::RequestVoteReply(RequestVoteReply { granted, pre_vote: false, last: at(3, 1) })
}

/// A candidate in term 2.
fn candidate(configuration: Configuration) -> Node {
    let mut node = replica(configuration);
    follow(&mut node, 3);
    hear(&mut node, 2, Body::TimeoutNow);
    assert_eq!((node.role(), node.term()), (RoleKind::Candidate, Term(2)));
    node
}

/// The leader of term 2. Member 2 has its four entries.
fn leader(configuration: Configuration) -> Node {
    let mut node = candidate(configuration);
    hear(&mut node, 2, vote(true));
    accept(&mut node, 2, 4);
    assert_eq!((node.role(), node.commit_index()), (RoleKind::Leader, Index(4)));
    node
}

/// Ticks of a leader to which member 2 keeps answering.
fn lead_for(node: &mut Node, ticks: u32) {
    for _ in 0..ticks {
        turn(node, Input::Tick);
        accept(node, 2, node.last_index().0);
    }
}

fn third(node: &Node) -> PeerStatus {
    node.peers().find(|peer| peer.id == NodeId(3)).unwrap()
}

fn snapshot(position: LogPosition, configuration: Configuration) -> Input {
    Input::SnapshotReceived(SnapshotMeta { position, configuration: Arc::new(configuration) })
}

#[test]
fn the_election_timer_shows_when_the_election_begins() {
    let mut node = follower(3);
    let (_, timeout) = node.election_timer().unwrap();
    for elapsed in 0..timeout {
        assert_eq!((node.election_timer(), node.role()), (Some((elapsed, timeout)), RoleKind::Follower));
        turn(&mut node, Input::Tick);
    }
    assert_eq!(node.role(), RoleKind::PreCandidate);
    assert_eq!(leader(three()).election_timer(), None);
}

#[test]
fn a_candidate_lists_the_answers_that_it_has() {
    let mut node = candidate(three());
    hear(&mut node, 3, vote(false));
    let mut votes: Vec<_> = node.votes().collect();
    votes.sort();
    assert_eq!(votes, [(NodeId(1), true), (NodeId(3), false)]);
    assert_eq!(follower(3).votes().count(), 0);
}

#[test]
fn decisions_are_kept_only_while_somebody_listens() {
    for (before, after) in [(true, true), (true, false), (false, true)] {
        let mut node = follower(3);
        node.listen(before);
        turn(&mut node, Input::Suspect(NodeId(2)));
        node.listen(after);
        assert_eq!(!node.take_decisions().is_empty(), before && after);
        assert!(node.take_decisions().is_empty());
    }
}

#[test]
fn a_forwarded_read_is_refused_once_after_an_election_timeout() {
    let mut node = follower(3);
    turn(&mut node, Input::Read(ReadId(7)));
    for tick in 1..=TIMEOUT + 2 {
        let refused = turn(&mut node, Input::Tick).contains(&Effect::ReadRefused(ReadId(7)));
        assert_eq!(refused, tick == TIMEOUT, "at tick {tick}");
        follow(&mut node, 3);
    }
    assert_eq!(hear(&mut node, 2, Body::ReadIndexReply { id: ReadId(7), index: Some(Index(3)) }), []);
}

#[test]
fn a_follower_is_active_until_it_has_been_silent_for_an_election_timeout() {
    let mut node = leader(three());
    accept(&mut node, 3, 4);
    for silent in 0..=TIMEOUT + 1 {
        let peer = third(&node);
        assert_eq!(
            (peer.silent_ticks, peer.active, peer.caught_up),
            (silent.into(), silent < TIMEOUT, silent <= TIMEOUT)
        );
        assert_eq!(node.followers_are_quorum(), peer.caught_up);
        lead_for(&mut node, 1);
    }
}

#[test]
fn a_follower_that_is_behind_has_caught_up_if_its_last_round_took_an_election_timeout_at_most() {
    for (ticks, caught_up) in [(TIMEOUT, true), (TIMEOUT + 1, false)] {
        let mut node = leader(three());
        accept(&mut node, 3, 4);
        turn(&mut node, Input::Propose { count: 2, bytes: 2 });
        accept(&mut node, 3, 5); // the next round ends with entry 6
        turn(&mut node, Input::Propose { count: 1, bytes: 1 });
        lead_for(&mut node, ticks);
        accept(&mut node, 3, 6);
        assert_eq!(third(&node).caught_up, caught_up, "{ticks} ticks");
    }
}

#[test]
fn a_leader_counts_the_bytes_that_are_not_committed() {
    let mut node = leader(three());
    [30, 50, 20].into_iter().for_each(|bytes| drop(turn(&mut node, Input::Propose { count: 1, bytes })));
    for (matched, bytes) in [(4, (100, 50)), (5, (70, 50)), (6, (20, 20)), (7, (0, 0))] {
        accept(&mut node, 2, matched);
        assert_eq!(node.uncommitted_bytes(), bytes);
    }
}

#[test]
fn a_follower_is_quiet_only_with_a_leader_and_with_nothing_under_way() {
    let quiet = |node: &Node| node.is_quiet(|_| false);
    assert!(quiet(&follower(3)));
    assert!(!quiet(&follower(2)) && !quiet(&replica(three())) && !quiet(&candidate(three())));
    for input in [Input::Read(ReadId(1)), Input::Suspect(NodeId(2))] {
        let mut node = follower(3);
        turn(&mut node, input.clone());
        assert!(!quiet(&node), "{input:?}");
        assert_eq!(node.suspects_leader(), matches!(input, Input::Suspect(_)));
    }
    let mut unapplied = follower(2);
    let heartbeat = Body::Heartbeat(Heartbeat { round: 1, commit: Index(3), session: Index(0) });
    let message = Message { term: Term(1), incarnation: None, body: heartbeat };
    unapplied.step(Input::Receive { from: NodeId(2), message }, &mut Vec::new());
    assert!(unapplied.commit_index() == Index(3) && !quiet(&unapplied));
    let joint = Configuration { outgoing: vec![NodeId(1), NodeId(2)], ..three() };
    let led_by_learner = Configuration { learners: vec![NodeId(2)], ..Configuration::of([1, 3].map(NodeId)) };
    for configuration in [joint, led_by_learner] {
        let mut node = replica(configuration);
        follow(&mut node, 3);
        assert!(!quiet(&node), "{:?}", node.configuration());
    }
}

#[test]
fn a_leader_is_quiet_when_a_quorum_is_there_and_all_who_are_there_have_everything() {
    let mut node = leader(three());
    let quiet = |node: &Node, away: &[u64]| node.is_quiet(|id| away.contains(&id.0));
    assert_eq!([&[][..], &[3], &[1, 3], &[2, 3]].map(|away| quiet(&node, away)), [false, true, true, false]);
    accept(&mut node, 3, 4);
    assert!(quiet(&node, &[]));
    for input in [Input::Read(ReadId(1)), Input::TransferLeadership(None), Input::Propose { count: 1, bytes: 1 }] {
        let mut busy = node.clone();
        turn(&mut busy, input.clone());
        assert!(!quiet(&busy, &[]), "{input:?}");
    }
    node.step(Input::Read(ReadId(1)), &mut Vec::new());
    assert!(!quiet(&node, &[]), "a read that is not sent yet");
}

#[test]
fn a_snapshot_replaces_the_log_only_if_the_log_does_not_have_its_last_entry() {
    for (position, installs, commit, last) in
        [(at(1, 1), false, 1, 3), (at(2, 1), false, 2, 3), (at(2, 2), true, 2, 2), (at(9, 1), true, 9, 9)]
    {
        let mut node = follower(1);
        let effects = turn(&mut node, snapshot(position, Configuration::of((1..=4).map(NodeId))));
        assert_eq!(effects.iter().any(|effect| matches!(effect, Effect::InstallSnapshot(_))), installs, "{position}");
        assert_eq!((node.commit_index().0, node.last_index().0, node.term()), (commit, last, position.term));
        assert_eq!(node.configuration().voters.len(), if installs { 4 } else { 3 });
    }
}

#[test]
fn a_snapshot_without_voters_a_snapshot_for_a_leader_and_a_late_compaction_change_nothing() {
    let mut compacted = follower(3);
    turn(&mut compacted, Input::Compacted(Index(2)));
    for (mut node, input) in [
        (follower(1), snapshot(at(9, 1), Configuration::default())),
        (leader(three()), snapshot(at(9, 2), three())),
        (compacted, Input::Compacted(Index(1))),
    ] {
        let before = node.clone();
        assert_eq!(turn(&mut node, input), []);
        assert_eq!(node, before);
    }
}

#[test]
fn a_leader_that_is_to_continue_alone_is_the_only_voter_and_commits() {
    let mut node = leader(three());
    turn(&mut node, Input::ForceNewCluster);
    (0..3 * TIMEOUT).for_each(|_| drop(turn(&mut node, Input::Tick)));
    turn(&mut node, Input::Propose { count: 1, bytes: 1 });
    assert_eq!((node.role(), &node.configuration().voters[..]), (RoleKind::Leader, &[NodeId(1)][..]));
    assert_eq!((node.commit_index(), node.peers().count()), (node.last_index(), 0));
}

/// All messages with small numbers are tried. One is well formed if a leader of its term could have taken it from a log.
#[test]
fn exactly_the_entries_that_a_log_can_have_are_well_formed() {
    const TERM: u64 = 2;
    let positions = || (0..=4).flat_map(|index| (0..=TERM + 1).map(move |term| at(index, term)));
    let run = |position: LogPosition| TermRun { first: position.index, term: position.term };
    let mut lists = vec![Vec::new()];
    lists.extend(positions().map(|one| vec![run(one)]));
    lists.extend(positions().flat_map(|one| positions().map(move |two| vec![run(one), run(two)])));
    for (prev, last) in positions().flat_map(|prev| (0..=4).map(move |last| (prev, last))) {
        for runs in &lists {
            let term_at = |index| runs.iter().rev().find(|run| run.first.0 <= index).map_or(prev.term, |run| run.term);
            let mut log: Vec<_> = (prev.index.0 + 1..=last).map(|index| run(at(index, term_at(index).0))).collect();
            let terms: Vec<Term> =
                [prev.term].into_iter().chain(log.iter().map(|run| run.term)).chain([Term(TERM)]).collect();
            log.dedup_by_key(|run| run.term);
            let possible = prev.index.0 <= last
                && (prev.index.0, prev.term.0.min(1)) != (0, 1)
                && terms.is_sorted()
                && log == *runs;
            let entries =
                Entries { prev, last: Index(last), runs: runs.clone().into(), configurations: Default::default() };
            let message = Message { term: Term(TERM), incarnation: None, body: Body::Pulled(entries) };
            assert_eq!(message.is_well_formed(), possible, "{message:?}");
        }
    }
}

/// A follower that has received and applied a fourth entry, which its disk has not taken yet.
fn ahead_of_its_disk() -> (Node, Ticket) {
    let (mut node, mut effects) = (follower(3), Vec::new());
    let runs = vec![TermRun { first: Index(4), term: Term(1) }].into();
    let entries = Entries { prev: at(3, 1), last: Index(4), runs, configurations: Default::default() };
    let body = Body::AppendEntries(AppendEntries { entries, leader_commit: Index(4), session: Index(0) });
    let message = Message { term: Term(1), incarnation: None, body };
    node.step(Input::Receive { from: NodeId(2), message }, &mut effects);
    node.flush(&OneByteEach, &mut effects);
    turn(&mut node, Input::Applied(Index(4)));
    let ticket = |effect: &Effect| if let Effect::Persist(persist) = effect { Some(persist.ticket) } else { None };
    (node, effects.iter().find_map(ticket).unwrap())
}

#[test]
fn a_follower_is_not_quiet_before_its_entries_are_durable() {
    let (mut node, ticket) = ahead_of_its_disk();
    assert!(!node.is_quiet(|_| false));
    turn(&mut node, Input::Persisted(ticket));
    assert!(node.is_quiet(|_| false));
}

#[test]
fn a_packed_replica_remembers_the_writes_that_it_waits_for() {
    let (node, ticket) = ahead_of_its_disk();
    let mut unpacked = node.pack().unpack();
    turn(&mut unpacked, Input::Persisted(ticket));
    assert_eq!(unpacked.durable_index(), Index(4));
}

#[test]
fn a_leader_yields_to_a_higher_priority_three_election_timeouts_after_its_election() {
    let mut node = leader(three().changed(&[MemberChange::SetPriority(NodeId(2), 200)]).unwrap());
    lead_for(&mut node, 3 * TIMEOUT - 1);
    assert_eq!(node.status().handing_over_to, None);
    lead_for(&mut node, 1);
    assert_eq!(node.status().handing_over_to, Some(NodeId(2)));
}

#[test]
fn a_leader_yields_to_a_higher_priority_that_is_always_one_round_trip_behind() {
    let mut node = leader(three().changed(&[MemberChange::SetPriority(NodeId(2), 200)]).unwrap());
    for _ in 0..3 * TIMEOUT {
        let sent = node.last_index();
        turn(&mut node, Input::Propose { count: 1, bytes: 1 });
        turn(&mut node, Input::Tick);
        accept(&mut node, 3, sent.0 + 1);
        accept(&mut node, 2, sent.0);
    }
    assert_eq!(node.status().handing_over_to, Some(NodeId(2)));
}

#[test]
fn voters_that_do_not_take_over_are_asked_in_turn_and_ever_more_rarely() {
    let priorities = [MemberChange::SetPriority(NodeId(2), 200), MemberChange::SetPriority(NodeId(3), 150)];
    let mut node = leader(three().changed(&priorities).unwrap());
    let mut attempts = Vec::new();
    for tick in 1..=45 * TIMEOUT {
        let before = node.status().handing_over_to;
        lead_for(&mut node, 1);
        accept(&mut node, 3, 4);
        attempts.extend(node.status().handing_over_to.filter(|_| before.is_none()).map(|to| (tick / TIMEOUT, to.0)));
    }
    assert_eq!(attempts, [(3, 2), (6, 3), (12, 2), (18, 3), (30, 2), (42, 3)]);
}

/// A driver whose disk is busy.
struct Deferring;

impl EntrySizes for Deferring {
    fn fit(&self, first: Index, last: Index, bytes_max: u64) -> (Index, u64) {
        OneByteEach.fit(first, last, bytes_max)
    }

    fn may_send(&self, _: Index) -> bool {
        false
    }
}

fn leader_of_five_entries() -> Node {
    let mut node = leader(three());
    turn(&mut node, Input::Propose { count: 1, bytes: 1 });
    accept(&mut node, 2, 5);
    node
}

/// Member 3 reports that it lacks the last committed entry, and there is a new one. Returns who gets that from two flushes.
fn receivers_with_a_straggler(node: &mut Node, second: &dyn EntrySizes) -> [Vec<u64>; 2] {
    let body = Body::AppendAccepted(AppendAccepted { matched: Index(4), session: Index(0) });
    let message = Message { term: node.term(), incarnation: None, body };
    node.step(Input::Receive { from: NodeId(3), message }, &mut Vec::new());
    node.step(Input::Propose { count: 1, bytes: 1 }, &mut Vec::new());
    let receiver = |effect| match effect {
        Effect::Send { to, message: Message { body: Body::AppendEntries(append), .. } } => {
            (append.entries.last == Index(6)).then_some(to.0)
        }
        _ => None,
    };
    [&Deferring, second].map(|sizes| {
        let mut effects = Vec::new();
        node.flush(sizes, &mut effects);
        effects.into_iter().filter_map(receiver).collect()
    })
}

#[test]
fn only_committed_entries_are_deferred_and_a_later_flush_sends_them() {
    assert_eq!(receivers_with_a_straggler(&mut leader_of_five_entries(), &Deferring), [vec![2], vec![]]);
    assert_eq!(receivers_with_a_straggler(&mut leader_of_five_entries(), &OneByteEach), [vec![2], vec![3]]);
}

#[test]
fn a_follower_that_the_quorum_needs_is_not_deferred() {
    let mut node = leader_of_five_entries();
    for _ in 0..TIMEOUT / 2 {
        turn(&mut node, Input::Tick); // member 2 is silent
    }
    assert_eq!(receivers_with_a_straggler(&mut node, &Deferring), [vec![2, 3], vec![]]);
}
