//! Asks the disk for the rows of a read before the read waits for its quorum.
//!
//! All calls of a connection share a task, so a call that waits for the disk holds up the others, and the disk gets one request
//! at a time. This way it works for all of them at once, while they wait anyway.

use bytes::Bytes;
use kontiki_txn::{Fault, Read, Rows, Snapshot, Timestamp};

use crate::api::Column;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;
use crate::storage::RangeRows;

/// Limit for the keys of a request that are fetched ahead.
pub const KEYS_MAX: usize = 256;

/// Rows of which the long values are only asked for. They all seem to be empty.
struct Rehearsal(RangeRows);

impl Snapshot for Rehearsal {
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

impl Core {
    /// The rows of a range, unless the cache can hold all that the store has. Then looking twice would only cost time.
    pub(super) fn rows_to_prefetch(&self, context: &RequestContext) -> Option<RangeRows> {
        if self.storage.data_bytes() <= self.settings.cache_bytes as u64 {
            return None;
        }
        Some(self.rows(context, |_| ()).ok()?.0)
    }

    /// Which version a transaction reads is known only from the rules, so they are run once in advance.
    pub(super) fn prefetch_versions(&self, context: &RequestContext, read: &Read) {
        if matches!(read, Read::Get { keys, .. } if keys.len() <= KEYS_MAX)
            && let Some(rows) = self.rows_to_prefetch(context)
        {
            drop(kontiki_txn::read(&Rehearsal(rows), read, Timestamp::ZERO));
        }
    }
}
