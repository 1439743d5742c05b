//! Elections: when a replica starts one, and for whom it votes (dissertation §3.4, §3.6.1, §4.2.3).
//!
//! Three rules protect a leader that works. *Pre-vote*: a replica first asks whether it would win, which changes
//! nothing on any member (`pre_vote.rs`). *Stickiness*: a replica that has heard from a leader within an election
//! timeout votes for nobody else. *Check-quorum*: a leader that no longer hears from a quorum steps down, so the others
//! do not stick to it in vain.
//!
//! A replica whose connection to the leader breaks *suspects* the leader, and then ignores the second rule: it asks for
//! pre-votes at once, and grants them. If the leader is alive, this does no harm, because the others still refuse. If
//! it is dead, the group has a new one after a few ticks instead of an election timeout.

use std::sync::Arc;

use crate::configuration::Configuration;
use crate::decision::{Decision, Quiet, VoteRefusal};
use crate::extra::Suspicion;
use crate::interface::Effect;
use crate::message::{Body, RequestVote, RequestVoteReply};
use crate::node::Node;
use crate::planted::{bug, planted};
use crate::quorum::{self, Outcome};
use crate::role::{Role, Vote, Votes};
use crate::types::{Index, LogPosition, NodeId, Term};

/// For this many ticks after the connection broke, messages from a dead leader may still arrive.
pub(crate) const LAST_WORDS_TICKS: u32 = 2;

/// Whether a candidate's log is less complete than this replica's own (§3.6.1).
fn is_older(theirs: LogPosition, own: LogPosition) -> bool {
    if planted(bug::ONLY_LOG_LENGTH_COMPARED) {
        return theirs.index < own.index;
    }
    theirs < own && !planted(bug::LOGS_NOT_COMPARED)
}

impl Node {
    /// Counts one unit of time.
    pub(crate) fn on_tick(&mut self, effects: &mut Vec<Effect>) {
        self.promise_left = self.promise_left.saturating_sub(1);
        if !self.extra.forwarded.is_empty() {
            self.expire_forwarded_reads(effects);
        }
        if matches!(self.role, Role::Leader(_)) {
            self.on_leader_tick(effects);
        } else {
            self.on_election_tick(effects);
            self.extra.relax();
            self.durability.relax();
        }
    }

    fn on_election_tick(&mut self, effects: &mut Vec<Effect>) {
        self.timer.elapsed = self.timer.elapsed.saturating_add(1);
        if self.extra.suspicion.is_some() {
            self.tick_suspicion();
        }
        if quorum::is_sole_voter(self.membership.current(), self.id) {
            // It needs no other votes, and only waits for its own disk.
            if !self.is_candidate() {
                self.start_election(false, effects);
            }
        } else if self.timer.elapsed >= self.timer.timeout {
            self.on_election_timeout(effects);
        }
    }

    /// No leader was heard for an election timeout: starts an election if this replica may.
    fn on_election_timeout(&mut self, effects: &mut Vec<Effect>) {
        let after = self.timer.elapsed;
        self.decide(|| Decision::ElectionTimedOut { after });
        // This also applies if no election follows. A replica that does not hear its leader must not refuse others
        // because of it.
        if matches!(self.role, Role::Follower(_)) {
            self.set_leader(None, effects);
        }
        // An election ended without a result. If a voter has a newer log, this replica asks it for the missing entries.
        let undecided = match &self.role {
            Role::PreCandidate(votes) | Role::Candidate(votes) => votes.clone(),
            Role::Follower(_) | Role::Leader(_) => Votes::default(),
        };
        if self.membership.current().attributes(self.id).priority == 0 {
            self.stay_quiet(Quiet::PriorityZero);
        } else {
            self.campaign(effects);
        }
        self.pull_from_best(&undecided, effects);
        if matches!(self.role, Role::Follower(_)) {
            self.ask_whether_member(effects);
        }
    }

    /// Adopts the term of a member that is not its leader. The election timer continues as before: otherwise a member
    /// that cannot win could again and again delay this replica, which may be the only one that can (Figure 3.1: only a
    /// message from the leader and a vote restart the timer).
    pub(crate) fn adopt_term_of_non_leader(&mut self, term: Term, effects: &mut Vec<Effect>) {
        let waits = (self.timer.elapsed, self.timer.timeout);
        let led = matches!(self.role, Role::Leader(_));
        self.become_follower(term, None, effects);
        if !led {
            (self.timer.elapsed, self.timer.timeout) = waits;
        }
    }

    fn tick_suspicion(&mut self) {
        let Some(suspicion) = &mut self.extra.suspicion else { return };
        suspicion.ticks_left -= 1;
        if suspicion.ticks_left == 0 {
            self.extra.suspicion = None;
            self.reset_election_timer();
        }
    }

