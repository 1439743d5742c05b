//! Collects the committed log from the members that apply entries first, and checks that members with the same log have
//! the same state.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_engine::Engine;
use kontiki_log::Log;
use kontiki_raft::{Index, NodeId, RoleKind, Term};
use kontiki_store::{GROUP, StoreMachine};

use super::checks::equal_states::EqualStates;
use super::{Applied, Recorder, Reign};
use crate::observation::Violation;

/// Maximum size of the entries that are read at once.
const FETCH_BYTES: u64 = 4 << 20;

/// Follows what the members apply.
#[derive(Debug)]
pub(crate) struct Committed {
    recorder: Recorder,
    /// The last applied entry of each running process.
    reached: BTreeMap<NodeId, Index>,
    /// When each entry was first applied, beginning with index 1.
    times: Vec<Duration>,
    /// Entries that a member may have applied before it found its state damaged. Clients may have received their
    /// results, but nobody can see any more whether they were applied. These are all entries in the log of the member
    /// that no other member had applied, with the time of the damage.
    maybe_applied: BTreeMap<(Index, Term), Duration>,
    /// What members' states were like.
    pub(crate) states: EqualStates,
    /// True if a member was told to continue alone. Then the history has two branches, and the entries that others
    /// applied prove nothing.
    forked: bool,
}

impl Committed {
    pub(crate) fn new(recorder: Recorder) -> Committed {
        Committed {
            recorder,
            reached: BTreeMap::new(),
            times: Vec::new(),
            maybe_applied: BTreeMap::new(),
            states: EqualStates::default(),
            forked: false,
        }
    }

    /// A member continues alone with the data that it has.
    pub(crate) fn fork(&mut self) {
        self.forked = true;
    }

    /// True if there is only one branch of the history.
    pub(crate) fn is_whole(&self) -> bool {
        !self.forked
    }

    /// A process has ended. The next one begins with the data on its disk.
    pub(crate) fn ended(&mut self, member: NodeId) {
        self.reached.remove(&member);
        self.states.ended(member);
    }

    /// A turn of a member has ended.
    pub(crate) fn turned(
        &mut self,
        at: Duration,
        member: NodeId,
        engine: &Engine<StoreMachine>,
    ) -> Result<(), Violation> {
        let (Some(node), Some(machine)) = (engine.node(GROUP), engine.machine(GROUP)) else {
            if self.reached.remove(&member).is_some() {
                self.note_damage(at, engine.log());
            }
            return Ok(());
        };
        if self.forked {
            return Ok(());
        }
        if node.role() == RoleKind::Leader {
            let reign = Reign { term: node.term(), leader: member, from: at };
            let mut history = self.recorder.history();
            if history.reigns.last().is_none_or(|last| last.term < reign.term) {
                history.reigns.push(reign);
            }
        }
        let index = machine.applied_index();
        if self.reached.insert(member, Index(index)) == Some(Index(index)) {
            return Ok(());
        }
        let known = usize::try_from(index).unwrap_or(usize::MAX);
        if known > self.times.len() {
            self.times.resize(known, at);
        }
        self.fetch(engine);
        machine.known_digest().map_or(Ok(()), |digest| self.states.applied(at, member, Index(index), digest))
    }

    /// Records the entries that a member may have applied before its state was found damaged.
    fn note_damage(&mut self, at: Duration, log: &Log) {
        for index in (self.times.len() as u64 + 1..=log.last(GROUP).0).map(Index) {
            if let Some(term) = log.term_at(GROUP, index) {
                self.maybe_applied.entry((index, term)).or_insert(at);
            }
        }
    }

    /// Copies applied entries from the log of a member, as far as it has them. Entries that are missing there because
    /// of a fault are copied from another member.
    fn fetch(&mut self, engine: &Engine<StoreMachine>) {
        let applied = engine.machine(GROUP).map_or(0, StoreMachine::applied_index);
        let mut history = self.recorder.history();
        loop {
            let first = history.applied.len() as u64 + 1;
            if first > applied {
                return;
            }
            let Ok(entries) = engine.log().entries(GROUP, Index(first), Index(applied), FETCH_BYTES) else { return };
            if entries.is_empty() {
                return;
            }
            for entry in entries {
                let seen = self.times[history.applied.len()];
                let at = self
                    .maybe_applied
                    .remove(&(entry.index, entry.term))
                    .map_or(seen, |maybe_applied| maybe_applied.min(seen));
                history.applied.push(Applied { index: entry.index, term: entry.term, at, payload: entry.payload });
            }
        }
    }

    /// Checks that all applied entries are known.
    pub(crate) fn check_complete(&self, at: Duration) -> Result<(), Violation> {
        let known = self.recorder.history().applied.len();
        if known == self.times.len() {
            return Ok(());
        }
        let what = format!("{} entries were applied, but only the first {known} were found in a log", self.times.len());
        Err(Violation { property: "the applied log is known", at, what })
    }
}
