//! Sending and receiving snapshots in numbered parts. Only a window of parts is under way at a time, so that both ends
//! need little memory, and a broken connection loses little.
//!
//! The sender keeps the parts that are not acknowledged. It sends them again when the connection is back, or when no
//! acknowledgement has arrived for a while. The receiver uses each part once and in order, and acknowledges repeated
//! parts again. If the receiver has lost the first parts in a crash, it refuses the next one, and the transfer starts
//! again from the beginning.

mod incoming;
mod outgoing;
mod reader;

use kontiki_raft::{Index, LogPosition, NodeId};

pub use incoming::{Incoming, Part, PartDone, PartJob, ReceivedPart};
pub use outgoing::{Outcome, Outgoing};

/// Acknowledges all parts at once, because the receiver already has everything that the snapshot contains.
pub const HOLDS_ALL: u64 = u64::MAX;

/// The receiver's answer to a part.
#[derive(Clone, Copy, Debug)]
pub struct PartAck {
    /// Last entry of the snapshot.
    pub position: LogPosition,
    /// Number of the part.
    pub sequence: u64,
    /// Whether it was accepted.
    pub accepted: bool,
}

/// A member that needs a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The member.
    pub to: NodeId,
    /// The snapshot must contain this entry; otherwise it would not connect to the log.
    pub at_least: Index,
}

#[cfg(test)]
mod tests;