    /// Starts a new wait for a leader.
    pub(crate) fn reset_election_timer(&mut self) {
        let waits_longer = self.voters_to_go_first();
        let base = self.settings.election_timeout_ticks;
        let timer = &mut self.timer;
        timer.elapsed = 0;
        timer.timeout = match self.extra.suspicion {
            None => timer.draw(&self.settings, self.role.kind()).saturating_add(waits_longer * base / 2),
            // While the leader is suspected, another member is probably being elected. That takes two rounds of
            // messages and writes, so a part of the usual time is enough to see whether it failed.
            Some(_) => {
                let quarter = (base / 4).max(1);
                quarter + timer.random.below(quarter)
            }
        };
    }

    /// The number of voters with a higher priority, at most two. This replica waits longer, so that they can start an
    /// election first.
    pub(crate) fn voters_to_go_first(&self) -> u32 {
        let configuration = self.membership.current();
        if configuration.attributes.is_empty() {
            return 0;
        }
        let own = configuration.attributes(self.id).priority;
        let first = configuration.voters.iter().filter(|id| configuration.attributes(**id).priority > own).count();
        u32::try_from(first.min(2)).expect("at most two")
    }

    pub(crate) fn is_candidate(&self) -> bool {
        matches!(self.role, Role::Candidate(_))
    }

    /// Tries again after one to three ticks.
    pub(crate) fn retry_soon(&mut self) {
        self.timer.elapsed = 0;
        self.timer.timeout = 1 + self.timer.random.below(3) + 2 * self.voters_to_go_first();
    }

    /// The connection to a member broke. A leader sends the lost messages again. A follower whose leader it was looks
    /// for another one.
    pub(crate) fn on_suspect(&mut self, peer: NodeId, effects: &mut Vec<Effect>) {
        if let Role::Leader(leader) = &mut self.role {
            if let Some(progress) = leader.peer_mut(peer) {
                progress.on_reset();
                leader.needs_flush = true;
            }
            if leader.transfer.is_some_and(|transfer| transfer.target == peer) {
                self.abort_transfer(effects);
            }
            return;
        }
        if self.begin_suspicion(peer) && self.timer.timeout == 0 {
            self.start_pre_vote(effects);
        }
    }

    /// Suspects a member, and sets the election timer to a few ticks. False if it is not the leader, or already suspected.
    pub(crate) fn begin_suspicion(&mut self, peer: NodeId) -> bool {
        if self.leader() != Some(peer) || self.extra.suspicion.is_some() {
            return false;
        }
        self.decide(|| Decision::Suspects(peer));
        let ticks_left = self.settings.election_timeout_ticks.max(1);
        self.extra.suspicion = Some(Suspicion { leader: peer, ticks_left });
        self.timer.elapsed = 0;
        self.timer.timeout = self.timer.random.below(3) + 2 * self.voters_to_go_first();
        true
    }

    /// The leader has stepped down, so promises to it no longer hold.
    pub(crate) fn on_resigned(&mut self, from: NodeId, effects: &mut Vec<Effect>) {
        if self.leader() == Some(from) {
            self.promise_left = 0;
            self.on_suspect(from, effects);
        }
    }

    /// Ends the suspicion against the leader. Returns whether there was one.
    pub(crate) fn forget_suspicion(&mut self) -> bool {
        self.extra.suspicion.is_some() && self.extra.suspicion.take().is_some()
    }

    /// Called for each message from the leader of the current term.
    pub(crate) fn hear_leader(&mut self, from: NodeId, session: Index, effects: &mut Vec<Effect>) {
        self.become_follower(self.current_term, Some(from), effects);
        self.restart_timer_for(from);
        self.renew_promise();
        self.enter_session(session);
    }

    /// Restarts the election timer, unless this leader is suspected to be dead.
    fn restart_timer_for(&mut self, leader: NodeId) {
        // Messages from a dead leader may arrive shortly after the connection broke. Only later ones show that it is
        // alive.
        let base = self.settings.election_timeout_ticks.max(1);
        let too_soon =
            |suspicion: &Suspicion| suspicion.leader == leader && suspicion.ticks_left + LAST_WORDS_TICKS > base;
        if !self.extra.suspicion.as_ref().is_some_and(too_soon) {
            if self.forget_suspicion() {
                self.reset_election_timer();
            }
            self.timer.elapsed = 0;
        }
    }

    /// The membership session that the leader has named. A new one begins if this replica was removed and added again.
    fn enter_session(&mut self, session: Index) {
        let Role::Follower(follower) = &mut self.role else {
            unreachable!("a replica that hears from a leader is its follower")
        };
        if session > follower.session {
            // In a new session, the leader knows nothing about this log, so everything must be acknowledged again.
            follower.session = session;
            follower.acknowledged = Index(0);
            follower.heartbeat_commit = Index(0);
            follower.reply_due = true;
        }
    }

