//! Entries that were read and checked, but not requested yet. Messages to a follower that is far behind ask for a few
//! entries each, one after the other, while a batch may hold thousands.

use std::collections::VecDeque;

use kontiki_raft::planted::planted;
use kontiki_raft::{GroupId, Index};
use kontiki_sync::Mutex;

use crate::bug;
use crate::group::extent::Extent;
use crate::types::Entry;

/// The last batches of which only a part was needed.
#[derive(Debug, Default)]
pub(crate) struct ReadAhead(Mutex<VecDeque<Rest>>);

/// The last entries of an extent.
#[derive(Debug)]
pub(crate) struct Rest {
    pub(crate) group: GroupId,
    pub(crate) extent: Extent,
    /// Never empty.
    pub(crate) entries: Vec<Entry>,
    /// Length of everything that was read together. It stays in memory as long as these entries do.
    pub(crate) bytes: usize,
}

impl Rest {
    /// Compares the ends, because compaction changes where an extent begins.
    fn is_of(&self, group: GroupId, extent: Extent) -> bool {
        if planted(bug::READ_AHEAD_OUTLIVES_TRUNCATION) {
            return (self.group, self.extent.sequence) == (group, extent.sequence);
        }
        (self.group, self.extent.sequence, self.extent.last()) == (group, extent.sequence, extent.last())
    }
}

impl ReadAhead {
    /// Gives the entries of an extent to `take`, in order and from `first` on, until `take` returns false. Returns the
    /// length of the data that they keep in memory, or `None` if `first` is not here.
    pub(crate) fn read(
        &self,
        group: GroupId,
        extent: Extent,
        first: Index,
        take: impl FnMut(&Entry) -> bool,
    ) -> Option<usize> {
        let mut kept = self.0.lock();
        let at = kept.iter().position(|rest| rest.is_of(group, extent))?;
        let rest = &kept[at];
        let skip = first.0.checked_sub(rest.entries[0].index.0)? as usize;
        let (bytes, wanted) = (rest.bytes, rest.entries.get(skip..).filter(|wanted| !wanted.is_empty())?);
        if wanted.iter().all(take) {
            kept.remove(at); // the reader continues after them
        }
        Some(bytes)
    }

    /// Keeps entries for later, and removes the oldest ones if there are too many.
    pub(crate) fn keep(&self, rest: Rest) {
        let mut kept = self.0.lock();
        kept.retain(|other| !other.is_of(rest.group, rest.extent));
        kept.push_front(rest);
        // Without the newest, a batch above the limit would be read again for each message.
        while kept.len() > 1 && kept.iter().map(|rest| rest.bytes).sum::<usize>() > BYTES_MAX {
            kept.pop_back();
        }
    }

    /// Removes compacted entries.
    pub(crate) fn compacted(&mut self, group: GroupId, last: Index) {
        self.0.get_mut().retain(|rest| rest.group != group || rest.extent.last() > last);
    }
}

/// Limit for all groups together, unless a single batch is larger.
const BYTES_MAX: usize = 16 << 20;
