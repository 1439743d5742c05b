//! What the adapters of all groups of a node share.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kontiki_engine::{ChangeOutcome, Configurations};
use kontiki_raft::{Configuration, GroupId, NodeId};
use kontiki_sync::Mutex;
use kontiki_world::{Clock, Disk, Entropy};

use crate::batch::{BatchMachine, Failure};
use crate::call_error::CallError;
use crate::divergences::Divergences;
use crate::incarnations::Incarnations;
use crate::interrupt::Interrupt;
use crate::limits::Limits;
use crate::place::Place;
use crate::remote::{Change, Changes};
use crate::replica::Replica;
use crate::replicas::Replicas;
use crate::states::States;
use crate::timers::Timers;
use crate::versions::{Described, Versions};
use crate::views::Views;
use crate::waiting::Waiting;
use crate::workers::Workers;

/// Opens the state machine of a group.
pub type Make<M> = Box<dyn Fn(&Place<'_>) -> Result<M, Failure> + Send + Sync>;

/// What kind of state machine a node runs. All typed state machines share one `M`, so its constants cannot tell.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    pub is_durable: bool,
    pub is_typed: bool,
    /// Describes the formats of a typed state machine.
    pub describe: Option<fn() -> Described>,
}

impl Kind {
    #[allow(deprecated, reason = "the typed API is built on the same methods")]
    pub fn of<M: BatchMachine>() -> Kind {
        Kind { is_durable: M::DURABLE, is_typed: false, describe: None }
    }
}

/// The program's state machines, and where they run.
pub struct Machines<M> {
    pub make: Make<M>,
    pub workers: Arc<dyn Workers>,
    /// Runs long reads, exports and outgoing snapshots, so that they cannot take all threads from the state machines.
    pub readers: Arc<dyn Workers>,
    pub kind: Kind,
    pub limits: Limits,
    /// Raised when the node stops, or its start is cancelled.
    pub stopping: Interrupt,
    /// Holds the exports of a simulation. `None` for the operating system's file system.
    pub export_disk: Option<Arc<dyn Disk>>,
    /// Has a directory for each durable one.
    pub dir: PathBuf,
    /// False if the disk is simulated.
    pub has_real_files: bool,
}

/// What a group needs of its node.
pub enum Signal {
    /// A turn of the engine.
    Wake,
    /// A change with this number.
    Change(u64, Change),
    /// The replica must stop.
    Halt,
    /// The node must stop, for this reason.
    Stop(String),
}

pub type Signals = Box<dyn Fn(GroupId, Signal) + Send + Sync>;

/// What the adapters of all groups of a node share.
pub struct Common<M> {
    /// This member.
    pub member: NodeId,
    pub incarnations: Incarnations,
    pub entropy: Arc<dyn Entropy>,
    pub replicas: Replicas<M>,
    pub states: States,
    pub divergences: Divergences,
    pub versions: Versions,
    pub views: Views,
    pub timers: Timers,
    pub renaming_export: Mutex<()>,
    configurations: Mutex<Configurations>,
    /// Set when the members of a group may have changed.
    pub has_other_members: AtomicBool,
    pub machines: Machines<M>,
    /// Set before the first turn.
    pub signals: OnceLock<Signals>,
    /// Callers that wait for the result of a command, for an answer of the leader or a checkpoint, or until a group is created or
    /// removed.
    pub proposals: Waiting<Result<Bytes, CallError>>,
    /// Callers that wait for the end of a change of membership.
    pub changes: Waiting<ChangeOutcome>,
    pub remote_changes: Changes,
    pub leader_changes: AtomicU64,
    pub leader_task_failures: AtomicU64,
    /// Set if a durable state machine has come back with less than it had reported as durable.
    pub broken_promise: OnceLock<String>,
}

impl<M> Common<M> {
    pub fn new(
        member: NodeId,
        incarnations: Incarnations,
        states: States,
        divergences: Divergences,
        versions: Versions,
        (clock, entropy): (Arc<dyn Clock>, Arc<dyn Entropy>),
        machines: Machines<M>,
    ) -> Common<M> {
        Common {
            member,
            incarnations,
            replicas: Replicas::default(),
            states,
            divergences,
            views: Views::default(),
            timers: Timers::new(clock, versions.levels.clone()),
            versions,
            renaming_export: Mutex::default(),
            configurations: Mutex::default(),
            has_other_members: AtomicBool::new(true),
            machines,
            signals: OnceLock::new(),
            proposals: Waiting::new(entropy.draw()),
            changes: Waiting::new(entropy.draw()),
            remote_changes: Changes::default(),
            leader_changes: AtomicU64::new(0),
            leader_task_failures: AtomicU64::new(0),
            broken_promise: OnceLock::new(),
            entropy,
        }
    }

    pub fn is_durable(&self) -> bool {
        self.machines.kind.is_durable
    }

    /// Runs work that owns a view of a group's state on another thread. Call this from a task of that group.
    pub fn run_with_view(&self, group: GroupId, work: impl FnOnce() + Send + 'static) {
        let view = self.is_durable().then(|| self.views.open(group));
        self.machines.readers.run(Box::new(move || {
            work();
            drop(view);
        }));
    }

    /// Saves a change of a group's divergence before showing it, so that a crash cannot hide what was shown. This blocks.
    pub fn publish_divergence(&self, replica: &Replica<M>) {
        self.divergences.save();
        replica.show_divergence(|| self.divergences.of(replica.id));
    }

    /// Returns an equal configuration that other groups may use as well.
    pub fn share(&self, configuration: impl Into<Arc<Configuration>>) -> Arc<Configuration> {
        self.configurations.lock().share(&configuration.into())
    }

    /// True if these members include the replica of a group here, and not another one with its ID.
    pub fn is_member(&self, group: GroupId, members: &Configuration) -> bool {
        let known = members.attributes(self.member).incarnation;
        members.is_member(self.member) && known.is_none_or(|known| known == self.incarnations.of(group))
    }

    pub fn signal(&self, group: GroupId, signal: Signal) {
        if let Some(signals) = self.signals.get() {
            signals(group, signal);
        }
    }

    /// The directory of a durable state machine.
    pub fn machine_dir(&self, group: GroupId) -> PathBuf {
        Path::join(&self.machines.dir, group.0.to_string())
    }
}
