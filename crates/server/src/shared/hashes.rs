//! Checksums of revisions that this member has reported. A compaction removes the data behind them, but must not change
//! the checksums that clients see.

use std::collections::VecDeque;

use kontiki_kv::{Failure, HashKv, OperationError};
use kontiki_sync::Mutex;

/// Number of checksums that are kept, as in etcd.
const REMEMBERED: usize = 10;

/// The newest checksums, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Hashes(Mutex<VecDeque<HashKv>>);

impl Hashes {
    /// The checksum to report for a revision: the current one, or, if the revision was compacted, the one that was
    /// reported before.
    pub(crate) fn settle(&self, revision: i64, now: Result<HashKv, Failure>) -> Result<HashKv, Failure> {
        let mut known = self.0.lock();
        let is_compacted = match &now {
            Ok(sum) => sum.compact_revision >= sum.hash_revision,
            Err(Failure::Operation(OperationError::Compacted)) => true,
            Err(_) => return now,
        };
        if is_compacted {
            return known.iter().find(|earlier| earlier.hash_revision == revision).map_or(now, |earlier| Ok(*earlier));
        }
        if let Ok(sum) = now {
            known.retain(|earlier| earlier.hash_revision != sum.hash_revision);
            if known.len() == REMEMBERED {
                known.pop_front();
            }
            known.push_back(sum);
        }
        now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum(hash: u32, compact_revision: i64, hash_revision: i64) -> HashKv {
        HashKv { hash, compact_revision, hash_revision }
    }

    #[test]
    fn a_compaction_changes_no_checksum_that_was_reported() {
        let hashes = Hashes::default();
        assert_eq!(hashes.settle(0, Ok(sum(1, 2, 9))).unwrap(), sum(1, 2, 9));
        assert_eq!(hashes.settle(9, Ok(sum(7, 9, 9))).unwrap(), sum(1, 2, 9));
        assert_eq!(hashes.settle(9, Err(Failure::Operation(OperationError::Compacted))).unwrap(), sum(1, 2, 9));
        assert!(hashes.settle(8, Err(Failure::Operation(OperationError::Compacted))).is_err());
    }

    #[test]
    fn what_is_still_there_is_summed_anew() {
        let hashes = Hashes::default();
        hashes.settle(9, Ok(sum(1, 2, 9))).unwrap();
        assert_eq!(hashes.settle(9, Ok(sum(3, 2, 9))).unwrap(), sum(3, 2, 9), "damage since then shows");
        for revision in 10..=19 {
            hashes.settle(revision, Ok(sum(4, 2, revision))).unwrap();
        }
        assert_eq!(hashes.settle(9, Ok(sum(7, 9, 9))).unwrap(), sum(7, 9, 9), "only the newest are remembered");
    }
}
