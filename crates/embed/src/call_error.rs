//! Why a call has failed, and whether it can be retried.

use std::error::Error as StdError;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use kontiki_raft::{GroupId, Index, NodeId, Term};

use crate::conflict::Conflict;
use crate::error::{Error, ask};

/// Why a call to a group or a node has failed.
///
/// Most callers need only [`is_retryable`](CallError::is_retryable) and
/// [`may_have_taken_effect`](CallError::may_have_taken_effect).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// No quorum confirmed the request in time, or this member could not catch up with the leader in time.
    #[error("timed out because a quorum of the group is unreachable or this member is too far behind: try again later")]
    Unavailable,
    /// Too many requests are pending, or the local state machine is too far behind.
    #[error("too many pending requests: try again later, and send fewer concurrent requests")]
    Overloaded,
    /// The leader's disk is full.
    #[error("the leader's disk is full: free up disk space, and try again")]
    LeaderDiskFull,
    /// This member's disk has no space for a checkpoint.
    #[error("not enough disk space for a checkpoint: free up disk space, and try again")]
    DiskFull,
    /// There was no response in time, or the node stopped. A retry could execute the request twice.
    #[error("timed out waiting for a response: the request may still take effect")]
    Unknown,
    /// There was no response in time, but repeating the same call is safe: it takes effect at most once.
    #[error("timed out waiting for a response: repeat the same call to learn its outcome")]
    Unresolved,
    /// Only the leader can perform this operation.
    #[error("this member is not the leader of the group: {}", ask(*leader))]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The command was valid only in a term that has ended, so it was not executed.
    #[error("this member is no longer the leader of term {}, so the command was not executed", term.0)]
    Deposed {
        /// The term in which this member was the leader.
        term: Term,
    },

    /// The session was closed, or newer sessions have evicted it. An earlier attempt may have executed the command.
    #[error(
        "the session has expired, was closed or never existed: open a new session, and check whether the last command \
         took effect"
    )]
    SessionExpired,
    /// The session has moved past this serial number, or has evicted its result.
    #[error(
        "the session has already used this serial number or a higher one, and the command's result is no longer \
         available: read the state machine to determine the outcome"
    )]
    ResultLost,
    /// An earlier attempt was executed, and this attempt has different contents, so it was not. Resolve the session to
    /// get the result of the earlier attempt.
    #[error(
        "the session has already executed a different command with serial number {serial}, so this command was not \
         executed. If this call was a retry, the original has taken effect, and you must not send it again under a new \
         number"
    )]
    AlreadyExecuted {
        /// The serial number of both attempts.
        serial: u64,
    },
    /// This serial number was resolved before its command arrived, so the command will never be executed.
    #[error("the command with serial number {serial} was cancelled before it was executed")]
    Cancelled {
        /// The command's serial number.
        serial: u64,
    },

    /// The command exceeds the size limit.
    #[error("the command is too large: {bytes} bytes, and the limit is {limit}")]
    TooLarge {
        /// The size of the encoded command.
        bytes: usize,
        /// The largest size that is allowed.
        limit: usize,
    },
    /// A command cannot be encoded or decoded.
    #[error("cannot encode or decode the command: {source}")]
    Encoding {
        /// The serializer's error.
        source: Cause,
    },
    /// The command was applied, but its output or error does not survive serialization.
    #[error("the command was applied, but its result cannot be returned: {source}")]
    UnreadableResult {
        /// The serializer's error.
        source: Cause,
    },
    /// An argument is invalid.
    #[error("{reason}")]
    InvalidArgument {
        /// What is wrong with the argument.
        reason: String,
    },
    /// The call was made from the group's own state machine or from one of its reads, and would wait for itself.
    #[error(
        "calling a group from its own state machine or from one of its read closures would deadlock: return from the \
         read first, or spawn a task"
    )]
    Reentrant,
    /// The function that was passed to a read has panicked. The group is not affected.
    #[error("the read failed: {source}")]
    ReadPanicked {
        /// The panic message.
        source: Cause,
    },
    /// This member's log no longer has the commands that a subscription needs.
    #[error(
        "the log has been compacted up to index {}: read the current state with `read_indexed`, and subscribe from the \
         index of that read",
        through.0
    )]
    Compacted {
        /// The last entry that is no longer available.
        through: Index,
    },
    /// An export could not be written.
    #[error("cannot export to {}: {source}", path.display())]
    Export {
        /// The destination.
        path: PathBuf,
        /// The error of the disk or the state machine.
        source: Cause,
    },

    /// A membership change or a leadership transfer is not possible yet, for example because a learner is behind.
    #[error("{reason}")]
    NotReady {
        /// What the change is waiting for.
        reason: String,
    },
    /// A membership change or a leadership transfer contradicts the current membership.
    #[error("{reason}")]
    InvalidChange {
        /// The contradiction.
        reason: String,
    },
    /// The state machine cannot be split as requested.
    #[error("{reason}")]
    SplitRefused {
        /// The state machine's reason.
        reason: String,
    },
    /// The node does not have this group.
    #[error("this node has no group {group}: list the group in Builder::groups, or create or join it")]
    UnknownGroup {
        /// The group.
        group: GroupId,
    },
    /// The node already has this group.
    #[error("group {group} already exists on this node: use Node::group, or choose a different group ID")]
    GroupExists {
        /// The group.
        group: GroupId,
    },
    /// The node is still removing this group.
    #[error("group {} is being removed: try again later", group.0)]
    GroupBusy {
        /// The group.
        group: GroupId,
    },
    /// The group was removed from this node.
    #[error("group {} was removed from this node: choose a different group ID, or use Node::rejoin_group", group.0)]
    GroupRemoved {
        /// The group.
        group: GroupId,
    },
    /// The state machine of a new replica cannot be opened.
    #[error("cannot open the state machine of group {}: {source}", group.0)]
    Open {
        /// The group.
        group: GroupId,
        /// The state machine's error.
        source: Cause,
    },

    /// This node was removed from the group.
    #[error("{member} is no longer a member of this group")]
    NotMember {
        /// This node.
        member: NodeId,
    },
    /// The group knows this member with a different data directory.
    #[error(
        "{member} is no longer a member of this group: the group has recorded a different data directory (incarnation) \
         for this member. Check Builder::data_dir; if the original data is lost, replace the member"
    )]
    WrongIncarnation {
        /// This node.
        member: NodeId,
    },
    /// The other members have diverged from this member, so it has stopped serving requests.
    #[error("{0}")]
    SplitBrain(Box<Conflict>),
    /// This replica's state machine has failed. Other members can still serve requests.
    #[error("{reason}")]
    Failed {
        /// What failed, and what to do about it.
        reason: String,
        /// The state machine's error.
        source: Cause,
    },
    /// The node has stopped.
    #[error("this node has stopped")]
    Stopped,
    /// Some member may be unable to decode the command, so it was not proposed. See [`guide::formats`](crate::guide::formats).
    #[error("{reason}")]
    NotSupported {
        /// What is not supported, and what to do.
        reason: String,
        /// The members that must be upgraded or started, or must release their hold.
        members: Vec<NodeId>,
    },
}

