//! How entries get from the leader's log to the followers (dissertation §3.5).

use std::sync::Arc;

use crate::decision::{Decision, Ignored, StepDown};
use crate::interface::{Append, Content, Effect, EntrySizes, Refusal, Settings};
use crate::log_view::{LogView, clip_runs};
use crate::membership::Membership;
use crate::message::{
    AppendAccepted, AppendEntries, AppendRejected, Body, Entries, Heartbeat, HeartbeatReply, Message, SnapshotMeta,
};
use crate::node::Node;
use crate::planted::{bug, planted};
use crate::progress::{Pace, Progress};
use crate::quorum;
use crate::role::Role;
use crate::types::{Incarnation, Index, LogPosition, NodeId, Term, TermRun};

/// The leader gives up a snapshot after this many election timeouts if nobody reports how it ended (bug S02).
const SNAPSHOT_TIMEOUTS: u64 = 10;

/// What a follower does.
impl Node {
    /// Handles AppendEntries of the current term (§3.5; rules for receivers in Figure 3.1).
    pub(crate) fn on_append_entries(&mut self, from: NodeId, request: AppendEntries, effects: &mut Vec<Effect>) {
        let AppendEntries { entries, leader_commit, session } = request;
        if !self.has_matching_entry(entries.prev) {
            let refusal = self.refusal(entries.prev, session);
            return self.send(from, Body::AppendRejected(refusal), effects);
        }
        let (prev, last) = (entries.prev.index, entries.last);
        self.append_new_entries(entries, effects);
        let commit_before = self.commit_index;
        let Role::Follower(follower) = &mut self.role else {
            unreachable!("a replica that hears from a leader is its follower")
        };
        let acknowledged = follower.acknowledged;
        follower.verified = follower.verified.max(last);
        let verified = follower.verified;
        self.advance_commit(leader_commit, verified);
        // The request only told the commit index. That needs no reply.
        let told_only = last == prev && prev <= acknowledged && self.commit_index > commit_before;
        if let Role::Follower(follower) = &mut self.role
            && !told_only
        {
            follower.reply_due = true;
        }
    }

    /// Whether the log has the entry before the first one of a request. Committed entries are in the logs of all later
    /// leaders (Leader Completeness). So they match even if they are compacted here and cannot be compared (bug L07).
    fn has_matching_entry(&self, prev: LogPosition) -> bool {
        if prev.index > self.commit_index {
            return self.log.term_at(prev.index) == Some(prev.term);
        }
        let equal = self.log.term_at(prev.index).is_none_or(|term| term == prev.term);
        assert!(equal, "Leader Completeness: the leader of term {} lacks a committed entry: {prev}", self.current_term);
        true
    }

    /// Appends those entries that the log does not have yet. The entry before them must match.
    pub(crate) fn append_new_entries(&mut self, entries: Entries, effects: &mut Vec<Effect>) {
        let Entries { prev, last, runs, configurations } = entries;
        // Bug L01: if a late request has only entries that are here already, the log stays as it is, even if it is
        // longer.
        let Some(first) = self.first_new_entry(prev.index, &runs, last) else { return };
        assert!(first > self.commit_index, "Leader Completeness: entry {first} is committed and would be replaced");
        let mut changed = self.truncate(first);
        let runs = if first == prev.index.next() { runs } else { clip_runs(&runs, first, last) };
        self.log.append(&runs, last);
        for (index, configuration) in configurations {
            if index >= first {
                self.membership.append(index, configuration);
                changed = true;
            }
        }
        if changed {
            self.on_membership_changed();
        }
        self.durability.appended(first, last);
        self.stage(Append { first, last, runs, content: Content::Received }, effects);
    }

    /// Removes the entries from `first` on, if there are any. Returns whether this changes the configuration.
    fn truncate(&mut self, first: Index) -> bool {
        let last = self.log.last_index();
        if first > last {
            return false;
        }
        self.decide(|| Decision::Truncated { first, last });
        self.log.truncate(first);
        self.membership.truncate(first)
    }

    /// The first entry of `after + 1 ..= last` that is missing here or has another term.
    fn first_new_entry(&self, after: Index, runs: &[TermRun], last: Index) -> Option<Index> {
        if planted(bug::SHORT_REQUEST_TRUNCATES) {
            return Some(after.max(self.commit_index).next()).filter(|first| *first <= last);
        }
        self.log.first_difference(after, runs, last)
    }

