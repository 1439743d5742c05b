//! One replica of one group: what it knows, how it starts, and what a driver may read.

use std::sync::Arc;

use crate::configuration::Configuration;
use crate::decision::Decision;
use crate::durability::Durability;
use crate::extra::Extra;
use crate::interface::{Leadership, RoleKind, Settings, Start};
use crate::log_view::LogView;
use crate::membership::Membership;
use crate::planted::{bug, planted};
use crate::rare::{Optional, Rare};
use crate::role::{Follower, Role};
use crate::timer::ElectionTimer;
use crate::types::{Index, LogPosition, NodeId, Term};

/// One replica of one group.
///
/// A driver works in *turns*:
///
/// 1. It calls [`Node::step`] with each input, and carries out the effects of each before the next step. Entries that
///    are to be written count as part of the log at once, so that [`EntrySizes`](crate::EntrySizes) knows them.
/// 2. When there are no more inputs, it calls [`Node::flush`] once and carries out the effects.
///
/// Entries, acknowledgements, commits and read rounds come out of `flush`. So any number of inputs in a turn costs one
/// message to each peer.
///
/// ```
/// use kontiki_raft::*;
///
/// struct OneByteEach;
/// impl EntrySizes for OneByteEach {
///     fn fit(&self, first: Index, last: Index, bytes_max: u64) -> (Index, u64) {
///         let last = last.min(Index(first.0 + bytes_max.max(1) - 1));
///         (last, last.0 + 1 - first.0)
///     }
/// }
///
/// let mut node = Node::new(Start {
///     id: NodeId(1),
///     incarnation: None,
///     hard_state: HardState::default(),
///     compacted: LogPosition::START,
///     runs: TermRuns::None,
///     last: Index(0),
///     configuration: Configuration::of([NodeId(1)]).into(),
///     configurations: vec![],
///     applied: Index(0),
///     seed: 7,
///     settings: Settings::default().into(),
/// });
/// let mut effects = Vec::new();
/// node.step(Input::Tick, &mut effects); // the only member of its group: starts an election at once
/// let Some(Effect::Persist(vote)) = effects.pop() else { panic!("it writes its own vote first") };
/// node.step(Input::Persisted(vote.ticket), &mut effects); // becomes the leader, and writes a blank entry
/// let Some(Effect::Persist(blank)) = effects.pop() else { panic!("the blank entry is written") };
/// node.step(Input::Persisted(blank.ticket), &mut effects);
/// node.flush(&OneByteEach, &mut effects);
/// assert!(effects.contains(&Effect::Committed(Index(1))));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    pub(crate) id: NodeId,
    pub(crate) incarnation: Optional,
    pub(crate) settings: Arc<Settings>,
    /// Persistent state of Figure 3.1. `durability` knows how much of it is on disk.
    pub(crate) current_term: Term,
    pub(crate) voted_for: Optional,
    pub(crate) log: LogView,
    pub(crate) membership: Membership,
    pub(crate) durability: Durability,
    /// Volatile state of Figure 3.1.
    pub(crate) commit_index: Index,
    pub(crate) last_applied: Index,
    /// The leader of the current term, if one was ever seen. It never changes within the term (Election Safety).
    pub(crate) term_leader: Optional,
    /// Only the functions in `transitions.rs` assign it.
    pub(crate) role: Role,
    pub(crate) timer: ElectionTimer,
    /// For this many ticks, this replica has promised its leader not to vote for another member (§6.4.1).
    pub(crate) promise_left: u32,
    /// Whether `term_leader` is still believed to lead.
    pub(crate) follows: bool,
    /// This replica was told that it is not a member.
    pub(crate) excluded: bool,
    /// The current step has changed the term or the vote.
    pub(crate) unsaved_hard_state: bool,
    /// The current step appends to the log.
    pub(crate) staged: bool,
    /// The commit index has moved since the driver was last told.
    pub(crate) commit_moved: bool,
    /// Decisions are recorded for [`Node::take_decisions`].
    pub(crate) listening: bool,
    pub(crate) extra: Rare<Extra>,
}

impl Node {
    /// Starts a replica as a follower that knows no leader.
    ///
    /// # Panics
    /// If the recovered parts contradict each other, or if the state machine is ahead of the log.
    #[must_use]
    pub fn new(start: Start) -> Node {
        let Start { id, incarnation, hard_state, compacted, runs, last, applied, seed, settings, .. } = start;
        assert!(
            compacted.index <= applied,
            "{id}: entries up to {compacted} are compacted, but only {applied} are applied"
        );
        assert!(applied <= last, "{id}: the state machine has applied {applied}, but the log ends at {last}");
        let timer = ElectionTimer::new(&settings, seed, id);
        let mut node = Node {
            id,
            incarnation: Optional::new(incarnation.map(|incarnation| incarnation.0)),
            settings,
            current_term: hard_state.term,
            voted_for: Optional::new(
                hard_state.voted_for.filter(|_| !planted(bug::VOTE_LOST_IN_RESTART)).map(|candidate| candidate.0),
            ),
            log: LogView::new(compacted, runs, last),
            membership: Membership::new(compacted.index, applied, start.configuration, start.configurations),
            durability: Durability::new(last),
            commit_index: applied,
            last_applied: applied,
            term_leader: Optional::default(),
            role: Role::Follower(Follower::default()),
            timer,
            promise_left: 0,
            follows: false,
            excluded: false,
            unsaved_hard_state: false,
            staged: false,
            commit_moved: false,
            listening: false,
            extra: Rare::default(),
        };
        let ticks = node.voters_to_go_first() * node.settings.election_timeout_ticks / 2;
        node.timer.wait_longer(ticks);
        // Bug R08: before the restart this replica may have promised a leader not to vote for others. The promise is
        // kept, as if the leader had been heard just now.
        if !planted(bug::PROMISE_LOST_IN_RESTART) {
            node.promise_left = node.promise_ticks();
        }
        // If the process ended after a snapshot was durable and before its term was, the log is newer than the term.
        let newest = node.log.last_position().term;
        if newest > node.current_term {
            node.adopt_term(newest);
        }
        node
    }

