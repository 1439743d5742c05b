//! All versions in the order of history, for watches that start in the past. Older versions are in the base and newer
//! ones in memory, so this reads one layer after the other.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::error::KvError;
use crate::memory::memtable::SharedMemtable;
use crate::read::deleted_keys::{DeletedKey, DeletedKeys};
use crate::read::view::View;
use crate::rows::change::Change;
use crate::rows::place::{ChangePosition, Links};
use crate::rows::stored::StoredVersion;
use crate::rows::{key, record};
use crate::table::Table;

/// Versions that are taken from a layer at a time. This limits how long a table in memory is locked.
const PAGE_CHANGES: usize = if cfg!(test) { 3 } else { 256 };

/// A version in the order of history.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    pub key: Bytes,
    pub version: StoredVersion,
    /// The previous version of the key, if the version's layer knows it.
    pub previous: Option<ChangePosition>,
}

impl From<DeletedKey<'_>> for Written {
    fn from(deleted: DeletedKey<'_>) -> Written {
        Written {
            key: key::user_key(deleted.prefix).into(),
            version: StoredVersion::new(deleted.place, record::tombstone()),
            previous: Some(deleted.previous.place()),
        }
    }
}

/// The versions from a revision on.
#[derive(Debug)]
pub(crate) struct Changes<'v> {
    view: &'v View,
    /// The layer being read, oldest first: base, frozen, active.
    layer: usize,
    next: ChangePosition,
    page: VecDeque<Written>,
    /// The rest of the range tombstone that is being read.
    deleted: Option<DeletedKeys>,
}

impl<'v> Changes<'v> {
    pub(crate) fn from(view: &'v View, revision: i64) -> Changes<'v> {
        Changes { view, layer: 0, next: (revision.max(0), 0), page: VecDeque::new(), deleted: None }
    }

    /// The next version.
    pub(crate) fn next(&mut self) -> Result<Option<Written>, KvError> {
        while self.page.is_empty() && self.layer < 3 {
            self.fill()?;
            match self.page.back() {
                Some(last) => self.next = (last.version.place.0, last.version.place.1 + 1),
                None => self.layer += 1,
            }
        }
        Ok(self.page.pop_front())
    }

    fn fill(&mut self) -> Result<(), KvError> {
        let memtable = match self.layer {
            0 => {
                let from = key::revision(self.next.0, self.next.1);
                for row in self.view.base.range(Table::Revisions, &from, None)?.take(PAGE_CHANGES) {
                    let (row_key, row) = row?;
                    let place = key::split_revision(row_key.value())?;
                    let Change { links, key, version } = Change::decode(place, row.value())?;
                    let version = StoredVersion::new(place, Bytes::copy_from_slice(version));
                    self.page.push_back(Written {
                        key: Bytes::copy_from_slice(key),
                        version,
                        previous: links.previous,
                    });
                }
                return Ok(());
            }
            1 => self.view.frozen.as_ref(),
            _ => Some(&self.view.active),
        };
        memtable.map_or(Ok(()), |memtable| self.fill_from_memory(memtable))
    }

    fn fill_from_memory(&mut self, memtable: &SharedMemtable) -> Result<(), KvError> {
        self.fill_from_tombstone()?;
        if !self.page.is_empty() {
            return Ok(());
        }
        let memtable = memtable.read();
        let tombstone = memtable.range_tombstones().iter().find(|range| range.first >= self.next).cloned();
        for version in memtable.since(self.next).take(PAGE_CHANGES) {
            if tombstone.as_ref().is_some_and(|range| range.first < version.stored.place) {
                break;
            }
            let key = Bytes::from(key::user_key(memtable.prefix(version)));
            // This link can lead past a range tombstone, but only from a put that creates its key. Nobody follows that.
            let previous = memtable.links(version, Links::default()).previous;
            self.page.push_back(Written { key, version: version.stored.clone(), previous });
        }
        drop(memtable); // the scan of the deleted keys locks it again
        if self.page.is_empty() {
            self.deleted = tombstone.map(|range| DeletedKeys::new(self.view, &range, false));
            self.fill_from_tombstone()?;
        }
        Ok(())
    }

    fn fill_from_tombstone(&mut self) -> Result<(), KvError> {
        let Some(keys) = &mut self.deleted else { return Ok(()) };
        while self.page.len() < PAGE_CHANGES
            && let Some(deleted) = keys.next()?
        {
            self.page.push_back(deleted.into());
        }
        Ok(())
    }
}
