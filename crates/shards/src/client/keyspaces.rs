//! Deletes, recovers and configures keyspaces.

use crate::api::{Error, ExtendedRequest, KeyspaceChange, Placement, Request, Response};
use crate::client::error::unexpected;
use crate::client::router::Client;

impl Client {
    /// Deletes, recovers or configures the keyspace with this ID.
    ///
    /// # Errors
    /// If the keyspace does not exist, a store runs a release without this feature, or placement cannot be reached.
    /// After [`Error::Unknown`], the change may still take effect.
    pub async fn change_keyspace(&self, id: u32, change: KeyspaceChange) -> Result<(), Error> {
        let issued = self.timestamp().await?;
        let mut backoff = self.backoff();
        loop {
            let Response::Cluster(status) = self.call(Request::Placement(Placement::Cluster)).await? else {
                return Err(unexpected());
            };
            match self.call_extended(status.store, ExtendedRequest::ChangeKeyspace(id, change, issued)).await {
                Err(Error::Unavailable(_) | Error::Busy) if backoff.pause().await => {}
                result => return result.map(drop),
            }
        }
    }
}
