//! A small request can name a large value many times. This limits the memory and the work that it costs.

use std::cell::Cell;

use bytes::Bytes;
use kontiki_txn::{Column, Fault, Rows, Snapshot};

use crate::api::{Error, RESPONSE_BYTES_MAX, Span};
use crate::serve::core::Core;
use crate::storage::RangeRows;

/// Limit for the keys of one request. Each costs some hundred bytes while it is served, however short it is.
const KEYS_MAX: usize = 1 << 18;

/// Refuses a request with too many keys.
pub fn check_count(keys: usize) -> Result<(), Error> {
    if keys > KEYS_MAX {
        return Err(Error::Invalid(format!("the request has {keys} keys, and the limit is {KEYS_MAX}: ask for less")));
    }
    Ok(())
}

/// Refuses spans that would make a request read the same rows again and again.
pub fn check_apart(spans: &[Span]) -> Result<(), Error> {
    let mut spans: Vec<&Span> = spans.iter().filter(|span| !span.is_empty()).collect();
    spans.sort_unstable_by_key(|span| &span.start);
    if spans.windows(2).any(|pair| pair[0].ends_after(&pair[1].start)) {
        return Err(Error::Invalid("the spans of a checksum overlap: name each key once".to_owned()));
    }
    Ok(())
}

/// Rows, and how many bytes of them a request has taken.
pub struct Budgeted {
    pub rows: RangeRows,
    spent: Cell<usize>,
}

impl Budgeted {
    pub fn new(rows: RangeRows) -> Budgeted {
        Budgeted { rows, spent: Cell::new(0) }
    }

    /// Counts bytes, and fails if they are too many.
    pub fn spend(&self, bytes: usize) -> Result<(), Fault> {
        self.spent.set(self.spent.get() + bytes);
        if self.spent.get() <= RESPONSE_BYTES_MAX {
            return Ok(());
        }
        Err(Fault(format!("the request reads more than {RESPONSE_BYTES_MAX} bytes: ask for less at a time")))
    }

    /// The error of a request that has read these rows.
    pub fn explain(&self, core: &Core, fault: Fault) -> Error {
        if self.spent.get() > RESPONSE_BYTES_MAX { Error::Invalid(fault.0) } else { core.fail(fault) }
    }
}

impl Snapshot for Budgeted {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        let row = self.rows.get(column, key)?;
        self.spend(row.as_ref().map_or(0, Bytes::len)).map(|()| row)
    }

    fn scan(&self, column: Column, start: &[u8], end: &[u8], reverse: bool) -> Rows<'_> {
        let rows = self.rows.scan(column, start, end, reverse);
        Box::new(rows.map(|row| row.and_then(|row| self.spend(row.1.len()).map(|()| row))))
    }
}