impl CallError {
    /// True if repeating the same call on the same handle is safe and may succeed. Wait a moment before you retry.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            CallError::Unavailable
                | CallError::Overloaded
                | CallError::LeaderDiskFull
                | CallError::DiskFull
                | CallError::Unresolved
                | CallError::NotReady { .. }
                | CallError::GroupBusy { .. }
        )
    }

    /// True if this member cannot serve the group, although other members may. This call has had no effect.
    #[must_use]
    pub fn needs_another_member(&self) -> bool {
        matches!(
            self,
            CallError::Stopped
                | CallError::Failed { .. }
                | CallError::NotMember { .. }
                | CallError::WrongIncarnation { .. }
                | CallError::UnknownGroup { .. }
        )
    }

    /// True if the request has taken effect, may have, or may still do so. Otherwise this call has had no effect and
    /// never will, so you can also send the request to another member.
    #[must_use]
    pub fn may_have_taken_effect(&self) -> bool {
        matches!(
            self,
            CallError::Unknown
                | CallError::Unresolved
                | CallError::SessionExpired
                | CallError::ResultLost
                | CallError::AlreadyExecuted { .. }
                | CallError::UnreadableResult { .. }
        )
    }

    /// The error of a call that can be repeated without harm.
    pub(crate) fn idempotent(self) -> CallError {
        if self == CallError::Unknown { CallError::Unresolved } else { self }
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Error {
        match error {
            CallError::Unavailable => Error::Unavailable,
            CallError::Overloaded => Error::Overloaded,
            CallError::Unknown | CallError::Unresolved | CallError::UnreadableResult { .. } => Error::Unknown,
            CallError::NotLeader { leader } => Error::NotLeader { leader },
            CallError::SessionExpired => Error::SessionExpired,
            CallError::ResultLost => Error::ResultLost,
            CallError::UnknownGroup { group } => Error::UnknownGroup { group },
            CallError::GroupExists { group } => Error::GroupExists { group },
            CallError::SplitBrain(conflict) => Error::OtherHistory(conflict),
            CallError::Failed { reason, .. } => Error::Failed { reason },
            CallError::Stopped => Error::Stopped,
            other => Error::Rejected { reason: other.to_string() },
        }
    }
}

/// The underlying error of a [`CallError`], often your state machine's own. Two causes are equal if their messages are.
#[derive(Clone)]
pub struct Cause(Arc<dyn StdError + Send + Sync>);

impl Cause {
    pub(crate) fn new(error: impl Into<Box<dyn StdError + Send + Sync>>) -> Cause {
        Cause(error.into().into())
    }

    /// Returns the first error of type `E` in the chain of sources.
    #[must_use]
    pub fn downcast_ref<E: StdError + 'static>(&self) -> Option<&E> {
        let first: &(dyn StdError + 'static) = &*self.0;
        std::iter::successors(Some(first), |&error| error.source()).find_map(|error| error.downcast_ref())
    }
}

impl PartialEq for Cause {
    fn eq(&self, other: &Cause) -> bool {
        self.to_string() == other.to_string()
    }
}

impl Eq for Cause {}

impl fmt::Debug for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl StdError for Cause {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.source()
    }
}
