//! Reads the long values of a scan. They are in the same order as their versions, so stepping from one to the next is much
//! cheaper than looking each one up.

use bytes::Bytes;

use crate::record;
use crate::snapshot::{Column, Fault, Rows, Snapshot};
use crate::timestamp::Timestamp;
use crate::versions::{self, Entry};

/// The first values are looked up, because an iterator does not pay off for a short scan.
const LOOKUPS: usize = 2;
/// After this many values of other versions, a new iterator is cheaper than stepping further.
const STEPS_MAX: usize = 12;
/// Stepping over a longer value costs more than a lookup. A scan that has to skip one looks up all further
/// values. Until then it keeps its iterator, which reads ahead.
const STEPPED_BYTES_MAX: usize = 8 << 10;
/// Reading ahead gains little for longer values, and an iterator also reads their deleted versions until those are compacted.
const MATCHED_BYTES_MAX: usize = 64 << 10;

/// A position in [`Column::Data`] that follows a scan.
pub(crate) struct Values<'a> {
    snapshot: &'a dyn Snapshot,
    start: &'a [u8],
    end: &'a [u8],
    reverse: bool,
    /// The rows after the last value.
    rows: Option<Rows<'a>>,
    count: usize,
    prefers_lookups: bool,
}

impl<'a> Values<'a> {
    pub fn new(snapshot: &'a dyn Snapshot, start: &'a [u8], end: &'a [u8], reverse: bool) -> Values<'a> {
        Values { snapshot, start, end, reverse, rows: None, count: 0, prefers_lookups: false }
    }

    /// The long value that a transaction has written to a key. Keys should come in the order of the scan.
    pub fn get(&mut self, entry: &Entry<'_>, transaction: Timestamp) -> Result<Bytes, Fault> {
        self.count += 1;
        let mut found = self.step_to(&entry.encoded, transaction)?;
        if found.is_none() && self.count > LOOKUPS && !self.prefers_lookups {
            self.seek(record::stamped(&entry.encoded, transaction));
            found = self.step_to(&entry.encoded, transaction)?;
        }
        if let Some(value) = found {
            self.snapshot.count_value(value.len())?;
            return Ok(value);
        }
        // This also reports a value that is missing.
        let value = entry.value(transaction, None)?;
        self.prefers_lookups |= value.len() > MATCHED_BYTES_MAX;
        Ok(value)
    }

    fn seek(&mut self, mut row_key: Vec<u8>) {
        self.rows = Some(if self.reverse {
            row_key.push(0); // the end of a scan is exclusive
            versions::scan(self.snapshot, Column::Data, self.start, &row_key, true)
        } else {
            versions::scan(self.snapshot, Column::Data, &row_key, self.end, false)
        });
    }

    /// The value, if it is among the next rows.
    fn step_to(&mut self, encoded: &[u8], transaction: Timestamp) -> Result<Option<Bytes>, Fault> {
        let Some(rows) = &mut self.rows else { return Ok(None) };
        for _ in 0..=STEPS_MAX {
            if self.prefers_lookups {
                break;
            }
            let Some((row_key, value)) = rows.next().transpose()? else { break };
            if record::split(&row_key)? == (encoded, transaction) {
                self.prefers_lookups = value.len() > MATCHED_BYTES_MAX;
                return Ok(Some(value));
            }
            self.prefers_lookups = value.len() > STEPPED_BYTES_MAX;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::cell::Cell;

    use super::*;
    use crate::record::Record;
    use crate::{Change, Isolation, Kind, Memory, Read, Reply, View, key, read};

    /// Counts the lookups and seeks of long values.
    #[derive(Default)]
    struct Counting {
        rows: Memory,
        seeks: Cell<usize>,
    }

    impl Snapshot for Counting {
        fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, Fault> {
            self.seeks.set(self.seeks.get() + usize::from(column == Column::Data));
            self.rows.get(column, key)
        }

        fn scan(&self, column: Column, start: &[u8], end: &[u8], reverse: bool) -> Rows<'_> {
            self.seeks.set(self.seeks.get() + usize::from(column == Column::Data));
            self.rows.scan(column, start, end, reverse)
        }
    }

    impl Counting {
        fn put(&mut self, key: u8, version: u8, bytes: usize) {
            let start = Timestamp(2 * u64::from(version));
            let record = Record { commit: start.next(), kind: Kind::Put, start, protected: false, value: None };
            let row_key = |at| record::stamped(&key::encode(&[key]), at).into();
            self.rows.apply(vec![
                Change { column: Column::Write, key: row_key(record.commit), value: Some(record.encode()) },
                Change {
                    column: Column::Data,
                    key: row_key(start),
                    value: Some([key, version].repeat(bytes / 2).into()),
                },
            ]);
        }

        fn scan_at(&self, at: u64, reverse: bool) -> Result<Reply, Fault> {
            let scan = Read::Scan {
                start: Bytes::new(),
                end: Bytes::new(),
                limit: 100,
                reverse,
                keys_only: false,
                view: view(at),
            };
            read(self, &scan, Timestamp::ZERO)
        }
    }

    fn view(at: u64) -> View {
        View { at: Timestamp(at), isolation: Isolation::Snapshot, resolved: Vec::new(), committed: Vec::new() }
    }

    #[test]
    fn a_scan_does_not_look_up_each_long_value_but_notices_a_missing_one() {
        let mut rows = Counting::default();
        for key in 0..50 {
            rows.put(key, 1, 300);
            rows.put(key, 2, 300);
        }
        for reverse in [false, true] {
            rows.scan_at(9, reverse).unwrap();
            assert_eq!(rows.seeks.take(), LOOKUPS + 1);
        }
        let key = record::stamped(&key::encode(&[20]), Timestamp(4)).into();
        rows.rows.apply(vec![Change { column: Column::Data, key, value: None }]);
        assert!(rows.scan_at(9, false).unwrap_err().0.contains("is missing"));
    }

    #[test]
    fn a_scan_steps_through_large_values_until_it_has_to_skip_one() {
        let mut rows = Counting::default();
        (0..50).for_each(|key| rows.put(key, 1, 2 * STEPPED_BYTES_MAX));
        rows.scan_at(9, false).unwrap();
        assert_eq!(rows.seeks.take(), LOOKUPS + 1);
        rows.put(39, 2, 2 * STEPPED_BYTES_MAX);
        rows.scan_at(9, false).unwrap();
        assert_eq!(rows.seeks.take(), LOOKUPS + 1 + 10);
        rows.put(19, 2, 2 * MATCHED_BYTES_MAX);
        rows.scan_at(9, false).unwrap();
        assert_eq!(rows.seeks.take(), LOOKUPS + 1 + 30);
    }

    #[test]
    fn a_scan_returns_the_same_values_as_gets() {
        let mut rows = Counting::default();
        for key in 0..40 {
            for version in 1 + key % 3..=key % 6 * 7 {
                rows.put(key, version, if key == 22 { 2 * STEPPED_BYTES_MAX } else { 300 });
            }
        }
        for at in [3, 6, 30, 99] {
            let mut keys: Vec<Bytes> = (0..40).map(|key| vec![key].into()).collect();
            for reverse in [false, true] {
                let gets = read(&rows, &Read::Get { keys: keys.clone(), view: view(at) }, Timestamp::ZERO);
                assert_eq!(rows.scan_at(at, reverse).unwrap(), gets.unwrap());
                keys.reverse();
            }
        }
    }
}
