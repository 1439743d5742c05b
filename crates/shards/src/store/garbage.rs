//! What programs can do about garbage collection.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_txn::Timestamp;

use crate::api::{Error, Hold, SafePoints, Scope};
use crate::client::{Client, TxnError};
use crate::store::Store;

impl Store {
    /// The state of garbage collection.
    ///
    /// # Errors
    /// If placement has no quorum.
    pub async fn safe_points(&self) -> Result<SafePoints, Error> {
        self.safe_points_in(Scope::All).await
    }

    /// Announces that garbage will be collected up to `wanted`, as far as the services allow, and returns how far that is.
    /// From then on no service can hold anything before it. [`Client::collect_garbage`] does this by itself.
    ///
    /// # Errors
    /// If `wanted` is in the future, or placement has no quorum.
    pub async fn announce_safe_point(&self, wanted: Timestamp) -> Result<Timestamp, Error> {
        self.announce_safe_point_in(Scope::All, wanted).await
    }

    /// Keeps the safe point from passing `wanted` for `ttl` seconds. Without a positive `ttl`, it removes the entry of the
    /// service. The service holds unless [`SafePoints::lowest`] of the result is later than `wanted`.
    ///
    /// # Errors
    /// If the service has no name, or placement has no quorum.
    pub async fn hold_safe_point(&self, service: Bytes, wanted: Timestamp, ttl: i64) -> Result<SafePoints, Error> {
        self.hold_safe_point_in(Scope::All, service, wanted, ttl).await
    }

    /// The scopes to which cluster-wide garbage collection applies: all but the keyspaces that manage their own.
    #[must_use]
    pub fn unified_scopes(&self) -> Vec<Scope> {
        self.0.unified_scopes()
    }

    /// [`Store::safe_points`] for some keys.
    ///
    /// # Errors
    /// As there.
    pub async fn safe_points_in(&self, scope: Scope) -> Result<SafePoints, Error> {
        self.0.safe_points(scope, self.0.deadline()).await
    }

    /// [`Store::announce_safe_point`] for some keys.
    ///
    /// # Errors
    /// As there.
    pub async fn announce_safe_point_in(&self, scope: Scope, wanted: Timestamp) -> Result<Timestamp, Error> {
        self.0.announce_safe_point(scope, wanted, self.0.deadline()).await
    }

    /// [`Store::hold_safe_point`] for some keys.
    ///
    /// # Errors
    /// As there.
    pub async fn hold_safe_point_in(
        &self,
        scope: Scope,
        service: Bytes,
        wanted: Timestamp,
        ttl: i64,
    ) -> Result<SafePoints, Error> {
        self.0.hold_safe_point(scope, service, wanted, ttl).await
    }

    /// [`Client::collect_garbage`] for some keys. Transactions that have nothing to do with these go on.
    ///
    /// # Errors
    /// As there.
    pub async fn collect_garbage_in(
        &self,
        scope: Scope,
        wanted: Timestamp,
        client: &Client,
    ) -> Result<Timestamp, TxnError> {
        // It is found out first how far the safe point can go, which spares later transactions.
        let SafePoints { now, collected, .. } = self.safe_points_in(scope).await?;
        if scope == Scope::All {
            // The hold of one keyspace does not count here, because the other keys then get safe points of their own.
            let holds: Vec<Hold> = self.0.table().settings.values().filter_map(Hold::read).collect();
            let allowed = holds
                .iter()
                .filter(|hold| hold.blocks(wanted, now))
                .map(|hold| hold.safe_point)
                .fold(wanted, Timestamp::min);
            return if allowed <= collected { Ok(collected) } else { client.collect_garbage(allowed).await };
        }
        let allowed = self.announce_safe_point_in(scope, wanted).await?;
        if allowed <= collected {
            return Ok(collected);
        }
        self.0.collect_garbage(client, &BTreeMap::from([(scope, allowed)])).await?;
        Ok(self.safe_points_in(scope).await?.collected)
    }

    /// [`Store::collect_garbage_in`] for several scopes, with a single search for locks. Returns the lowest safe point.
    #[doc(hidden)]
    pub async fn collect_garbage_in_each(
        &self,
        scopes: &[Scope],
        wanted: Timestamp,
        client: &Client,
    ) -> Result<Timestamp, TxnError> {
        if let [only] = scopes {
            return self.collect_garbage_in(*only, wanted, client).await;
        }
        let mut steps = BTreeMap::new();
        for scope in scopes {
            let allowed = self.announce_safe_point_in(*scope, wanted).await?;
            if allowed > self.0.policy().safe_point(*scope, self.0.safe_point()) {
                steps.insert(*scope, allowed);
            }
        }
        if !steps.is_empty() {
            self.0.collect_garbage(client, &steps).await?;
        }
        self.0.refresh_table(self.0.deadline()).await?;
        let policy = self.0.policy();
        Ok(scopes.iter().map(|scope| policy.safe_point(*scope, self.0.safe_point())).min().unwrap_or_default())
    }

    /// About how many bytes the ranges that this store leads have, and how many of them are old versions.
    pub(crate) fn old_versions(&self) -> (u64, u64) {
        let add = |(all, old): (u64, u64), replica: std::sync::Arc<crate::replica::Replica>| {
            let state = replica.state();
            let Some(record) = state.led_by(self.id()) else { return (all, old) };
            (all + record.usage.measured.max(state.old_bytes), old + state.old_bytes)
        };
        self.0.ranges().into_iter().fold((0, 0), add)
    }
}
