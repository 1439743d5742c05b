//! A node's limits for its log, sessions and threads.

use std::time::Duration;

use kontiki_engine::Workers;

use crate::error::StartError;
use crate::sessions::{SESSION_LIMIT_MAX, SESSIONS_MAX};

/// A node's limits for its log, sessions and threads. They may differ between members, and change at a restart.
///
/// ```
/// let limits = kontiki_embed::Limits::default().retained_entries(1_000_000).retained_bytes(256 << 20).threads(8);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[must_use = "pass the limits to `Builder::limits`"]
pub struct Limits {
    pub(crate) checkpoint_bytes: u64,
    pub(crate) retained_entries: u64,
    pub(crate) retained_bytes: u64,
    pub(crate) sessions: usize,
    pub(crate) threads: usize,
    raft_threads: Option<usize>,
    pub(crate) shutdown_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            checkpoint_bytes: 4 << 20,
            retained_entries: 5_000,
            retained_bytes: 16 << 20,
            sessions: SESSIONS_MAX,
            threads: 512,
            raft_threads: None,
            shutdown_timeout: Duration::from_secs(5),
        }
    }
}

impl Limits {
    /// A group writes a checkpoint after this many bytes of commands, or after as many as its last checkpoint had if
    /// that is more. A lower value shortens the replay at startup. The default is 4 MiB.
    pub fn checkpoint_bytes(self, bytes: u64) -> Limits {
        Limits { checkpoint_bytes: bytes, ..self }
    }

    /// After a checkpoint, a group keeps up to this many entries for subscriptions and lagging members. The default is
    /// 5,000. With very few, a checkpoint can overtake even a subscriber that keeps up.
    pub fn retained_entries(self, entries: u64) -> Limits {
        Limits { retained_entries: entries, ..self }
    }

    /// The size limit of the [retained entries](Limits::retained_entries). The default is 16 MiB.
    ///
    /// All groups of a node share one log, which has room for at least three times the sum of this limit and
    /// [`checkpoint_bytes`](Limits::checkpoint_bytes). A group whose oldest entry falls out of that window compacts all
    /// of its entries.
    pub fn retained_bytes(self, bytes: u64) -> Limits {
        Limits { retained_bytes: bytes, ..self }
    }

    /// Opening a session through this node evicts the least recently used sessions of the group beyond this number.
    /// The default is 16,384, and the maximum is 1,048,576.
    pub fn sessions(self, sessions: usize) -> Limits {
        Limits { sessions, ..self }
    }

    /// The most threads that run state machines at the same time. Threads are started only when they are needed. The
    /// default is 512. Long reads, exports and outgoing snapshots have a separate pool of up to 512 threads.
    pub fn threads(self, threads: usize) -> Limits {
        Limits { threads, ..self }
    }

    /// The most threads that run Raft for different groups at the same time. Threads are started only when many groups
    /// are busy. The default is half the number of cores, up to 16.
    pub fn raft_threads(self, threads: usize) -> Limits {
        Limits { raft_threads: Some(threads), ..self }
    }

    /// How long a shutdown waits for a state machine or a disk that does not return. The default is 5 s.
    pub fn shutdown_timeout(self, timeout: Duration) -> Limits {
        Limits { shutdown_timeout: timeout, ..self }
    }

    pub(crate) fn check(&self) -> Result<(), StartError> {
        let problem = if self.checkpoint_bytes == 0 {
            "Limits::checkpoint_bytes is 0: set it to at least 1".to_owned()
        } else if self.threads == 0 {
            "Limits::threads is 0: set it to at least 1".to_owned()
        } else if self.raft_threads == Some(0) {
            "Limits::raft_threads is 0: set it to at least 1".to_owned()
        } else if !(1..=SESSION_LIMIT_MAX).contains(&self.sessions) {
            format!("Limits::sessions is {}: choose a number between 1 and {SESSION_LIMIT_MAX}", self.sessions)
        } else {
            return Ok(());
        };
        Err(StartError::Settings(problem))
    }

    pub(crate) fn raft_workers(&self) -> Workers {
        self.raft_threads.map_or_else(Workers::for_this_machine, Workers::threads)
    }

    /// The room that the log needs. The factor covers the headers and padding of its writes.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.checkpoint_bytes.saturating_add(self.retained_bytes).saturating_mul(3)
    }
}
