//! The interface between a client and the stores, whatever is between them.

use futures_util::future::BoxFuture;

use crate::api::{Error, ExtendedRequest, ExtendedResponse, Request, Response, StoreId};

/// Takes requests to the stores of a cluster.
pub trait Service: Send + Sync + 'static {
    /// Sends a request to a store, or to any store that can be reached. The future must end within some seconds.
    ///
    /// If the request was certainly not delivered, the error is [`Error::Unavailable`]. If it may have been, but no
    /// response came, it is [`Error::Unknown`].
    fn call(&self, store: Option<StoreId>, request: Request) -> BoxFuture<'_, Result<Response, Error>>;

    /// The same for [`Store::call_extended`](crate::Store::call_extended). Without it there is no change feed, and followers ask
    /// their leader also for reads of the past.
    fn call_extended(
        &self,
        store: StoreId,
        request: ExtendedRequest,
    ) -> BoxFuture<'_, Result<ExtendedResponse, Error>> {
        drop((store, request));
        Box::pin(std::future::ready(Err(Error::Invalid("this service does not forward extended requests".to_owned()))))
    }
}
