//! What the rules read, and what they change.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The three sorted tables of transactional data. The key of every row begins with an [encoded](crate::key) key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Column {
    /// The lock of a key.
    Lock,
    /// Commits and rollbacks of a key, the newest first.
    Write,
    /// Long values, by key and start of their transaction.
    Data,
}

/// Rows cannot be read, or do not make sense.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Fault(pub String);

/// Rows with their keys, in order.
pub type Rows<'a> = Box<dyn Iterator<Item = Result<(Bytes, Bytes), Fault>> + 'a>;

/// The rows of one range at one moment.
pub trait Snapshot {
    /// One row.
    ///
    /// # Errors
    /// If it cannot be read.
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, Fault>;

    /// The rows from `start` up to `end`, which is not included. An empty `end` means no limit. With `reverse` the same
    /// rows come in descending order. Rows are read only when they are asked for.
    fn scan(&self, column: Column, start: &[u8], end: &[u8], reverse: bool) -> Rows<'_>;

    /// Is told about every value that goes from a lock, a version or a scan of long values into a reply. Most rows that a
    /// request scans are only passed over, so this is the place to limit the size of replies.
    ///
    /// # Errors
    /// If the request should end.
    fn count_value(&self, _bytes: usize) -> Result<(), Fault> {
        Ok(())
    }
}

/// A row to write, or without a value to delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The table.
    pub column: Column,
    /// The key of the row.
    pub key: Bytes,
    /// Its new content.
    pub value: Option<Bytes>,
}
