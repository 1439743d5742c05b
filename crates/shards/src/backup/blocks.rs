//! The bytes of the files at a backup destination. Each is a header and some compressed blocks.

use std::io::{self, ErrorKind, Read};

use bytes::Bytes;
use kontiki_txn::KeyChange;
use serde::{Deserialize, Serialize};

use crate::api::{Column, Keyspace};
use crate::backup::capture::Head;
use crate::backup::manifest::Piece;
use crate::codec;

const MAGIC: &[u8; 16] = b"kontiki-blocks\n\0";
const FORMAT: u32 = 1;
/// No block is longer, packed or not. Most have about a megabyte.
const BLOCK_BYTES_MAX: usize = 256 << 20;

/// A part of a file. New kinds are added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Block {
    /// Nothing follows.
    End,
    /// The keys of a layer's rows with the digests of their values, or without one for a row that is gone.
    Digests(Vec<(Column, Bytes, Option<u64>)>),
    /// The rows themselves. They follow all digests.
    Rows(Vec<(Column, Bytes, Option<Bytes>)>),
    /// The beginning of a manifest, and the public keys for which its layers are encrypted.
    Head(Head, String),
    Pieces(Vec<Piece>),
    /// Those of one key are in order.
    Changes(Vec<KeyChange>),
    /// The keyspaces after these changes.
    Keyspaces(Vec<Keyspace>),
    /// The settings with the rights and limits at that time.
    Decisions(Vec<(Bytes, Bytes)>),
}

impl Block {
    /// The block as it is stored, without its length and checksum.
    pub(super) fn pack(&self) -> Vec<u8> {
        lz4_flex::block::compress_prepend_size(&codec::encode(self))
    }
}

/// Makes the bytes of a file. The checksum of each block covers all before it, so one that is missing or moved is noticed.
#[derive(Debug)]
pub struct BlockWriter {
    checksum: u32,
    /// The bytes that the caller has not taken yet.
    pub bytes: Vec<u8>,
}

impl Default for BlockWriter {
    fn default() -> BlockWriter {
        let mut bytes = [&MAGIC[..], &FORMAT.to_be_bytes()].concat();
        let checksum = crc32c::crc32c(&bytes);
        bytes.extend(checksum.to_be_bytes());
        BlockWriter { checksum, bytes }
    }
}

impl BlockWriter {
    pub fn add(&mut self, block: &Block) {
        self.add_packed(&block.pack());
    }

    pub(super) fn add_packed(&mut self, packed: &[u8]) {
        self.checksum = crc32c::crc32c_append(self.checksum, packed);
        self.bytes.extend((packed.len() as u32).to_be_bytes());
        self.bytes.extend(self.checksum.to_be_bytes());
        self.bytes.extend_from_slice(packed);
    }

    /// The checksum of everything so far.
    pub fn checksum(&self) -> u32 {
        self.checksum
    }

    /// Returns the last bytes, and the checksum of the file.
    pub fn finish(mut self) -> (Vec<u8>, u32) {
        self.add(&Block::End);
        (self.bytes, self.checksum)
    }
}

/// Why a file cannot be used. The text follows the name of the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    #[error("is corrupt: {0}")]
    Corrupt(String),
    #[error("is incomplete")]
    Incomplete,
    #[error("cannot be read: {0}")]
    Unreadable(String),
    #[error("was written in a newer format: use a newer version of kontiki")]
    LaterFormat,
    #[error("is not a backup manifest")]
    NotManifest,
    #[error("is corrupt or was replaced: its contents do not match the backup's manifest")]
    Replaced,
}

fn damaged(what: &str) -> FileError {
    FileError::Corrupt(what.to_owned())
}

/// Reads a file.
pub struct BlockReader<'r> {
    input: &'r mut dyn Read,
    checksum: u32,
}

