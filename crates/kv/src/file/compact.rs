//! Compaction. One number makes history below a revision unreadable at once. Later checkpoints remove the rows, a
//! limited number each time.
//!
//! A version can be removed if its key has a newer version at or below the compacted revision, and so can a deletion
//! below that revision. So this goes through the versions up to there in the order of history, and removes the one
//! before each.

use std::ops::Range;

use redb::ReadableTable;

use crate::error::{KvError, storage};
use crate::file::heads::HeadTables;
use crate::file::segments::SegmentChanges;
use crate::file::transaction::{RowTable, Transaction};
use crate::file::values;
use crate::planted::{bug, planted};
use crate::rows::change::Change;
use crate::rows::key;
use crate::rows::large_value::ValuePointer;
use crate::rows::place::ChangePosition;
use crate::rows::record::{self, Content};
use crate::table::Table;

/// The least number of versions that a checkpoint goes through.
const SWEEP_MIN: usize = if cfg!(test) { 4 } else { 20_000 };
/// Versions that are read before any is removed.
const PAGE_VERSIONS: usize = if cfg!(test) { 3 } else { 8_192 };
/// Rows that are at most this many revisions apart may be removed in one pass, which skips the rows between them.
const NEAR: i64 = 16;
/// Such a pass reads at most this many rows for each one that it removes. A revision can have any number of rows.
const READ_PER_REMOVED_MAX: usize = 4;

/// How far a checkpoint came with removing history.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Swept {
    /// History below this revision has been removed.
    pub below: i64,
    /// Bytes of the rows removed.
    pub bytes: u64,
}

/// How many versions a checkpoint goes through if it writes this many.
///
/// That must be more than it writes, or removal would not keep up. But it must not be much more: commands write the next
/// checkpoint's versions meanwhile, so with a slow disk each checkpoint would be longer than the last, until writes wait.
pub(crate) fn limit(written: usize) -> usize {
    SWEEP_MIN.max(written + written / 4)
}

/// Removes what can no longer be read after a compaction. It goes through about `limit` versions, from a revision on.
/// The versions of the compacted revision itself can still be read and are removed after the next compaction. That
/// includes deletions, because a watch may start there.
///
/// All changes of one revision are handled at once, even if there are many: the checkpoint that wrote them also did so
/// at once.
pub(crate) fn sweep(
    transaction: &Transaction,
    from: i64,
    compacted: i64,
    limit: usize,
    segments: &mut SegmentChanges,
    has_pending: bool,
) -> Result<Swept, KvError> {
    let mut revisions = transaction.table(Table::Revisions)?;
    let mut value_rows = transaction.table(Table::Values)?;
    let mut heads = HeadTables::open(transaction, has_pending, false)?;
    let (mut bytes, mut done, mut next) = (0, 0, (from, 0));
    loop {
        let page = Page::read(&*revisions, next, compacted)?;
        for (prefix, deletion) in &page.deleted {
            bytes += heads.remove_deleted(prefix, *deletion)?;
        }
        let mut values = Vec::new();
        bytes += remove_versions(&mut revisions, page.gone, &mut values)?;
        bytes += values::remove(&mut value_rows, values, segments)?;
        done += page.versions;
        match page.last {
            Some((main, sub)) if page.versions == PAGE_VERSIONS => {
                if done >= limit && main > from && main < compacted {
                    return Ok(Swept { below: main, bytes });
                }
                next = (main, sub + 1);
            }
            Some(_) | None => return Ok(Swept { below: compacted, bytes }),
        }
    }
}

/// What can be removed because of the next versions.
#[derive(Default)]
struct Page {
    /// The number of versions, and the place of the last one.
    versions: usize,
    last: Option<ChangePosition>,
    /// Versions that can no longer be read.
    gone: Vec<ChangePosition>,
    /// Keys that were deleted, by prefix, and the place of the deletion.
    deleted: Vec<(Vec<u8>, ChangePosition)>,
}

