//! Checks a snapshot that can only be read from its beginning to its end, such as one on another machine.

use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use kontiki_kv::SnapshotTally;

use super::error::SnapshotError;
use super::framing::Framing;
use super::header::SnapshotHeader;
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
    let mut framing = Framing::at_start(from, path, Some(bytes - DIGEST_BYTES as u64));
    let header = framing.header()?;
    let mut tally = SnapshotTally::default();
    framing.pieces(&mut |offset, piece| tally.take(&piece).map_err(|error| damaged(offset, error.to_string())))?;
    let keys = tally.keys();
    let omits_tenants = crate::bootstrap::has_tenants(tally.opaque());
    let tally = tally.finish().map_err(|error| damaged(framing.offset(), error.to_string()))?;
    if (tally.index, tally.term, tally.revision) != (header.index, header.term, header.revision) {
        return Err(damaged(0, "the header does not match the snapshot's contents".to_owned()));
    }
    Ok(VerifiedSnapshot { header, bytes, digest: framing.verified_digest()?, keys, omits_tenants })
}

/// Reads a snapshot of unknown length once, and calls `each` with the position and the content of each piece. `name` is for
/// error messages.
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
    let mut framing = Framing::at_start(source, name, None);
    let header = framing.header()?;
    framing.pieces(each)?;
    framing.verified_digest()?;
    framing.expect_end()?;
    Ok(header)
}
