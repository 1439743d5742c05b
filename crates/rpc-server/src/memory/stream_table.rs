//! Charges a connection for its largest number of concurrent streams. The HTTP/2 library keeps its records of streams
//! and frames in tables that never shrink, and it also has records for requests that were refused.

use std::sync::Arc;

use kontiki_sync::Mutex;
use tonic::Status;

use super::backlog::Eviction;
use super::pool::{Charge, Pool, Priority};

/// The records of a stream, of its request and of its response, with their headers.
const STREAM_BYTES: usize = 2 << 10;

/// The charge of one connection. It lasts until the connection ends.
#[derive(Debug, Default)]
pub struct StreamTable {
    charge: Mutex<Option<Charge>>,
    /// Closes the connection.
    pub eviction: Eviction,
}

impl StreamTable {
    /// This many streams count as part of the connection itself.
    const FREE_STREAMS: usize = 32;

    /// Counts a stream for as long as the result exists. The first pool that is named pays for the connection.
    ///
    /// # Errors
    /// If that pool has no room.
    pub fn enter(self: &Arc<StreamTable>, pool: &Arc<Pool>) -> Result<Arc<StreamTable>, Status> {
        self.charge.lock().get_or_insert_with(|| pool.charge_with(Priority::Narrow));
        self.grow(Arc::strong_count(self))?;
        Ok(Arc::clone(self))
    }

    /// Notes that the connection has this many streams.
    pub(crate) fn grow(&self, streams: usize) -> Result<(), Status> {
        match &mut *self.charge.lock() {
            Some(charge) => charge.try_raise(streams.saturating_sub(StreamTable::FREE_STREAMS) * STREAM_BYTES),
            None => Ok(()),
        }
    }
}
