//! The only way to change the state file. While the file is [being rewritten](crate::Rewrite), it notes which rows have changed.

use std::ops::{Bound, Deref};
use std::sync::Arc;

use kontiki_sync::Mutex;
use redb::{AccessGuard, CursorError, Durability, StorageError, TableDefinition, WriteTransaction};

use crate::error::{KvError, storage};
use crate::table::Table;

/// Beyond this number, a table's spans are replaced with one that covers them all. Only a huge deletion has that many.
const SPANS_MAX: usize = if cfg!(test) { 16 } else { 1 << 19 };

/// The keys from `from` up to, but without, `to`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Span {
    pub from: Vec<u8>,
    pub to: Vec<u8>,
}

impl Span {
    pub(crate) fn through(first: &[u8], last: &[u8]) -> Span {
        Span { from: first.to_vec(), to: [last, &[0]].concat() }
    }

    /// True if no key but `from` lies in it.
    pub(crate) fn is_one_key(&self) -> bool {
        self.to.strip_suffix(&[0]) == Some(&self.from)
    }
}

/// For each table, spans that cover every row that was written or removed. Pending heads count as rows of `keys`.
#[derive(Debug, Default)]
pub(crate) struct Changed([Vec<Span>; Table::ALL.len()]);

impl Changed {
    fn add(&mut self, table: Table, mut span: Span) {
        let spans = &mut self.0[table as usize];
        if spans.len() >= SPANS_MAX {
            for other in spans.drain(..) {
                span = Span { from: span.from.min(other.from), to: span.to.max(other.to) };
            }
        }
        spans.push(span);
    }

    /// Removes the spans of a table, and returns them in order and without overlaps.
    pub(crate) fn take(&mut self, table: Table) -> Vec<Span> {
        let mut spans = std::mem::take(&mut self.0[table as usize]);
        spans.sort_unstable();
        spans.dedup_by(|next, kept| {
            let overlaps = next.from < kept.to;
            if overlaps && next.to > kept.to {
                kept.to = std::mem::take(&mut next.to);
            }
            overlaps
        });
        spans
    }
}

/// A write transaction. It does not expose redb's, so that no change can go unnoted.
pub(crate) struct Transaction {
    inner: WriteTransaction,
    changed: Option<Arc<Mutex<Changed>>>,
}

impl Transaction {
    pub(crate) fn new(mut inner: WriteTransaction, changed: Option<Arc<Mutex<Changed>>>) -> Transaction {
        inner.set_quick_repair(true);
        Transaction { inner, changed }
    }

    /// Opens a table, and creates it if necessary.
    pub(crate) fn table(&self, table: Table) -> Result<RowTable<'_>, KvError> {
        self.table_as(table.definition(), table)
    }

    /// The same for a table whose rows count as those of another one.
    pub(crate) fn table_as(&self, definition: Definition, table: Table) -> Result<RowTable<'_>, KvError> {
        let rows = self.inner.open_table(definition).map_err(storage("writing to"))?;
        Ok(RowTable { rows, notes: Notes { table, changed: self.changed.as_deref() } })
    }

    /// Removes a table that has no rows.
    pub(crate) fn delete_empty_table(&self, definition: Definition) -> Result<(), KvError> {
        self.inner.delete_table(definition).map(drop).map_err(storage("writing to"))
    }

    /// Makes this transaction durable, with all parts before it. `action` describes it in an error.
    pub(crate) fn commit(self, action: &'static str) -> Result<(), KvError> {
        self.inner.commit().map_err(storage(action))
    }

    /// Commits a part, which becomes durable with the next [`Transaction::commit`].
    pub(crate) fn commit_part(mut self, action: &'static str) -> Result<(), KvError> {
        self.inner.set_durability(Durability::None).expect("no savepoint is made, and one process has the file");
        self.commit(action)
    }

    /// The same for a file that is of no use after a crash, and therefore need not be quick to repair.
    pub(crate) fn commit_part_of_copy(mut self, action: &'static str) -> Result<(), KvError> {
        self.inner.set_quick_repair(false);
        self.commit_part(action)
    }
}

