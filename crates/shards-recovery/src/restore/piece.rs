//! Reads one piece of a backup.
//!
//! The versions of one key cannot be split, so a piece can be much larger than the memory of the machine that restores it. Long
//! values that exceed a budget are therefore skipped at first, and streamed in a second pass over the layers.

use bytes::Bytes;
use kontiki_shards::Row;
use kontiki_shards::backup::{Contents, Piece, SkippedValues};
use kontiki_txn::{Fault, KeyChange, Timestamp};

use super::portions::{Sink, in_portions};
use crate::error::BackupError;
use crate::repository::Repository;

/// Which versions of a key are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Versions {
    All,
    /// The newest one, unless that is a deletion.
    Newest,
}

/// A piece whose layers have been read once.
#[derive(Debug)]
pub struct PieceReader<'r> {
    repository: &'r Repository,
    piece: Piece,
    contents: Contents,
}

impl<'r> PieceReader<'r> {
    pub(super) fn open(repository: &'r Repository, piece: Piece) -> Result<PieceReader<'r>, BackupError> {
        let mut contents = Contents::with_budget(repository.thresholds.restore_value_bytes);
        for layer in &piece.layers {
            repository.read_layer(layer, |layer, file| contents.add(layer, file))?;
        }
        Ok(PieceReader { repository, piece, contents })
    }

    /// The rows of raw keys.
    pub fn raw_rows(&self) -> impl Iterator<Item = Row> {
        self.contents.raw_rows()
    }

    /// See [`Contents::raw_values`].
    pub fn raw_values(&self, now: u64) -> impl Iterator<Item = Result<(Bytes, Bytes, Option<u64>), Fault>> {
        self.contents.raw_values(now)
    }

    /// Passes on the versions up to a timestamp, in portions and in any order. Returns false if no more are wanted.
    pub fn versions(
        &self,
        until: Timestamp,
        versions: Versions,
        send: Sink<'_, Vec<KeyChange>>,
    ) -> Result<bool, BackupError> {
        let changes: Box<dyn Iterator<Item = Result<KeyChange, Fault>>> = match versions {
            Versions::All => Box::new(self.contents.changes(until)),
            Versions::Newest => Box::new(self.contents.values(until)),
        };
        let mut skipped = SkippedValues::default();
        let complete =
            changes.filter_map(|change| change.map(|change| skipped.sort_out(&self.contents, change)).transpose());
        let mut wants_more = in_portions(complete, KeyChange::bytes, send)?;
        for layer in &self.piece.layers {
            if wants_more && skipped.needs(layer) {
                wants_more = self.repository.read_layer(layer, |layer, file| skipped.complete(layer, file, send))?;
            }
        }
        assert!(!wants_more || skipped.is_empty(), "a layer with the same checksum has the same values");
        Ok(wants_more)
    }
}
