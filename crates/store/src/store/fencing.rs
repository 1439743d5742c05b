//! The side of a tenant's [fence](crate::fence) that its clients and its host see.

use std::sync::Arc;

use super::Store;
use crate::error::StoreError;
use crate::fence;
use crate::mailbox::Request;

impl Store {
    /// The same store, for a client that was admitted in this epoch.
    pub(crate) fn admitted_in(&self, epoch: u64) -> Store {
        Store(Arc::clone(&self.0), self.1.clone(), Some(epoch))
    }

    /// The fence, as far as this member has applied the log.
    pub(crate) fn fence(&self) -> u64 {
        *self.0.link.fence.borrow()
    }

    /// The epoch of this handle's proposals. The member's own work always uses the newest.
    pub(super) fn epoch(&self) -> u64 {
        self.2.unwrap_or_else(|| self.fence())
    }

    /// Fails if the client of this handle is behind the fence. The error makes it retry, and so be admitted again.
    pub(super) fn check_fence(&self) -> Result<(), StoreError> {
        match self.2 {
            Some(epoch) if epoch < self.fence() => Err(StoreError::Stopped),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns when the fence has reached `epoch`.
    pub(crate) async fn until_fence(&self, epoch: u64) {
        let mut fence = self.0.link.fence.subscribe();
        drop(fence.wait_for(|fence| *fence >= epoch).await); // this handle keeps the sender alive
    }

    /// Raises the fence to `epoch`, and waits until that is committed.
    pub(crate) async fn raise_fence(&self, epoch: u64) -> Result<(), StoreError> {
        let parts = &*self.0;
        let deadline = parts.now() + parts.request_timeout;
        while self.fence() < epoch {
            if parts.now() >= deadline {
                return Err(StoreError::Timeout);
            }
            // An entry can be lost in a change of leader, and a duplicate has no effect.
            let entry = fence::encode_entry(parts.identity.member_id, parts.link.token(), epoch);
            if !parts.inbox.post(Request::Propose(entry)) {
                return Err(StoreError::Stopped);
            }
            parts.within(parts.election_timeout, self.until_fence(epoch)).await;
        }
        Ok(())
    }
}
