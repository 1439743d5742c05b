//! The typed API. Everything that an application needs can be imported from this module.
//!
//! Implement [`StateMachine`], start a [`Node`] on each machine, and use the state through a [`Group`]. The
//! [guide](crate::guide) builds a service step by step.

mod builder;
mod describe;
pub(crate) mod erased;
mod group;
mod leader;
mod leader_task;
mod machine;
mod node;
mod operations;
mod reply;
mod retry;
mod session;
#[cfg(feature = "simulator")]
mod simulation;
mod subscription;
mod support;

pub use builder::Builder;
pub use group::Group;
pub use leader::Leader;
pub use machine::{ApplyError, Context, Durable, InMemory, OnDisk, StateMachine, Storage};
pub use node::Node;
pub use operations::Watch;
pub use reply::{ProposeError, ProposeResult, Reply};
pub use session::Session;
#[cfg(feature = "simulator")]
pub use simulation::{Client, Simulation};
pub use subscription::{Event, Subscription};

#[cfg(feature = "simulator")]
#[doc(no_inline)]
pub use crate::SimulationFailure;
#[cfg(feature = "tls")]
#[doc(no_inline)]
pub use crate::Tls;
pub use crate::encoding::Versioned;
#[doc(no_inline)]
pub use crate::{
    BadMessage, Bytes, CallError, Cause, Conflict, Disk, DiskFile, Divergence, Failure, Follower, GroupId, Holding,
    Inbox, Index, Limits, LogPosition, MemberVersion, Members, Metrics, Network, NodeId, OpenMode, ParseIdError, Place,
    Record, Report, SessionId, Settings, ShutdownTimeout, Snapshot, StartError, Status, Term, Timestamp, Traffic,
    Transport, UpgradeStatus,
};
