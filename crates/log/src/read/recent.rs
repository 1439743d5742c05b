//! The directories of batches that many groups share, and that were read lately. After a start each group reads a few
//! entries, one group after the other, and their entries are in the same batches. With the directory in memory, a group
//! reads only its own payloads, and not the whole batch.

use std::collections::{BTreeMap, VecDeque};

use kontiki_raft::GroupId;
use kontiki_sync::Mutex;

use crate::format::record::{Body, Record};

/// Valid directories.
#[derive(Debug, Default)]
pub(crate) struct Recent(Mutex<Directories>);

#[derive(Debug, Default)]
struct Directories {
    /// For each batch the records about entries: sorted by group, and otherwise in their order.
    bodies: BTreeMap<u64, Vec<Body>>,
    /// The same batches, in the order in which they were read.
    order: VecDeque<u64>,
    count: usize,
}

impl Recent {
    /// The records about a group's entries in a batch, if its directory is here.
    pub(crate) fn find(&self, sequence: u64, group: GroupId) -> Option<Vec<Record>> {
        let kept = self.0.lock();
        let all = kept.bodies.get(&sequence)?;
        let from = &all[all.partition_point(|body| body.group < group)..];
        Some(from.iter().take_while(|body| body.group == group).cloned().map(Record::Entries).collect())
    }

    /// Keeps the directory of a batch if it is long.
    pub(crate) fn keep(&self, sequence: u64, records: Vec<Record>) {
        let kept = &mut *self.0.lock();
        if records.len() < RECORDS_MIN || kept.bodies.contains_key(&sequence) {
            return;
        }
        let of_entries = |record| if let Record::Entries(body) = record { Some(body) } else { None };
        let mut bodies: Vec<Body> = records.into_iter().filter_map(of_entries).collect();
        bodies.sort_by_key(|body| body.group);
        bodies.shrink_to_fit();
        kept.count += bodies.len();
        while kept.count > KEPT_MAX
            && let Some(oldest) = kept.order.pop_front()
        {
            kept.count -= kept.bodies.remove(&oldest).map_or(0, |bodies| bodies.len());
        }
        kept.bodies.insert(sequence, bodies);
        kept.order.push_back(sequence);
    }
}

/// A batch with fewer records is read again.
const RECORDS_MIN: usize = 64;
/// Limit for the records of all batches together. They take 32 MiB.
const KEPT_MAX: usize = 1 << 19;
