//! Compaction. One number makes history below a revision unreadable at once. Later checkpoints remove the rows, a
//! limited number each time.
//!
//! A version can be removed if its key has a newer version at or below the compacted revision, and so can a deletion
//! below that revision. So this goes through the versions up to there in the order of history, and removes the one
//! before each.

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

/// The least number of versions that a checkpoint goes through. If the checkpoint itself writes many, it goes through
/// more, so that removal keeps up.
pub(crate) const SWEEP_MIN: usize = if cfg!(test) { 4 } else { 20_000 };
/// Versions that are read before any is removed.
const PAGE_VERSIONS: usize = if cfg!(test) { 3 } else { 8_192 };
/// Rows that are at most this many revisions apart are removed in one pass, which skips the rows between them.
const NEAR: i64 = 16;

/// How far a checkpoint came with removing history.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Swept {
    /// History below this revision has been removed.
    pub below: i64,
    /// Bytes of the rows removed.
    pub bytes: u64,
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
    let (mut bytes, mut unreadable) = (0, None);
    for near in gone.chunk_by(|place, next| next.0 - place.0 <= NEAR) {
        let (from, to) = (near[0], near[near.len() - 1]);
        let (from, to) = (key::revision(from.0, from.1), key::revision(to.0, to.1 + 1));
        bytes += revisions.remove_range(&from, &to, |row_key, row| {
            let content = key::split_revision(row_key).and_then(|place| {
                let goes = near.binary_search(&place).is_ok();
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
    }
    unreadable.map_or(Ok(bytes), Err)
}
