//! Finds the entry at which a leader's log contradicts a replica from the same bootstrap.
//!
//! Each check tests a property of Raft that can fail only if disks were rolled back. If the leader has gone through
//! different terms than this replica, its entries reveal the fork. If it has reused the same terms, only the payloads
//! differ. A replica therefore compares a command that it receives a second time, and a leader sends a [`Sample`] of
//! the log that precedes the entries it sends.

use bytes::Bytes;
use kontiki_raft::{
    AppendEntries, Body, Entries, GroupId, Incarnation, Index, LogPosition, Message, Node, NodeId, RoleKind,
    SnapshotMeta,
};

use crate::entry::is_command;
use crate::log_access::LogAccess;

/// Number of entries that are searched for a command. Every election and membership change leaves an entry that is not
/// a command.
const SEARCH_MAX: u64 = 16;

/// Two facts about the log on one disk, against which another replica can compare its own log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sample {
    pub disk: Incarnation,
    pub last: LogPosition,
    /// A recent command, and the checksum of its payload.
    pub command: Option<(LogPosition, u32)>,
}

impl Sample {
    /// A sample with the last command up to `until`.
    pub fn of(log: &LogAccess, group: GroupId, node: &Node, disk: Incarnation, until: Index) -> Sample {
        let candidates = (until.0.saturating_sub(SEARCH_MAX) + 1..=until.0).rev();
        let command = candidates.map(Index).find_map(|index| command_at(log, group, index));
        Sample { disk, last: node.last_position(), command }
    }

    /// True if the sender's log ends earlier in the term in which this replica's log ends.
    pub fn ends_before(&self, node: &Node) -> bool {
        let last = node.last_position();
        self.last.term == last.term && self.last.index < last.index
    }

    /// The index at which the sender's log cannot belong to the same lineage as this replica's log.
    pub fn contradiction(&self, log: &LogAccess, group: GroupId, node: &Node) -> Option<Index> {
        // Every entry of a term comes from its leader, which never removes one (Leader Append-Only).
        if node.role() == RoleKind::Leader && self.last.term == node.term() && self.last.index > node.last_index() {
            return Some(node.last_index().next());
        }
        // Entries with the same index and term are the same (Log Matching).
        let (position, checksum) = self.command.filter(|(at, _)| node.term_at(at.index) == Some(at.term))?;
        let own = log.entries(group, position.index, position.index, 0).ok()?.pop()?;
        (crc32c::crc32c(&own.payload) != checksum).then_some(position.index)
    }
}

/// `None` if the entry is not a command or cannot be read. Read errors are reported by the code that needs the entry.
fn command_at(log: &LogAccess, group: GroupId, index: Index) -> Option<(LogPosition, u32)> {
    let entry = log.entries(group, index, index, 0).ok()?.pop()?;
    let position = LogPosition { term: entry.term, index };
    is_command(&entry.payload).then(|| (position, crc32c::crc32c(&entry.payload)))
}

/// The index at which a message of a leader contradicts this replica. The core would panic at such a message.
pub(crate) fn contradiction(node: &Node, committed: Index, from: NodeId, message: &Message) -> Option<Index> {
    let announced;
    let entries = match &message.body {
        _ if message.term < node.term() => return None, // a former leader may have entries that were never committed
        Body::AppendEntries(append) => Some(&append.entries),
        Body::InstallSnapshot(SnapshotMeta { position, .. }) => {
            announced = Entries {
                prev: *position,
                last: position.index,
                runs: Default::default(),
                configurations: Default::default(),
            };
            Some(&announced)
        }
        Body::Heartbeat(_) => None,
        _ => return None,
    };
    // A term has one leader (Election Safety).
    let is_second = message.term == node.term() && node.leader_of_term().is_some_and(|leader| leader != from);
    let at = if is_second { Some(node.last_index()) } else { lacks_committed(node, committed, entries?) };
    at.filter(|_| message.is_well_formed())
}

/// The index of a command that a leader sends, and that this replica has with the same term and another payload (Log
/// Matching). One is enough, because no two commands after a fork are equal.
pub(crate) fn differing_command(
    log: &LogAccess,
    group: GroupId,
    node: &Node,
    message: &Message,
    payloads: &[Bytes],
) -> Option<Index> {
    let Body::AppendEntries(AppendEntries { entries, .. }) = &message.body else { return None };
    if entries.prev.index >= node.last_index() || message.term < node.term() {
        return None;
    }
    let term_of = |index| entries.runs.iter().rfind(|run| run.first <= index).map(|run| run.term);
    let sent = (entries.prev.index.0 + 1..=node.last_index().0).map(Index).zip(payloads);
    let mut both = sent.filter(|(index, _)| node.term_at(*index).is_some() && node.term_at(*index) == term_of(*index));
    let (index, payload) = both.find(|(_, payload)| is_command(payload))?;
    let own = log.entries(group, index, index, 0).ok()?.pop()?;
    (own.payload != payload).then_some(index)
}

/// A leader has all entries that were committed before its term (Leader Completeness).
fn lacks_committed(node: &Node, committed: Index, entries: &Entries) -> Option<Index> {
    let committed = committed.min(entries.last);
    let differs = |at: &LogPosition| match node.term_at(at.index) {
        Some(term) => term != at.term,
        None => at.term > node.compacted().term, // it is compacted, and terms never fall
    };
    // Terms never fall, so a run matches if both its ends do.
    let ends = entries.runs.iter().enumerate().flat_map(|(place, run)| {
        let last = entries.runs.get(place + 1).map_or(entries.last, |next| next.first.previous());
        [run.first, last.min(committed).max(run.first)].map(|index| LogPosition { term: run.term, index })
    });
    [entries.prev].into_iter().chain(ends).take_while(|at| at.index <= committed).find(differs).map(|at| at.index)
}
