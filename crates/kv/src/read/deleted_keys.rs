//! The single deletions that a range tombstone stands for.

use crate::error::KvError;
use crate::memory::range_tombstone::RangeTombstone;
use crate::read::key_scan::KeyScan;
use crate::read::view::View;
use crate::rows::place::ChangePosition;
use crate::rows::record::Version;

/// A scan of the deleted keys, in order.
#[derive(Debug)]
pub(crate) struct DeletedKeys {
    scan: KeyScan,
    next: ChangePosition,
}

pub(crate) struct DeletedKey<'s> {
    pub prefix: &'s [u8],
    /// The place of the deletion.
    pub place: ChangePosition,
    /// The version that was deleted.
    pub previous: &'s Version,
}

impl DeletedKeys {
    /// The tombstone must be newer than the view's base. The base then has the revision before the tombstone, even if
    /// that revision was compacted since.
    pub(crate) fn new(view: &View, tombstone: &RangeTombstone, values: bool) -> DeletedKeys {
        assert!(view.base.mark().revision < tombstone.revision(), "a checkpoint leaves no range tombstones");
        let to = tombstone.to.as_deref().map(<[u8]>::to_vec);
        let scan = KeyScan::new(view, &tombstone.from, to, tombstone.revision() - 1, usize::MAX, values);
        DeletedKeys { scan, next: tombstone.first }
    }

    pub(crate) fn next(&mut self) -> Result<Option<DeletedKey<'_>>, KvError> {
        let Some((prefix, previous)) = self.scan.next()? else { return Ok(None) };
        let place = self.next;
        self.next.1 += 1;
        Ok(Some(DeletedKey { prefix, place, previous }))
    }
}
