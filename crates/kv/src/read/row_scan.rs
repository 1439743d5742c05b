//! All rows of a table in the order of keys, from all layers.

use bytes::Bytes;

use crate::error::KvError;
use crate::pause::pause;
use crate::read::view::View;
use crate::rows::key;
use crate::table::Table;

/// Rows that are taken from a layer at a time. This limits how long a table in memory is locked.
const PAGE_ROWS: usize = if cfg!(test) { 3 } else { 256 };

/// The key of a row, and the row.
pub(crate) type Row = (Box<[u8]>, Bytes);

/// Merges the layers and reads them page by page. Rows that are written during the scan may be missing; all others are
/// returned exactly once.
#[derive(Debug)]
pub(crate) struct RowScan<'v> {
    view: &'v View,
    table: Table,
    to: Option<Vec<u8>>,
    layers: Vec<Layer>,
}

/// The rest of a layer's page, last row first, and where the next page starts.
#[derive(Debug)]
struct Layer {
    rows: Vec<(Box<[u8]>, Option<Bytes>)>,
    next: Option<Vec<u8>>,
}

impl<'v> RowScan<'v> {
    /// The rows from a key on, up to but without another one.
    pub(crate) fn new(view: &'v View, table: Table, from: &[u8], to: Option<&[u8]>) -> RowScan<'v> {
        let count = 1 + view.memtables().count();
        let layers = (0..count).map(|_| Layer { rows: Vec::new(), next: Some(from.to_vec()) }).collect();
        RowScan { view, table, to: to.map(<[u8]>::to_vec), layers }
    }

    /// All rows.
    pub(crate) fn all(view: &'v View, table: Table) -> RowScan<'v> {
        RowScan::new(view, table, &[], None)
    }

    fn next_row(&mut self) -> Result<Option<Row>, KvError> {
        loop {
            for layer in 0..self.layers.len() {
                while self.layers[layer].rows.is_empty() && self.layers[layer].next.is_some() {
                    self.refill(layer)?;
                }
            }
            let heads = self.layers.iter().filter_map(|layer| layer.rows.last());
            let Some(smallest) = heads.map(|(key, _)| key.clone()).min() else { return Ok(None) };
            let mut newest = None;
            for layer in &mut self.layers {
                if layer.rows.last().is_some_and(|(key, _)| *key == smallest) {
                    let row = layer.rows.pop();
                    newest = newest.or(row); // the first layer is the newest
                }
            }
            if let Some((key, Some(value))) = newest {
                return Ok(Some((key, value)));
            }
        }
    }

    fn refill(&mut self, layer: usize) -> Result<(), KvError> {
        let Some(from) = self.layers[layer].next.take() else { return Ok(()) };
        pause();
        let to = self.to.as_deref();
        let mut rows = Vec::new();
        match self.view.memtables().nth(layer) {
            Some(memtable) => {
                let memtable = memtable.read();
                let page = memtable.range(self.table, &from, to).take(PAGE_ROWS);
                rows.extend(page.map(|(key, value)| (key.clone(), value.clone())));
            }
            None => {
                for row in self.view.base.range(self.table, &from, to)?.take(PAGE_ROWS) {
                    let (key, value) = row?;
                    rows.push((key.value().into(), Some(Bytes::copy_from_slice(value.value()))));
                }
            }
        }
        if rows.len() == PAGE_ROWS {
            self.layers[layer].next = rows.last().map(|(key, _)| [key, &[0][..]].concat());
        }
        rows.reverse();
        self.layers[layer].rows = rows;
        if self.table == Table::LeaseKeys {
            self.skip_deleted_keys(layer)?;
        }
        Ok(())
    }

    /// Removes from a layer's page of `lease_keys` the keys that a range tombstone in a newer layer has deleted.
    fn skip_deleted_keys(&mut self, layer: usize) -> Result<(), KvError> {
        let Layer { rows, next } = &mut self.layers[layer];
        for newer in self.view.memtables().take(layer) {
            for tombstone in newer.read().range_tombstones() {
                // A malformed row stays, so that the caller reports it.
                let is_deleted = |row_key: &[u8]| {
                    key::split_lease(Table::LeaseKeys, row_key)
                        .is_ok_and(|(_, attached)| tombstone.covers(&key::prefix(attached)))
                };
                rows.retain(|(row_key, _)| !is_deleted(row_key));
                // One lease can have millions of keys in the range, so the next page begins after them.
                if let Some(row_key) = next.take_if(|row_key| is_deleted(row_key)) {
                    let (lease, _) = key::split_lease(Table::LeaseKeys, &row_key)?;
                    *next = match &tombstone.to {
                        Some(to) => Some(key::lease_key(lease, &key::user_key(to)).into_vec()),
                        None => lease.checked_add(1).map(|following| key::lease(following).to_vec()),
                    };
                }
            }
        }
        Ok(())
    }
}

impl Iterator for RowScan<'_> {
    type Item = Result<Row, KvError>;

    fn next(&mut self) -> Option<Result<Row, KvError>> {
        self.next_row().transpose()
    }
}
