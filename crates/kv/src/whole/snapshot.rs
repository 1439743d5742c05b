//! Sends and receives the whole state as a stream of pieces: from a checkpoint here into an empty file there. The
//! receiving file becomes a state only with the last piece.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_checksummed_file::FORMAT;
use redb::{CursorError, ReadOnlyDatabase, ReadTransaction, ReadableDatabase, StorageBackend};

use crate::apply::auth;
use crate::error::{KvError, storage};
use crate::file::base::{Base, FORMAT_ROW, File, OPAQUE_ROW, create_tables, holds_state, write_receiving};
use crate::file::pending::{self, Merged, ReadTable};
use crate::file::transaction::Transaction;
use crate::file::walk;
use crate::planted::{bug, planted};
use crate::rows::large_value::{self, Row};
use crate::table::Table;
use crate::whole::piece::{Piece, Received, Totals, next_row};
use crate::wire::Wire;

/// The receiving file commits after this many bytes. This limits its memory.
const PORTION_BYTES: usize = if cfg!(test) { 100 } else { 4 << 20 };

/// The cache of the receiving file. Half of it is for changed pages: one portion, and the pages of the tree above its
/// leaves.
const CACHE_BYTES: usize = 32 << 20;

/// The tables of a snapshot, in the order of their numbers. Until all of them have arrived, a row of `meta` shows that
/// the receiving file is not a state.
const TABLES: [Table; 16] = Table::ALL;

/// The state at a checkpoint, as pieces. It does not depend on what happens to the state machine meanwhile.
pub struct SnapshotSource {
    /// The database to read from, without the shared cache. It is opened with the first piece.
    database: Option<ReadOnlyDatabase>,
    base: Arc<Base>,
    /// The next table, and the first key to read there. The totals come after the last table.
    table: usize,
    from: Vec<u8>,
    ended: bool,
    totals: Totals,
}

impl fmt::Debug for SnapshotSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotSource").field("base", &self.base).field("table", &self.table).finish_non_exhaustive()
    }
}

impl SnapshotSource {
    pub(crate) fn new(base: Arc<Base>) -> SnapshotSource {
        let totals = Totals::default();
        SnapshotSource { database: None, base, table: 0, from: Vec::new(), ended: false, totals }
    }

    /// Index and term of the last log entry in the snapshot.
    #[must_use]
    pub fn applied(&self) -> (u64, u64) {
        (self.base.mark().index, self.base.mark().term)
    }

    /// The store's revision in the snapshot.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.base.mark().revision
    }

    /// Bytes of all rows. The pieces are a little longer.
    #[must_use]
    pub fn row_bytes(&self) -> u64 {
        self.base.mark().bytes
    }

    /// The bytes that were stored with the checkpoint.
    #[must_use]
    pub fn opaque(&self) -> &Bytes {
        self.base.opaque()
    }

    /// Whether authentication is on.
    ///
    /// # Errors
    /// If the state file cannot be read.
    pub fn has_authentication(&self) -> Result<bool, KvError> {
        self.base.get(Table::Auth, auth::STATE_ROW)?.map_or(Ok(false), |row| auth::is_enabled_in(&row))
    }

    /// The next piece, of about `max_bytes`, or more if a row is larger. None after the last piece.
    ///
    /// # Errors
    /// If the state file cannot be read.
    pub fn next_rows(&mut self, max_bytes: usize) -> Result<Option<Bytes>, KvError> {
        if self.ended {
            return Ok(None);
        }
        let base = Arc::clone(&self.base);
        self.piece(max_bytes).map(Some).map_err(|error| base.file().explain(error))
    }

    fn begin_read(&mut self) -> Result<ReadTransaction, KvError> {
        let database = match self.database.take() {
            Some(database) => database,
            None => walk::open(self.base.file().sealed(), self.base.header(), Arc::default())?,
        };
        self.database.insert(database).begin_read().map_err(storage("reading"))
    }

    fn piece(&mut self, max_bytes: usize) -> Result<Bytes, KvError> {
        let transaction = self.begin_read()?;
        let mut piece = Piece::new(max_bytes);
        while let Some(&table) = TABLES.get(self.table) {
            let users = matches!(table, Table::AuthUsers | Table::AuthRoles);
            let is_missing = planted(bug::LEASES_MISSING_IN_SNAPSHOT) && table == Table::Leases
                || planted(bug::USERS_MISSING_IN_SNAPSHOT) && users;
            if !is_missing && table != Table::Segments {
                self.add_rows(&transaction, table, &mut piece)?;
            }
            if piece.is_full() {
                break;
            }
            self.table += 1;
            self.from.clear();
        }
        self.ended = piece.is_empty();
        Ok(piece.finish(&mut self.totals))
    }

    /// Adds the next rows of a table until the piece is full.
    fn add_rows(&mut self, transaction: &ReadTransaction, table: Table, piece: &mut Piece) -> Result<(), KvError> {
        let rows = transaction.open_table(table.definition()).map_err(storage("opening tables of"))?;
        let pending = if table == Table::Keys { pending::open(transaction)? } else { None };
        let next = |rows: ReadTable| rows.range::<&[u8]>(&self.from[..]..).map_err(storage("reading"));
        for row in Merged::new(next(rows)?, pending.map(next).transpose()?) {
            let (key, value) = row.map_err(storage("reading"))?;
            self.add_row(table, key.value(), value.value(), piece)?;
            if piece.is_full() {
                self.from = [key.value(), &[0]].concat();
                break;
            }
        }
        Ok(())
    }

    /// Adds a row in the form that the receiver needs.
    fn add_row(&self, table: Table, key: &[u8], row: &[u8], piece: &mut Piece) -> Result<(), KvError> {
        if table == Table::Values
            && let Row::Logged(number, logged) = Row::of(key, row)?
        {
            let value = self.base.file().kept().read(logged)?;
            large_value::rows(number, &value).for_each(|(key, part)| piece.add(table, &key, part));
        } else if table == Table::Meta && key == FORMAT_ROW {
            piece.add(table, key, &FORMAT.to_be_bytes()); // the receiver has no pending heads
        } else {
            piece.add(table, key, row);
        }
        Ok(())
    }
}

