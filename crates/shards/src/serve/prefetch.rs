//! Asks the disk for all rows of a read with several keys at once, so that a reader thread does not wait for one after the other.

use bytes::Bytes;
use kontiki_txn::{Fault, Read, Rows, Snapshot, Timestamp};

use crate::api::Column;
use crate::storage::RangeRows;

/// Limit for the keys of a request that are fetched ahead.
pub const KEYS_MAX: usize = 256;

/// Rows of which the long values are only asked for. They all seem to be empty.
struct Rehearsal<'r>(&'r RangeRows);

impl Snapshot for Rehearsal<'_> {
    fn get(&self, column: kontiki_txn::Column, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        if Column::from(column) != Column::Data {
            return self.0.get(column, key);
        }
        self.0.prefetch(Column::Data, key, false);
        Ok(Some(Bytes::new()))
    }

    fn scan(&self, column: kontiki_txn::Column, start: &[u8], end: &[u8], reverse: bool) -> Rows<'_> {
        self.0.scan(column, start, end, reverse)
    }
}

/// Which version a transaction reads is known only from the rules, so they are run once in advance.
pub fn prefetch_versions(rows: &RangeRows, read: &Read) {
    if rows.view.may_block && matches!(read, Read::Get { keys, .. } if (2..=KEYS_MAX).contains(&keys.len())) {
        drop(kontiki_txn::read(&Rehearsal(rows), read, Timestamp::ZERO));
    }
}