    /// Why a vote for `from` would disturb a working leader, if it would (§4.2.3). The leader itself may always ask
    /// (bug V23).
    pub(crate) fn would_disturb_leader(&self, from: NodeId) -> Option<VoteRefusal> {
        let leader = self.leader();
        let leads = matches!(self.role, Role::Leader(_));
        if leader == Some(from) {
            return None;
        }
        if self.promise_left > 0 {
            return Some(VoteRefusal::Promised { ticks_left: self.promise_left });
        }
        // Without check-quorum, a leader that nobody can reach does not step down. It must be possible to replace it.
        let sticks = self.hears_leader() || planted(bug::SILENT_LEADER_PROTECTED) && self.term_leader.get().is_some();
        (self.settings.check_quorum && sticks).then_some(VoteRefusal::LeaderIsHeard(leader.filter(|_| !leads)))
    }

    /// Whether this replica has recently heard from a leader, or leads itself.
    pub(crate) fn hears_leader(&self) -> bool {
        let heard = matches!(self.role, Role::Leader(_)) || self.timer.elapsed < self.settings.election_timeout_ticks;
        self.leader().is_some() && self.extra.suspicion.is_none() && heard
    }

    /// Starts an election, with a pre-vote first if the settings say so.
    pub(crate) fn campaign(&mut self, effects: &mut Vec<Effect>) {
        if self.is_candidate() && !self.hard_state_is_durable() {
            // The last request for votes still waits for the disk. Entering another term would not help.
            return self.stay_quiet(Quiet::DiskIsSlow);
        }
        if self.settings.pre_vote || self.extra.suspicion.is_some() {
            self.start_pre_vote(effects);
        } else {
            self.start_election(false, effects);
        }
    }

    /// Why this replica must not start an election, if there is a reason. Learners and replicas outside the
    /// configuration never do, whatever the occasion (bug M24).
    pub(crate) fn must_stay_quiet(&self, transfer: bool) -> Option<Quiet> {
        if self.excluded || self.is_stranger() {
            Some(Quiet::Excluded)
        } else if !self.electorate().is_voter(self.id) {
            Some(Quiet::NoVoter)
        } else if self.promise_left > 0 && !transfer {
            Some(Quiet::Promised)
        } else {
            None
        }
    }

    /// The configuration whose voters decide elections: the one in force, as for all other decisions.
    pub(crate) fn electorate(&self) -> &Arc<Configuration> {
        if planted(bug::ELECTION_BY_COMMITTED_MEMBERSHIP) {
            self.membership.at(self.commit_index)
        } else {
            self.membership.current()
        }
    }

    pub(crate) fn stay_quiet(&mut self, why: Quiet) {
        self.decide(|| Decision::StaysQuiet(why));
        self.reset_election_timer();
    }

    /// Enters a new term as a candidate and asks for votes. `transfer` means that the leader asked for this election
    /// (§3.10).
    pub(crate) fn start_election(&mut self, transfer: bool, effects: &mut Vec<Effect>) {
        if matches!(self.role, Role::Leader(_)) {
            return;
        }
        if let Some(why) = self.must_stay_quiet(transfer) {
            return self.stay_quiet(why);
        }
        self.become_candidate(effects);
        // `send` keeps these requests back until the new term and this replica's own vote are durable (bug V05).
        self.request_votes(self.current_term, false, transfer, effects);
    }

    pub(crate) fn request_votes(&mut self, term: Term, pre_vote: bool, transfer: bool, effects: &mut Vec<Effect>) {
        let request = RequestVote { last: self.log.last_position(), pre_vote, transfer };
        for voter in self.electorate().members() {
            if voter != self.id && self.electorate().is_voter(voter) {
                self.send_in_term(voter, term, Body::RequestVote(request), effects);
            }
        }
    }

    /// Whether the candidate cannot belong to the group to which this replica will be added. Every possible leader of
    /// that group has entries. A candidate without any is a first member that has lost its disk, or belongs to another
    /// group.
    fn waits_for_another_group(&self, request: &RequestVote) -> bool {
        self.configuration().members().is_empty() && request.last == LogPosition::START
    }

    /// Handles RequestVote of the current term (§3.4; rules for receivers in Figure 3.1).
    pub(crate) fn on_request_vote(&mut self, from: NodeId, request: RequestVote, effects: &mut Vec<Effect>) {
        let refusal = self.vote_refusal(from, &request);
        if refusal.is_none() {
            self.vote_for(from);
            // Whoever gives a vote also gives the candidate time to win: it stops asking for pre-votes, and restarts
            // its timer (bug V18).
            if matches!(self.role, Role::PreCandidate(_)) {
                self.become_follower(self.current_term, None, effects);
            }
            self.reset_election_timer();
        }
        self.record_vote_decision(from, self.current_term, false, refusal);
        let last = self.log.last_position();
        let reply = RequestVoteReply { granted: refusal.is_none(), pre_vote: false, last };
        self.send(from, Body::RequestVoteReply(reply), effects);
    }

