//! Asks the disk for all rows of a request with several keys at once, so that a reader thread does not wait for each in turn.

use bytes::Bytes;
use kontiki_txn::{Fault, Read, Rows, Snapshot, Timestamp, key};

use crate::api::Column;
use crate::storage::RangeRows;

/// Limit for the keys of a request that are fetched ahead.
pub const KEYS_MAX: usize = 256;
/// The same for version records, which are short.
const RECORDS_MAX: usize = 8_192;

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

/// Fetches the newest versions of a request's keys, which the rules look at one after the other.
pub fn prefetch_records(rows: &RangeRows, keys: &[&Bytes]) {
    if keys.len() > 1 {
        keys.iter().take(RECORDS_MAX).for_each(|key| rows.prefetch(Column::Write, &key::encode(key), true));
    }
}

/// Which long values a transaction reads is known only from the rules, so they are run once in advance.
pub fn prefetch_versions(rows: &RangeRows, read: &Read) {
    if let Read::Get { keys, view } = read
        && rows.view.may_block
        && keys.len() > 1
    {
        prefetch_records(rows, &keys.iter().collect::<Vec<_>>());
        let first = Read::Get { keys: keys.iter().take(KEYS_MAX).cloned().collect(), view: view.clone() };
        drop(kontiki_txn::read(&Rehearsal(rows), &first, Timestamp::ZERO));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use kontiki_txn::{Isolation, View};
    use kontiki_world::{Random, SimDisk};

    use super::*;
    use crate::api::Span;
    use crate::storage::Layout;
    use crate::storage::tests::{noise, open};

    #[test]
    fn a_get_of_many_keys_fetches_version_records_ahead() {
        let disk = SimDisk::new(1);
        let random = &mut Random::new(1);
        let storage = open(&disk);
        let layout = Arc::new(Layout::new(storage.new_area().unwrap()));
        let keys: Vec<Bytes> = (0..1_000_u32).map(|number| number.to_be_bytes().to_vec().into()).collect();
        for key in &keys {
            // Prefetching looks only at the keys of the rows.
            let row_key = [key::encode(key), vec![0; 8]].concat();
            storage.writer().set(layout.key(Column::Write, &row_key), Some(noise(random, 200)));
        }
        assert!(storage.save_all().unwrap());
        let rows = RangeRows { view: storage.view(), layout, span: Span::default() };
        let view = View { at: Timestamp(3), isolation: Isolation::Snapshot, resolved: vec![], committed: vec![] };
        prefetch_versions(&rows, &Read::Get { keys, view });
        assert!(disk.bytes_read_ahead() >= 1_000 * 200, "{}", disk.bytes_read_ahead());
    }
}