    /// Handles a heartbeat. The reply waits until the term is durable, but not for entries.
    pub(crate) fn on_heartbeat(&mut self, from: NodeId, heartbeat: Heartbeat, effects: &mut Vec<Effect>) {
        self.record_heartbeat_commit(heartbeat);
        let Role::Follower(follower) = &mut self.role else {
            unreachable!("a replica that hears from a leader is its follower")
        };
        let verified = follower.verified;
        // The leader believes that this replica has entries that are not verified since its last restart. The reply
        // tells it how far they are, and it sends what is missing.
        if heartbeat.commit > verified {
            follower.reply_due = true;
        }
        self.advance_commit(heartbeat.commit, verified);
        self.reply_to_heartbeat(from, self.current_term, heartbeat, effects);
    }

    pub(crate) fn reply_to_heartbeat(&mut self, to: NodeId, term: Term, asked: Heartbeat, effects: &mut Vec<Effect>) {
        let Heartbeat { round, session, .. } = asked;
        let reply = HeartbeatReply { round, session, promise_ticks: self.promise_ticks() };
        self.send_in_term(to, term, Body::HeartbeatReply(reply), effects);
    }

    /// Tells the leader up to which index the log is both durable and equal to its own (bugs C03, C18). One message
    /// answers all requests of a turn.
    pub(crate) fn acknowledge(&mut self, effects: &mut Vec<Effect>) {
        let durable = self.durability.index();
        if !self.hard_state_is_durable() {
            return;
        }
        let leader = self.leader();
        let (Role::Follower(follower), Some(leader)) = (&mut self.role, leader) else { return };
        let matched = follower.verified.min(durable);
        let complete = durable >= follower.verified; // if not, a later reply reports the rest
        if matched > follower.acknowledged || (follower.reply_due && complete) {
            follower.acknowledged = follower.acknowledged.max(matched);
            follower.reply_due = !complete;
            let session = follower.session;
            let matched = if planted(bug::UNVERIFIED_ENTRIES_ACKNOWLEDGED) { durable } else { matched };
            self.send(leader, Body::AppendAccepted(AppendAccepted { matched, session }), effects);
        }
    }
}

