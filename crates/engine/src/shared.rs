//! Data that all groups of an engine use during a turn.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kontiki_log::Log;
use kontiki_raft::{Configuration, Effect, GroupId, NodeId, Settings as RaftSettings};
use kontiki_transport::Frame;

use crate::disk::room::Room;
use crate::disk::stall::Stall;
use crate::forwarded::{Binders, Header};
use crate::log_access::LogAccess;
use crate::pacing::Pacing;
use crate::settings::Settings;
use crate::transfer::PartJob;

/// Data that all groups of an engine use during a turn.
pub(crate) struct TurnContext {
    pub id: NodeId,
    pub log: LogAccess,
    pub settings: Settings,
    /// The settings of the Raft cores.
    pub raft: Arc<RaftSettings>,
    pub now: Duration,
    /// Frames to send after this turn, by receiver.
    pub outgoing: BTreeMap<NodeId, Vec<Frame>>,
    /// Parts of received snapshots to write.
    pub parts: Vec<(GroupId, PartJob)>,
    /// Jobs that read parts of snapshots to send.
    pub reads: Vec<(GroupId, PartJob)>,
    /// How fast snapshots and old entries are sent.
    pub pacing: Pacing,
    /// An empty buffer for the effects of the next step.
    pub effects: Vec<Effect>,
    /// Whether the log's disk hangs.
    pub stall: Stall,
    /// Whether the log's disk is full.
    pub room: Room,
    /// Each snapshot that is being sent holds a copy.
    pub transfers: Arc<()>,
    /// True if groups may quiesce.
    pub quiescence_enabled: bool,
    /// The processes that are silent, if groups may quiesce. The clock of a quiesced core stands still, so it cannot
    /// tell.
    pub away: BTreeSet<NodeId>,
    /// True while so many groups are awake that those without a leader wait for their turn to elect one.
    pub crowded: bool,
    /// Until this time the process is about to stop, and accepts no leadership.
    pub leaves_until: Duration,
    /// The processes that know bound proposals.
    pub binders: Binders,
    /// Configurations that many groups have.
    pub configurations: Configurations,
}

/// The configurations that were used last. Most groups have the same members, and need only one copy.
#[derive(Clone, Debug, Default)]
pub struct Configurations(VecDeque<Arc<Configuration>>);

impl Configurations {
    const KEPT: usize = 16;

    /// Returns an equal configuration that others may use as well.
    pub fn share(&mut self, configuration: &Arc<Configuration>) -> Arc<Configuration> {
        let same = |known: &&Arc<Configuration>| Arc::ptr_eq(known, configuration) || *known == configuration;
        if let Some(known) = self.0.iter().find(same) {
            return Arc::clone(known);
        }
        if self.0.len() == Configurations::KEPT {
            self.0.pop_front();
        }
        self.0.push_back(Arc::clone(configuration));
        Arc::clone(configuration)
    }
}

impl TurnContext {
    /// A worker's context. Its writes, frames, `stall` and `binders` are merged back. The other fields change with
    /// snapshot transfers and a full disk, which workers do not handle.
    pub fn for_worker(&self, log: Arc<Log>) -> TurnContext {
        TurnContext {
            log: LogAccess::Shared { log, writes: Vec::new() },
            raft: Arc::clone(&self.raft),
            outgoing: BTreeMap::new(),
            parts: Vec::new(),
            reads: Vec::new(),
            pacing: self.pacing.clone(),
            effects: Vec::new(),
            stall: self.stall.clone(),
            room: self.room.clone(),
            transfers: Arc::default(),
            away: self.away.clone(),
            binders: self.binders.clone(),
            configurations: self.configurations.clone(),
            ..*self
        }
    }

    pub fn is_worker(&self) -> bool {
        matches!(self.log, LogAccess::Shared { .. })
    }

    pub fn election_timeout(&self) -> Duration {
        self.settings.tick * self.raft.election_timeout_ticks
    }

    /// Number of snapshots that this process is sending, of all groups.
    pub fn transfers(&self) -> usize {
        Arc::strong_count(&self.transfers) - 1
    }

    /// The bytes per second at which snapshots may be sent now. Zero means no limit.
    pub fn snapshot_rate(&self) -> u64 {
        let usual = self.settings.snapshot_bytes_per_second;
        self.pacing.rate(usual, self.log.background_share()).min(usual)
    }

    /// The same for entries from the disk. They get a quarter of the rate, because their receiver logs, applies and
    /// saves them.
    pub fn old_entries_rate(&self) -> u64 {
        self.pacing.rate(self.settings.snapshot_bytes_per_second.div_ceil(4), self.log.background_share())
    }

    /// Finds out whether a process knows bound proposals, unless that is known or under way.
    pub fn ask_if_it_binds(&mut self, id: NodeId) {
        if self.binders.asks(id, self.now) {
            self.send(id, Header::Question.frame(Vec::new()));
        }
    }

    pub fn send(&mut self, to: NodeId, frame: Frame) {
        self.outgoing.entry(to).or_default().push(frame);
    }
}