/// An empty file that receives a snapshot.
#[derive(Debug)]
pub struct SnapshotSink {
    file: File,
    received: Received,
    /// Pieces that are checked but not written yet.
    portion: Vec<Bytes>,
    portion_bytes: usize,
    opaque: Bytes,
}

impl SnapshotSink {
    /// Prepares an empty file. `salt` is a random number for it, as in [`Options`](crate::Options).
    ///
    /// # Errors
    /// If the file is not empty or cannot be written.
    pub fn create(backend: impl StorageBackend, salt: u64) -> Result<SnapshotSink, KvError> {
        let file = File::open(backend, CACHE_BYTES, salt)?;
        if !file.is_new()? {
            return Err(KvError::NotEmpty);
        }
        let transaction = file.begin()?;
        create_tables(&transaction)?;
        write_receiving(&transaction, true)?;
        transaction.commit("committing to")?;
        Ok(SnapshotSink {
            file,
            received: Received::default(),
            portion: Vec::new(),
            portion_bytes: 0,
            opaque: Bytes::new(),
        })
    }

    /// Receives the next piece.
    ///
    /// # Errors
    /// If the piece is damaged, does not follow the one before, or cannot be written. The caller must then start again
    /// with a new file.
    pub fn write(&mut self, piece: &Bytes) -> Result<(), KvError> {
        if let Some(rows) = self.received.check(piece)? {
            self.portion_bytes += rows.len();
            self.portion.push(rows);
            if self.portion_bytes >= PORTION_BYTES {
                self.write_portion(false)?;
            }
        }
        self.received.accept();
        Ok(())
    }

    /// Makes the state durable. After that the file can be opened.
    ///
    /// # Errors
    /// If the last piece is missing or the file cannot be written.
    pub fn finish(self) -> Result<(), KvError> {
        self.finish_with_opaque().map(drop)
    }

    /// Like [`SnapshotSink::finish`], and returns the state's [opaque bytes](crate::Kv::opaque).
    ///
    /// # Errors
    /// If the last piece is missing or the file cannot be written.
    pub fn finish_with_opaque(mut self) -> Result<Bytes, KvError> {
        self.received.check_complete()?;
        self.write_portion(true)?;
        Ok(self.opaque)
    }

    /// Writes the pieces that were received. Only the last portion is durable, because the file is of no use before.
    fn write_portion(&mut self, last: bool) -> Result<(), KvError> {
        let transaction = self.file.begin()?;
        if last {
            write_receiving(&transaction, false)?;
        }
        for rows in std::mem::take(&mut self.portion) {
            self.write_rows(&transaction, &rows)?;
        }
        self.portion_bytes = 0;
        if last && !holds_state(&transaction)? {
            return Err(self.received.unusable("unsupported state format"));
        }
        let action = "committing a snapshot to";
        if last { transaction.commit(action) } else { transaction.commit_part_of_copy(action) }
    }

