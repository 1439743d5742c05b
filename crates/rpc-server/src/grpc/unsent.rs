//! A limit for the responses that wait in one connection, so that a client that does not read harms only itself.
//!
//! The length of a response is known only when it is there. So a read whose response finds no room drops it, waits for that much
//! room, and runs again. A write cannot run again, so its response has a reserve.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A larger response may wait alone.
const BYTES_MAX: usize = 32 << 20;
const RESERVE_BYTES: usize = 128 << 20;

/// The room for responses in a connection. Clones share it.
#[derive(Clone, Debug)]
pub struct Unsent(Arc<Semaphore>, Arc<Semaphore>);

/// Room for one response, until this is dropped.
#[derive(Debug, Default)]
pub struct Room(Option<OwnedSemaphorePermit>);

impl Default for Unsent {
    fn default() -> Unsent {
        Unsent(Arc::new(Semaphore::new(BYTES_MAX)), Arc::new(Semaphore::new(RESERVE_BYTES)))
    }
}

impl Unsent {
    /// A response up to this length needs no room. Those are limited by the number of calls.
    pub const FREE_BYTES: usize = 1 << 10;

    /// Room for a response, if there is some now.
    #[inline]
    pub fn room(&self, bytes: usize) -> Option<Room> {
        if bytes <= Unsent::FREE_BYTES {
            return Some(Room(None));
        }
        Arc::clone(&self.0).try_acquire_many_owned(bytes.min(BYTES_MAX) as u32).ok().map(|permit| Room(Some(permit)))
    }

    /// Room in the reserve, for a response that cannot be made again.
    pub fn reserve(&self, bytes: usize) -> Option<Room> {
        Arc::clone(&self.1)
            .try_acquire_many_owned(bytes.min(RESERVE_BYTES) as u32)
            .ok()
            .map(|permit| Room(Some(permit)))
    }

    /// Responses get their room in the order in which they ask.
    pub async fn until_room(&self, bytes: usize) -> Room {
        // The semaphore is never closed, so this cannot fail.
        Room(Arc::clone(&self.0).acquire_many_owned(bytes.min(BYTES_MAX) as u32).await.ok())
    }
}

impl Room {
    /// The same bytes, which keep the room until the connection has written them.
    #[inline]
    pub fn hold(self, bytes: Bytes) -> Bytes {
        struct Held(Bytes, #[allow(dead_code, reason = "it is only dropped")] Room);
        impl AsRef<[u8]> for Held {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
        if self.0.is_some() { Bytes::from_owner(Held(bytes, self)) } else { bytes }
    }
}
