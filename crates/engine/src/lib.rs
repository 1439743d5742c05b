//! A Multi-Raft engine: replicates many state machines over one shared log.
//!
//! The engine runs the Raft cores of many groups ([`kontiki_raft`]) and carries out what they decide: it writes entries
//! to the log ([`kontiki_log`]), sends messages, applies committed entries, and makes checkpoints. It does not know
//! what the commands mean; that is the task of a [`StateMachine`].
//!
//! Groups have no threads. Each [`Engine::turn`] takes a list of [`Event`]s and serves all groups that have something
//! to do. Their entries share one write and one sync of the log, and their messages to a member are sent together. Work
//! for disks and the network leaves the engine through an [`Outbox`]. So the engine is deterministic, and a test can
//! run a whole cluster in one thread. [`Runtime`] runs an engine with real threads and sockets; it exists on Unix only.
//! A busy turn can divide its groups among several threads ([`Engine::use_workers`]).
//!
//! If the log or the state of a replica is corrupt, the replica does not vote, acknowledge or answer anything until the
//! other members have repaired it ([`StateMachine::mended`]). The engine also reads durable data again from time to
//! time, to find corruption before the data is needed.
//!
//! # Example
//!
//! A cluster with one member and one group. The state machine keeps its commands in memory and never makes a
//! checkpoint, so the other methods of its trait are nearly empty (and hidden here).
//!
//! ```
//! # use std::{path::Path, sync::Arc, time::Duration};
//! # use bytes::Bytes;
//! use kontiki_engine::*;
//! use kontiki_log::{Identity, Log, Options, ReserveJob, WriteJob};
//! use kontiki_raft::{Configuration, GroupId, NodeId};
//! # use kontiki_raft::{Exclusion, Leadership, LogPosition, ReadId, RoleKind, SnapshotMeta};
//! # use kontiki_transport::Frame;
//! use kontiki_world::SimDisk;
//!
//! /// Keeps all commands in memory.
//! #[derive(Default)]
//! struct Memory {
//!     commands: Vec<Bytes>,
//!     leads: bool,
//! }
//!
//! impl StateMachine for Memory {
//!     type CheckpointDone = ();
//!
//!     fn apply(&mut self, entries: Vec<Committed>) -> Result<(), MachineError> {
//!         self.commands.extend(entries.into_iter().filter_map(|entry| entry.command));
//!         Ok(())
//!     }
//!
//!     fn leadership(&mut self, _now: Duration, leadership: Leadership) -> Result<(), MachineError> {
//!         self.leads = leadership.role == RoleKind::Leader;
//!         Ok(())
//!     }
//! #   fn checkpointed(&self) -> SnapshotMeta {
//! #       SnapshotMeta { position: LogPosition::START, configuration: Arc::default() }
//! #   }
//! #   fn unsaved_bytes(&self) -> u64 { 0 }
//! #   fn begin_checkpoint(&mut self, _: LogPosition, _: &Arc<Configuration>, _: InLog<'_>) -> Option<CheckpointJob<()>> { None }
//! #   fn finish_checkpoint(&mut self, _: ()) -> Result<(), MachineError> { Ok(()) }
//! #   fn snapshot(&mut self) -> Result<(SnapshotMeta, Box<dyn SnapshotSource>), MachineError> { unimplemented!() }
//! #   fn state_lost(&self) -> bool { false }
//! #   fn lose_state(&mut self) -> Result<(), MachineError> { unimplemented!() }
//! #   fn mended(&mut self, _: Mend) {}
//! #   fn stopped(&mut self, _: &EngineError) {}
//! #   fn receive_begin(&mut self, _: &SnapshotMeta) -> Result<bool, MachineError> { Ok(false) }
//! #   fn receive_rows(&mut self, _: &Bytes) -> Result<bool, MachineError> { Ok(false) }
//! #   fn receive_end(&mut self) -> Result<bool, MachineError> { Ok(false) }
//! #   fn install(&mut self, _: &SnapshotMeta) -> Result<(), MachineError> { unimplemented!() }
//! #   fn reads_begin(&mut self, _: ReadId) -> bool { false }
//! #   fn reads_ready(&mut self, _: ReadId) {}
//! #   fn reads_again(&mut self, _: ReadId) {}
//! #   fn refused(&mut self, _: Bytes, _: NotTaken) {}
//! #   fn accepts(&self, _: &Bytes) -> bool { true }
//! #   fn call(&mut self, _: Duration, _: &Bytes) -> Bytes { Bytes::new() }
//! #   fn answered(&mut self, _: u64, _: Option<Bytes>) {}
//! #   fn membership_answered(&mut self, _: u64, _: ChangeOutcome) {}
//! #   fn excluded(&mut self, _: Exclusion) {}
//! #   fn tick(&mut self, _: Duration, _: bool) -> Vec<Bytes> { Vec::new() }
//! #   fn observe(&mut self, _: Progress) {}
//! }
//!
//! /// Runs every job at once, and returns the results as events for the next turn.
//! #[derive(Default)]
//! struct Inline(Vec<Event<Memory>>);
//!
//! impl Outbox<Memory> for Inline {
//!     fn write(&mut self, job: WriteJob) {
//!         self.0.push(Event::LogWritten(job.run()));
//!     }
//!
//!     fn reserve(&mut self, job: ReserveJob) {
//!         self.0.push(Event::LogReserved(job.run()));
//!     }
//! #   fn send(&mut self, _: NodeId, _: Vec<Frame>) {}
//! #   fn receive(&mut self, _: GroupId, _: PartJob) {}
//! #   fn checkpoint(&mut self, _: GroupId, _: CheckpointJob<()>) {}
//! #   fn scrub(&mut self, _: Scrub) {}
//! }
//!
//! # fn main() -> Result<(), EngineError> {
//! let identity = Identity { cluster_id: 1, member_id: 1 };
//! let (log, _) = Log::open(Arc::new(SimDisk::new(1)), Path::new("/log"), identity, Options::default())?;
//! let mut engine = Engine::new(NodeId(1), log, Settings::default(), Duration::ZERO);
//! let start = GroupStart {
//!     group: GroupId(1),
//!     configuration: Arc::new(Configuration::of([NodeId(1)])),
//!     incarnation: None,
//!     seed: 7,
//!     force_new_cluster: false,
//! };
//! engine.add_group(start, None, Memory::default())?;
//!
//! let (mut outbox, mut proposed) = (Inline::default(), false);
//! while engine.machine(GroupId(1)).unwrap().commands.is_empty() {
//!     let mut events = std::mem::take(&mut outbox.0);
//!     if engine.machine(GroupId(1)).unwrap().leads && !proposed {
//!         let payload = Bytes::from([&[COMMAND], &b"x=1"[..]].concat());
//!         events.push(Event::Propose { group: GroupId(1), payload });
//!         proposed = true;
//!     }
//!     engine.turn(engine.next_tick(), events, &mut outbox)?;
//! }
//! assert_eq!(engine.machine(GroupId(1)).unwrap().commands, ["x=1"]);
//! # Ok(())
//! # }
//! ```