type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;
type Rows<'t> = redb::Table<'t, &'static [u8], &'static [u8]>;
type Replaced<'r> = Result<Option<AccessGuard<'r, &'static [u8]>>, StorageError>;

#[derive(Clone, Copy)]
struct Notes<'t> {
    table: Table,
    changed: Option<&'t Mutex<Changed>>,
}

impl Notes<'_> {
    fn add(self, span: impl FnOnce() -> Span) {
        if let Some(changed) = self.changed {
            changed.lock().add(self.table, span());
        }
    }
}

/// A table that is being changed. Dereferencing gives only read access.
pub(crate) struct RowTable<'t> {
    rows: Rows<'t>,
    notes: Notes<'t>,
}

impl<'t> Deref for RowTable<'t> {
    type Target = Rows<'t>;

    fn deref(&self) -> &Rows<'t> {
        &self.rows
    }
}

impl RowTable<'_> {
    /// For changes that leave the rows as readers see them.
    pub(crate) fn unnoted(mut self) -> Self {
        self.notes.changed = None;
        self
    }

    pub(crate) fn insert(&mut self, key: &[u8], row: &[u8]) -> Replaced<'_> {
        self.notes.add(|| Span::through(key, key));
        self.rows.insert(key, row)
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Replaced<'_> {
        self.notes.add(|| Span::through(key, key));
        self.rows.remove(key)
    }

    /// Removes the rows of a range for which `goes` returns true. Returns how many bytes they had.
    pub(crate) fn remove_range(
        &mut self,
        from: &[u8],
        to: &[u8],
        mut goes: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<u64, KvError> {
        self.notes.add(|| Span { from: from.to_vec(), to: to.to_vec() });
        let mut bytes = 0;
        let stays = |key: &[u8], row: &[u8]| {
            let goes = goes(key, row);
            bytes += if goes { (key.len() + row.len()) as u64 } else { 0 };
            !goes
        };
        self.rows.retain_in::<&[u8], _>(from..to, stays).map_err(storage("compacting"))?;
        Ok(bytes)
    }

    /// A cursor for rows from `key` on, which precede the next row that the table has.
    pub(crate) fn gap_at(&mut self, key: &[u8]) -> Result<RowCursor<'_>, KvError> {
        let cursor = self.rows.lower_bound_mut(Bound::Included(key)).map_err(storage("writing to"))?;
        Ok(RowCursor { cursor, inserted: Inserted { notes: self.notes, keys: None } })
    }

    /// A cursor for rows after the last one.
    pub(crate) fn end(&mut self) -> Result<RowCursor<'_>, KvError> {
        let cursor = self.rows.upper_bound_mut(Bound::<&[u8]>::Unbounded).map_err(storage("writing to"))?;
        Ok(RowCursor { cursor, inserted: Inserted { notes: self.notes, keys: None } })
    }
}

/// Inserts rows in order. It builds each page once, instead of searching the tree for every row.
pub(crate) struct RowCursor<'t> {
    cursor: redb::CursorMut<'t, &'static [u8], &'static [u8]>,
    inserted: Inserted<'t>,
}

impl RowCursor<'_> {
    pub(crate) fn insert(&mut self, key: &[u8], row: &[u8]) -> Result<(), CursorError> {
        if self.inserted.notes.changed.is_some() {
            let (_, last) = self.inserted.keys.get_or_insert_with(|| (key.to_vec(), Vec::new()));
            key.clone_into(last);
        }
        self.cursor.insert_before(key, row)
    }

    pub(crate) fn close(self) -> Result<(), KvError> {
        self.cursor.close().map_err(storage("writing to"))
    }
}

/// The first and the last key that a cursor has inserted. They are noted however the cursor ends.
struct Inserted<'t> {
    notes: Notes<'t>,
    keys: Option<(Vec<u8>, Vec<u8>)>,
}

impl Drop for Inserted<'_> {
    fn drop(&mut self) {
        if let Some((first, last)) = &self.keys {
            self.notes.add(|| Span::through(first, last));
        }
    }
}
