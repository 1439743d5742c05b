//! The errors of group calls and of node startup.

use std::io;
use std::path::PathBuf;

use kontiki_raft::{GroupId, NodeId};
use kontiki_world::remedy;

use crate::conflict::Conflict;
use crate::machine::RestoreError;

/// Byte-level API; new code uses [`typed::CallError`](crate::typed::CallError).
///
/// The error returned by calls to a [`Group`](crate::Group).
///
/// The call may still take effect only after [`Error::Unknown`]. After any other error, the call has had no effect and
/// never will. A [session](crate::Group::open_session) removes this uncertainty.
///
/// ```
/// # use kontiki_embed::{Bytes, Error, Group, StateMachine};
/// # async fn pay<M: StateMachine>(group: &Group<M>, command: &[u8]) -> Result<Bytes, String> {
/// match group.propose(command).await {
///     Ok(receipt) => Ok(receipt),
///     Err(Error::Unknown) => Err("look at your account before you try again".to_owned()),
///     Err(error) => Err(format!("nothing was paid: {error}")),
/// }
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Only the leader can perform this operation. Contains the leader, if known.
    #[error("this member is not the leader of the group: {}", ask(*leader))]
    NotLeader {
        /// The member to send the request to.
        leader: Option<NodeId>,
    },
    /// The request was rejected. Retrying does not help until the cause is resolved.
    #[error("request rejected: {reason}")]
    Rejected {
        /// The reason.
        reason: String,
    },
    /// No quorum confirmed the request in time, or this member could not catch up with the leader in time. The request
    /// had no effect, so it is safe to retry.
    #[error("timed out because a quorum of the group is unreachable or this member is too far behind: try again later")]
    Unavailable,
    /// There was no response in time, or the node stopped in the meantime. The request may have taken effect, or may
    /// still do so.
    #[error("timed out waiting for a response: the request may still take effect")]
    Unknown,
    /// Too many requests are pending, or the local state machine is too far behind to catch up within the request
    /// timeout.
    #[error("too many pending requests: try again later, and send fewer concurrent requests")]
    Overloaded,
    /// The node has stopped. [`Node::stopped`](crate::Node::stopped) returns the reason.
    #[error("this node has stopped")]
    Stopped,
    /// Split brain: the other members of the group have diverged from this member, so it has stopped serving requests.
    #[error("{0}")]
    #[doc(alias("split brain", "lineage"))]
    OtherHistory(Box<Conflict>),
    /// The node does not have this group.
    #[error("this node has no group {group}: list the group in Builder::groups, or create or join it")]
    UnknownGroup {
        /// The group.
        group: GroupId,
    },
    /// This replica's state machine has failed. Other members can still serve requests.
    #[error("{reason}")]
    Failed {
        /// What failed, and what to do about it.
        reason: String,
    },
    /// The session was closed, or was idle for so long that newer sessions evicted it. This call did not execute the
    /// command, but an earlier attempt may have.
    #[error(
        "the session has expired, was closed or never existed: open a new session, and check whether the last command \
         took effect"
    )]
    SessionExpired,
    /// This call did not execute the command, because the session has already used this serial number or a higher one.
    /// The original result is no longer available.
    #[error(
        "the session has already used this serial number or a higher one, and the command's result is no longer \
         available: read the state machine to determine the outcome"
    )]
    ResultLost,
    /// The node already has this group, or is creating it.
    #[error("group {group} already exists on this node: use Node::group, or choose a different group ID")]
    GroupExists {
        /// The group.
        group: GroupId,
    },
}

pub(crate) fn ask(leader: Option<NodeId>) -> String {
    leader.map_or_else(
        || "no leader is known, so try again later".to_owned(),
        |leader| format!("send the request to {leader}"),
    )
}

/// The error returned when a node cannot start. The message says what is wrong, where, and what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The settings conflict with each other or with the data on disk.
    #[error("{0}")]
    Settings(String),
    /// Another process is using the data directory.
    #[error("data directory {dir} is in use: stop the other process, or choose another directory for this node")]
    Locked {
        /// The directory.
        dir: PathBuf,
    },
    /// The node cannot listen on the address.
    #[error("cannot listen on {address}: {source}; choose a local address that is not in use")]
    Listen {
        /// The address.
        address: String,
        /// The operating system error.
        source: io::Error,
    },
    /// An I/O operation failed.
    #[error("cannot {action} {place}: {source}; {}", remedy(source))]
    Io {
        /// The operation that was attempted.
        action: &'static str,
        /// The path or address.
        place: String,
        /// The operating system error.
        source: io::Error,
    },
    /// The checkpoint is intact, but [`StateMachine::restore`](crate::typed::StateMachine::restore) rejected it.
    #[error(
        "the state machine cannot read its checkpoint {path}, although the file is intact: {source}; run the version \
         of the application that wrote the checkpoint, or add support for its format to this version"
    )]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The state machine's error.
        source: RestoreError,
    },
    /// A group's state machine cannot be opened.
    #[error("cannot open the state machine of group {}: {source}", group.0)]
    Machine {
        /// The group.
        group: GroupId,
        /// The state machine's error, or the problem with its data.
        source: RestoreError,
    },
    /// The log or another file cannot be used.
    #[error("{0}")]
    Storage(String),
    /// An import into this data directory was interrupted, so its data is incomplete.
    #[error(
        "the import of group {} into {} did not finish: start the node with Builder::import again",
        group.0,
        dir.display()
    )]
    UnfinishedImport {
        /// The data directory.
        dir: PathBuf,
        /// One of the groups that were being imported.
        group: GroupId,
    },
}

/// A node has stopped, but a state machine, a long read or the disk has not returned within
/// [`Limits::shutdown_timeout`](crate::Limits::shutdown_timeout). No acknowledged command is lost if the process exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[error(
    "the node has stopped, but a state machine, a long read or the disk is still busy: the data directory stays locked \
     until that work ends or the process exits"
)]
#[non_exhaustive]
pub struct ShutdownTimeout;

/// Adds what was tried, and where, to an error of the operating system.
pub(crate) fn io(action: &'static str, place: impl std::fmt::Display) -> impl FnOnce(io::Error) -> StartError {
    let place = place.to_string();
    move |source| StartError::Io { action, place, source }
}
