//! Repairs a corrupt replica. Until the replica has recovered everything that it ever acknowledged, it runs without a
//! Raft core, so it does not vote, acknowledge entries or serve requests.
//!
//! Lost data is recovered in this order of preference: by writing a checkpoint, because entries that the state already
//! contains are not needed; from the logs of other members ([`accept`]); or from another member's snapshot. Corrupt
//! members respond to repair requests too, so two members that have lost different entries can repair each other.
//!
//! When nothing is missing, a final write (the fence) ensures that everything is durable. The replica then gets a new
//! core, which starts from the log just as it does at process startup.

pub mod accept;
pub mod asking;
mod receiving;
pub mod respond;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_log::{Log, Write};
use kontiki_raft::{Configuration, Index, LogPosition, NodeId, Ticket};
use kontiki_transport::{Frame, Held};

use crate::error::EngineError;
use crate::machine::{CheckpointJob, Mend, Progress, StateMachine};
use crate::repair::asking::{Asking, Missing};
use crate::repair::respond::{RepairRequest, respond};
use crate::replica::Replica;
use crate::replica::sending::Sending;
use crate::shared::TurnContext;
use crate::transfer::{Incoming, Outcome, PartAck};

/// The ticket of the fence. It is higher than every ticket of the old core, so it cannot be confused with them, and it
/// is the ticket that the log reports for the batch.
const FENCE: Ticket = Ticket(u64::MAX - 1);

/// Delay before the first warning that a replica is still corrupt. The delay then doubles, up to `WARN_LAST`.
const WARN_FIRST: Duration = Duration::from_secs(1);
const WARN_LAST: Duration = Duration::from_secs(60);

/// Factor by which the interval between requests grows when no member can supply the missing data.
const STOPPED_PAUSES: u32 = 25;

/// A corrupt replica that is being repaired.
pub(crate) struct Repair<S: StateMachine> {
    pub replica: Replica<S>,
    /// The newest known membership. Repair requests go to these members.
    members: Arc<Configuration>,
    /// The membership at the last applied entry. A checkpoint needs it.
    applied_members: Arc<Configuration>,
    /// True if no member may be asked, because the operator has decided that this replica continues alone.
    alone: bool,
    /// True if nothing is corrupt, but the state machine cannot continue. Such a replica never gets a core again.
    halted: bool,
    asking: Asking,
    receiving: Option<Incoming>,
    sending: Sending,
    /// True while the fence is being written.
    fenced: bool,
    since: Duration,
    mend: Mend,
    /// Time of the next warning, and the interval that follows it.
    warn: (Duration, Duration),
    /// The data that no member has, once that has been reported.
    stopped: Option<Missing>,
}

/// The next step of a repair.
pub(crate) enum Next<S: StateMachine> {
    /// Wait for an event.
    Wait,
    /// Write this checkpoint, which contains entries that the log has lost.
    Checkpoint(CheckpointJob<S::CheckpointDone>),
    /// The repair is complete.
    Whole,
}

impl<S: StateMachine> Repair<S> {
    pub fn new(
        replica: Replica<S>,
        members: Arc<Configuration>,
        applied_members: Arc<Configuration>,
        alone: bool,
        shared: &TurnContext,
    ) -> Repair<S> {
        let mut repair = Repair {
            replica,
            members,
            applied_members,
            alone,
            halted: false,
            asking: Asking::default(),
            receiving: None,
            sending: Sending::default(),
            fenced: false,
            since: shared.now,
            mend: Mend::default(),
            warn: (shared.now + WARN_FIRST, WARN_FIRST),
            stopped: None,
        };
        repair.ask_members(shared.id);
        repair
    }

    /// The newest known membership, and the one at the last applied entry.
    pub fn memberships(&self) -> (Arc<Configuration>, Arc<Configuration>) {
        (Arc::clone(&self.members), Arc::clone(&self.applied_members))
    }

    /// The newest known membership.
    pub fn members(&self) -> &Arc<Configuration> {
        &self.members
    }

    /// Abandons the repair permanently. The replica still serves its entries to corrupt members.
    pub fn halt(&mut self) {
        (self.halted, self.fenced, self.receiving) = (true, false, None);
        self.sending.clear();
    }

    pub fn is_halted(&self) -> bool {
        self.halted
    }

    fn ask_members(&mut self, own: NodeId) {
        if !self.alone {
            self.asking.ask_members(self.members.members().into_iter().filter(|id| *id != own));
        }
    }

    /// The first data that is missing; `None` if the replica is complete.
    fn missing(&self, log: &Log) -> Option<Missing> {
        let compacted = log.first(self.replica.id).previous();
        if compacted > self.replica.applied.index {
            return Some(Missing::State(compacted));
        }
        log.gaps(self.replica.id).first().map(|gap| Missing::Entries(gap.first, gap.last))
    }

    fn is_damaged(&self, log: &Log) -> bool {
        self.replica.machine.state_lost() || self.missing(log).is_some()
    }

