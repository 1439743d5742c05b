//! Checks a snapshot that can only be read from its beginning to its end, such as one on another machine.

use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use kontiki_kv::SnapshotTally;
use sha2::{Digest, Sha256};

use super::error::SnapshotError;
use super::header::{HEADER_BYTES, SnapshotHeader};
use super::{DIGEST_BYTES, SECTOR};

/// A snapshot whose digest and content are right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifiedSnapshot {
    /// Its header.
    pub header: SnapshotHeader,
    /// Its length.
    pub bytes: u64,
    /// The SHA-256 at its end.
    pub digest: [u8; DIGEST_BYTES],
    /// The number of keys at its revision.
    pub keys: u64,
    /// Whether it is the default tenant of a cluster that has other tenants.
    pub omits_tenants: bool,
}

impl SnapshotHeader {
    /// The header at the beginning of these bytes, if there is a valid one.
    #[must_use]
    pub fn at_start_of(bytes: &[u8]) -> Option<SnapshotHeader> {
        SnapshotHeader::decode(bytes.first_chunk()?).ok()
    }
}

/// Reads a snapshot of `bytes` bytes once, and checks its digest and that its pieces fit together. Only one piece is in
/// memory at a time. `path` is for error messages.
///
/// # Errors
/// If it cannot be read, is not a snapshot, or is damaged.
pub fn verify_snapshot(from: &mut dyn Read, bytes: u64, path: &Path) -> Result<VerifiedSnapshot, SnapshotError> {
    let damaged = |offset, what: String| SnapshotError::Content { path: path.to_owned(), offset, what };
    if bytes % SECTOR as u64 != DIGEST_BYTES as u64 || bytes < SECTOR as u64 {
        return Err(SnapshotError::Length { path: path.to_owned(), bytes });
    }
    let mut reading = Reading { from, path, digest: Sha256::new(), at: 0, end: bytes - DIGEST_BYTES as u64 };
    let mut first = [0; HEADER_BYTES];
    reading.fill(&mut first)?;
    let header = SnapshotHeader::decode(&first);
    let header = header.map_err(|problem| SnapshotError::Header { path: path.to_owned(), problem })?;
    let mut tally = SnapshotTally::default();
    while let Some(piece) = reading.piece()? {
        tally.take(&piece).map_err(|error| damaged(reading.at, error.to_string()))?;
    }
    let keys = tally.keys();
    let omits_tenants = crate::bootstrap::has_tenants(tally.opaque());
    let tally = tally.finish().map_err(|error| damaged(reading.at, error.to_string()))?;
    if (tally.index, tally.term, tally.revision) != (header.index, header.term, header.revision) {
        return Err(damaged(0, "the header does not match the snapshot's contents".to_owned()));
    }
    let padding = reading.end - reading.at;
    if padding >= SECTOR as u64 {
        return Err(damaged(reading.at, "unexpected data after the last chunk".to_owned()));
    }
    reading.fill(&mut [0; SECTOR][..padding as usize])?;
    let found: [u8; DIGEST_BYTES] = reading.digest.clone().finalize().into();
    let mut digest = [0; DIGEST_BYTES];
    reading.fill(&mut digest)?;
    if found != digest {
        let [expected, found] = [digest, found].map(super::file::hexadecimal);
        return Err(SnapshotError::Digest { path: path.to_owned(), expected, found });
    }
    Ok(VerifiedSnapshot { header, bytes, digest, keys, omits_tenants })
}

struct Reading<'r> {
    from: &'r mut dyn Read,
    path: &'r Path,
    digest: Sha256,
    at: u64,
    /// Where the digest begins.
    end: u64,
}

impl Reading<'_> {
    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), SnapshotError> {
        let failed = |source: io::Error| SnapshotError::Io { action: "read", path: self.path.to_owned(), source };
        self.from.read_exact(buffer).map_err(failed)?;
        self.digest.update(&*buffer);
        self.at += buffer.len() as u64;
        Ok(())
    }

    fn piece(&mut self) -> Result<Option<Bytes>, SnapshotError> {
        let mut length = [0; 4];
        self.fill(&mut length)?;
        let length = u32::from_be_bytes(length);
        if self.at + u64::from(length) > self.end {
            let what = "a chunk extends past the end of the file".to_owned();
            return Err(SnapshotError::Content { path: self.path.to_owned(), offset: self.at - 4, what });
        }
        let mut piece = vec![0; length as usize];
        self.fill(&mut piece)?;
        Ok((length > 0).then(|| Bytes::from(piece)))
    }
}
