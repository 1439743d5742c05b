//! Memory for the rows of new versions.

use bytes::{Bytes, BytesMut};

use crate::rows::place::ChangePosition;
use crate::rows::record;
use crate::rows::stored::StoredVersion;

/// Values of at least this length are not copied into their row, but shared with the log entry that they came in.
const SHARED_BYTES_MIN: usize = if cfg!(test) { 30 } else { 4_096 };

/// Puts the rows of new versions one after another into large pieces of memory.
///
/// If each row had its own allocation, memory would not return to the system when a checkpoint frees the rows. An
/// allocator returns whole pages, each with objects of one size, and a few objects that live longer would keep every
/// page.
#[derive(Debug, Default)]
pub(crate) struct Arena {
    piece: BytesMut,
    metadata: Vec<u8>,
}

/// Length of a piece. Whoever keeps a row keeps its whole piece.
const PIECE_BYTES: usize = 64 << 10;

impl Arena {
    /// The version that a put writes.
    pub(crate) fn put(
        &mut self,
        place: ChangePosition,
        create_revision: i64,
        version: i64,
        lease: i64,
        value: &Bytes,
    ) -> StoredVersion {
        self.metadata.clear();
        record::put_metadata(&mut self.metadata, place.0, create_revision, version, lease);
        let is_shared = value.len() >= SHARED_BYTES_MIN;
        let here = if is_shared { &[] } else { &value[..] };
        if self.piece.capacity() < self.metadata.len() + here.len() {
            self.piece = BytesMut::with_capacity(PIECE_BYTES);
        }
        self.piece.extend_from_slice(&self.metadata);
        self.piece.extend_from_slice(here);
        let row = self.piece.split().freeze();
        if is_shared { StoredVersion::sharing(place, row, value) } else { StoredVersion::new(place, row) }
    }
}
