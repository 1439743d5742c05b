//! Batches that many groups share, and that were read lately. After a start each group reads a few entries, one group
//! after the other, and their entries are in the same batches. Without this, each of them would read the whole batch.

use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_raft::GroupId;
use kontiki_world::NumberHashing;

use crate::format::record::Record;

/// A batch with valid header and directory.
#[derive(Debug)]
pub(crate) struct SharedBatch {
    sequence: u64,
    pub(crate) bytes: Bytes,
    /// The records about entries.
    records: HashMap<GroupId, Vec<Record>, NumberHashing>,
}

impl SharedBatch {
    /// The records about a group's entries.
    pub(crate) fn records(&self, group: GroupId) -> &[Record] {
        self.records.get(&group).map_or(&[], Vec::as_slice)
    }
}

/// The batches that were used last, newest first.
#[derive(Debug, Default)]
pub(crate) struct Recent(RefCell<VecDeque<Arc<SharedBatch>>>);

impl Recent {
    pub(crate) fn find(&self, sequence: u64) -> Option<Arc<SharedBatch>> {
        let mut kept = self.0.borrow_mut();
        let at = kept.iter().position(|batch| batch.sequence == sequence)?;
        let found = kept.remove(at)?;
        kept.push_front(Arc::clone(&found));
        Some(found)
    }

    /// Keeps a batch if it has entries of many groups.
    pub(crate) fn keep(&self, sequence: u64, bytes: &Bytes, records: Vec<Record>) {
        let mut by_group: HashMap<GroupId, Vec<Record>, NumberHashing> = HashMap::default();
        if records.len() < RECORDS_MIN {
            return;
        }
        for record in records {
            if let Record::Entries(body) = &record {
                by_group.entry(body.group).or_default().push(record);
            }
        }
        let mut kept = self.0.borrow_mut();
        kept.push_front(Arc::new(SharedBatch { sequence, bytes: Bytes::copy_from_slice(bytes), records: by_group }));
        while kept.iter().map(|batch| batch.bytes.len()).sum::<usize>() > BYTES_MAX && kept.len() > 1 {
            kept.pop_back();
        }
    }
}

/// A batch with fewer records is read again.
const RECORDS_MIN: usize = 64;
/// Limit for all batches together.
const BYTES_MAX: usize = 8 << 20;
