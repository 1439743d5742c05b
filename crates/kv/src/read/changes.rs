//! All versions in the order of history, for watches that start in the past. Older versions are in the base and newer
//! ones in memory, so this reads one layer after the other.

use std::collections::VecDeque;

use bytes::Bytes;
use kontiki_checksummed_file::lock::read;

use crate::error::KvError;
use crate::read::view::View;
use crate::rows::change::Change;
use crate::rows::key;
use crate::rows::place::{ChangePosition, Links};
use crate::rows::stored::StoredVersion;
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

/// The versions from a revision on.
#[derive(Debug)]
pub(crate) struct Changes<'v> {
    view: &'v View,
    /// The layer being read, oldest first: base, frozen, active.
    layer: usize,
    next: ChangePosition,
    page: VecDeque<Written>,
}

impl<'v> Changes<'v> {
    pub(crate) fn from(view: &'v View, revision: i64) -> Changes<'v> {
        Changes { view, layer: 0, next: (revision.max(0), 0), page: VecDeque::new() }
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
        if let Some(memtable) = memtable {
            let memtable = read(memtable);
            for version in memtable.since(self.next).take(PAGE_CHANGES) {
                let key = Bytes::from(key::user_key(memtable.prefix(version)));
                let previous = memtable.links(version, Links::default()).previous;
                self.page.push_back(Written { key, version: version.stored.clone(), previous });
            }
        }
        Ok(())
    }
}