/// What a leader does.
impl Node {
    /// The driver proposes entries.
    pub(crate) fn on_propose(&mut self, count: u64, bytes: u64, effects: &mut Vec<Effect>) {
        assert!(count > 0, "a proposal has at least one entry");
        let refusal = match &self.role {
            Role::Leader(leader) if leader.transfer.is_some() => Some(Refusal::Transferring),
            Role::Leader(leader) => {
                let over = leader.uncommitted_bytes.saturating_add(bytes) > self.settings.uncommitted_bytes_max;
                // A proposal that is larger than the limit is accepted if no other one is waiting.
                (over && leader.uncommitted_bytes > 0).then_some(Refusal::TooMuchUncommitted)
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => Some(Refusal::NotLeader(self.leader())),
        };
        match refusal {
            Some(refusal) => effects.push(Effect::ProposalRefused(refusal)),
            None => self.append_own(count, bytes, Content::Proposals, effects),
        }
    }

    /// Counts a tick of a leader, and does what is due: heartbeats, the check for a lost quorum, and the time limits of
    /// snapshots and transfers.
    pub(crate) fn on_leader_tick(&mut self, effects: &mut Vec<Effect>) {
        let Role::Leader(leader) = &mut self.role else { unreachable!("only leaders handle this") };
        leader.clock += 1;
        leader.heartbeat_elapsed += 1;
        let heartbeat_is_due = leader.heartbeat_elapsed >= self.settings.heartbeat_interval_ticks;
        if self.settings.check_quorum && self.has_lost_quorum() {
            return self.step_down(StepDown::NoQuorum, effects);
        }
        self.expire_snapshots();
        if heartbeat_is_due {
            self.broadcast_heartbeat(effects);
        }
        self.continue_membership_change(effects);
        self.transfer_by_priority();
        self.tick_transfer(effects);
    }

    /// Whether no quorum has been heard for an election timeout (§6.2). Such a leader cannot commit anything, and its
    /// clients should look for another one.
    fn has_lost_quorum(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let heard = quorum::reached(self.membership.current(), |voter| {
            if voter == self.id { leader.clock } else { leader.peer(voter).map_or(0, |peer| peer.last_contact) }
        });
        leader.clock - heard >= u64::from(self.settings.election_timeout_ticks)
            && !planted(bug::LEADER_WITHOUT_QUORUM_STAYS)
    }

    /// Gives up snapshots whose end nobody has reported.
    fn expire_snapshots(&mut self) {
        let timeout = u64::from(self.settings.election_timeout_ticks) * SNAPSHOT_TIMEOUTS;
        let Role::Leader(leader) = &mut self.role else { return };
        let now = leader.clock;
        for peer in &mut leader.peers {
            if matches!(peer.pace, Pace::Snapshot { since } if now - since >= timeout) {
                peer.on_snapshot_ended(None, now);
            }
        }
    }

    /// Whether a reply belongs to the current membership session of its sender, and comes from the same disk (bug M30).
    /// Each reply of this session shows that the peer is alive.
    pub(crate) fn answers_session(&mut self, from: NodeId, session: Index, incarnation: Option<Incarnation>) -> bool {
        let Role::Leader(leader) = &mut self.role else { return false };
        let now = leader.clock;
        let Some(peer) = leader.peer_mut(from) else { return false };
        if peer.session != session && !planted(bug::FORMER_SESSION_COUNTS) {
            self.decide(|| Decision::Ignores { from, why: Ignored::OtherSession });
            return false;
        }
        peer.last_contact = now;
        if peer.incarnation.is_none() {
            peer.incarnation = incarnation;
        }
        peer.incarnation == incarnation || planted(bug::REPLY_OF_ANY_DISK_COUNTS)
    }

    /// A follower has everything up to `matched` on disk.
    pub(crate) fn on_append_accepted(&mut self, from: NodeId, answer: AppendAccepted) {
        let last = self.log.last_index();
        let held = self.log.compacted().index.next();
        let Role::Leader(leader) = &mut self.role else { unreachable!("only leaders handle this") };
        let now = leader.clock;
        let Some(peer) = leader.peer_mut(from) else { return };
        if answer.matched > last {
            return; // no request had this entry
        }
        peer.on_accepted(answer.matched, held, now);
        peer.record_round(last, now, u64::from(self.settings.election_timeout_ticks));
        leader.needs_flush = true;
    }

    /// A follower does not have the entry before those of a request, or has another one there (§3.5).
    pub(crate) fn on_append_rejected(&mut self, from: NodeId, answer: AppendRejected) {
        if planted(bug::REFUSAL_COUNTS_AS_PROGRESS) {
            return self
                .on_append_accepted(from, AppendAccepted { matched: answer.hint.index, session: answer.session });
        }
        if answer.rejected == AppendRejected::FORGOTTEN {
            return self.on_forgotten(from, answer.hint);
        }
        // The follower's hint already passes over entries whose terms the leader cannot have there. Looking it up in
        // the leader's log passes over entries whose terms the follower cannot have. So each round passes over at least
        // one whole term.
        let candidate = self.log.newest_that_can_match(answer.hint);
        let Role::Leader(leader) = &mut self.role else { unreachable!("only leaders handle this") };
        let Some(peer) = leader.peer_mut(from) else { return };
        if peer.on_rejected(answer.rejected, candidate.index) {
            let behind = peer.next_index.previous();
            leader.needs_flush = true;
            self.decide(|| Decision::Probes { peer: from, behind });
        }
    }

    /// Ends the turn of a leader: commits what a quorum has, and sends what is due.
    pub(crate) fn flush_leader(&mut self, sizes: &dyn EntrySizes, effects: &mut Vec<Effect>) {
        let Role::Leader(leader) = &mut self.role else { unreachable!("only leaders handle this") };
        if !std::mem::take(&mut leader.needs_flush) {
            return;
        }
        self.commit_by_counting();
        self.release_uncommitted_bytes();
        if self.is_voted_out() && !self.hands_over() {
            self.on_transfer_leadership(None);
        }
        self.send_appends(sizes, effects);
        self.tell_departing(effects);
        self.open_read_round(effects);
        self.finish_transfer_if_ready(effects);
        self.check_progress();
    }

    /// Whether some followers lack committed entries, and neither a commit nor a transfer is waiting for them.
    fn can_spare_stragglers(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        if leader.transfer.is_some() || leader.peers.iter().all(|peer| peer.next_index > self.commit_index) {
            return false;
        }
        let kept_up_at = quorum::reached(self.membership.current(), |voter| {
            let peer = leader.peer(voter).filter(|peer| peer.match_index >= self.commit_index);
            if voter == self.id { leader.clock } else { peer.map_or(0, Progress::kept_up_at) }
        });
        2 * (leader.clock - kept_up_at) < u64::from(self.settings.election_timeout_ticks)
    }

    fn send_appends(&mut self, sizes: &dyn EntrySizes, effects: &mut Vec<Effect>) {
        let may_defer = self.can_spare_stragglers();
        let incarnation = self.incarnation();
        let Role::Leader(leader) = &mut self.role else { return };
        let sender = Sender {
            incarnation,
            log: &self.log,
            membership: &self.membership,
            settings: &self.settings,
            term: self.current_term,
            commit: self.commit_index,
            now: leader.clock,
            may_defer,
            sizes,
        };
        let listening = self.listening;
        let mut in_need = Vec::new();
        for peer in &mut leader.peers {
            let waited = matches!(peer.pace, Pace::Snapshot { .. });
            leader.needs_flush |= sender.send_entries(peer, effects) == Stop::Deferred;
            // A follower that has just restarted does not know the commit index, and there may be no new entries that
            // would tell it.
            if self.settings.tell_commit_at_once || peer.commit_sent == Index(0) {
                sender.send_commit_index(peer, effects);
            }
            if listening && !waited && matches!(peer.pace, Pace::Snapshot { .. }) {
                in_need.push(Decision::SendsSnapshot { peer: peer.id, next: peer.next_index });
            }
        }
        for decision in in_need {
            self.decide(|| decision);
        }
    }
}

/// What is needed to write messages to peers, borrowed apart from the peers themselves.
struct Sender<'a> {
    incarnation: Option<Incarnation>,
    log: &'a LogView,
    membership: &'a Membership,
    settings: &'a Settings,
    term: Term,
    commit: Index,
    now: u64,
    /// Whether the driver may make followers wait for committed entries.
    may_defer: bool,
    sizes: &'a dyn EntrySizes,
}

