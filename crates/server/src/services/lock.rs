//! `Lock`: the first client in the queue holds the lock.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_api::lock::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::Status;

use crate::errors;
use crate::services::queue::{QueueEntry, delete, one};
use crate::shared::Server;

/// Waits until the caller holds the lock. It holds it until the key in the response is deleted or the lease ends.
pub(crate) async fn lock(server: &Arc<Server>, request: LockRequest) -> Result<LockResponse, Status> {
    let (mut place, _) = QueueEntry::take(server, &request.name, request.lease, Bytes::new()).await?;
    place.reach_front().await?;
    // The lease may have ended while the call was waiting.
    server.store.read_barrier().await.map_err(errors::store)?;
    let (own, revision) =
        server.store.reader().range(&one(place.key.clone())).map_err(|failure| server.read_failed(failure))?;
    place.keep();
    if own.kvs.first().is_none_or(|kv| kv.create_revision != place.created) {
        return Err(Status::unknown("mutex: session is expired"));
    }
    Ok(LockResponse { header: Some(server.header(revision)), key: place.key.clone() })
}

/// Releases the lock, or gives up the place in its queue.
pub(crate) async fn unlock(server: &Server, request: UnlockRequest) -> Result<UnlockResponse, Status> {
    if request.key.is_empty() {
        return Err(errors::operation(kontiki_kv::OperationError::EmptyKey));
    }
    let revision = delete(server, request.key).await?;
    Ok(UnlockResponse { header: Some(server.header(revision)) })
}
