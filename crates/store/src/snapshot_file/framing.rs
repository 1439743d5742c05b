//! Splits the bytes of a snapshot into its header, its pieces and its digest.

use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::error::SnapshotError;
use super::header::{HEADER_BYTES, SnapshotHeader};
use super::{DIGEST_BYTES, SECTOR};

/// The longest piece. It can contain one row from a request of at most 1 GiB.
const PIECE_BYTES_MAX: u32 = 0x7fff_ffff;
/// A corrupt length must not allocate more than this before the bytes have arrived.
const RESERVED_BYTES_MAX: u64 = 4 << 20;

/// Reads a snapshot in order.
pub(super) struct Framing<'a> {
    source: &'a mut dyn Read,
    /// For error messages.
    path: &'a Path,
    offset: u64,
    /// Where the digest begins, if the snapshot's length is known.
    end: Option<u64>,
    /// Of everything before `offset`, unless the header was skipped.
    digest: Option<Sha256>,
}

impl<'a> Framing<'a> {
    /// For a `source` that is at the snapshot's first byte.
    pub fn at_start(source: &'a mut dyn Read, path: &'a Path, end: Option<u64>) -> Framing<'a> {
        Framing { source, path, offset: 0, end, digest: Some(Sha256::new()) }
    }

    /// For a `source` that is at the first piece. It computes no digest.
    pub fn after_header(source: &'a mut dyn Read, path: &'a Path, end: u64) -> Framing<'a> {
        Framing { source, path, offset: HEADER_BYTES as u64, end: Some(end), digest: None }
    }

    pub fn offset(&self) -> u64 {
        self.offset
    }

    pub fn header(&mut self) -> Result<SnapshotHeader, SnapshotError> {
        SnapshotHeader::decode(&self.array::<HEADER_BYTES>()?)
            .map_err(|problem| SnapshotError::Header { path: self.path.to_owned(), problem })
    }

    /// Calls `each` with the position and the content of each piece.
    pub fn pieces(
        &mut self,
        each: &mut dyn FnMut(u64, Bytes) -> Result<(), SnapshotError>,
    ) -> Result<(), SnapshotError> {
        loop {
            let offset = self.offset;
            if !self.has_room_for(size_of::<u32>() as u64) {
                return Err(self.damaged(offset, "the end-of-snapshot marker is missing"));
            }
            let length = u32::from_be_bytes(self.array()?);
            if length == 0 {
                return Ok(());
            }
            if length > PIECE_BYTES_MAX || !self.has_room_for(length.into()) {
                return Err(self.damaged(offset, "a chunk extends past the end of the file"));
            }
            each(offset, self.bytes(length.into())?.into())?;
        }
    }

    /// Reads what follows the pieces, and returns the digest if it is correct.
    pub fn verified_digest(&mut self) -> Result<[u8; DIGEST_BYTES], SnapshotError> {
        let padded = self.offset.next_multiple_of(SECTOR as u64);
        if self.end.is_some_and(|end| end != padded) {
            return Err(self.damaged(self.offset, "unexpected data after the last chunk"));
        }
        self.bytes(padded - self.offset)?;
        let found: [u8; DIGEST_BYTES] = self.digest.take().expect("read from the start").finalize().into();
        let expected = self.array()?;
        if found != expected {
            let path = self.path.to_owned();
            return Err(SnapshotError::Digest { path, expected: hexadecimal(expected), found: hexadecimal(found) });
        }
        Ok(found)
    }

    /// Fails if the source has more bytes.
    pub fn expect_end(&mut self) -> Result<(), SnapshotError> {
        if self.up_to(1)?.is_empty() { Ok(()) } else { Err(self.wrong_length()) }
    }

    fn has_room_for(&self, bytes: u64) -> bool {
        self.end.is_none_or(|end| self.offset + bytes <= end)
    }

    /// Returns fewer bytes only at the end.
    fn up_to(&mut self, length: u64) -> Result<Vec<u8>, SnapshotError> {
        let mut bytes = Vec::with_capacity(length.min(RESERVED_BYTES_MAX) as usize);
        self.source.take(length).read_to_end(&mut bytes).map_err(|error| self.unreadable(error))?;
        if let Some(digest) = &mut self.digest {
            digest.update(&bytes);
        }
        self.offset += bytes.len() as u64;
        Ok(bytes)
    }

    fn bytes(&mut self, length: u64) -> Result<Vec<u8>, SnapshotError> {
        let bytes = self.up_to(length)?;
        match self.end {
            _ if bytes.len() as u64 == length => Ok(bytes),
            // The bytes exist, so the transfer has failed, and the snapshot may be intact.
            Some(_) => Err(self.unreadable(io::ErrorKind::UnexpectedEof.into())),
            None => Err(self.wrong_length()),
        }
    }

    fn array<const LENGTH: usize>(&mut self) -> Result<[u8; LENGTH], SnapshotError> {
        Ok(self.bytes(LENGTH as u64)?.try_into().expect("`bytes` has checked the length"))
    }

    fn unreadable(&self, source: io::Error) -> SnapshotError {
        SnapshotError::Io { action: "read", path: self.path.to_owned(), source }
    }

    fn damaged(&self, offset: u64, what: &str) -> SnapshotError {
        SnapshotError::Content { path: self.path.to_owned(), offset, what: what.to_owned() }
    }

    fn wrong_length(&self) -> SnapshotError {
        SnapshotError::Length { path: self.path.to_owned(), bytes: self.offset }
    }
}

pub(super) fn hexadecimal(bytes: [u8; DIGEST_BYTES]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