    /// Why `from` does not get this replica's vote in the current term, if there is a reason.
    fn vote_refusal(&self, from: NodeId, request: &RequestVote) -> Option<VoteRefusal> {
        // The same candidate gets the same answer if it asks twice.
        if let Some(candidate) = self.voted_for().filter(|candidate| *candidate != from) {
            return Some(VoteRefusal::Voted(candidate));
        }
        // §6.4.1: the promise to a leader holds in later terms too.
        let promised = self.promise_left > 0 && !request.transfer;
        self.log_refusal(request)
            .or_else(|| promised.then_some(VoteRefusal::Promised { ticks_left: self.promise_left }))
    }

    /// Why a candidate with this log cannot have the vote. Its log must contain every committed entry (§3.6.1).
    pub(crate) fn log_refusal(&self, request: &RequestVote) -> Option<VoteRefusal> {
        let own = self.log.last_position();
        if self.waits_for_another_group(request) {
            Some(VoteRefusal::FoundsAnother)
        } else if is_older(request.last, own) && !(planted(bug::TRANSFER_SKIPS_LOG_COMPARISON) && request.transfer) {
            Some(VoteRefusal::LogIsNewer { own, theirs: request.last })
        } else {
            None
        }
    }

    pub(crate) fn record_vote_decision(
        &mut self,
        to: NodeId,
        term: Term,
        pre_vote: bool,
        refusal: Option<VoteRefusal>,
    ) {
        self.decide(|| match refusal {
            None => Decision::VoteGranted { to, term, pre_vote },
            Some(why) => Decision::VoteRefused { to, term, pre_vote, why },
        });
    }

    /// Whether a vote was granted to another incarnation of this member. A reply does not name the candidate's disk, but
    /// no voter grants its vote to a log that is older than its own. Without this check, the former disk of a member
    /// that was removed and added again could be elected with the votes for the new disk (decision 13).
    pub(crate) fn is_vote_for_another_disk(&self, reply: &RequestVoteReply) -> bool {
        // The second bug makes voters grant such votes, and this check would hide it.
        if planted(bug::VOTE_FOR_ANOTHER_DISK_COUNTS) || planted(bug::TRANSFER_SKIPS_LOG_COMPARISON) {
            return false;
        }
        reply.granted && is_older(self.log.last_position(), reply.last)
    }

    /// A voter has replied to this candidate.
    pub(crate) fn on_vote(&mut self, from: NodeId, reply: RequestVoteReply, effects: &mut Vec<Effect>) {
        let Role::Candidate(votes) = &mut self.role else { unreachable!("only candidates handle this") };
        votes.record(Vote { voter: from, granted: reply.granted, last: reply.last });
        self.decide_election(effects);
    }

    /// Counts this candidate's own vote once it is durable (bugs V07, C20).
    pub(crate) fn count_own_vote(&mut self, effects: &mut Vec<Effect>) {
        let durable = self.hard_state_is_durable();
        let own = self.own_vote();
        let Role::Candidate(votes) = &mut self.role else { unreachable!("only candidates handle this") };
        if durable && votes.of(self.id).is_none() {
            votes.record(own);
            self.decide_election(effects);
        }
    }

    fn decide_election(&mut self, effects: &mut Vec<Effect>) {
        let Role::Candidate(votes) = &self.role else { unreachable!("only candidates handle this") };
        let dead = self.extra.suspicion.map(|suspicion| suspicion.leader);
        // A dead leader will not reply. Counting it as a refusal shows at once if no majority is possible.
        let vote = |voter| votes.of(voter).or_else(|| (Some(voter) == dead).then_some(false));
        let term = self.current_term;
        match quorum::outcome(self.electorate(), vote) {
            Outcome::Won => {
                self.decide(|| Decision::ElectionDecided { term, pre_vote: false, won: true });
                self.become_leader(effects);
            }
            Outcome::Lost => {
                let votes = votes.clone();
                self.decide(|| Decision::ElectionDecided { term, pre_vote: false, won: false });
                if dead.is_some() {
                    self.retry_soon(); // otherwise when the election timer ends
                }
                self.pull_from_best(&votes, effects);
            }
            Outcome::Open => {}
        }
    }

    /// The leader transfers leadership to this replica (§3.10), which starts an election at once and without a pre-vote
    /// (bug T02).
    pub(crate) fn on_timeout_now(&mut self, from: NodeId, effects: &mut Vec<Effect>) {
        if self.leader() == Some(from) {
            self.start_election(true, effects);
        }
    }
}
