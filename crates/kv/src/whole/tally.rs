//! Checks the pieces of a snapshot and summarizes them, without writing them anywhere.

use bytes::Bytes;
use kontiki_checksummed_file::FORMAT;

use crate::apply::auth;
use crate::error::KvError;
use crate::file::base::{FORMAT_ROW, MARK_ROW, Mark, OPAQUE_ROW};
use crate::read::count::decode_live;
use crate::table::Table;
use crate::whole::piece::{Received, next_row};
use crate::wire::Wire;

/// Reads the pieces of a snapshot in order.
#[derive(Debug, Default)]
pub struct SnapshotTally {
    received: Received,
    versions: u64,
    keys: u64,
    /// The table and the key of the last row.
    last: Option<(u8, Vec<u8>)>,
    format: Option<u32>,
    mark: Option<Mark>,
    opaque: Vec<u8>,
    has_authentication: bool,
}

/// The content of a complete snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tally {
    /// Index of the last log entry in the snapshot.
    pub index: u64,
    /// Term of that entry.
    pub term: u64,
    /// The store's revision.
    pub revision: i64,
    /// The number of versions of keys: every put and deletion that is kept.
    pub versions: u64,
    /// A checksum of all rows.
    pub checksum: u32,
}

impl SnapshotTally {
    /// Reads the next piece.
    ///
    /// # Errors
    /// If the piece is damaged or does not follow the one before.
    pub fn take(&mut self, piece: &Bytes) -> Result<(), KvError> {
        if let Some(rows) = self.received.check(piece)? {
            self.rows(&rows).map_err(|what| self.received.unusable(what))?;
        }
        self.received.accept();
        Ok(())
    }

    fn rows(&mut self, rows: &[u8]) -> Result<(), &'static str> {
        let mut wire = Wire::new(rows);
        while let Some((table, key, value)) = next_row(&mut wire) {
            if self.last.as_ref().is_some_and(|(of, last)| (*of, &last[..]) >= (table as u8, key)) {
                return Err("rows out of order");
            }
            match table {
                Table::Revisions => self.versions += 1,
                Table::Fences => self.keys += decode_live(value).map_or(0, u64::from),
                Table::Meta if key == FORMAT_ROW => self.format = value.try_into().ok().map(u32::from_be_bytes),
                Table::Meta if key == MARK_ROW => self.mark = Mark::decode(value),
                Table::Meta if key == OPAQUE_ROW => self.opaque = value.to_vec(),
                Table::Auth if key == auth::STATE_ROW => {
                    self.has_authentication = auth::is_enabled_in(&Bytes::copy_from_slice(value)).unwrap_or(false);
                }
                _ => {}
            }
            match &mut self.last {
                Some((of, last)) if *of == table as u8 => {
                    last.clear();
                    last.extend_from_slice(key);
                }
                other => *other = Some((table as u8, key.to_vec())),
            }
        }
        Ok(())
    }

    /// The number of keys that exist at the snapshot's revision. It is complete after the last piece.
    #[must_use]
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// Whether authentication is on. That is known after the last piece.
    #[must_use]
    pub fn has_authentication(&self) -> bool {
        self.has_authentication
    }

    /// The bytes that were stored with the checkpoint. They are known after the last piece.
    #[must_use]
    pub fn opaque(&self) -> &[u8] {
        &self.opaque
    }

    /// The summary of all pieces.
    ///
    /// # Errors
    /// If the last piece is missing, or the state is of another format.
    pub fn finish(self) -> Result<Tally, KvError> {
        self.received.check_complete()?;
        match self.format {
            Some(FORMAT) => {}
            Some(found) => return Err(KvError::Format { found, supported: FORMAT }),
            None => return Err(self.received.unusable("the format record is missing")),
        }
        let mark = self.mark.ok_or_else(|| self.received.unusable("the checkpoint record is missing"))?;
        let Mark { index, term, revision, .. } = mark;
        Ok(Tally { index, term, revision, versions: self.versions, checksum: self.received.totals.checksum })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::tests::Machine;
    use crate::whole::piece::{Piece, Totals};

    fn pieces() -> Vec<Bytes> {
        let mut machine = Machine::new();
        for number in 0..20 {
            machine.put(&format!("key{}", number % 7), "value");
        }
        machine.checkpoint();
        let mut source = machine.kv.snapshot();
        std::iter::from_fn(|| source.next_rows(60).unwrap()).collect()
    }

    fn tally<'p>(pieces: impl IntoIterator<Item = &'p Bytes>) -> Result<Tally, KvError> {
        let mut tally = SnapshotTally::default();
        pieces.into_iter().try_for_each(|piece| tally.take(piece))?;
        tally.finish()
    }

    #[test]
    fn a_complete_snapshot_is_summarized() {
        let found = tally(&pieces()).unwrap();
        assert_eq!((found.index, found.term, found.revision, found.versions), (20, 1, 21, 20));
    }

    #[test]
    fn missing_repeated_exchanged_and_damaged_pieces_are_refused() {
        let pieces = pieces();
        for at in 0..pieces.len() {
            let without = pieces.iter().enumerate().filter(|(place, _)| *place != at).map(|(_, piece)| piece);
            tally(without).unwrap_err();
            let mut doubled = pieces.clone();
            doubled.insert(at, pieces[at].clone());
            tally(&doubled).unwrap_err();
            let mut damaged = pieces.clone();
            let mut bytes = damaged[at].to_vec();
            bytes[at % pieces[at].len()] ^= 0x10;
            damaged[at] = bytes.into();
            tally(&damaged).unwrap_err();
        }
        for at in 1..pieces.len() {
            let mut exchanged = pieces.clone();
            exchanged.swap(at - 1, at);
            tally(&exchanged).unwrap_err();
        }
    }

    #[test]
    fn rows_must_be_in_the_order_of_tables_and_keys() {
        let take = |rows: &[(Table, &str)]| {
            let mut piece = Piece::new(1_000);
            rows.iter().for_each(|(table, key)| piece.add(*table, key.as_bytes(), b""));
            SnapshotTally::default().take(&piece.finish(&mut Totals::default())).is_ok()
        };
        let (first, second) = (Table::Keys, Table::Revisions);
        assert!(take(&[(first, "a"), (first, "b"), (first, "ba"), (second, "a"), (second, "b")]));
        assert!(!take(&[(first, "a"), (first, "a")]));
        assert!(!take(&[(first, "a"), (first, "c"), (first, "b")]));
        assert!(!take(&[(second, "a"), (first, "b")]));
    }
}
