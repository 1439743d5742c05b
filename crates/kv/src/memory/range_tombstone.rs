//! A deletion of very many keys, recorded without visiting them.
//!
//! A range tombstone stands for one deletion of each key that existed in its range at the previous revision. These
//! deletions have consecutive places in history, in the order of keys, exactly as if they had been written one by one.
//! Range tombstones exist only in memory: the next checkpoint writes the single deletions to the state file. So a
//! member can decide on its own whether to use one, and no response, digest or snapshot shows the choice.

use bytes::Bytes;

use crate::rows::place::ChangePosition;

/// No earlier change of the same revision is in its range.
#[derive(Clone, Debug)]
pub(crate) struct RangeTombstone {
    /// The first prefix of the range.
    pub from: Bytes,
    /// The prefix after the range; none if the range has no end.
    pub to: Option<Bytes>,
    /// The place of the first deletion.
    pub first: ChangePosition,
    /// The number of deleted keys, at least one.
    pub count: u32,
}

impl RangeTombstone {
    pub(crate) fn revision(&self) -> i64 {
        self.first.0
    }

    /// The place after the last deletion.
    pub(crate) fn end(&self) -> ChangePosition {
        (self.first.0, self.first.1 + self.count)
    }

    pub(crate) fn covers(&self, prefix: &[u8]) -> bool {
        *self.from <= *prefix && self.to.as_deref().is_none_or(|to| prefix < to)
    }

    /// True if it is newer than the version of this key at this place, and covers the key.
    pub(crate) fn hides(&self, prefix: &[u8], version: ChangePosition) -> bool {
        version < self.first && self.covers(prefix)
    }

    pub(crate) fn overlaps(&self, from: &[u8], to: Option<&[u8]>) -> bool {
        to.is_none_or(|to| *self.from < *to) && self.to.as_deref().is_none_or(|end| from < end)
    }
}
