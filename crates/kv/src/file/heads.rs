//! The heads of keys in the state file: in the table `keys`, and in a large store also in the table of pending heads.

use redb::{AccessGuard, ReadableTable, ReadableTableMetadata};

use crate::error::{KvError, storage};
use crate::file::pending;
use crate::file::transaction::{RowTable, Transaction};
use crate::rows::place::{ChainTip, ChangePosition};
use crate::rows::record;
use crate::table::Table;

/// Both tables, open for writing.
pub(crate) struct HeadTables<'t> {
    keys: RowTable<'t>,
    /// None if there are no pending heads.
    pending: Option<RowTable<'t>>,
    /// True if heads are written to `pending`, otherwise to `keys`.
    gathers: bool,
}

impl<'t> HeadTables<'t> {
    pub(crate) fn open(
        transaction: &'t Transaction,
        has_pending: bool,
        gathers: bool,
    ) -> Result<HeadTables<'t>, KvError> {
        let pending = has_pending.then(|| pending::open_mut(transaction)).transpose()?;
        Ok(HeadTables { keys: transaction.table(Table::Keys)?, pending, gathers })
    }

    /// The number of heads in the table to which [`HeadTables::insert`] writes.
    pub(crate) fn len(&self) -> Result<u64, KvError> {
        let table = self.pending.as_ref().filter(|_| self.gathers).unwrap_or(&self.keys);
        table.len().map_err(storage("reading"))
    }

    /// What the file has of a key, if anything: the end of its chain, and the length of its head.
    pub(crate) fn find(&self, prefix: &[u8]) -> Result<Option<(ChainTip<ChangePosition>, usize)>, KvError> {
        let decode = |head: AccessGuard<'_, &'static [u8]>| Ok((record::tip(head.value())?.0, head.value().len()));
        if let Some(pending) = &self.pending
            && let Some(head) = pending.get(prefix).map_err(storage("reading"))?
        {
            return decode(head).map(Some);
        }
        self.keys.get(prefix).map_err(storage("reading"))?.map(decode).transpose()
    }

    /// Writes a head. One that was pending is replaced.
    pub(crate) fn insert(&mut self, prefix: &[u8], head: &[u8]) -> Result<(), KvError> {
        let table = match &mut self.pending {
            Some(pending) if self.gathers => pending,
            Some(pending) => {
                pending.remove(prefix).map_err(storage("writing to"))?;
                &mut self.keys
            }
            None => &mut self.keys,
        };
        table.insert(prefix, head).map_err(storage("writing to"))?;
        Ok(())
    }

    /// Removes the head of a key if its newest version is the deletion at this place. Returns how many bytes it had.
    pub(crate) fn remove_deleted(&mut self, prefix: &[u8], deletion: ChangePosition) -> Result<u64, KvError> {
        let Some((_, head_len)) = self.find(prefix)?.filter(|(tip, _)| tip.newest == deletion) else {
            return Ok(0); // the key was created again
        };
        if let Some(pending) = &mut self.pending {
            pending.remove(prefix).map_err(storage("compacting"))?;
        }
        self.keys.remove(prefix).map_err(storage("compacting"))?;
        Ok((prefix.len() + head_len) as u64)
    }
}
