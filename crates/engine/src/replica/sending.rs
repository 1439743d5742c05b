//! The snapshots that a replica is sending.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::{GroupId, Index, NodeId};

use crate::error::EngineError;
use crate::machine::StateMachine;
use crate::settings::Settings;
use crate::shared::TurnContext;
use crate::transfer::{Outcome, Outgoing, PartAck};

/// So many refusals in a row are repeated at once. A receiver that has restarted causes one, and corruption on the way
/// another.
const REFUSALS_WITHOUT_PAUSE: u32 = 2;
/// The pause after the next one. It doubles with each further refusal, up to `PAUSE_MAX`.
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A snapshot that is being sent. The transfers of all groups share a limit, so they are counted.
struct Transfer {
    outgoing: Outgoing,
    _counted: Arc<()>,
}

/// Snapshots that are being sent.
#[derive(Default)]
pub struct Sending {
    transfers: BTreeMap<NodeId, Transfer>,
    /// Members that have received a snapshot, but not yet the entries that were written meanwhile; with the size of the
    /// snapshot in bytes.
    arrived: BTreeMap<NodeId, u64>,
    /// How often members have refused a snapshot in a row, and when they get the next one.
    refused: BTreeMap<NodeId, (u32, Duration)>,
}

impl Sending {
    /// True if no snapshot is being sent.
    pub fn is_empty(&self) -> bool {
        self.transfers.is_empty()
    }

    /// True if a snapshot is being sent to this member.
    pub fn contains(&self, to: NodeId) -> bool {
        self.transfers.contains_key(&to)
    }

    /// True if this member gets no snapshot now, because it has refused the last ones. Its disk may be full, or its program too old.
    pub fn pauses(&self, to: NodeId, now: Duration) -> bool {
        self.refused.get(&to).is_some_and(|(_, until)| now < *until)
    }

    /// The members that are receiving a snapshot.
    pub fn receivers(&self) -> Vec<NodeId> {
        self.transfers.keys().copied().collect()
    }

    /// The last entry that a member has, or will have when it has received its snapshot; and how many bytes of the
    /// snapshot were sent. `matching` is the last entry of its log that is equal to the leader's.
    pub fn reached(&self, id: NodeId, matching: Index) -> (Index, u64) {
        match self.transfers.get(&id) {
            Some(Transfer { outgoing, .. }) => (outgoing.meta().position.index, outgoing.sent_bytes()),
            None => (matching, self.arrived.get(&id).copied().unwrap_or(0)),
        }
    }

    /// A member needs nothing of what was written while it received a snapshot.
    pub fn caught_up(&mut self, id: NodeId) {
        self.arrived.remove(&id);
    }

    /// Begins to send the last checkpoint.
    pub fn begin<S: StateMachine>(
        &mut self,
        shared: &mut TurnContext,
        (group, machine): (GroupId, &mut S),
        to: NodeId,
    ) -> Result<(), EngineError> {
        let (meta, source) = machine.snapshot()?;
        tracing::info!(group = group.0, %to, at = %meta.position, "sending a snapshot");
        let reads_in_background = source.reads_in_background();
        let mut outgoing = Outgoing::new(meta, source, shared.now);
        if reads_in_background {
            outgoing.read_ahead();
        }
        self.transfers.insert(to, Transfer { outgoing, _counted: shared.transfers.clone() });
        self.send_parts(shared, group, to)
    }

    /// Sends the parts that may be sent now.
    pub fn send_parts(&mut self, shared: &mut TurnContext, group: GroupId, to: NodeId) -> Result<(), EngineError> {
        let transfers = shared.transfers();
        let Some(Transfer { outgoing, .. }) = self.transfers.get_mut(&to) else { return Ok(()) };
        let settings = Settings { snapshot_bytes_per_second: shared.snapshot_rate(), ..shared.settings };
        for frame in outgoing.parts(group, shared.now, &settings, transfers)? {
            shared.send(to, frame);
        }
        shared.reads.extend(outgoing.read_job(&shared.settings).map(|job| (group, job)));
        Ok(())
    }

    /// Handles a receiver's answer to a part. `None` if it belongs to a transfer that was given up.
    pub fn acknowledge(&mut self, from: NodeId, ack: PartAck, now: Duration) -> Option<Outcome> {
        let transfer = &mut self.transfers.get_mut(&from)?.outgoing;
        let is_current = transfer.meta().position == ack.position;
        let outcome = is_current.then(|| transfer.acknowledge(ack.sequence, ack.accepted, now))?;
        match outcome {
            Outcome::Continues => {}
            Outcome::Arrived => _ = self.refused.remove(&from),
            Outcome::Failed => {
                let (count, until) = self.refused.entry(from).or_default();
                if let Some(doublings) = count.checked_sub(REFUSALS_WITHOUT_PAUSE) {
                    let pause = PAUSE_FIRST.saturating_mul(2u32.saturating_pow(doublings)).min(PAUSE_MAX);
                    tracing::warn!(
                        member = %from,
                        ?pause,
                        "sending a snapshot to a peer failed again; see the logs of this node and the peer for the \
                         cause"
                    );
                    *until = now + pause;
                }
                *count = count.saturating_add(1);
            }
        }
        Some(outcome)
    }

    /// Continues one transfer as time passes. False if it makes no progress and should be given up.
    pub fn pass_time(&mut self, shared: &mut TurnContext, group: GroupId, to: NodeId) -> Result<bool, EngineError> {
        let Some(Transfer { outgoing: transfer, .. }) = self.transfers.get_mut(&to) else { return Ok(true) };
        if transfer.stalled(shared.now, &shared.settings) {
            return Ok(false);
        }
        transfer.pass_time(shared.now);
        self.send_parts(shared, group, to)?;
        Ok(true)
    }

    /// The connection to a member broke.
    pub fn disconnected(&mut self, peer: NodeId) {
        if let Some(transfer) = self.transfers.get_mut(&peer) {
            transfer.outgoing.disconnected();
        }
    }

    /// A member can be reached (again). The parts that it has not acknowledged are sent again.
    pub fn connected(&mut self, now: Duration, peer: NodeId) {
        self.refused.remove(&peer); // it may have been restarted with a cure
        if let Some(transfer) = self.transfers.get_mut(&peer) {
            transfer.outgoing.begin_again(now);
        }
    }

    /// Ends one transfer.
    pub fn end(&mut self, to: NodeId) {
        self.transfers.remove(&to);
    }

    /// Ends one transfer, because the member has installed the snapshot.
    pub fn arrived(&mut self, to: NodeId) {
        if let Some(transfer) = self.transfers.remove(&to) {
            self.arrived.insert(to, transfer.outgoing.sent_bytes());
        }
    }

    /// Ends all transfers.
    pub fn clear(&mut self) {
        self.transfers.clear();
        self.arrived.clear();
        self.refused.clear();
    }
}
