//! Reaches all stores from a process that has one of them.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kontiki_shards::{
    Client, Error, ExtendedRequest, ExtendedResponse, Request, Response, Service, Store, StoreId, StoreState,
};
use kontiki_tls::Connector;
use kontiki_world::RealClock;

use crate::envelope::Addressee;
use crate::remote::address::Address;
use crate::remote::pool::Pool;

/// A client for a program that runs a store itself. It calls that store directly, and the others on their ports for
/// clients, with `tls` if these use TLS. It must be used within a tokio runtime.
#[must_use]
pub fn client(store: Store, tls: Option<Arc<Connector>>) -> Client {
    Client::new(Arc::new(Inside { store, pool: Pool::new(tls) }), Arc::new(RealClock::default()))
}

struct Inside {
    store: Store,
    pool: Pool,
}

impl Inside {
    fn address(&self, id: StoreId) -> Result<Address, Error> {
        let stores = self.store.stores();
        let stores = stores.borrow();
        match stores.iter().find(|store| store.id == id && store.state != StoreState::Removed) {
            Some(store) => Address::parse(&store.client_url, false),
            None => Err(Error::Unavailable(format!("store {id} is not in the cluster"))),
        }
    }
}

impl Service for Inside {
    fn call(&self, store: Option<StoreId>, request: Request) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(async move {
            let Some(other) = store.filter(|store| *store != self.store.id()) else {
                return self.store.call(request).await;
            };
            let to = Addressee { cluster: Some(self.store.cluster()), store };
            self.pool.call(&self.address(other)?, to, &request).await?
        })
    }

    fn call_extended(
        &self,
        store: StoreId,
        request: ExtendedRequest,
    ) -> BoxFuture<'_, Result<ExtendedResponse, Error>> {
        Box::pin(async move {
            if store == self.store.id() {
                return self.store.call_extended(request).await;
            }
            let to = Addressee { cluster: Some(self.store.cluster()), store: Some(store) };
            self.pool.call_extended(&self.address(store)?, to, &request).await
        })
    }
}