    fn write_rows(&mut self, transaction: &Transaction, rows: &[u8]) -> Result<(), KvError> {
        let mut wire = Wire::new(rows);
        let mut next = next_row(&mut wire);
        while let Some((table, ..)) = next {
            let mut target = transaction.table(table)?;
            if table == Table::Meta {
                // Some of its rows exist already.
                while let Some((_, key, value)) = next.take_if(|(of, ..)| *of == table) {
                    target.insert(key, value).map_err(storage("writing to"))?;
                    if key == OPAQUE_ROW {
                        self.opaque = Bytes::copy_from_slice(value);
                    }
                    next = next_row(&mut wire);
                }
                continue;
            }
            let mut cursor = target.end()?;
            while let Some((_, key, value)) = next.take_if(|(of, ..)| *of == table) {
                match cursor.insert(key, value) {
                    Ok(()) => next = next_row(&mut wire),
                    Err(CursorError::UnorderedKey) => return Err(self.received.unusable("rows out of order")),
                    Err(error) => return Err(storage("writing to")(error)),
                }
            }
            cursor.close()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::file::base::MARK_ROW;
    use crate::tests::{Disk, Machine, receive};
    use crate::whole::tally::SnapshotTally;
    use crate::{AuthCommand, Command};

    fn pieces(machine: &Machine, bytes: usize) -> Vec<Bytes> {
        let mut source = machine.kv.snapshot();
        std::iter::from_fn(|| source.next_rows(bytes).unwrap()).collect()
    }

    fn filled() -> Machine {
        let mut machine = Machine::new();
        (0..30).for_each(|n| machine.put(&format!("k{n:02}"), "some value"));
        machine.checkpoint();
        machine
    }

    #[test]
    fn a_receiver_writes_as_soon_as_it_has_a_portion() {
        let mut sink = SnapshotSink::create(Disk::default(), 9).unwrap();
        for piece in pieces(&filled(), 30) {
            sink.write(&piece).unwrap();
            assert!(sink.portion.iter().map(Bytes::len).sum::<usize>() < PORTION_BYTES);
        }
        sink.finish().unwrap();
    }

    #[test]
    fn an_error_names_the_piece() {
        let mut pieces = pieces(&filled(), 60);
        pieces[3] = Bytes::from_static(b"damaged");
        let mut sink = SnapshotSink::create(Disk::default(), 9).unwrap();
        let error = pieces.iter().try_for_each(|piece| sink.write(piece)).unwrap_err();
        assert!(matches!(error, KvError::Snapshot { piece: 3, .. }), "{error}");
        let mut tally = SnapshotTally::default();
        let error = pieces.iter().try_for_each(|piece| tally.take(piece)).unwrap_err();
        assert!(matches!(error, KvError::Snapshot { piece: 3, .. }), "{error}");
    }

    /// A snapshot with these rows of the table `meta`. Returns whether it can be received, and summarized.
    fn accepted(rows: &[(&[u8], &[u8])]) -> (bool, bool) {
        let (mut totals, mut piece) = (Totals::default(), Piece::new(1_000));
        rows.iter().for_each(|(key, row)| piece.add(Table::Meta, key, row));
        let pieces = [piece.finish(&mut totals), Piece::new(0).finish(&mut totals)];
        let mut sink = SnapshotSink::create(Disk::default(), 9).unwrap();
        pieces.iter().for_each(|piece| sink.write(piece).unwrap());
        let mut tally = SnapshotTally::default();
        pieces.iter().for_each(|piece| tally.take(piece).unwrap());
        (sink.finish().is_ok(), tally.finish().is_ok())
    }

    #[test]
    fn only_a_state_of_this_format_is_accepted() {
        let format = (FORMAT_ROW, &FORMAT.to_be_bytes()[..]);
        let mark = (MARK_ROW, &[0; 56][..]);
        assert_eq!(accepted(&[format, mark]), (true, true));
        assert_eq!(accepted(&[(FORMAT_ROW, &(FORMAT + 1).to_be_bytes()), mark]), (false, false));
        assert_eq!(accepted(&[format]), (false, false));
        assert_eq!(accepted(&[format, (MARK_ROW, &[0; 48])]), (false, false));
    }

    /// The names of users are keys of rows, as is the name of the format.
    #[test]
    fn a_user_may_have_the_name_of_another_row() {
        let mut machine = Machine::new();
        machine.must(&Command::Auth(AuthCommand::UserAdd { name: "format".into(), password: None }));
        machine.checkpoint();
        let copy = Machine::open(receive(machine.kv.snapshot(), 100));
        assert!(copy.kv.reader().user("format").is_some());
        assert_eq!(copy.kv.reader().hash().unwrap(), machine.kv.reader().hash().unwrap());
    }
}
