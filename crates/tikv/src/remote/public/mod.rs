//! Reaches a TiKV cluster, or a Kontiki cluster, through TiKV's public client protocol.
//!
//! [`TikvCluster`] translates the requests of a [`Client`] into calls to PD and TiKV, so routing, retries, transactions and
//! lock resolution are those of Kontiki's own client. It supports what a copy between clusters needs: forward scans, raw
//! puts, deletions and TTLs, and optimistic two-phase transactions.

mod calls;
mod errors;
mod keyspaces;
mod placement;
mod raw;
mod regions;
mod safe_points;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_shards::{Client, Error, Operation, Placement, Request, Response, Service, StoreId};
use kontiki_sync::Mutex;
use kontiki_tls::Connector;
use kontiki_world::RealClock;

use self::regions::Directory;
use crate::remote::address::Address;
use crate::remote::pool::Pool;

/// A cluster that speaks TiKV's protocol.
#[derive(Debug)]
pub struct TikvCluster {
    pool: Pool,
    /// The addresses of PD that the user gave.
    endpoints: Vec<Address>,
    id: u64,
    /// `None` selects API version 1.
    keyspace: Option<u32>,
    /// True if that keyspace advances its own safe point.
    has_keyspace_level_gc: bool,
    directory: Mutex<Directory>,
}

impl TikvCluster {
    /// Connects to PD, whose endpoints have the forms that [`Remote::new`](crate::Remote::new) accepts. With a keyspace,
    /// requests use API version 2.
    ///
    /// # Errors
    /// If no endpoint responds, the endpoints belong to different clusters, or the keyspace does not exist.
    pub async fn connect(
        endpoints: &[String],
        tls: Option<Arc<Connector>>,
        keyspace: Option<&str>,
    ) -> Result<Arc<TikvCluster>, Error> {
        let endpoints = Address::parse_all(endpoints, tls.is_some())?;
        let mut cluster = TikvCluster {
            pool: Pool::without_pings(tls),
            endpoints,
            id: 0,
            keyspace: None,
            has_keyspace_level_gc: false,
            directory: Mutex::default(),
        };
        cluster.id = cluster.identify().await?;
        if let Some(name) = keyspace {
            cluster.select_keyspace(name).await?;
        }
        Ok(Arc::new(cluster))
    }

    /// The ID of the cluster.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The ID of the selected keyspace.
    #[must_use]
    pub fn keyspace(&self) -> Option<u32> {
        self.keyspace
    }

    /// A client that retries each request for up to `patience`. The caller must select the [keyspace](Self::keyspace).
    #[must_use]
    pub fn client(self: &Arc<Self>, patience: Duration) -> Client {
        Client::new(self.clone(), Arc::new(RealClock::default())).with_patience(patience)
    }

    async fn serve(&self, request: Request) -> Result<Response, Error> {
        match request {
            Request::Placement(Placement::Timestamps(count)) => self.timestamps(count).await.map(Response::Timestamp),
            Request::Placement(Placement::Locate(key)) => self.locate(key).await.map(Response::Ranges),
            Request::Placement(Placement::Ranges(span, limit)) => self.regions(span, limit).await.map(Response::Ranges),
            Request::Range(target, operation) => {
                let region = self.leader_of(target).await?;
                match operation {
                    Operation::Raw(space, request) => region.raw(space, request).await,
                    Operation::Read(read) => region.read(read).await.map(Response::Txn),
                    // TiKV lets only pessimistic locks wait. The client pauses between its attempts anyway.
                    Operation::Write(write) | Operation::WriteWhenFree(write, _) => {
                        region.write(write).await.map(Response::Txn)
                    }
                    _ => Err(errors::unsupported()),
                }
            }
            _ => Err(errors::unsupported()),
        }
    }
}

impl Service for TikvCluster {
    #[inline] // only `kontiki ranges copy` uses this large future, so let that command's crate compile it
    fn call(&self, _: Option<StoreId>, request: Request) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(self.serve(request))
    }
}
