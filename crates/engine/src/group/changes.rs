//! Changes of a group's membership, and the results for those who requested them.

use std::sync::Arc;

use kontiki_raft::{ChangeRefusal, Configuration, Exclusion, Index, Input, MemberChange};

use crate::error::EngineError;
use crate::group::Group;
use crate::group::entries::NO_PAYLOADS;
use crate::machine::{ChangeOutcome, StateMachine};
use crate::shared::TurnContext;

/// The present change. A group has at most one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    /// Identifies the change for the state machine.
    id: u64,
    /// Position in the log of the first configuration with this change.
    at: Index,
}

impl<S: StateMachine> Group<S> {
    /// Changes the membership, if this replica leads and the core accepts the change.
    pub fn change_membership(
        &mut self,
        shared: &mut TurnContext,
        id: u64,
        changes: Vec<MemberChange>,
    ) -> Result<(), EngineError> {
        self.change_refusal = changes.iter().find_map(|change| self.refuse_silent_learner(shared, change));
        if self.replica.is_skipping {
            self.change_refusal = Some(ChangeRefusal::TooEarly);
        }
        if self.change_refusal.is_none() {
            self.step(shared, Input::ChangeMembership(changes), NO_PAYLOADS)?;
        }
        if let Some(refusal) = self.change_refusal.take() {
            self.replica.machine.membership_answered(id, ChangeOutcome::Refused(refusal));
            return Ok(());
        }
        // The core accepts a change only when the previous one is finished. This replica may not have applied that yet.
        self.end_change(ChangeOutcome::Done);
        self.change = Some(Change { id, at: self.node.last_index() });
        Ok(())
    }

    /// The clock of a core stands still while it is quiesced, so it may not know that a learner has long been silent
    /// (§4.2.1).
    fn refuse_silent_learner(&self, shared: &TurnContext, change: &MemberChange) -> Option<ChangeRefusal> {
        let MemberChange::Promote(learner) = *change else { return None };
        let is_silent = shared.away.contains(&learner) && self.members().is_learner(learner);
        let peer = self.node.peers().find(|peer| is_silent && peer.id == learner)?;
        Some(ChangeRefusal::Behind { learner, matched: peer.match_index, last: self.node.last_index() })
    }

    /// A configuration was applied. The present change ends with the first configuration that contains it and is not
    /// joint, no matter which leader created that.
    pub(super) fn configuration_applied(&mut self, at: Index, configuration: &Arc<Configuration>) {
        if !configuration.is_joint() && self.change.is_some_and(|change| change.at <= at) {
            self.end_change(ChangeOutcome::Done);
        }
    }

    /// This replica no longer leads. If the change is committed, the next leader will finish it. Otherwise the result
    /// is unknown here.
    pub(super) fn leadership_lost(&mut self) {
        if self.change.is_some_and(|change| change.at > self.node.commit_index()) {
            self.end_change(ChangeOutcome::Unknown);
        }
    }

    /// This replica is not a member. If a committed change has removed it, that change is done.
    pub(super) fn exclude(&mut self, exclusion: Exclusion) {
        let wanted = matches!(exclusion, Exclusion::Removed { .. });
        self.end_change(if wanted { ChangeOutcome::Done } else { ChangeOutcome::Unknown });
        self.excluded = true;
        self.replica.machine.excluded(exclusion);
    }

    pub fn was_excluded(&self) -> bool {
        self.excluded
    }

    /// This replica is corrupt, and will not see the end of the change.
    pub(super) fn end_change_on_corruption(&mut self) {
        self.end_change(ChangeOutcome::Unknown);
    }

    fn end_change(&mut self, outcome: ChangeOutcome) {
        if let Some(change) = self.change.take() {
            self.replica.machine.membership_answered(change.id, outcome);
        }
    }
}
