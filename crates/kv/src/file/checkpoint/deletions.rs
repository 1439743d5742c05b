//! Writes the single deletions of a range tombstone to the file, with a constant amount of memory.
//!
//! Everything that precedes the tombstone is in the file already. So the deleted keys are those in its range whose head
//! is no deletion. Heads are read in portions, removed, and inserted again through a cursor, which builds each page
//! once instead of searching the tree for every key.

use std::ops::Bound;

use redb::ReadableTable;

use super::memory::{PAGE_BYTES, Written};
use crate::error::{KvError, storage};
use crate::file::pace::Pace;
use crate::file::pending::{self, Merged};
use crate::file::transaction::{RowTable, Transaction};
use crate::memory::range_tombstone::RangeTombstone;
use crate::rows::digest::Digest;
use crate::rows::place::ChangePosition;
use crate::rows::record::{self, Head};
use crate::rows::{change, key};
use crate::table::Table;

/// About how many bytes of heads are replaced at a time.
const PORTION_BYTES: usize = if cfg!(test) { 60 } else { 128 << 10 };

/// The client was told a number of deleted keys, which came from the fences.
const MISCOUNTED: KvError =
    KvError::Damaged { table: Table::Fences, what: "the key counts do not match the keys of a deleted range" };

/// A range tombstone that is being written.
pub(super) struct DeletionWriter<'w> {
    tombstone: &'w RangeTombstone,
    digest: &'w mut Digest,
    written: &'w mut Written,
    /// The prefix at which the next portion begins.
    from: Vec<u8>,
    /// The place of the next deletion.
    place: ChangePosition,
}

impl<'w> DeletionWriter<'w> {
    pub(super) fn new(
        tombstone: &'w RangeTombstone,
        digest: &'w mut Digest,
        written: &'w mut Written,
    ) -> DeletionWriter<'w> {
        DeletionWriter { tombstone, digest, written, from: tombstone.from.to_vec(), place: tombstone.first }
    }

    /// Writes the next portion. Returns about how many bytes of pages that has changed, or none if nothing was left.
    pub(super) fn write_portion(
        &mut self,
        transaction: &Transaction,
        has_pending: bool,
        pace: &mut Pace<'_>,
    ) -> Result<Option<u64>, KvError> {
        let mut keys = transaction.table(Table::Keys)?;
        let mut pending = has_pending.then(|| pending::open_mut(transaction)).transpose()?;
        let portion = Portion::read(&keys, pending.as_ref(), &self.from, self.tombstone.to.as_deref())?;
        let Some((last, _)) = portion.heads().next_back() else {
            return if self.place == self.tombstone.end() { Ok(None) } else { Err(MISCOUNTED) };
        };
        let next = key::successor(last);
        let mut changed = 0;
        // A range can be full of keys that were deleted earlier, whose heads need not be written again.
        if portion.has_live_keys {
            keys.remove_range(&self.from, &next, |_, _| true)?;
            if let Some(pending) = &mut pending {
                pending.remove_range(&self.from, &next, |_, _| true)?;
            }
            changed = self.insert(transaction, &mut keys, &portion)?;
        }
        self.from = next;
        pace.step(portion.rows.len());
        Ok(Some(changed))
    }

    /// Inserts the heads of a portion into the gap that they have left, and deletes the keys that exist.
    fn insert(
        &mut self,
        transaction: &Transaction,
        keys: &mut RowTable<'_>,
        portion: &Portion,
    ) -> Result<u64, KvError> {
        let mut revisions = transaction.table(Table::Revisions)?;
        let mut lease_keys = transaction.table(Table::LeaseKeys)?;
        let mut gap = keys.gap_at(&self.from)?;
        let mut end = revisions.end()?;
        let deletion = record::tombstone();
        let mut changed = 2 * portion.bytes.len() as u64; // a head and a version for each key
        let mut last_lease = 0;
        let mut user_key = Vec::new();
        let mut row = Vec::new();
        for (prefix, old_head) in portion.heads() {
            let Head { mut tip, newest, .. } = Head::decode(old_head)?;
            if newest.tombstone {
                gap.insert(prefix, old_head).map_err(storage("writing to"))?;
                continue;
            }
            user_key.clear();
            key::put_user_key(&mut user_key, prefix);
            let links = tip.extend(self.place);

            row.clear();
            Head::put(&mut row, tip, &deletion, &[], false);
            gap.insert(prefix, &row[..]).map_err(storage("writing to"))?;
            self.written.note(row.len(), old_head.len());

            row.clear();
            change::put_links(&mut row, self.place, links, &user_key);
            row.extend_from_slice(&deletion);
            self.written.append(&mut end, &key::revision(self.place.0, self.place.1), &row)?;

            if newest.lease != 0 {
                self.written.replace(&mut lease_keys, &key::lease_key(newest.lease, &user_key), None)?;
                // Only the keys of one lease are neighbours in that table.
                changed += if newest.lease == last_lease { 0 } else { PAGE_BYTES };
                last_lease = newest.lease;
            }
            self.digest.deletion(&user_key, self.place.0, &newest);
            self.place.1 += 1;
        }
        gap.close()?;
        end.close()?;
        Ok(changed)
    }
}

/// Copies of consecutive heads with their prefixes.
#[derive(Default)]
struct Portion {
    bytes: Vec<u8>,
    rows: Vec<Offsets>,
    has_live_keys: bool,
}

struct Offsets {
    prefix: usize,
    head: usize,
    end: usize,
}

impl Portion {
    fn read(
        keys: &RowTable<'_>,
        pending: Option<&RowTable<'_>>,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> Result<Portion, KvError> {
        let bounds = (Bound::Included(from), to.map_or(Bound::Unbounded, |to| Bound::Excluded(to.max(from))));
        let settled = keys.range::<&[u8]>(bounds).map_err(storage("reading"))?;
        let newer = pending.map(|pending| pending.range::<&[u8]>(bounds)).transpose().map_err(storage("reading"))?;
        let mut portion = Portion::default();
        for row in Merged::new(settled, newer) {
            let (prefix, head) = row.map_err(storage("reading"))?;
            portion.has_live_keys = portion.has_live_keys || !Head::decode(head.value())?.newest.tombstone;
            portion.push(prefix.value(), head.value());
            if portion.bytes.len() >= PORTION_BYTES {
                break;
            }
        }
        Ok(portion)
    }

    fn push(&mut self, prefix: &[u8], head: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(prefix);
        self.bytes.extend_from_slice(head);
        self.rows.push(Offsets { prefix: start, head: start + prefix.len(), end: self.bytes.len() });
    }

    fn heads(&self) -> impl DoubleEndedIterator<Item = (&[u8], &[u8])> {
        self.rows.iter().map(|row| (&self.bytes[row.prefix..row.head], &self.bytes[row.head..row.end]))
    }
}
