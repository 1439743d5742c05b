//! The properties that concern a single member. They are asserted in each of its turns.

use std::sync::Arc;

use kontiki_raft::{Body, Effect, Index, Input, Message, NodeId};

use super::event::Event;
use super::member::{Member, PendingRead};
use super::quorums;

/// What a message promises is durable (bugs V05 to V08, C16 to C18).
pub fn check_message(sender: &Member, to: NodeId, message: &Message) {
    let Member { id, node, disk, log, .. } = sender;
    let term = message.term;
    let voted = disk.hard_state.voted_for;
    match &message.body {
        // These name a term that nobody has entered.
        Body::RequestVote(request) if request.pre_vote => return,
        Body::RequestVoteReply(reply) if reply.pre_vote => return,
        Body::RequestVote(_) => assert_eq!(voted, Some(*id), "{id} stands without a durable vote for itself"),
        Body::RequestVoteReply(reply) if reply.granted => {
            assert_eq!((disk.hard_state.term, voted), (term, Some(to)), "{id} gives a vote that is not durable");
        }
        Body::AppendAccepted(answer) => {
            let held = disk.log.common(log);
            assert!(answer.matched <= held, "{id} accepts {} and holds {held}", answer.matched);
        }
        // A removed leader steps down in the same step, and then no longer knows its peers.
        Body::TimeoutNow if sender.leads() => {
            let is_up_to_date = node.peers().any(|peer| peer.id == to && peer.match_index == log.last());
            assert!(is_up_to_date, "Transfer: {to} is told to start an election before it has the whole log");
        }
        _ => {}
    }
    assert!(term <= disk.hard_state.term, "{id} speaks in term {term}, which is not durable");
}

/// A read sees everything that was committed before it began (§6.4).
pub fn check_read(read: PendingRead, index: Index) {
    let committed = read.committed;
    assert!(index >= committed, "Linearizable Reads: read index {index}, but {committed} was already committed");
}

/// What must not change between two restarts.
pub fn check_step(before: &Member, after: &Member, event: Event) {
    let id = after.id;
    let old = &before.node;
    let new = &after.node;
    assert!(new.term() >= old.term(), "{id}: the term falls");
    assert!(new.commit_index() >= old.commit_index(), "{id}: the commit index falls");
    assert!(new.applied() >= old.applied(), "{id}: the applied index falls");
    if new.term() == old.term() {
        assert!(old.voted_for().is_none() || old.voted_for() == new.voted_for(), "{id}: the vote changes");
        if before.leads() && after.leads() {
            let kept = before.log.common(&after.log) == before.log.last();
            assert!(kept, "Leader Append-Only: {id} loses entries");
        }
    }
    if old.hands_over() && matches!(event, Event::Propose(_) | Event::Change(_)) {
        assert_eq!(after.log, before.log, "Transfer: {id} appends entries during a transfer");
    }
    if !before.leads() {
        assert!(!new.hands_over(), "Transfer: {id} continues the transfer of an earlier leadership");
    }
}

/// Pulled entries commit nothing, and only ever make a log more up to date. The safety of pulling rests on both.
pub fn check_pull(before: &Member, after: &Member) {
    let old = before.node.last_position();
    let new = after.node.last_position();
    assert!(new >= old, "Pull: the end of the log falls from {old} to {new}");
    // A member that has become the only voter elects itself in the same turn, and then commits as a leader.
    if !after.leads() {
        assert_eq!(after.node.commit_index(), before.node.commit_index(), "Pull: pulled entries are committed");
    }
}

/// What must always be true of a single member.
pub fn check_state(member: &Member) {
    let Member { id, node, disk, log, reads, .. } = member;
    assert_eq!(node.last_index(), log.last(), "{id}: the core's log ends elsewhere");
    assert_eq!(node.compacted(), log.compacted, "{id}: the core's log begins elsewhere");
    let terms = log.indexed().all(|(index, entry)| node.term_at(index) == Some(entry.term));
    assert!(terms, "{id}: the core has other terms than the log");
    let held = disk.log.common(log);
    assert!(node.durable_index() <= held, "{id} takes {} for durable and holds {held}", node.durable_index());
    // Bug R04: nobody would ever answer such a read.
    assert!(reads.is_empty() || node.leader().is_some(), "{id}: a read still waits although its leader is gone");
    // The newest configuration in the log is in force. Any majority of one configuration and any of the next have a
    // common member.
    let mut previous = Arc::clone(&log.base);
    for (_, next) in log.configurations() {
        let overlap = previous.voters.is_empty() || quorums::share(&previous, &next);
        assert!(overlap, "{id}: quorums of {previous:?} and {next:?} are apart");
        previous = next;
    }
    assert_eq!(*node.configuration(), previous, "{id}: another configuration is in force");
}

/// A replica that reports itself as quiet gets no more ticks (decision 42), so nothing may depend on one.
pub fn check_quiescent(member: &Member) {
    let Member { id, node, log, writes, reads, .. } = member;
    assert!(reads.is_empty(), "Quiescence: {id} is quiet while a read waits");
    assert!(writes.is_empty(), "Quiescence: {id} is quiet while a write is in progress");
    assert_eq!(node.applied(), log.last(), "Quiescence: {id} is quiet with entries that are not applied");
    assert!(node.leader().is_some(), "Quiescence: {id} is quiet without a leader");
    assert!(!node.hands_over(), "Quiescence: {id} is quiet during a transfer");
    let all_caught_up = node.peers().all(|peer| peer.match_index == log.last());
    assert!(all_caught_up, "Quiescence: {id} is quiet while a follower lacks entries");

    let mut ticked = node.clone();
    let mut effects = Vec::new();
    ticked.step(Input::Tick, &mut effects);
    ticked.flush(log, &mut effects);
    let is_heartbeat =
        |effect: &Effect| matches!(effect, Effect::Send { message: Message { body: Body::Heartbeat(_), .. }, .. });
    assert!(effects.iter().all(is_heartbeat), "Quiescence: a tick of {id} would cause {effects:?}");
}
