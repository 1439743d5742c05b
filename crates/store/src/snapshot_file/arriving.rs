//! Reads a snapshot in one pass while it arrives, so that it needs no file of its own.

use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::error::SnapshotError;
use super::file::hexadecimal;
use super::header::{HEADER_BYTES, SnapshotHeader};
use super::{DIGEST_BYTES, SECTOR};

/// Calls `each` with the position and the content of each piece. `name` is for error messages.
///
/// The digest comes last, so nothing that was made from the pieces may be used unless this succeeds.
///
/// # Errors
/// If `source` fails, or is not one complete and intact snapshot, and errors of `each`.
#[doc(hidden)]
pub fn read_arriving_snapshot(
    source: &mut dyn Read,
    name: &Path,
    each: &mut dyn FnMut(u64, Bytes) -> Result<(), SnapshotError>,
) -> Result<SnapshotHeader, SnapshotError> {
    let mut arriving = Arriving { source, name, offset: 0, digest: Sha256::new() };
    let header = SnapshotHeader::decode(&arriving.array::<HEADER_BYTES>()?)
        .map_err(|problem| SnapshotError::Header { path: name.to_owned(), problem })?;
    loop {
        let offset = arriving.offset;
        let length = u32::from_be_bytes(arriving.array()?);
        if length == 0 {
            break;
        }
        each(offset, arriving.bytes(u64::from(length))?.into())?;
    }
    arriving.bytes(arriving.offset.next_multiple_of(SECTOR as u64) - arriving.offset)?;
    let found = hexadecimal(arriving.digest.clone().finalize().into());
    let expected = hexadecimal(arriving.array::<DIGEST_BYTES>()?);
    if found != expected {
        return Err(SnapshotError::Digest { path: name.to_owned(), expected, found });
    }
    if !arriving.up_to(1)?.is_empty() {
        return Err(arriving.wrong_length());
    }
    Ok(header)
}

/// A damaged length must not allocate more than this before the bytes have arrived.
const RESERVED_BYTES_MAX: u64 = 4 << 20;

struct Arriving<'a> {
    source: &'a mut dyn Read,
    name: &'a Path,
    offset: u64,
    /// Of everything before `offset`.
    digest: Sha256,
}

impl Arriving<'_> {
    /// Returns fewer bytes only at the end.
    fn up_to(&mut self, length: u64) -> Result<Vec<u8>, SnapshotError> {
        let failed = |source: io::Error| SnapshotError::Io { action: "read", path: self.name.to_owned(), source };
        let mut bytes = Vec::with_capacity(length.min(RESERVED_BYTES_MAX) as usize);
        self.source.take(length).read_to_end(&mut bytes).map_err(failed)?;
        self.digest.update(&bytes);
        self.offset += bytes.len() as u64;
        Ok(bytes)
    }

    fn bytes(&mut self, length: u64) -> Result<Vec<u8>, SnapshotError> {
        let bytes = self.up_to(length)?;
        if (bytes.len() as u64) < length { Err(self.wrong_length()) } else { Ok(bytes) }
    }

    fn array<const LENGTH: usize>(&mut self) -> Result<[u8; LENGTH], SnapshotError> {
        Ok(self.bytes(LENGTH as u64)?.try_into().expect("`bytes` has checked the length"))
    }

    fn wrong_length(&self) -> SnapshotError {
        SnapshotError::Length { path: self.name.to_owned(), bytes: self.offset }
    }
}
