//! Reading a log without opening it: every record of every member's log, with no change to the files.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_raft::{GroupId, HardState, Index, LogPosition, Term};
use kontiki_world::Disk;

use crate::error::LogError;
use crate::finding::Finding;
use crate::format::record::{Head, Record};
use crate::gaps::Gap;
use crate::group::EntryStorage;
use crate::log::Log;
use crate::open::scan;
use crate::types::{Entry, Identity, Options, Recovered};

/// One record of the log, and its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// Number of the segment.
    pub segment: u64,
    /// Where its batch begins in the segment.
    pub offset: u64,
    /// Number of the batch.
    pub sequence: u64,
    /// The group that the record changes.
    pub group: GroupId,
    /// The change.
    pub what: What,
}

/// The change that a record makes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum What {
    /// A new term and vote.
    HardState(HardState),
    /// Entries of one term.
    Entries {
        /// Their term.
        term: Term,
        /// First index.
        first: Index,
        /// Last index.
        last: Index,
        /// Length of the payloads.
        bytes: u64,
        /// True if they replace lost entries one by one; otherwise they replace everything from `first` on.
        mended: bool,
        /// The entries; `None` if their payloads are lost.
        entries: Option<Vec<Entry>>,
    },
    /// Entries up to this position are removed.
    Compacted(LogPosition),
    /// The log is empty and begins after this position.
    Reset(LogPosition),
    /// State of the group before this segment.
    Head {
        /// Term and vote.
        hard_state: HardState,
        /// Position of the last entry before the log's first one.
        compacted: LogPosition,
        /// Last index.
        last: Index,
    },
}

/// A summary of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inspection {
    /// The owner of the log; `None` if there is no log.
    pub identity: Option<Identity>,
    /// Number of segments.
    pub segments: u64,
    /// Number of batches.
    pub batches: u64,
    /// Number of records.
    pub records: u64,
    /// Number of entries, including those that were later replaced or compacted.
    pub entries: u64,
    /// Length of all batches.
    pub bytes: u64,
    /// The state of every group, as [`crate::Log::open`] would return it.
    pub groups: BTreeMap<GroupId, Recovered>,
    /// Problems that were found.
    pub findings: Vec<Finding>,
}

/// Reads the log in `dir` without changing it, and gives every record to `each`, oldest first.
///
/// # Errors
/// The same as [`crate::Log::open`], except for `Foreign`. `each` has then received the records before the error.
pub fn inspect(disk: Arc<dyn Disk>, dir: &Path, each: &mut dyn FnMut(Seen)) -> Result<Inspection, LogError> {
    let mut listing = scan::list(disk.as_ref(), dir, None)?;
    let identity = listing.segments.first().map(|found| found.header.identity);
    let nobody = Identity { cluster_id: 0, member_id: 0 };
    let options = Options { cache_bytes: 0, ..Options::default() };
    let shared = EntryStorage::new(0);
    let mut log = Log::new(disk, dir.to_path_buf(), identity.unwrap_or(nobody), options, shared);
    let (segments, mut newest) = (listing.segments.len() as u64, 0);
    let mut inspection = Inspection { identity, segments, ..Inspection::default() };
    let plans = log.replay_needed(&mut listing, &mut |found, batch| {
        if batch.header.sequence <= newest {
            return; // already seen in an earlier attempt
        }
        newest = batch.header.sequence;
        inspection.batches += 1;
        inspection.bytes += u64::from(batch.header.length);
        for (record, damage) in batch.records.iter().zip(&batch.damage) {
            inspection.records += 1;
            let (group, what) = what(record, damage.is_none(), batch.bytes);
            if let What::Entries { first, last, .. } = what {
                inspection.entries += last.0 - first.0 + 1;
            }
            let (segment, offset, sequence) = (found.header.number, batch.offset, batch.header.sequence);
            each(Seen { segment, offset, sequence, group, what });
        }
    })?;
    for (found, plan) in listing.segments.iter().zip(&plans) {
        plan.report(found, &mut log.findings);
    }
    inspection.groups = log.groups.iter().map(|(group, log)| (*group, log.recovered())).collect();
    inspection.findings = log.findings;
    Ok(inspection)
}

fn what(record: &Record, whole: bool, batch: &[u8]) -> (GroupId, What) {
    match record {
        Record::HardState(group, hard_state) => (*group, What::HardState(*hard_state)),
        Record::Compacted(group, position) => (*group, What::Compacted(*position)),
        Record::Reset(group, position) => (*group, What::Reset(*position)),
        Record::Head(group, Head { hard_state, compacted, last }) => {
            (*group, What::Head { hard_state: *hard_state, compacted: *compacted, last: *last })
        }
        Record::Entries(body) => {
            let mut entries = Vec::new();
            let read = whole.then(|| Bytes::copy_from_slice(&batch[body.range.clone()]));
            let read = read.is_some_and(|bytes| body.entries(&bytes, |entry| entries.push(entry)).is_ok());
            let (Gap { first, last }, bytes) = (body.span(), u64::from(body.payload_bytes()));
            let entries = read.then_some(entries);
            (body.group, What::Entries { term: body.term, first, last, bytes, mended: body.mended, entries })
        }
    }
}