impl Page {
    fn read(
        revisions: &impl ReadableTable<&'static [u8], &'static [u8]>,
        from: ChangePosition,
        compacted: i64,
    ) -> Result<Page, KvError> {
        let (from, to) = (key::revision(from.0, from.1), key::revision(compacted.saturating_add(1), 0));
        let rows = revisions.range::<&[u8]>(&from[..]..&to[..]).map_err(storage("compacting"))?;
        let mut page = Page::default();
        for row in rows.take(PAGE_VERSIONS) {
            let (row_key, row) = row.map_err(storage("compacting"))?;
            let place = key::split_revision(row_key.value())?;
            let change = Change::decode(place, row.value())?;
            page.gone.extend(change.links.previous.filter(|previous| previous.0 < compacted));
            if record::is_deletion(change.version) {
                if place.0 < compacted {
                    page.gone.push(place);
                    page.deleted.push((key::prefix(change.key), place));
                } else if planted(bug::COMPACTED_DELETIONS_REMOVED) {
                    page.gone.push(place);
                }
            }
            page.versions += 1;
            page.last = Some(place);
        }
        Ok(page)
    }
}

/// Removes versions, some of which may be missing already. Adds their large values to `values`, so that these can be
/// removed too.
fn remove_versions(
    revisions: &mut RowTable<'_>,
    mut gone: Vec<ChangePosition>,
    values: &mut Vec<ValuePointer>,
) -> Result<u64, KvError> {
    gone.sort_unstable();
    let mut bytes = 0;
    for near in gone.chunk_by(|place, next| next.0 - place.0 <= NEAR) {
        let together = if is_dense(revisions, near)? { near.len() } else { 1 };
        for places in near.chunks(together) {
            bytes += remove_in_one_pass(revisions, places, values)?;
        }
    }
    Ok(bytes)
}

/// The first row key of some places in order, and the key after the last one.
fn bounds(places: &[ChangePosition]) -> Range<[u8; 12]> {
    let first = places[0];
    let last = places[places.len() - 1];
    key::revision(first.0, first.1)..key::revision(last.0, last.1 + 1)
}

/// True if few other rows lie between these places.
fn is_dense(revisions: &RowTable<'_>, places: &[ChangePosition]) -> Result<bool, KvError> {
    if places.len() == 1 {
        return Ok(true);
    }
    let keys = bounds(places);
    let mut rows = revisions.range::<&[u8]>(&keys.start[..]..&keys.end[..]).map_err(storage("compacting"))?;
    let surplus = rows.nth(READ_PER_REMOVED_MAX * places.len()).transpose().map_err(storage("compacting"))?;
    Ok(surplus.is_none())
}

fn remove_in_one_pass(
    revisions: &mut RowTable<'_>,
    places: &[ChangePosition],
    values: &mut Vec<ValuePointer>,
) -> Result<u64, KvError> {
    let keys = bounds(places);
    let mut unreadable = None;
    let bytes = revisions.remove_range(&keys.start, &keys.end, |row_key, row| {
        let content = key::split_revision(row_key).and_then(|place| {
            let goes = places.binary_search(&place).is_ok();
            Ok(if goes { Some(record::content(Change::decode(place, row)?.version)?) } else { None })
        });
        match content {
            Ok(Some(Content::Separate(pointer))) => values.push(pointer),
            Ok(Some(Content::Inline(_))) => {}
            Ok(None) => return false,
            Err(error) => unreadable = Some(error),
        }
        true
    })?;
    unreadable.map_or(Ok(bytes), Err)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::atomic::Ordering::Relaxed;

    use redb::ReadableTableMetadata;

    use super::*;
    use crate::file::base::File;
    use crate::tests::{Machine, put_request};
    use crate::{Command, RequestOp, TxnRequest};

    #[test]
    fn removing_one_version_of_each_large_revision_does_not_read_the_others() {
        let mut machine = Machine::new();
        for revision in 0..20 {
            let put = |number| RequestOp::Put(put_request(&format!("{revision}/{number}"), "v"));
            machine.must(&Command::Txn(TxnRequest { success: (0..2_000).map(put).collect(), ..TxnRequest::default() }));
        }
        machine.checkpoint();
        let disk = machine.disk.after_crash();
        let file = File::open(disk.clone(), 8 << 20, 0).unwrap();
        let transaction = file.begin().unwrap();
        let mut revisions = transaction.table(Table::Revisions).unwrap();

        let before = disk.bytes_read.load(Relaxed);
        let gone = (2..22).map(|revision| (revision, 0)).collect();
        remove_versions(&mut revisions, gone, &mut Vec::new()).unwrap();
        let read = disk.bytes_read.load(Relaxed) - before;
        assert_eq!(revisions.len().unwrap(), 20 * 1_999);
        assert!(read < 300_000, "{read} bytes of a table of more than a million");
    }
}
