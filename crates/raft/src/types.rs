//! The terms of the Raft paper as types: terms, indexes, identities and positions.

use std::fmt;
use std::ops::Deref;

/// The number of a Raft term. Every election begins a new one (dissertation §3.3). Zero is the time before the first
/// election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct Term(pub u64);

/// The position of an entry in the log of a group. The first entry has index 1; zero means the position before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct Index(pub u64);

/// The identity of a member within its cluster. In a running cluster it is never zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct NodeId(pub u64);

/// Identifies the disk of a member: a random number that is drawn when the data directory is created, and kept in it
/// (bugs M28, M29).
///
/// If a member loses its disk, it gets a new incarnation. It has forgotten its votes and acknowledgements, so it can no
/// longer count as the member that gave them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct Incarnation(pub u64);

/// The identity of a replicated log. A process can have replicas of many groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct GroupId(pub u64);

/// Identifies a batch of linearizable reads. The driver must never use a number twice, not even after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct ReadId(pub u64);

/// Identifies a write to disk. Tickets grow, and when one write is durable, so are all earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct Ticket(pub u64);

/// The term and index of an entry. Positions are ordered as §3.6.1 of the dissertation compares logs: a log is at least
/// as up-to-date as another one if its last position is not smaller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LogPosition {
    /// The term of the leader that created the entry.
    pub term: Term,
    /// The position in the log.
    pub index: Index,
}

impl Index {
    /// The next index.
    #[must_use]
    pub const fn next(self) -> Index {
        Index(self.0 + 1)
    }

    /// The index before this one. For zero this is zero.
    #[must_use]
    pub const fn previous(self) -> Index {
        Index(self.0.saturating_sub(1))
    }
}

impl LogPosition {
    /// The position before the first entry of every log.
    pub const START: LogPosition = LogPosition { term: Term(0), index: Index(0) };
}

/// The state that must survive a crash, apart from the log ("persistent state" in Figure 3.1 of the dissertation). It
/// is written as one record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct HardState {
    /// The latest term that this replica has seen.
    pub term: Term,
    /// The candidate that has this replica's vote in `term`, if any.
    pub voted_for: Option<NodeId>,
}

/// Consecutive entries with the same term. A run ends where the next one begins, or at the end of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TermRun {
    /// The term of all entries in the run.
    pub term: Term,
    /// The index of the first entry in the run.
    pub first: Index,
}

/// The terms of consecutive entries, as runs. There is nearly always only one run, which needs no allocation.
#[derive(Clone, Debug, Default)]
pub enum TermRuns {
    /// No entries.
    #[default]
    None,
    /// All entries have the same term.
    One([TermRun; 1]),
    /// The entries have several terms.
    Many(Vec<TermRun>),
}

impl TermRuns {
    /// Adds a run at the end.
    pub fn push(&mut self, run: TermRun) {
        match self {
            TermRuns::None => *self = TermRuns::One([run]),
            TermRuns::One([only]) => *self = TermRuns::Many(vec![*only, run]),
            TermRuns::Many(runs) => runs.push(run),
        }
    }

    /// Keeps only the runs `from .. to`.
    pub(crate) fn keep(&mut self, from: usize, to: usize) {
        match (self.len(), to - from) {
            (before, after) if before == after => {}
            (_, 0) => *self = TermRuns::None,
            (_, 1) => *self = TermRuns::One([self[from]]),
            _ => {
                let TermRuns::Many(runs) = self else { unreachable!("there are several runs") };
                runs.truncate(to);
                runs.drain(..from);
            }
        }
    }

    pub(crate) fn first_mut(&mut self) -> Option<&mut TermRun> {
        match self {
            TermRuns::None => None,
            TermRuns::One([only]) => Some(only),
            TermRuns::Many(runs) => runs.first_mut(),
        }
    }
}

impl Deref for TermRuns {
    type Target = [TermRun];

    fn deref(&self) -> &[TermRun] {
        match self {
            TermRuns::None => &[],
            TermRuns::One(only) => only,
            TermRuns::Many(runs) => runs,
        }
    }
}

impl From<&[TermRun]> for TermRuns {
    fn from(runs: &[TermRun]) -> TermRuns {
        match runs {
            [] => TermRuns::None,
            [only] => TermRuns::One([*only]),
            several => TermRuns::Many(several.to_vec()),
        }
    }
}

impl From<Vec<TermRun>> for TermRuns {
    fn from(runs: Vec<TermRun>) -> TermRuns {
        if runs.len() > 1 { TermRuns::Many(runs) } else { TermRuns::from(&runs[..]) }
    }
}

impl FromIterator<TermRun> for TermRuns {
    fn from_iter<I: IntoIterator<Item = TermRun>>(runs: I) -> TermRuns {
        let mut all = TermRuns::None;
        runs.into_iter().for_each(|run| all.push(run));
        all
    }
}

impl Extend<TermRun> for TermRuns {
    fn extend<I: IntoIterator<Item = TermRun>>(&mut self, runs: I) {
        runs.into_iter().for_each(|run| self.push(run));
    }
}

impl PartialEq for TermRuns {
    fn eq(&self, other: &TermRuns) -> bool {
        self[..] == other[..]
    }
}

impl Eq for TermRuns {}

impl std::hash::Hash for TermRuns {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self[..].hash(state);
    }
}

macro_rules! display_number {
    ($($name:ident $prefix:literal),*) => {$(
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    )*};
}
display_number!(Term "", Index "", GroupId "g", ReadId "r", Ticket "t");

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Small numbers are the members of tests. Real identities are 64-bit hashes, which are shown as etcd shows
        // them.
        if self.0 < 1000 { write!(f, "n{}", self.0) } else { write!(f, "{:x}", self.0) }
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}
