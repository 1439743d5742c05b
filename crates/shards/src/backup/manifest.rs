//! Which layers make up a backup, and what the stores are told to do for one.

use std::io::Read;

use bytes::Bytes;
use kontiki_txn::{Fault, Timestamp};
use serde::{Deserialize, Serialize};

use crate::api::{Descriptor, RangeId, Span};
use crate::backup::blocks::{Block, BlockReader, BlockWriter, FileError};
use crate::backup::capture::Head;
use crate::codec;

/// A block has so many pieces.
const PIECES_AT_A_TIME: usize = 256;

/// A file with rows of one range, as far as a piece uses it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layer {
    /// The backup that has written it, and the range that it was then. Together they are its name.
    pub backup: Timestamp,
    pub range: RangeId,
    /// Only its rows with these keys count.
    pub span: Span,
    pub checksum: u32,
    /// The bytes of the keys and values in the file.
    pub bytes: u64,
}

/// One range in a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    pub span: Span,
    /// The range, a number for its leader's term in one process, and the index of its last entry. While these stay the same, so do
    /// the rows.
    pub mark: Option<(RangeId, u64, u64)>,
    /// A later one counts over an earlier one.
    pub layers: Vec<Layer>,
}

/// A backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    pub head: Head,
    /// The public keys for which its layers are encrypted.
    pub recipients: String,
    /// In the order of their keys.
    pub pieces: Vec<Piece>,
}

impl Manifest {
    /// What this backup has of a range with these keys, however the ranges were cut at its time.
    pub fn piece_for(&self, span: &Span) -> Piece {
        let first = self.pieces.partition_point(|piece| !piece.span.ends_after(&span.start));
        let pieces = || self.pieces[first..].iter().take_while(|piece| span.ends_after(&piece.span.start));
        let cut = |layer: &Layer| Some(Layer { span: layer.span.intersect(span)?, ..layer.clone() });
        let mark = pieces().find(|piece| piece.span == *span).and_then(|piece| piece.mark);
        Piece { span: span.clone(), mark, layers: pieces().flat_map(|piece| &piece.layers).filter_map(cut).collect() }
    }

    pub fn layers(&self) -> impl Iterator<Item = &Layer> {
        self.pieces.iter().flat_map(|piece| &piece.layers)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = BlockWriter::default();
        writer.add(&Block::Head(self.head.clone(), self.recipients.clone()));
        self.pieces.chunks(PIECES_AT_A_TIME).for_each(|pieces| writer.add(&Block::Pieces(pieces.to_vec())));
        writer.finish().0
    }

    pub fn read(input: &mut dyn Read) -> Result<Manifest, FileError> {
        let mut reader = BlockReader::new(input)?;
        let Some(Block::Head(head, recipients)) = reader.block()? else { return Err(FileError::NotManifest) };
        let mut pieces = Vec::new();
        while let Some(block) = reader.block()? {
            let Block::Pieces(more) = block else { return Err(FileError::NotManifest) };
            pieces.extend(more);
        }
        Ok(Manifest { head, recipients, pieces })
    }
}

/// Tells a store to save one of the ranges that it has captured. It names no file, so that it cannot reach outside the place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The number of the capture.
    pub capture: u64,
    pub backup: Timestamp,
    pub range: Descriptor,
    /// What the backup before has of its keys.
    pub previous: Piece,
    /// True if the files of that piece are checked before they are used again.
    pub rereads: bool,
    /// The public keys that the store must have.
    pub recipients: String,
}

/// The content of an [`ExtendedRequest::Backup`](crate::ExtendedRequest). Sending it again asks how far the work is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    Save(Box<Job>),
    /// Make a backup now. The number is random.
    Now {
        number: u64,
        is_full: bool,
        keep: Option<u64>,
    },
    /// Name the public keys for which you encrypt.
    Recipients,
    /// Look for the probe file with this random number, which another store has just written.
    Probe(u64),
    /// Like [`Order::Save`], for a later branch of the cluster's backups than the first.
    SaveInBranch(u32, Box<Job>),
}

/// What has become of an order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// So many ranges are saved, of so many.
    Working(u64, u64),
    Failed(String),
    Saved(Piece),
    Made(Summary),
    Recipients(String),
    /// Whether the probe file is there, and where the store has looked.
    Probed {
        is_found: bool,
        destination: String,
    },
}

/// A backup that was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    pub backup: Timestamp,
    /// Its manifest, for people.
    pub file: String,
    pub ranges: u64,
    /// The bytes of the files that it has added.
    pub written: u64,
    /// Earlier backups that were removed.
    pub removed: u64,
}

impl Order {
    pub fn encode(&self) -> Bytes {
        codec::encode(self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Order, Fault> {
        codec::decode(bytes, "the backup request")
    }
}

impl Outcome {
    pub fn encode(&self) -> Bytes {
        codec::encode(self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Outcome, Fault> {
        codec::decode(bytes, "the backup response")
    }
}