    /// Advances the repair as far as currently possible.
    pub fn proceed(&mut self, shared: &mut TurnContext) -> Result<Next<S>, EngineError> {
        if self.fenced || self.halted {
            return Ok(Next::Wait);
        }
        self.replica.drop_what_is_saved(&mut shared.log);
        let Some(missing) = self.missing(&shared.log) else {
            self.fence(shared);
            return Ok(Next::Wait);
        };
        if let Missing::Entries(first, _) = missing {
            if self.replica.checkpointing.is_some_and(|writing| first <= writing.index) {
                return Ok(Next::Wait);
            }
            if let Some(job) = self.begin_checkpoint(first, &shared.log) {
                return Ok(Next::Checkpoint(job));
            }
        }
        self.ask(shared, missing);
        Ok(Next::Wait)
    }

    /// Begins a checkpoint if that makes the lost entry unnecessary.
    fn begin_checkpoint(&mut self, lost: Index, log: &Log) -> Option<CheckpointJob<S::CheckpointDone>> {
        let at = self.replica.applied;
        if !self.replica.can_checkpoint() || lost > at.index || self.applied_members.voters.is_empty() {
            return None;
        }
        let id = self.replica.id;
        let in_log = |index| log.place(id, index);
        let job = self.replica.machine.begin_checkpoint(at, &self.applied_members, &in_log)?;
        self.replica.checkpointing = Some(at);
        self.replica.replay_bytes = 0;
        Some(job)
    }

    fn ask(&mut self, shared: &mut TurnContext, missing: Missing) {
        if self.is_receiving(shared.now) {
            return;
        }
        let settings = shared.settings;
        let retry = settings.repair_retry * if self.stopped.is_some() { STOPPED_PAUSES } else { 1 };
        for (to, request) in self.asking.requests(shared.now, retry, settings.repair_bytes_max, missing) {
            let RepairRequest { first, last, bytes_max, state } = request;
            shared.send(to, Frame::Repair { group: self.replica.id, first, last, bytes_max, state });
        }
        self.stop_if_hopeless(shared, missing);
        self.warn_if_late(shared, missing);
    }

    /// Reports once that no member has the missing data.
    fn stop_if_hopeless(&mut self, shared: &TurnContext, missing: Missing) {
        let hopeless = self.alone || self.asking.is_hopeless(shared.id, &self.members, missing);
        if !hopeless {
            self.stopped = None;
        } else if self.stopped != Some(missing) {
            self.stopped = Some(missing);
            let reason = self.lost_everywhere(&shared.log, missing);
            tracing::error!(
                group = self.replica.id.0,
                %reason,
                "stopping a group because no peer can repair its replica"
            );
            self.replica.machine.stopped(&reason);
        }
    }

    fn warn_if_late(&mut self, shared: &TurnContext, missing: Missing) {
        if shared.now >= self.warn.0 {
            let (waits, said) = (shared.now.saturating_sub(self.since), self.asking.said(missing));
            tracing::warn!(
                group = self.replica.id.0,
                ?missing,
                said,
                ?waits,
                "a corrupt replica is still waiting for repair"
            );
            let pause = (self.warn.1 * 2).min(WARN_LAST);
            self.warn = (shared.now + pause, pause);
        }
    }

    fn lost_everywhere(&self, log: &Log, missing: Missing) -> EngineError {
        let index = missing.first();
        let term = log.term_at(self.replica.id, index).unwrap_or_default();
        let what = match missing {
            Missing::Entries(..) => format!("entry {index} of term {term}"),
            Missing::State(_) => format!("the state up to entry {index} of term {term}"),
        };
        let said = self.asking.said(missing);
        EngineError::LostEverywhere { group: self.replica.id.0, index: index.0, term: term.0, what, said }
    }

    /// Stages the fence after all other writes. It repeats the current term and vote.
    fn fence(&mut self, shared: &mut TurnContext) {
        let hard_state = shared.log.recovered(self.replica.id).map(|known| known.hard_state);
        let write = Write {
            group: self.replica.id,
            ticket: FENCE,
            hard_state: Some(hard_state.unwrap_or_default()),
            entries: Vec::new(),
        };
        shared.log.save(write);
        self.fenced = true;
    }

    /// Everything up to a ticket is durable. Returns `Whole` if this ends the repair.
    pub fn persisted(&mut self, log: &Log, ticket: Ticket) -> Next<S> {
        if !self.fenced || ticket != FENCE {
            return Next::Wait; // a ticket of the old core
        }
        self.fenced = false;
        if self.missing(log).is_some() { Next::Wait } else { Next::Whole }
    }

    /// Returns the replica, which can get a core now, and a summary of the repair.
    pub fn end(mut self, now: Duration) -> (Replica<S>, Mend) {
        self.mend.took = now.saturating_sub(self.since);
        (self.replica, self.mend)
    }

