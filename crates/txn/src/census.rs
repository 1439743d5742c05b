//! Counts the versions of a range, so that its caller need not search for garbage or changes where there are none.

use bytes::Bytes;

use crate::record::{self, Record};
use crate::reply::Kind;
use crate::snapshot::Fault;
use crate::timestamp::Timestamp;

/// What the rows of [`Column::Write`](crate::Column::Write) contain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Census {
    newest: Timestamp,
    garbage_after: Option<Timestamp>,
    all: Amount,
    old: Amount,
    /// The encoded key of the last row, and the timestamp of the last put or deletion that was seen of it.
    last: (Bytes, Option<Timestamp>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Amount {
    bytes: u64,
    /// Number of values that have rows of their own.
    long_values: u64,
}

impl Census {
    /// Counts the next row. They must come in order.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn add(&mut self, row_key: &Bytes, content: &Bytes) -> Result<(), Fault> {
        let (record, (encoded, _)) = (Record::decode(row_key, content)?, record::split(row_key)?);
        if self.last.0 != encoded {
            self.last = (row_key.slice_ref(encoded), None);
        }
        // A put is needed until the next change. Everything else is needed only by readers before its own timestamp.
        let needed_until = if record.kind == Kind::Put { self.last.1 } else { Some(record.commit) };
        for amount in [Some(&mut self.all), needed_until.map(|_| &mut self.old)].into_iter().flatten() {
            amount.bytes += (row_key.len() + content.len()) as u64;
            amount.long_values += u64::from(record.kind == Kind::Put && record.value.is_none());
        }
        self.garbage_after = self.garbage_after.into_iter().chain(needed_until).min();
        self.newest = self.newest.max(record.commit);
        if record.is_change() {
            self.last.1 = Some(record.commit);
        }
        Ok(())
    }

    /// No version is later than this.
    #[must_use]
    pub fn newest(&self) -> Timestamp {
        self.newest
    }

    /// True if a collection with this safe point would remove something.
    #[must_use]
    pub fn has_garbage(&self, safe_point: Timestamp) -> bool {
        self.garbage_after.is_some_and(|after| after < safe_point)
    }

    /// About how many bytes are not the present value of a key, if all columns together have `total`. Long values are not
    /// read for this, and count as equally long.
    #[must_use]
    pub fn old_bytes(&self, total: u64) -> u64 {
        self.old.bytes + total.saturating_sub(self.all.bytes) / self.all.long_values.max(1) * self.old.long_values
    }
}
