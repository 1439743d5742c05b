//! What one connection may take of the store's memory, so that a client that does not read harms only itself.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use kontiki_rpc_server::grpc::{Budget, Unsent};

use crate::remote::relay::Relay;

/// A connection with fewer bytes than this in the budget may use the part of it that is kept from the others.
const MODEST_BYTES: usize = 16 << 20;
/// Limit for the open requests of a connection,
const OPEN_MAX: usize = 8192;
/// but each `BatchCommands` stream may always have this many.
const OPEN_MIN: usize = 16;

/// The part of a connection.
pub(crate) struct Share {
    pub(crate) budget: Budget,
    pub(crate) unsent: Unsent,
    pub(crate) relay: Relay,
    open: AtomicUsize,
}

impl Share {
    pub(crate) fn of(budget: &Budget, relay: Relay) -> Share {
        Share { budget: budget.share(MODEST_BYTES), unsent: Unsent::default(), relay, open: 0.into() }
    }

    /// The number of requests that [`OpenRequests`] count.
    pub(crate) fn open_requests(&self) -> usize {
        self.open.load(Relaxed)
    }
}

/// The open requests of one stream.
pub(crate) struct OpenRequests<'s>(&'s Share, usize);

impl<'s> OpenRequests<'s> {
    pub(crate) fn of(share: &'s Share) -> OpenRequests<'s> {
        OpenRequests(share, 0)
    }

    /// Takes note of their number, and returns true if there may be one more. A stream that hears false has requests of its own,
    /// so it is woken when these end.
    pub(crate) fn may_grow_from(&mut self, open: usize) -> bool {
        let change = open.wrapping_sub(std::mem::replace(&mut self.1, open));
        self.0.open.fetch_add(change, Relaxed).wrapping_add(change) < OPEN_MAX || open < OPEN_MIN
    }
}

impl Drop for OpenRequests<'_> {
    fn drop(&mut self) {
        self.may_grow_from(0);
    }
}
