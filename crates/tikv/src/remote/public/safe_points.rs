//! Protects a snapshot from garbage collection. TiKV does not reject reads below the safe point: they just miss keys.

use std::time::Duration;

use kontiki_shards::Error;
use kontiki_tikv_api::pdpb;
use kontiki_txn::Timestamp;

use super::TikvCluster;
use super::calls::CallError;
use crate::method::Method;

impl TikvCluster {
    /// Registers or renews a service safe point, which lasts for `ttl`. A TTL of zero removes it.
    ///
    /// # Errors
    /// If PD cannot be reached.
    pub async fn hold_safe_point(&self, service: &str, at: Timestamp, ttl: Duration) -> Result<(), Error> {
        let ttl = i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX);
        // In recent versions of PD, a service safe point does not protect a keyspace that collects its own garbage.
        if let Some(keyspace_id) = self.keyspace {
            match self.hold_barrier(keyspace_id, service, at, ttl).await {
                Err(CallError::Unimplemented(_)) => {}
                result => return Ok(result?),
            }
        }
        let request = pdpb::UpdateServiceGcSafePointRequest {
            header: self.header(),
            service_id: service.to_owned().into(),
            ttl,
            safe_point: at.0,
        };
        let header_of = |it: &mut pdpb::UpdateServiceGcSafePointResponse| it.header.take();
        self.call_pd(Method::UpdateServiceGCSafePoint, &request, header_of).await?;
        Ok(())
    }

    async fn hold_barrier(&self, keyspace_id: u32, id: &str, at: Timestamp, ttl_seconds: i64) -> Result<(), CallError> {
        let header = self.header();
        let keyspace_scope = Some(pdpb::KeyspaceScope { keyspace_id, keyspace_identity: None });
        let barrier_id = id.to_owned();
        if ttl_seconds == 0 {
            let request = pdpb::DeleteGcBarrierRequest { header, keyspace_scope, barrier_id };
            let header_of = |it: &mut pdpb::DeleteGcBarrierResponse| it.header.take();
            return self.call_pd(Method::DeleteGCBarrier, &request, header_of).await.map(drop);
        }
        let request = pdpb::SetGcBarrierRequest { header, keyspace_scope, barrier_id, barrier_ts: at.0, ttl_seconds };
        let header_of = |it: &mut pdpb::SetGcBarrierResponse| it.header.take();
        self.call_pd(Method::SetGCBarrier, &request, header_of).await.map(drop)
    }

    /// The timestamp below which versions may have been removed. PD lets clients advance it past a service safe point, so
    /// a reader must check it after reading.
    ///
    /// # Errors
    /// If PD cannot be reached.
    pub async fn safe_point(&self) -> Result<Timestamp, Error> {
        if let Some(own) = self.safe_point_of_keyspace().await? {
            return Ok(own);
        }
        let request = pdpb::GetGcSafePointRequest { header: self.header() };
        let header_of = |it: &mut pdpb::GetGcSafePointResponse| it.header.take();
        Ok(Timestamp(self.call_pd(Method::GetGCSafePoint, &request, header_of).await?.safe_point))
    }

    /// True if the keyspace has a safe point of its own, which [`TikvCluster::safe_point`] cannot see.
    ///
    /// # Errors
    /// If PD cannot be reached.
    pub async fn hides_safe_point(&self) -> Result<bool, Error> {
        Ok(self.has_keyspace_level_gc && self.safe_point_of_keyspace().await?.is_none())
    }

    /// Only recent versions of PD report it.
    async fn safe_point_of_keyspace(&self) -> Result<Option<Timestamp>, Error> {
        let Some(keyspace_id) = self.keyspace else { return Ok(None) };
        let keyspace_scope = Some(pdpb::KeyspaceScope { keyspace_id, keyspace_identity: None });
        let request = pdpb::GetGcStateRequest { header: self.header(), keyspace_scope, exclude_gc_barriers: true };
        match self.call_pd(Method::GetGCState, &request, |it: &mut pdpb::GetGcStateResponse| it.header.take()).await {
            Err(CallError::Unimplemented(_)) => Ok(None),
            response => Ok(Some(Timestamp(response?.gc_state.map_or(0, |state| state.gc_safe_point)))),
        }
    }
}
