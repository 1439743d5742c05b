//! The state of a replica for people and metrics. If there is no leader, or if entries are not committed, it says why.

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use crate::configuration::Configuration;
use crate::interface::Leadership;
use crate::leader::Leader;
use crate::node::Node;
use crate::planted::{bug, planted};
use crate::progress::{Pace, Progress};
use crate::quorum;
use crate::role::Role;
use crate::types::{Incarnation, Index, NodeId};

/// A copy of what a replica knows.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Status {
    /// The identity of this replica.
    pub id: NodeId,
    /// The term, the leader and this replica's role.
    pub leadership: Leadership,
    /// The candidate that has this replica's vote in the current term.
    pub voted_for: Option<NodeId>,
    /// The last index that is known to be committed.
    pub commit_index: Index,
    /// The last index that the state machine has applied.
    pub applied: Index,
    /// The first index in the log.
    pub first_index: Index,
    /// The last index in the log.
    pub last_index: Index,
    /// The last index of the log that is on disk.
    pub durable_index: Index,
    /// The configuration in force.
    pub configuration: Arc<Configuration>,
    /// The index of the configuration. If this is greater than `commit_index`, the configuration is not committed.
    pub configuration_index: Index,
    /// If this replica knows no leader: the reason.
    pub no_leader: Option<NoLeader>,
    /// On a leader with uncommitted entries: the reason.
    pub not_committed: Option<NotCommitted>,
    /// On a leader that transfers its leadership: the target.
    pub handing_over_to: Option<NodeId>,
    /// On a leader: whether it may serve reads by its lease now.
    pub holds_lease: bool,
    /// On a leader: what it knows about the others.
    pub peers: Vec<PeerStatus>,
}

/// What a leader knows about another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PeerStatus {
    /// The identity of the member.
    pub id: NodeId,
    /// Up to this index, the member's log is on disk and equal to the leader's.
    pub match_index: Index,
    /// The next entry to send.
    pub next_index: Index,
    /// How the leader sends entries to it.
    pub pace: PaceKind,
    /// The number of messages with entries that are on their way.
    pub inflight: usize,
    /// Whether the leader has heard from it within an election timeout.
    pub active: bool,
    /// Ticks since the leader last heard from it.
    pub silent_ticks: u64,
    /// The configuration entry with which this leader added it, or zero if it was a member when the leader was elected.
    pub session: Index,
    /// The disk with which it answers.
    pub incarnation: Option<Incarnation>,
    /// Whether it could vote without delaying commits (§4.2.1).
    pub caught_up: bool,
}

/// How a leader sends entries to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PaceKind {
    /// It looks for the last entry that both logs have.
    Probe,
    /// It sends entries without waiting for each reply.
    Replicate,
    /// It waits until a snapshot is installed.
    Snapshot,
}

/// Why a replica knows no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NoLeader {
    /// It is not a member, or was told so.
    Excluded,
    /// It waits to be added to a group.
    WaitsToJoin,
    /// It is not a voter, and waits to hear from a leader.
    Waits,
    /// It waits until its election timeout has passed.
    TimerRuns {
        /// Ticks until then.
        ticks_left: u32,
    },
    /// It has asked the others for pre-votes.
    Asks {
        /// Voters that have agreed.
        granted: usize,
        /// Voters that have refused.
        refused: usize,
        /// All voters.
        voters: usize,
    },
    /// It has started an election.
    Stands {
        /// Voters that have voted for it.
        granted: usize,
        /// Voters that have refused.
        refused: usize,
        /// All voters.
        voters: usize,
    },
    /// It has started an election, but its own vote is not on disk yet.
    WaitsForDisk,
}

/// Why a leader's entries are not committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NotCommitted {
    /// No quorum was heard within half an election timeout.
    NoQuorumHeard {
        /// Voters that were heard, including this leader if it is a voter.
        heard: usize,
        /// All voters.
        voters: usize,
    },
    /// A quorum has only entries of earlier terms (§3.6.2). An entry of the current term is on its way.
    EarlierTerm,
    /// The entries are on their way. A quorum was heard.
    InFlight {
        /// The last index that a quorum has on disk.
        held: Index,
    },
}

impl Node {
    /// Copies what this replica knows.
    #[must_use]
    pub fn status(&self) -> Status {
        let leader = self.as_leader();
        Status {
            id: self.id(),
            leadership: self.leadership(),
            voted_for: self.voted_for(),
            commit_index: self.commit_index(),
            applied: self.applied(),
            first_index: self.first_index(),
            last_index: self.last_index(),
            durable_index: self.durable_index(),
            configuration: Arc::clone(self.configuration()),
            configuration_index: self.membership.index(),
            no_leader: self.why_no_leader(),
            not_committed: leader.and_then(|leader| self.why_not_committed(leader)),
            handing_over_to: leader.and_then(|leader| leader.transfer).map(|transfer| transfer.target),
            holds_lease: self.holds_lease(),
            peers: self.peers().collect(),
        }
    }

