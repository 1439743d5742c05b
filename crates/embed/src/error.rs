//! Why a call has failed, and why a node does not start.

use std::io;
use std::path::PathBuf;

use kontiki_raft::{GroupId, NodeId};
use kontiki_world::remedy;

use crate::conflict::Conflict;
use crate::machine::RestoreError;

/// Why a call of a [`Group`](crate::Group) has failed.
///
/// Only after [`Error::Unknown`] may the call still take effect. After all others, nothing has changed and nothing
/// will because of this call. A [session](crate::Group::open_session) spares you the doubt.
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
    /// Only the leader can do this. Contains the leader, if it is known.
    #[error("this member is not the leader of the group: {}", ask(*leader))]
    NotLeader {
        /// The member to ask.
        leader: Option<NodeId>,
    },
    /// The request was refused. Trying again does not help until the reason has gone.
    #[error("request rejected: {reason}")]
    Rejected {
        /// The reason.
        reason: String,
    },
    /// No majority confirmed the request in time, or this member could not catch up with the leader in time. The request changes
    /// nothing, so it can be repeated.
    #[error("timed out because a quorum of the group is unreachable or this member is too far behind: try again later")]
    Unavailable,
    /// There was no answer in time, or the node has stopped meanwhile. The request may have taken effect, or may still
    /// do so.
    #[error("timed out waiting for a response: the request may still take effect")]
    Unknown,
    /// Too many requests are waiting, or the state machine here is further behind than a call waits.
    #[error("too many pending requests: try again later, and send fewer concurrent requests")]
    Overloaded,
    /// The node has stopped. [`Node::stopped`](crate::Node::stopped) returns the reason.
    #[error("this node has stopped")]
    Stopped,
    /// The other members of the group belong to another history, so this one serves nothing.
    #[error("{0}")]
    #[doc(alias("split brain", "lineage"))]
    OtherHistory(Box<Conflict>),
    /// The node does not have this group.
    #[error("this node has no group {group}: list the group in Builder::groups, or create or join it")]
    UnknownGroup {
        /// The group.
        group: GroupId,
    },
    /// The state machine of this replica cannot go on. Other members can still be asked.
    #[error("{reason}")]
    Failed {
        /// What has failed, and what to do.
        reason: String,
    },
    /// The session was closed, or was not used for so long that others have taken its place. The command is not executed now; if it
    /// was sent before, it may have been executed then.
    #[error(
        "the session has expired, was closed or never existed: open a new session, and check whether the last command \
         took effect"
    )]
    SessionExpired,
    /// The command is not executed now, because its session has had this number before, or a higher one. But the first result is no
    /// longer kept.
    #[error(
        "the session has already used this serial number or a higher one, and the result is no longer available: read \
         the state instead"
    )]
    ResultLost,
    /// The node has this group already, or is creating it.
    #[error("group {group} already exists on this node: use Node::group, or choose a different group ID")]
    GroupExists {
        /// The group.
        group: GroupId,
    },
}

fn ask(leader: Option<NodeId>) -> String {
    leader.map_or_else(
        || "no leader is known, so try again later".to_owned(),
        |leader| format!("send the request to {leader}"),
    )
}

/// Why a node does not start. The text says what is wrong, where, and what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The settings contradict each other, or what is on disk.
    #[error("{0}")]
    Settings(String),
    /// Another process uses the data directory.
    #[error("data directory {dir} is in use: stop the other process, or choose another directory for this node")]
    Locked {
        /// The directory.
        dir: PathBuf,
    },
    /// The address cannot be used.
    #[error("cannot listen on {address}: {source}; choose a local address that is not in use")]
    Listen {
        /// The address.
        address: String,
        /// The system's error.
        source: io::Error,
    },
    /// The operating system refused something.
    #[error("cannot {action} {place}: {source}; {}", remedy(source))]
    Io {
        /// What was tried.
        action: &'static str,
        /// The path or address.
        place: String,
        /// The system's error.
        source: io::Error,
    },
    /// The checkpoint is intact, but [`StateMachine::restore`](crate::StateMachine::restore) does not accept it.
    #[error(
        "the state machine cannot read its checkpoint {path}, although the file is intact: {source}; run the version \
         of the application that wrote the checkpoint, or add support for its format to this version"
    )]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The error of the state machine.
        source: RestoreError,
    },
    /// The state machine of a group cannot be opened.
    #[error("cannot open the state machine of group {}: {source}", group.0)]
    Machine {
        /// The group.
        group: GroupId,
        /// The error of the state machine, or what is wrong with its data.
        source: RestoreError,
    },
    /// The log or another file cannot be used.
    #[error("{0}")]
    Storage(String),
}

/// Adds what was tried, and where, to an error of the operating system.
pub(crate) fn io(action: &'static str, place: impl std::fmt::Display) -> impl FnOnce(io::Error) -> StartError {
    let place = place.to_string();
    move |source| StartError::Io { action, place, source }
}
