//! How a call uses the [memory budget](crate::memory) of its tenant. For the default tenant, all of this does nothing.

use std::pin::Pin;

use bytes::Bytes;
use kontiki_kv::ANSWER_BYTES_MAX;
use kontiki_rpc_server::memory::{Charge, Priority};
use tonic::Status;

use super::Server;
use crate::memory::CallMemory;
use crate::memory::footprint::Extent;

/// A response up to this length is covered by the charge for its stream.
const SHORT_BYTES: usize = 512;
/// What a piece of a response takes while it waits, in addition to its bytes.
const PIECE_BYTES: usize = 512;
/// A short key takes up to this many times its stored size in a result.
const RESULT_GROWTH: usize = 4;
/// Allows for writes between a reservation and its read.
const RANGE_SPARE_BYTES: usize = 4 << 20;

/// Bytes that are charged to a tenant until this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Held(Option<Charge>);

impl Held {
    /// Changes the number of bytes, or fails if there is no room.
    pub fn resize(&mut self, bytes: usize) -> Result<(), Status> {
        self.0.as_mut().map_or(Ok(()), |charge| charge.try_resize(bytes))
    }

    /// The same for a buffer that never shrinks.
    pub fn raise(&mut self, bytes: usize) -> Result<(), Status> {
        self.0.as_mut().map_or(Ok(()), |charge| charge.try_raise(bytes))
    }

    /// The same bytes, which keep this charge.
    pub fn hold(self, bytes: Bytes) -> Bytes {
        match self.0 {
            Some(charge) => charge.hold(bytes),
            None => bytes,
        }
    }
}

impl Server {
    pub(crate) fn memory(&self) -> Option<&CallMemory> {
        self.tenant.as_ref().map(|scope| &scope.memory)
    }

    /// An empty charge for request data.
    pub(crate) fn request_memory(&self) -> Held {
        Held(self.memory().map(|memory| memory.requests().overdraw(0)))
    }

    /// Waits for room for a response. `copies` is how many times its size the data takes as a result and in its encoding.
    pub(crate) async fn reserve(&self, extent: Extent, copies: usize) -> Result<Held, Status> {
        let Some(memory) = self.memory().filter(|_| extent != Extent::default()) else { return Ok(Held(None)) };
        let mut bytes = extent.values.saturating_mul(self.settings.request_bytes_max);
        if extent.ranges > 0 {
            let stored = usize::try_from(self.store.reader().size().0).unwrap_or(usize::MAX);
            let range = stored.saturating_mul(RESULT_GROWTH).saturating_add(RANGE_SPARE_BYTES);
            bytes = bytes.saturating_add(extent.ranges.saturating_mul(range));
        }
        let bytes = bytes.saturating_mul(copies).min(self.settings.budgets.reservation_max());
        let priority = if extent == Extent::VALUE { Priority::Small } else { Priority::Bulk };
        let charge = Box::pin(memory.responses.reserve(bytes, priority)).await?;
        Ok(Held(Some(charge)))
    }

    /// The most memory for the result of a read that is not sent in pieces. None for the default tenant.
    pub(crate) fn result_bytes_max(&self) -> Option<usize> {
        self.memory().map(|_| self.settings.budgets.reservation_max() / 2)
    }

    /// Replaces a reservation by a charge for the response itself.
    pub(crate) fn settle(&self, reservation: Held, response: Bytes) -> Result<Bytes, Status> {
        let Some(memory) = self.memory().filter(|_| response.len() > SHORT_BYTES) else { return Ok(response) };
        if reservation.0.is_none() {
            return Ok(memory.responses.try_charge(response.len())?.hold(response));
        }
        // The result of a write is within the second limit, also as JSON, and must not be dropped.
        let bytes_max = self.settings.budgets.reservation_max().max(ANSWER_BYTES_MAX / 2 * 3);
        if response.len() > bytes_max {
            return Err(too_large(bytes_max));
        }
        Ok(self.charge_sent(response))
    }

    /// Charges a piece of a response that only waits for the client to read it.
    pub(crate) fn charge_sent(&self, piece: Bytes) -> Bytes {
        match self.memory() {
            Some(memory) => memory.responses.overdraw(piece.len() + PIECE_BYTES).hold(piece),
            None => piece,
        }
    }

    /// See [`CallMemory::keep_stream`].
    pub(crate) fn keep_stream(&self, response: Bytes) -> Bytes {
        match self.memory() {
            Some(memory) => memory.keep_stream(response),
            None => response,
        }
    }

    /// Waits for the next response of a stream, but not while the tenant has too many unread responses. The caller must
    /// charge the response before it awaits anything else.
    pub(crate) async fn gated<F: Future>(&self, next: Pin<&mut F>) -> F::Output {
        match self.memory() {
            Some(memory) => memory.responses.gated(next).await,
            None => next.await,
        }
    }
}

/// The error for a read whose result would take too much of its tenant's budget.
pub(crate) fn too_large(bytes_max: usize) -> Status {
    Status::resource_exhausted(format!(
        "kontiki: the response is larger than {} MiB, the most that this tenant's memory budget allows for one; read \
         the keys in key order and outside a transaction, or raise --tenant-request-memory",
        bytes_max >> 20
    ))
}