    /// On a leader: what it knows about the others. Unlike [`Node::status`], this copies nothing else.
    pub fn peers(&self) -> impl Iterator<Item = PeerStatus> + '_ {
        let leader = self.as_leader();
        let clock = leader.map_or(0, |leader| leader.clock);
        leader.into_iter().flat_map(|leader| &leader.peers).map(move |peer| self.peer_status(peer, clock))
    }

    /// The ticks since this replica last heard a leader, and the number after which it starts an election. `None` on a
    /// leader.
    #[must_use]
    pub fn election_timer(&self) -> Option<(u32, u32)> {
        self.as_leader().is_none().then_some((self.timer.elapsed, self.timer.timeout))
    }

    /// On a candidate: the voters that have answered its request for votes or pre-votes, and whether they agreed.
    pub fn votes(&self) -> impl Iterator<Item = (NodeId, bool)> + '_ {
        let votes = match &self.role {
            Role::PreCandidate(votes) | Role::Candidate(votes) => Some(votes),
            Role::Follower(_) | Role::Leader(_) => None,
        };
        votes.into_iter().flat_map(crate::role::Votes::all)
    }

    /// Whether this replica leads, and its followers that have caught up are a quorum without it.
    #[must_use]
    pub fn followers_are_quorum(&self) -> bool {
        let keeps_up = |voter| self.peers().any(|peer| peer.id == voter && peer.caught_up);
        quorum::reached(self.configuration(), |voter| u64::from(keeps_up(voter))) == 1
    }

    /// The bytes of this leader's proposals that are not yet both committed and on its own disk, and the largest number
    /// of them that was proposed at once.
    #[must_use]
    pub fn uncommitted_bytes(&self) -> (u64, u64) {
        self.as_leader().map_or((0, 0), |leader| {
            let at_once = leader.uncommitted.iter().map(|(_, bytes)| *bytes).max();
            (leader.uncommitted_bytes, at_once.unwrap_or(0))
        })
    }

    /// Whether the connection to the leader broke, so that this replica looks for another one.
    #[must_use]
    pub fn suspects_leader(&self) -> bool {
        self.extra.suspicion.is_some()
    }

    /// Whether nothing is under way in this replica: no entry, vote, read, transfer or change of membership. It will then
    /// do nothing but send heartbeats or measure the time since the last one.
    ///
    /// A driver with many groups may leave out the ticks of such a replica while it knows in another way that the leader
    /// is alive, and on a leader, that a quorum is. Followers may still have to hear that the last entries are committed. A
    /// leader ignores members for which `is_away` is true. Give it ticks
    /// again when they return. With a [`Lease`](crate::Lease) no replica is quiet, because leases are measured in ticks.
    #[must_use]
    pub fn is_quiet(&self, is_away: impl Fn(NodeId) -> bool) -> bool {
        let (configuration, last) = (self.configuration(), self.log.last_index());
        let settled = self.commit_index == last
            && self.last_applied == last
            && self.durable_index() == last
            && self.hard_state_is_durable()
            && self.extra.is_settled()
            && configuration.lease.is_none()
            && !configuration.is_joint()
            && self.promise_left == 0;
        let is_present = |id: &NodeId| *id == self.id || !is_away(*id);
        settled
            && match &self.role {
                Role::Leader(leader) => {
                    let own_priority = configuration.attributes(self.id).priority;
                    let waits_for_change = |peer: &Progress| {
                        let attributes = configuration.attributes(peer.id);
                        attributes.promote && configuration.is_learner(peer.id)
                            || attributes.priority > own_priority && configuration.is_voter(peer.id)
                            || attributes.incarnation.is_none() && peer.incarnation.is_some()
                    };
                    let follows =
                        |peer: &Progress| peer.has_everything(last) && !waits_for_change(peer) || !is_present(&peer.id);
                    leader.committed_in_own_term
                        && leader.transfer.is_none()
                        && leader.reads.fresh.is_empty()
                        && (leader.reads.unconfirmed.is_empty() || planted(bug::QUIET_WITH_PENDING_READS))
                        && leader.peers.iter().all(follows)
                        && quorum::reached(configuration, |voter| u64::from(is_present(&voter))) == 1
                }
                Role::Follower(_) => self.leader().is_some_and(|leader| configuration.is_voter(leader)),
                Role::PreCandidate(_) | Role::Candidate(_) => false,
            }
    }

    fn as_leader(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => None,
        }
    }

    fn peer_status(&self, peer: &Progress, clock: u64) -> PeerStatus {
        let timeout = u64::from(self.settings.election_timeout_ticks);
        let silent_ticks = clock.saturating_sub(peer.last_contact);
        PeerStatus {
            id: peer.id,
            match_index: peer.match_index,
            next_index: peer.next_index,
            pace: match peer.pace {
                Pace::Probe(_) => PaceKind::Probe,
                Pace::Replicate => PaceKind::Replicate,
                Pace::Snapshot { .. } => PaceKind::Snapshot,
            },
            inflight: peer.window.len(),
            active: silent_ticks < timeout,
            silent_ticks,
            session: peer.session,
            incarnation: peer.incarnation,
            caught_up: peer.has_caught_up(self.log.last_index(), clock, timeout),
        }
    }

    fn why_no_leader(&self) -> Option<NoLeader> {
        if self.leader().is_some() {
            return None;
        }
        let configuration = self.membership.current();
        let voters: Vec<NodeId> =
            configuration.members().into_iter().filter(|member| configuration.is_voter(*member)).collect();
        let count = |votes: &crate::role::Votes, granted| {
            voters.iter().filter(|voter| votes.of(**voter) == Some(granted)).count()
        };
        Some(match &self.role {
            _ if voters.is_empty() => NoLeader::WaitsToJoin,
            _ if self.excluded || !configuration.is_member(self.id) => NoLeader::Excluded,
            Role::Candidate(_) if !self.hard_state_is_durable() => NoLeader::WaitsForDisk,
            Role::PreCandidate(votes) => {
                NoLeader::Asks { granted: count(votes, true), refused: count(votes, false), voters: voters.len() }
            }
            Role::Candidate(votes) => {
                NoLeader::Stands { granted: count(votes, true), refused: count(votes, false), voters: voters.len() }
            }
            Role::Follower(_) | Role::Leader(_) if !configuration.is_voter(self.id) => NoLeader::Waits,
            Role::Follower(_) | Role::Leader(_) => NoLeader::TimerRuns { ticks_left: self.timer.ticks_left() },
        })
    }

    fn why_not_committed(&self, leader: &Leader) -> Option<NotCommitted> {
        if self.commit_index == self.log.last_index() {
            return None;
        }
        let configuration = self.membership.current();
        let recent = leader.clock.saturating_sub(u64::from(self.settings.election_timeout_ticks) / 2);
        let is_heard =
            |voter: NodeId| voter == self.id || leader.peer(voter).is_some_and(|peer| peer.last_contact >= recent);
        if quorum::reached(configuration, |voter| u64::from(is_heard(voter))) == 0 {
            let members = configuration.members();
            let voters = members.iter().filter(|member| configuration.is_voter(**member));
            let heard = voters.clone().filter(|voter| is_heard(**voter)).count();
            return Some(NotCommitted::NoQuorumHeard { heard, voters: voters.count() });
        }
        let held = self.held_by_quorum(leader);
        Some(match self.log.term_at(held) {
            Some(term) if held > self.commit_index && term < self.current_term => NotCommitted::EarlierTerm,
            _ => NotCommitted::InFlight { held },
        })
    }
}

