//! Reads snapshot files. The digest of the whole file is checked before anything in it is used.

use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use bytes::Bytes;
use kontiki_kv::SnapshotTally;
use kontiki_world::freeing::SharedFile;
use sha2::{Digest, Sha256};

use super::error::{HeaderProblem, SnapshotError};
use super::framing::{Framing, hexadecimal};
use super::header::{HEADER_BYTES, SnapshotHeader};
use super::{DIGEST_BYTES, SECTOR};

/// Bytes that are read at a time.
const READ_BYTES: usize = 1 << 20;
/// Bytes that are read ahead of the pieces.
const BUFFER_BYTES: usize = 64 << 10;

/// A complete snapshot file.
#[derive(Debug)]
pub struct SnapshotFile {
    file: Content,
    path: PathBuf,
    header: SnapshotHeader,
    bytes: u64,
    /// Known after any pass over all pieces. Another pass would take a minute at 30 GB.
    omits_tenants: OnceLock<bool>,
}

/// Where the bytes of a snapshot are.
#[derive(Debug)]
enum Content {
    File(SharedFile),
    Memory(Bytes),
}

impl Content {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        match self {
            Content::File(file) => file.read_at(buffer, offset),
            Content::Memory(bytes) => {
                let rest = usize::try_from(offset).ok().and_then(|offset| bytes.get(offset..));
                rest.unwrap_or_default().read(buffer)
            }
        }
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        Reading { content: self, offset }.read_exact(buffer)
    }
}

/// Reads a snapshot from an offset on.
struct Reading<'c> {
    content: &'c Content,
    offset: u64,
}

impl Read for Reading<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.content.read_at(buffer, self.offset)?;
        self.offset += length as u64;
        Ok(length)
    }
}

/// The content of a snapshot file in figures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotSummary {
    /// Its header.
    pub header: SnapshotHeader,
    /// A checksum of its rows.
    pub hash: u32,
    /// Versions of keys, which are all puts and deletions that the history contains.
    pub versions: u64,
    /// Length of the file.
    pub bytes: u64,
}

impl SnapshotFile {
    /// Opens a file, and compares it with the digest at its end if `check_digest` is true. `progress` receives numbers
    /// of bytes.
    ///
    /// # Errors
    /// If the file cannot be read, is not a snapshot, or is damaged.
    pub fn open(path: &Path, check_digest: bool, progress: &mut dyn FnMut(u64)) -> Result<SnapshotFile, SnapshotError> {
        let io = |action| move |source| SnapshotError::Io { action, path: path.to_owned(), source };
        let file = SharedFile::open(path).map_err(io("open"))?;
        let bytes = file.metadata().map_err(io("open"))?.len();
        SnapshotFile::check(Content::File(file), bytes, path, check_digest, progress)
    }

    /// The same for a snapshot in memory. `path` is for error messages.
    ///
    /// # Errors
    /// If it is not a snapshot, or is damaged.
    pub fn in_memory(content: Bytes, path: &Path) -> Result<SnapshotFile, SnapshotError> {
        let bytes = content.len() as u64;
        SnapshotFile::check(Content::Memory(content), bytes, path, true, &mut |_| ())
    }

