//! Rows in memory, for examples and tests.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use crate::snapshot::{Change, Column, Fault, Rows, Snapshot};

/// Rows in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory([BTreeMap<Bytes, Bytes>; 3]);

impl Memory {
    /// Applies the changes of a write.
    pub fn apply(&mut self, changes: Vec<Change>) {
        for Change { column, key, value } in changes {
            let rows = &mut self.0[column as usize];
            match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
        }
    }
}

impl Snapshot for Memory {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        Ok(self.0[column as usize].get(key).cloned())
    }

    fn scan(&self, column: Column, start: &[u8], end: &[u8], reverse: bool) -> Rows<'_> {
        let end = if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end.max(start)) };
        let rows = self.0[column as usize].range::<[u8], _>((Bound::Included(start), end));
        let rows = rows.map(|(key, value)| Ok((key.clone(), value.clone())));
        if reverse { Box::new(rows.rev()) } else { Box::new(rows) }
    }
}