impl fmt::Display for NoLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NoLeader::Excluded => write!(f, "this replica is not a member of its group"),
            NoLeader::WaitsToJoin => write!(f, "this replica is waiting to be added to a group"),
            NoLeader::Waits => write!(f, "this replica is not a voter and is waiting to hear from a leader"),
            NoLeader::TimerRuns { ticks_left } => write!(f, "the election timeout expires in {ticks_left} ticks"),
            NoLeader::Asks { granted, refused, voters } => {
                write!(f, "pre-vote in progress: {granted} granted and {refused} rejected of {voters} voters")
            }
            NoLeader::Stands { granted, refused, voters } => {
                write!(f, "election in progress: {granted} granted and {refused} rejected of {voters} voters")
            }
            NoLeader::WaitsForDisk => write!(f, "this candidate is waiting for its own vote to be persisted"),
        }
    }
}

impl Error for NoLeader {}

impl fmt::Display for NotCommitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotCommitted::NoQuorumHeard { heard, voters } => {
                write!(f, "only {heard} of {voters} voters are responding")
            }
            NotCommitted::EarlierTerm => write!(f, "a quorum has only entries from earlier terms"),
            NotCommitted::InFlight { held } => {
                write!(f, "replication in progress: a quorum has all entries up to {held}")
            }
        }
    }
}

impl Error for NotCommitted {}
