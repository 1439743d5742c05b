//! Writes a snapshot, one blob at a time.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kontiki_kv::SnapshotSource;
use kontiki_world::Disk;
use sha2::{Digest, Sha256};
use tokio::sync::OwnedSemaphorePermit;

use super::header::{SnapshotHeader, SnapshotOrigin};
use super::{DIGEST_BYTES, SECTOR};
use crate::data_dir::HistoryId;
use crate::error::StoreError;
use crate::inspect::StoppedMember;

/// Length of a blob, except for the last ones.
const BLOB_BYTES: usize = 128 << 10;
/// The usual length of a piece. With a long value it is longer.
const PIECE_BYTES: usize = 128 << 10;

/// A part of a snapshot file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotBlob {
    /// The next bytes of the file.
    pub bytes: Bytes,
    /// An estimate of how many bytes follow before the digest. It never grows, and it is zero only when none follow.
    pub remaining: u64,
}

/// A snapshot that is being sent. It keeps the state of one moment, but has only one piece of it in memory. Reading
/// blocks.
#[derive(Debug)]
pub struct SnapshotStream {
    header: SnapshotHeader,
    source: SnapshotSource,
    /// Bytes that were created and not returned yet.
    waiting: BytesMut,
    made: u64,
    given: u64,
    /// True after the last piece.
    ended: bool,
    /// True after the digest.
    finished: bool,
    digest: Sha256,
    remaining: u64,
    hold: Hold,
}

/// What a stream keeps until it is dropped.
#[derive(Debug)]
pub(crate) enum Hold {
    /// A permit, which limits the number of a running member's streams, and that member's disk.
    Permit(#[allow(dead_code, reason = "it is given back when dropped")] OwnedSemaphorePermit, Arc<dyn Disk>),
    /// The directory of a stopped member.
    StoppedMember(#[allow(dead_code, reason = "its lock is released when dropped")] Box<StoppedMember>),
    /// Nothing.
    Nothing,
}

impl SnapshotStream {
    pub(crate) fn new(
        source: SnapshotSource,
        header: SnapshotHeader,
        history: Option<HistoryId>,
        hold: Hold,
    ) -> SnapshotStream {
        let mut waiting = BytesMut::new();
        waiting.put_slice(&header.encode(history));
        SnapshotStream {
            header,
            made: waiting.len() as u64,
            remaining: source.row_bytes() + waiting.len() as u64,
            source,
            waiting,
            given: 0,
            ended: false,
            finished: false,
            digest: Sha256::new(),
            hold,
        }
    }

    /// A snapshot of a state that belongs to no member, such as one that was made of etcd's files.
    #[doc(hidden)]
    #[must_use]
    pub fn of_state(source: SnapshotSource) -> SnapshotStream {
        let ((index, term), revision, taken_ms) =
            (source.applied(), source.revision(), kontiki_world::time_of_day_ms());
        let header = SnapshotHeader {
            cluster_id: 0,
            member_id: 0,
            index,
            term,
            revision,
            taken_ms,
            origin: SnapshotOrigin::Checkpoint,
        };
        SnapshotStream::new(source, header, None, Hold::Nothing)
    }

    /// The file's header.
    #[must_use]
    pub fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// Whether this is a snapshot of the default tenant of a cluster with other tenants.
    #[doc(hidden)]
    #[must_use]
    pub fn omits_tenants(&self) -> bool {
        crate::bootstrap::has_tenants(self.source.opaque())
    }

    /// Whether authentication is on.
    #[doc(hidden)]
    pub fn has_authentication(&self) -> Result<bool, StoreError> {
        Ok(self.source.has_authentication()?)
    }

    /// The estimated length of the file.
    #[must_use]
    pub fn estimated_bytes(&self) -> u64 {
        self.given + self.remaining
    }

    /// The next part of the file. None after the digest.
    ///
    /// # Errors
    /// If the state cannot be read. The file is then useless.
    pub fn next_blob(&mut self) -> Result<Option<SnapshotBlob>, StoreError> {
        while !self.ended && self.waiting.len() < BLOB_BYTES {
            self.make_piece()?;
        }
        if self.waiting.is_empty() {
            if self.finished {
                return Ok(None);
            }
            self.finished = true;
            let digest: [u8; DIGEST_BYTES] = self.digest.clone().finalize().into();
            return Ok(Some(SnapshotBlob { bytes: Bytes::copy_from_slice(&digest), remaining: 0 }));
        }
        let bytes = self.waiting.split_to(self.waiting.len().min(BLOB_BYTES)).freeze();
        self.digest.update(&bytes);
        self.given += bytes.len() as u64;
        let reckoned = self.remaining.saturating_sub(bytes.len() as u64);
        let more = !self.ended || !self.waiting.is_empty();
        self.remaining = if more { reckoned.max(1) } else { 0 };
        Ok(Some(SnapshotBlob { bytes, remaining: self.remaining }))
    }

    fn make_piece(&mut self) -> Result<(), StoreError> {
        let before = self.waiting.len();
        match self.source.next_rows(PIECE_BYTES)? {
            Some(piece) => {
                let length = u32::try_from(piece.len()).expect("a piece is little longer than the longest value");
                self.waiting.put_u32(length);
                self.waiting.put_slice(&piece);
                if let Hold::Permit(_, disk) = &self.hold {
                    disk.yield_to_log(length.into());
                }
            }
            None => {
                self.waiting.put_u32(0);
                self.ended = true;
                let end = self.made + (self.waiting.len() - before) as u64;
                let padding = end.next_multiple_of(SECTOR as u64) - end;
                self.waiting.put_bytes(0, usize::try_from(padding).unwrap_or(0));
            }
        }
        self.made += (self.waiting.len() - before) as u64;
        Ok(())
    }
}
