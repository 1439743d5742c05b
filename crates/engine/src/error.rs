//! Why an engine or one of its groups stops. After an error that stops the engine, the process must end and start
//! again.

use kontiki_log::LogError;
use kontiki_raft::Index;

use crate::entry::PayloadError;

/// A problem with a disk or its data.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// The log could not be written, synced or read.
    #[error("the write-ahead log failed: {0}")]
    Log(#[from] LogError),
    /// A state machine cannot continue.
    #[error(transparent)]
    Machine(#[from] MachineError),
    /// This replica has lost data that no other member has. This stops the group, but not the engine.
    #[error(
        "group {group}: {what} is lost on this node, and no peer has a copy ({said}). This group is stopped until a \
         copy becomes available; any other groups keep running. If a node is down, start it. If no node has a copy, \
         keep the data directories and restore the cluster from a backup"
    )]
    LostEverywhere {
        /// The group.
        group: u64,
        /// The first lost entry. If the state is lost: the last entry that it must contain.
        index: u64,
        /// The term of that entry.
        term: u64,
        /// A description of what is lost.
        what: String,
        /// What each member reported.
        said: String,
    },
    /// There is a checkpoint, but the group's log is missing.
    #[error(
        "group {group}: found a checkpoint at entry {checkpoint}, but no write-ahead log for this group. The log was \
         moved or deleted, or the wrong log directory is configured. Move the log back or correct its path. If the \
         log is permanently lost, keep the data directory. Replace this node if the other nodes have a quorum, or \
         restore the cluster from a backup if they do not"
    )]
    LogLost {
        /// The group.
        group: u64,
        /// Last entry in the checkpoint; zero if the state cannot be read.
        checkpoint: u64,
    },
    /// A committed entry cannot be decoded.
    #[error("cannot decode log entry {index} of group {group}: {source}")]
    Payload {
        /// The group.
        group: u64,
        /// The entry.
        index: u64,
        /// What is wrong with it.
        source: PayloadError,
    },
}

/// Why the state machine cannot continue. Either its disk failed, which stops the process; or its data is corrupt,
/// which excludes this replica from its group until it has another state.
#[derive(Debug, thiserror::Error)]
#[error("{}{reason}", if *group == u64::MAX { String::new() } else { format!("state machine of group {group}: ") })]
pub struct MachineError {
    /// Number of the group, or `u64::MAX` if the problem concerns all groups.
    pub group: u64,
    /// What happened, where, and what to do.
    pub reason: String,
    /// True if data that was durable has changed. The replica can be repaired from its log, or with another member's
    /// state.
    #[doc(alias = "corrupt")]
    pub damaged: bool,
}

/// What is corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Corruption {
    /// Entries of the log.
    Entries(Index, Index),
    /// The state.
    State,
}

impl EngineError {
    /// The corruption that caused this error. `None` if it cannot be repaired, or if it concerns more than one group.
    pub(crate) fn corruption(&self) -> Option<Corruption> {
        match self {
            EngineError::Log(LogError::Lost { first, last, .. }) => Some(Corruption::Entries(*first, *last)),
            EngineError::Machine(MachineError { damaged: true, .. }) => Some(Corruption::State),
            EngineError::Log(_)
            | EngineError::Machine(_)
            | EngineError::LostEverywhere { .. }
            | EngineError::LogLost { .. }
            | EngineError::Payload { .. } => None,
        }
    }
}