/// Why a follower gets no further entries in this flush.
#[derive(PartialEq, Eq)]
enum Stop {
    /// Only a message or a proposal can change that.
    Waits,
    /// The driver has asked for a later attempt.
    Deferred,
}

impl Sender<'_> {
    /// Sends entries until the follower's state or its window is a reason to wait.
    fn send_entries(&self, peer: &mut Progress, effects: &mut Vec<Effect>) -> Stop {
        while !peer.is_paused(self.settings) {
            // Bug L05: either the position before the next entry is known, or the follower needs a snapshot.
            let Some(prev) = self.log.position_at(peer.next_index.previous()) else {
                self.send_snapshot(peer, effects);
                break;
            };
            let nothing_new = prev.index == self.log.last_index();
            if nothing_new && peer.pace == Pace::Replicate {
                break;
            }
            let is_catching_up = peer.pace == Pace::Replicate && peer.next_index <= self.commit;
            if is_catching_up && self.may_defer && !self.sizes.may_send(peer.next_index) {
                return Stop::Deferred;
            }
            let (last, bytes) = if nothing_new {
                (prev.index, 0)
            } else {
                let bytes_max = self.settings.append_bytes_max.min(peer.window.bytes_left(self.settings));
                self.sizes.fit(peer.next_index, self.log.last_index(), bytes_max)
            };
            assert!(last >= prev.index && last <= self.log.last_index(), "the driver's log has other entries");
            self.send_append(peer, prev, last, effects);
            peer.on_sent(last, bytes, self.now);
            peer.commit_sent = self.commit.min(last);
        }
        Stop::Waits
    }

    /// Sends the commit index to a follower if no entries have carried it.
    fn send_commit_index(&self, peer: &mut Progress, effects: &mut Vec<Effect>) {
        let tellable = self.commit.min(peer.next_index.previous());
        if peer.pace != Pace::Replicate || tellable <= peer.commit_sent {
            return;
        }
        // Bug L06: this message follows an entry that is known to match. So the follower cannot refuse it, whatever has
        // happened to earlier messages.
        let Some(prev) = self.log.position_at(peer.match_index) else { return };
        self.send_append(peer, prev, prev.index, effects);
        peer.commit_sent = tellable;
    }

    fn send_append(&self, peer: &Progress, prev: LogPosition, last: Index, effects: &mut Vec<Effect>) {
        let first = prev.index.next();
        let (runs, configurations) = (self.log.runs_between(first, last), self.membership.between(first, last));
        let entries = Entries { prev, last, runs, configurations };
        let request = AppendEntries { entries, leader_commit: self.commit, session: peer.session };
        effects.push(self.message(peer.id, Body::AppendEntries(request)));
    }

    fn send_snapshot(&self, peer: &mut Progress, effects: &mut Vec<Effect>) {
        let silent = self.now.saturating_sub(peer.last_contact);
        if silent >= u64::from(self.settings.election_timeout_ticks) {
            // Snapshots are large, so the leader first waits until the follower answers.
            return peer.hold_probe(self.now);
        }
        peer.become_snapshot(self.now);
        let position = self.log.compacted();
        let configuration = Arc::clone(self.membership.at(position.index));
        effects.push(self.message(peer.id, Body::InstallSnapshot(SnapshotMeta { position, configuration })));
        effects.push(Effect::SendSnapshot { to: peer.id, at_least: position.index });
    }

    fn message(&self, to: NodeId, body: Body) -> Effect {
        Effect::Send { to, message: Message { term: self.term, incarnation: self.incarnation, body } }
    }
}
