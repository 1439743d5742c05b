//! Replicates your own state machine with Raft. The crate handles leader election, the durable log, crash recovery,
//! snapshot transfer and the repair of corrupt data. It requires tokio and Unix.
//!
#![cfg_attr(feature = "serde", doc = include_str!("overview.md"))]
//!
//! # Cargo features
//!
//! | Feature | Default | Adds |
//! |---|---|---|
//! | `serde` | yes | the typed API, the guide, and serde support for IDs |
//! | `tls` | no | mutual TLS between members; needs a C compiler |
//! | `simulator` | no | deterministic simulation with crashes, disk corruption and message loss |

#![cfg(unix)]
#![cfg_attr(docsrs, feature(doc_cfg))]
// Many items link to the typed API, which does not exist without this feature.
#![cfg_attr(not(feature = "serde"), allow(rustdoc::broken_intra_doc_links))]
#![warn(unnameable_types, missing_debug_implementations)]

mod adapter;
mod addresses;
mod ancestry;
mod batch;
mod builder;
mod call_error;
mod calls;
mod checked;
mod checked_clock;
mod conflict;
mod context;
#[cfg(feature = "serde")]
mod description;
mod digests;
mod divergences;
#[cfg(feature = "serde")]
mod encoding;
mod entry;
mod error;
mod forced;
#[cfg(fuzzing)]
#[doc(hidden)]
pub mod fuzzing;
mod group;
#[cfg(feature = "serde")]
pub mod guide;
mod identity;
mod import;
mod incarnations;
mod interrupt;
mod leftovers;
mod limits;
mod machine;
mod mark;
mod metrics;
mod network;
mod node;
mod own_disk;
mod panics;
mod place;
mod reads;
mod remote;
mod replica;
mod replicas;
#[cfg(feature = "serde")]
mod restrictions;
#[cfg(feature = "serde")]
mod schema;
mod session;
mod sessions;
mod settings;
#[cfg(feature = "simulator")]
mod simulator;
mod state;
mod states;
mod storage;
mod task_queue;
#[cfg(test)]
mod tests;
mod time;
mod timeline;
mod timers;
#[cfg(feature = "tls")]
mod tls;
mod transport;
#[cfg(feature = "serde")]
pub mod typed;
#[cfg(feature = "serde")]
mod typed_command;
mod unused;
mod upgrade_status;
mod versions;
mod views;
mod waiting;
mod workers;

pub use batch::{Applied, Batch, BatchMachine, Command, Failure, Outcome, Record};
pub use builder::Builder;
pub use bytes::Bytes;
pub use call_error::{CallError, Cause};
pub use calls::report::{Follower, Report};
pub use conflict::Conflict;
pub use digests::Divergence;
pub use error::{Error, ShutdownTimeout, StartError};
pub use group::{Group, Watch};
pub use kontiki_engine::Holding;
pub use kontiki_raft::{GroupId, Index, LogPosition, NodeId, ParseIdError, Term};
pub use kontiki_world::{DirectoryLock, Disk, DiskSpace, File as DiskFile, OpenMode};
pub use limits::Limits;
pub use machine::{RestoreError, Snapshot, StateMachine};
pub use metrics::Metrics;
pub use network::Network;
pub use node::{Node, Traffic};
pub use place::Place;
pub use replica::{Members, Status};
pub use session::Session;
pub use sessions::SessionId;
pub use settings::Settings;
#[cfg(feature = "simulator")]
pub use simulator::{Client, Simulation, SimulationFailure};
pub use time::Timestamp;
#[cfg(feature = "tls")]
pub use tls::Tls;
pub use transport::{BadMessage, Inbox, Transport};
#[cfg(feature = "serde")]
#[allow(deprecated, reason = "released programs still use these items")]
pub use typed_command::{Encoded, TypedCommand};
pub use upgrade_status::{MemberVersion, UpgradeStatus};

/// The Raft configuration in [`Holding::members`], and the types that it refers to.
pub mod configuration {
    pub use kontiki_raft::{Attributes, ChangeRefusal, Configuration, Incarnation, Lease, MemberChange};
}

/// Runs the examples in the README as tests.
#[cfg(all(doctest, feature = "serde"))]
#[doc = include_str!("../README.md")]
struct Readme;