    fn check(
        file: Content,
        bytes: u64,
        path: &Path,
        check_digest: bool,
        progress: &mut dyn FnMut(u64),
    ) -> Result<SnapshotFile, SnapshotError> {
        let io = |action| move |source| SnapshotError::Io { action, path: path.to_owned(), source };
        let mut first = [0; HEADER_BYTES];
        let wrong = |problem| SnapshotError::Header { path: path.to_owned(), problem };
        match file.read_exact_at(&mut first, 0) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                return Err(wrong(if bytes == 0 { HeaderProblem::Empty } else { HeaderProblem::Foreign }));
            }
            Err(error) => return Err(io("read")(error)),
        }
        let header = SnapshotHeader::decode(&first);
        if let Err(problem @ (HeaderProblem::Etcds | HeaderProblem::Foreign | HeaderProblem::Format { .. })) = header {
            return Err(wrong(problem));
        }
        if bytes % SECTOR as u64 != DIGEST_BYTES as u64 {
            return Err(SnapshotError::Length { path: path.to_owned(), bytes });
        }
        if check_digest {
            let [expected, found] = digests(&file, bytes, progress).map_err(io("read"))?.map(hexadecimal);
            if found != expected {
                return Err(SnapshotError::Digest { path: path.to_owned(), expected, found });
            }
        }
        Ok(SnapshotFile {
            file,
            path: path.to_owned(),
            header: header.map_err(wrong)?,
            bytes,
            omits_tenants: OnceLock::new(),
        })
    }

    /// The file's header.
    #[must_use]
    pub fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// Its length.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Its path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Calls `each` with the position and the content of each piece.
    ///
    /// # Errors
    /// If the file cannot be read or its parts are inconsistent, and errors of `each`.
    pub fn pieces(&self, each: &mut dyn FnMut(u64, Bytes) -> Result<(), SnapshotError>) -> Result<(), SnapshotError> {
        let unbuffered = Reading { content: &self.file, offset: HEADER_BYTES as u64 };
        let mut source = BufReader::with_capacity(BUFFER_BYTES, unbuffered);
        Framing::after_header(&mut source, &self.path, self.bytes - DIGEST_BYTES as u64).pieces(each)
    }

    /// Reads all pieces and checks that they fit together and to the header. `progress` receives numbers of bytes.
    ///
    /// # Errors
    /// If something does not fit.
    pub fn summary(&self, progress: &mut dyn FnMut(u64)) -> Result<SnapshotSummary, SnapshotError> {
        let mut tally = SnapshotTally::default();
        let mut last = 0;
        self.pieces(&mut |at, piece| {
            last = at;
            progress(piece.len() as u64);
            tally.take(&piece).map_err(|error| self.damaged(at, error))
        })?;
        self.note_metadata(tally.opaque());
        let tally = tally.finish().map_err(|error| self.damaged(last, error))?;
        let header = self.header;
        if (tally.index, tally.term, tally.revision) != (header.index, header.term, header.revision) {
            return Err(self.damaged(0, "the header does not match the snapshot's contents"));
        }
        Ok(SnapshotSummary { header, hash: tally.checksum, versions: tally.versions, bytes: self.bytes })
    }

    /// Whether this is a snapshot of the default tenant of a cluster with other tenants. This reads all pieces, unless
    /// they have been restored or summarized.
    #[doc(hidden)]
    pub fn omits_tenants(&self) -> Result<bool, SnapshotError> {
        match self.omits_tenants.get() {
            Some(known) => Ok(*known),
            None => Ok(self.note_metadata(self.tally()?.opaque())),
        }
    }

    /// Takes the metadata of the snapshot's checkpoint. Returns whether it names tenants.
    pub(super) fn note_metadata(&self, metadata: &[u8]) -> bool {
        *self.omits_tenants.get_or_init(|| crate::bootstrap::has_tenants(metadata))
    }

    /// Whether authentication is on. This reads all pieces.
    #[doc(hidden)]
    pub fn has_authentication(&self) -> Result<bool, SnapshotError> {
        Ok(self.tally()?.has_authentication())
    }

    fn tally(&self) -> Result<SnapshotTally, SnapshotError> {
        let mut tally = SnapshotTally::default();
        self.pieces(&mut |at, piece| tally.take(&piece).map_err(|error| self.damaged(at, error)))?;
        Ok(tally)
    }

    pub(super) fn damaged(&self, offset: u64, what: impl std::fmt::Display) -> SnapshotError {
        SnapshotError::Content { path: self.path.clone(), offset, what: what.to_string() }
    }
}

/// The digest at the end of a file, and the computed one.
fn digests(file: &Content, bytes: u64, progress: &mut dyn FnMut(u64)) -> io::Result<[[u8; DIGEST_BYTES]; 2]> {
    let end = bytes - DIGEST_BYTES as u64;
    let mut digest = Sha256::new();
    let most = usize::try_from(end).unwrap_or(READ_BYTES).min(READ_BYTES);
    let mut buffer = vec![0; most];
    let mut at = 0;
    while at < end {
        let length = usize::try_from(end - at).unwrap_or(most).min(most);
        file.read_exact_at(&mut buffer[..length], at)?;
        digest.update(&buffer[..length]);
        at += length as u64;
        progress(length as u64);
    }
    let mut expected = [0; DIGEST_BYTES];
    file.read_exact_at(&mut expected, end)?;
    Ok([expected, digest.finalize().into()])
}
