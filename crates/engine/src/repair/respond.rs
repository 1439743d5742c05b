//! Builds the response to a member that has lost entries: a description of this member's log, which may itself be
//! corrupt, and the entries that this member can supply.

use bytes::Bytes;
use kontiki_log::{Gap, Log, LogError};
use kontiki_raft::{GroupId, Index, TermRuns};
use kontiki_transport::Held;

/// A request for lost data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepairRequest {
    /// First entry to send. If a snapshot is requested: an entry that it must contain.
    pub first: Index,
    /// Last entry to send.
    pub last: Index,
    /// Limit for the bytes of entries in the response.
    pub bytes_max: u64,
    /// True to request a snapshot.
    pub state: bool,
}

/// Returns what this member has of a group, and the requested entries as far as they are valid. `commit` is an entry
/// that is known to be committed. `stateless` is true if this member has lost its state.
///
/// # Errors
/// If the entries turn out to be lost here too.
pub fn respond(
    log: &Log,
    group: GroupId,
    commit: Index,
    stateless: bool,
    request: &RepairRequest,
    bytes_max: u64,
) -> Result<(Held, Vec<Bytes>), LogError> {
    let asked = request.first;
    let Some(known) = log.recovered(group) else {
        return Ok((Held { asked, stateless, ..Held::default() }, Vec::new()));
    };
    let gap = known.gaps.iter().find(|gap| gap.last >= asked).map(|Gap { first, last }| (*first, *last));
    let newest = known.runs.len().saturating_sub(Held::RUNS_MAX);
    let held = Held {
        asked,
        compacted: known.compacted,
        commit: commit.max(known.compacted.index),
        last: known.last,
        runs: TermRuns::from(&known.runs[newest..]),
        gap,
        stateless,
    };
    let known_from = held.runs.first().map_or(known.last.next(), |run| run.first);
    let whole_until = gap.map_or(known.last, |(first, _)| first.previous());
    let last = request.last.min(whole_until);
    let bytes_max = request.bytes_max.min(bytes_max);
    if request.state || bytes_max == 0 || asked < known_from || asked > last {
        return Ok((held, Vec::new()));
    }
    let entries = log.entries(group, asked, last, bytes_max)?;
    Ok((held, entries.into_iter().map(|entry| entry.payload).collect()))
}