    /// Handles a member's response to a repair request.
    pub fn answered(&mut self, shared: &mut TurnContext, from: NodeId, held: Held, payloads: Vec<Bytes>) {
        if self.fenced || self.missing(&shared.log).is_none() {
            return;
        }
        let group = self.replica.id;
        let accepted = accept::accept(&mut shared.log, group, self.replica.applied.index, &held, payloads);
        if let Some(at) = accepted.contradicts {
            let applied = self.replica.applied;
            tracing::error!(
                group = group.0,
                %from,
                %at,
                %applied,
                "ignored a peer's log because it conflicts with entries that this replica has already applied"
            );
            return;
        }
        if accepted.helped() {
            tracing::debug!(group = group.0, %from, ?accepted, "accepted entries from a peer for repair");
            self.mend.entries += accepted.entries;
            self.mend.bytes += accepted.bytes;
            self.mend.replaced += accepted.replaced;
        }
        let helped = accepted.helped();
        self.asking.answered(from, held, helped, accepted.ask_from, accepted.state_at_least);
    }

    /// Another corrupt member requests entries or a snapshot.
    pub fn repair_requested(
        &mut self,
        shared: &mut TurnContext,
        from: NodeId,
        request: &RepairRequest,
    ) -> Result<(), EngineError> {
        let known = self.missing(&shared.log);
        let stateless = matches!(known, Some(Missing::State(_)));
        let commit = self.replica.applied.index;
        let bytes_max = shared.settings.repair_bytes_max;
        let (held, payloads) = respond(&shared.log, self.replica.id, commit, stateless, request, bytes_max)?;
        shared.send(from, Frame::Repaired { group: self.replica.id, held, payloads });
        if request.state {
            self.send_state(shared, from, request.first)?;
        }
        Ok(())
    }

    /// Sends the latest checkpoint to a member that has lost its state, if the checkpoint contains what that member
    /// needs. This replica may be the only one that still has a state.
    fn send_state(&mut self, shared: &mut TurnContext, to: NodeId, at_least: Index) -> Result<(), EngineError> {
        let held = self.replica.machine.checkpointed();
        let of_use = held.position.index >= at_least && !held.configuration.voters.is_empty();
        if !of_use || self.halted || self.sending.contains(to) || self.sending.pauses(to, shared.now) {
            return Ok(());
        }
        self.sending.begin(shared, (self.replica.id, &mut self.replica.machine), to)
    }

    /// The receiver of a snapshot has accepted or refused a part.
    pub fn snapshot_answer(&mut self, shared: &mut TurnContext, from: NodeId, ack: PartAck) -> Result<(), EngineError> {
        match self.sending.acknowledge(from, ack, shared.now) {
            None => {}
            Some(Outcome::Continues) => self.sending.send_parts(shared, self.replica.id, from)?,
            Some(Outcome::Arrived | Outcome::Failed) => self.sending.end(from),
        }
        Ok(())
    }

    /// A member has become reachable.
    pub fn connected(&mut self, shared: &TurnContext, peer: NodeId) {
        self.sending.connected(shared.now, peer);
        self.asking.connected(peer);
    }

    /// Records that a member has sent a Raft message to this replica. That member can be asked for data too, even if it
    /// is not in the known membership.
    pub fn heard(&mut self, from: NodeId) {
        if !self.alone {
            self.asking.ask_also(from);
        }
    }

    /// Corruption was found in the state, or in a state that is being received.
    pub fn lose_state(&mut self) -> Result<(), EngineError> {
        self.receiving = None;
        self.sending.clear();
        self.applied_members = Arc::clone(&self.replica.origin.configuration);
        self.replica.lose_state()
    }

    /// One tick has passed.
    pub fn tick(&mut self, shared: &mut TurnContext) -> Result<(), EngineError> {
        for to in self.sending.receivers() {
            if !self.sending.pass_time(shared, self.replica.id, to)? {
                self.sending.end(to);
            }
        }
        let timeout = shared.settings.parked_patience;
        self.replica.parked.forget_older(shared.now.saturating_sub(timeout));
        // The state machine needs the tick to time out waiting clients. It proposes nothing, because this replica is
        // not the leader.
        let _ = self.replica.machine.tick(shared.now, false);
        let known = shared.log.recovered(self.replica.id);
        let applied = self.replica.applied.index;
        self.replica.machine.observe(Progress {
            term: known.as_ref().map(|known| known.hard_state.term).unwrap_or_default(),
            commit: applied,
            applied,
            last: shared.log.last(self.replica.id),
            leader: None,
            disk_stalled: shared.stall.hangs(),
            low_space: shared.room.is_low() || self.replica.machine.is_low_on_space(),
            mending: !self.replica.is_skipping || self.is_damaged(&shared.log),
        });
        Ok(())
    }
}

impl<S: StateMachine> Replica<S> {
    /// Compacts the log past the lost entries that the latest checkpoint covers.
    pub fn drop_what_is_saved(&self, log: &mut Log) {
        let saved = self.machine.checkpointed().position.index;
        let Some(cut) = log.gaps(self.id).iter().rev().find(|gap| gap.first <= saved).map(|gap| gap.last.min(saved))
        else {
            return;
        };
        if let Some(term) = log.term_at(self.id, cut) {
            log.compact(self.id, LogPosition { term, index: cut });
        }
    }
}