impl<'r> BlockReader<'r> {
    pub fn new(input: &'r mut dyn Read) -> Result<BlockReader<'r>, FileError> {
        let (mut reader, mut header) = (BlockReader { input, checksum: 0 }, [0; 20]);
        reader.fill(&mut header)?;
        reader.checksum = crc32c::crc32c(&header);
        if !header.starts_with(MAGIC) || reader.number()? != reader.checksum {
            return Err(damaged("invalid file header"));
        }
        if !header.ends_with(&FORMAT.to_be_bytes()) {
            return Err(FileError::LaterFormat);
        }
        Ok(reader)
    }

    /// `None` at the end of a file that is complete.
    pub fn block(&mut self) -> Result<Option<Block>, FileError> {
        let (length, stored) = (self.number()? as usize, self.number()?);
        if length > BLOCK_BYTES_MAX {
            return Err(damaged("invalid block length"));
        }
        // No checksum has confirmed the length yet, so the buffer grows only as bytes arrive.
        let mut packed = Vec::new();
        (&mut *self.input).take(length as u64).read_to_end(&mut packed).map_err(unreadable)?;
        if packed.len() < length {
            return Err(unreadable(ErrorKind::UnexpectedEof.into()));
        }
        self.checksum = crc32c::crc32c_append(self.checksum, &packed);
        if stored != self.checksum {
            return Err(damaged("checksum mismatch"));
        }
        let fits = packed.first_chunk().is_some_and(|size| u32::from_le_bytes(*size) as usize <= BLOCK_BYTES_MAX);
        let bytes = fits.then(|| kontiki_lsm::decompress(&packed)).flatten();
        match codec::decode(&bytes.ok_or_else(|| damaged("cannot decompress a block"))?, "a block")
            .map_err(|fault| damaged(&fault.0))?
        {
            // Only the end of an encrypted file shows that it was not cut.
            Block::End if self.input.read(&mut [0]).map_err(unreadable)? == 0 => Ok(None),
            Block::End => Err(damaged("unexpected data after the end marker")),
            block => Ok(Some(block)),
        }
    }

    /// The checksum of everything so far.
    pub fn checksum(&self) -> u32 {
        self.checksum
    }

    fn number(&mut self) -> Result<u32, FileError> {
        let mut bytes = [0; 4];
        self.fill(&mut bytes).map(|()| u32::from_be_bytes(bytes))
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), FileError> {
        self.input.read_exact(bytes).map_err(unreadable)
    }
}

fn unreadable(error: io::Error) -> FileError {
    match error.kind() {
        ErrorKind::UnexpectedEof => FileError::Incomplete,
        ErrorKind::InvalidData => FileError::Corrupt(error.to_string()),
        _ => FileError::Unreadable(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    /// A file that fails the test if it is asked to fill a large buffer.
    struct Small<'b>(&'b [u8]);

    impl Read for Small<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            assert!(buffer.len() < 1 << 20, "{} bytes were allocated", buffer.len());
            self.0.read(buffer)
        }
    }

    fn first_block(file: &[u8]) -> Result<Option<Block>, FileError> {
        BlockReader::new(&mut Small(file))?.block()
    }

    #[test]
    fn a_corrupt_length_allocates_no_more_than_the_file_has() {
        let writer = BlockWriter::default();
        let length_at = writer.bytes.len();
        let (mut file, _) = writer.finish();
        assert_eq!(first_block(&file), Ok(None));
        file[length_at] ^= 0x08; // adds 128 MiB
        assert_eq!(first_block(&file).unwrap_err(), FileError::Incomplete);
    }

    #[test]
    fn a_block_that_claims_too_much_content_is_not_decompressed() {
        let mut packed = Block::End.pack();
        packed[3] ^= 0x08; // adds 128 MiB
        let mut writer = BlockWriter::default();
        writer.add_packed(&packed);
        assert_eq!(first_block(&writer.bytes).unwrap_err(), damaged("cannot decompress a block"));
    }
}