    /// Frees memory that this replica does not need while nothing happens in its group. `share` returns an equal
    /// configuration: groups with the same members can share one.
    pub fn relax(&mut self, share: &mut dyn FnMut(&Arc<Configuration>) -> Arc<Configuration>) {
        self.membership.relax(share);
        self.extra.relax();
        self.durability.relax();
        if let Role::Leader(leader) = &mut self.role {
            leader.relax();
        }
    }

    /// The current term, its leader and this replica's role.
    pub(crate) fn leadership(&self) -> Leadership {
        Leadership { term: self.current_term, leader: self.leader(), role: self.role.kind() }
    }
}

/// The record of decisions.
impl Node {
    /// Records a decision if somebody listens.
    pub(crate) fn decide(&mut self, decision: impl FnOnce() -> Decision) {
        if self.listening {
            self.extra.decisions.push(decision());
        }
    }

    /// Turns the record of decisions for [`Node::take_decisions`] on or off. While it is off, it costs nothing.
    pub fn listen(&mut self, listening: bool) {
        self.listening = listening;
        if !listening && !self.extra.decisions.is_empty() {
            self.extra.decisions.clear();
        }
    }

    /// Returns the decisions since the last call, oldest first.
    pub fn take_decisions(&mut self) -> Vec<Decision> {
        if self.extra.decisions.is_empty() { Vec::new() } else { std::mem::take(&mut self.extra.decisions) }
    }
}

/// What a driver can read between steps.
impl Node {
    /// The identity of this replica.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The latest term that this replica has seen.
    #[must_use]
    pub fn term(&self) -> Term {
        self.current_term
    }

    /// The candidate that has this replica's vote in the current term.
    #[must_use]
    pub fn voted_for(&self) -> Option<NodeId> {
        self.voted_for.get().map(NodeId)
    }

    /// The role of this replica.
    #[must_use]
    pub fn role(&self) -> RoleKind {
        self.role.kind()
    }

    /// The current leader, if this replica knows it.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        if self.follows { self.term_leader.get().map(NodeId) } else { None }
    }

    /// The leader of the current term, also if this replica no longer believes that it works.
    #[must_use]
    pub fn leader_of_term(&self) -> Option<NodeId> {
        self.term_leader.get().map(NodeId)
    }

    /// The last index that is known to be committed.
    #[must_use]
    pub fn commit_index(&self) -> Index {
        self.commit_index
    }

    /// The last index that the state machine has applied.
    #[must_use]
    pub fn applied(&self) -> Index {
        self.last_applied
    }

    /// The first index in the log. If the log is empty, this is one more than [`Node::last_index`].
    #[must_use]
    pub fn first_index(&self) -> Index {
        self.log.compacted().index.next()
    }

    /// The last index in the log.
    #[must_use]
    pub fn last_index(&self) -> Index {
        self.log.last_index()
    }

    /// The last entry in the log.
    #[must_use]
    pub fn last_position(&self) -> LogPosition {
        self.log.last_position()
    }

    /// The entry before the first one in the log.
    #[must_use]
    pub fn compacted(&self) -> LogPosition {
        self.log.compacted()
    }

    /// The last index of the log that is on this replica's disk.
    #[must_use]
    pub fn durable_index(&self) -> Index {
        self.durability.index()
    }

    /// The term of an entry, or none if it is compacted or does not exist yet.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.log.term_at(index)
    }

    /// The configuration in force: the newest one in the log, committed or not.
    #[must_use]
    pub fn configuration(&self) -> &Arc<Configuration> {
        self.membership.current()
    }

    /// The index of the configuration in force, or of the last compacted entry if it is older.
    #[must_use]
    pub fn configuration_index(&self) -> Index {
        self.membership.index()
    }

    /// The configuration that was in force at `index`. A snapshot of that index must contain it.
    #[must_use]
    pub fn configuration_at(&self, index: Index) -> &Arc<Configuration> {
        self.membership.at(if planted(bug::SNAPSHOT_HAS_FIRST_MEMBERSHIP) { Index(0) } else { index })
    }

    /// Whether this replica leads and has committed an entry of its own term. Only then does its commit index include
    /// everything that was ever acknowledged.
    #[must_use]
    pub fn committed_in_own_term(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.committed_in_own_term)
    }
}