#![cfg_attr(not(unix), allow(dead_code, reason = "only connections and threads use some parts"))]

mod bug;
mod disk;
mod engine;
mod entry;
mod error;
mod event;
mod forwarded;
mod group;
mod held;
mod holding;
pub mod level;
mod log_access;
mod machine;
mod not_taken;
mod orders;
mod outbox;
mod pacing;
mod quiescence;
mod repair;
mod replica;
mod requests;
mod runtime;
mod settings;
mod shared;
mod skip;
mod split_brain;
mod table;
mod transfer;
mod workers;

pub use disk::scrub_progress::ScrubProgress;
pub use engine::Engine;
pub use engine::lifecycle::is_tombstone;
pub use engine::start::GroupStart;
#[doc(hidden)]
pub use entry::configuration_payload;
pub use entry::{
    COMMAND, LATER_COMMAND, Payload, PayloadError, decode as decode_payload, decode_configuration, encode_configuration,
};
pub use error::{EngineError, MachineError};
pub use event::Event;
pub use held::Held;
pub use holding::Holding;
pub use machine::{
    ChangeOutcome, CheckpointJob, Committed, FOLLOWER_COMMIT_LEVEL, InLog, Mend, Progress, ReceiveJob, ScrubStateJob,
    ScrubbedState, SnapshotSource, StateMachine,
};
pub use not_taken::NotTaken;
pub use orders::{FIRST_STATE, NewGroup, NotCreated, Orders};
pub use outbox::{Outbox, Scrub, Scrubbed};
pub use requests::calls::QUESTIONS_MAX;
pub use runtime::inbox::Inbox;
pub use runtime::stop::hand_over;
#[cfg(unix)]
pub use runtime::threads::Runtime;
pub use runtime::timings::{Histogram, HistogramSnapshot, Timings};
pub use settings::Settings;
pub use shared::Configurations;
pub use split_brain::commits_file::CommitsJob;
pub use split_brain::{Divergence, HistoryConflict, HistoryGuard};
pub use transfer::{PartDone, PartJob};
pub use workers::Workers;

/// Runs the examples in the README as tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
