//! How a call uses the [memory budget](crate::memory) of its tenant. Without a budget, all of this does nothing.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_kv::ANSWER_BYTES_MAX;
use kontiki_rpc_server::memory::{Charge, Priority};
use tonic::Status;

use super::Server;
use super::turns::Turn;
use crate::memory::CallMemory;
use crate::memory::footprint::Extent;
use crate::share::{Lane, current_lane};

/// A response up to this length is covered by the charge for its stream.
const SHORT_BYTES: usize = 512;
/// What a piece of a response takes while it waits, in addition to its bytes.
const PIECE_BYTES: usize = 512;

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

/// Room for a response. A service [takes](Reservation::take) it only after all throttling, so that a call that is not
/// allowed to run keeps no memory from those that are.
#[derive(Debug, Default)]
pub(crate) struct Reservation {
    extent: Extent,
    /// How many times its size the data takes as a result and in its encoding.
    copies: usize,
    charge: Option<Charge>,
}

impl Reservation {
    pub fn new(extent: Extent, copies: usize) -> Reservation {
        Reservation { extent, copies, charge: None }
    }

    /// Waits for the room, unless it has been taken already.
    pub async fn take(&mut self, server: &Server) -> Result<(), Status> {
        let is_needed = self.charge.is_none() && self.extent != Extent::default();
        let Some(memory) = server.memory().filter(|_| is_needed) else { return Ok(()) };
        let stored = || usize::try_from(server.store.reader().size().0).unwrap_or(usize::MAX);
        let bytes = self.extent.bytes(server.settings.request_bytes_max, stored);
        let bytes = bytes.saturating_mul(self.copies).min(server.settings.budgets.reservation_max());
        // The default tenant has no lanes.
        let is_list = [Extent::LIST, Extent::CHUNKS].contains(&self.extent);
        let is_bulk = if server.tenant.is_some() { current_lane() == Lane::Bulk } else { is_list };
        let priority = if self.extent == Extent::VALUE {
            Priority::Small
        } else if self.extent.is_few_values() && !is_bulk {
            Priority::Narrow
        } else {
            Priority::Bulk
        };
        self.charge = Some(Box::pin(memory.responses.reserve(bytes, priority)).await?);
        Ok(())
    }

    /// Gives up the room until it is taken again.
    pub fn release(&mut self) {
        self.charge = None;
    }

    /// As [`Turn::room`], but a stalled client also loses this reservation until it reads again. The caller must not
    /// hold data that is not charged.
    pub async fn room<T>(
        &mut self,
        server: &Server,
        turn: &mut Turn,
        ready: impl Future<Output = T>,
        give_back: impl FnOnce(),
    ) -> Result<T, Status> {
        let stall = || {
            give_back();
            self.release();
        };
        let room = turn.wait(ready, stall).await;
        // In the same order as at the start, or two responses could wait for each other.
        self.take(server).await?;
        turn.come().await;
        Ok(room)
    }
}

impl Server {
    pub(crate) fn memory(&self) -> Option<&CallMemory> {
        self.memory.as_deref()
    }

    /// A copy for one call to the default tenant.
    pub(crate) fn charged_to(&self, memory: CallMemory) -> Arc<Server> {
        Arc::new(Server { memory: Some(Arc::new(memory)), ..self.clone() })
    }

    /// An empty charge for request data.
    pub(crate) fn request_memory(&self) -> Held {
        Held(self.memory().map(|memory| memory.requests().overdraw(0)))
    }

    /// Waits for room for a response.
    pub(crate) async fn reserve(&self, extent: Extent, copies: usize) -> Result<Reservation, Status> {
        let mut reservation = Reservation::new(extent, copies);
        reservation.take(self).await?;
        Ok(reservation)
    }

    /// The most memory for the result of a read that is not sent in pieces. None without a budget.
    pub(crate) fn result_bytes_max(&self) -> Option<usize> {
        self.memory().map(|_| self.settings.budgets.reservation_max() / 2)
    }

    /// Replaces a reservation by a charge for the response itself. This cannot fail, because a write has been executed.
    pub(crate) fn settle(&self, reservation: Reservation, response: Bytes) -> Bytes {
        let Some(memory) = self.memory().filter(|_| response.len() > SHORT_BYTES) else { return response };
        // A response without a reservation grows with its request, whose larger charge it replaces.
        let mut charge = reservation.charge.unwrap_or_else(|| memory.new_charge());
        charge.force_resize(response.len() + PIECE_BYTES);
        charge.hold_unread(response, memory.eviction())
    }

    /// The same for a call that has changed nothing, and so may still fail.
    pub(crate) fn settle_read(&self, reservation: Reservation, response: Bytes) -> Result<Bytes, Status> {
        let bytes_max = self.settings.budgets.reservation_max().max(ANSWER_BYTES_MAX / 2 * 3);
        if self.memory.is_some() && response.len() > bytes_max {
            return Err(too_large(bytes_max));
        }
        Ok(self.settle(reservation, response))
    }

    /// Charges a piece of a response that only waits for the client to read it.
    pub(crate) fn charge_sent(&self, piece: Bytes) -> Bytes {
        match self.memory() {
            Some(memory) => memory.responses.overdraw(piece.len() + PIECE_BYTES).hold_unread(piece, memory.eviction()),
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
        "kontiki: the response is larger than {} MiB, the limit set by this tenant's memory budget; read the keys in \
         key order and outside a transaction, or raise --tenant-request-memory",
        bytes_max >> 20
    ))
}
