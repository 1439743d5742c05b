//! Takes a request to the store that can serve it, and repeats it where that is safe.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kontiki_sync::{Mutex, MutexGuard};
use kontiki_txn::Timestamp;
use kontiki_world::Clock;

use super::backoff::Backoff;
use super::cache::{Cache, Route};
use super::error::unexpected;
use crate::api::{
    Decision, Descriptor, Error, ExtendedRequest, ExtendedResponse, Operation, Placement, Policy, RangeInfo, Raw,
    Request, Response, Span, Steer, StoreId, Target,
};
use crate::service::Service;

/// After every so many failures, the client asks placement whether the range has moved.
pub(super) const FAILURES_BEFORE_RELOAD: u32 = 3;
const RANGES_IN_A_PAGE: u32 = 1024;

/// A client of a cluster. Its clones share what they know about the ranges.
#[derive(Clone)]
pub struct Client {
    shared: Arc<ClientState>,
    pub(super) timeout: Duration,
    pub(super) lock_ttl: Duration,
    pub(super) keyspace: Option<u32>,
}

struct ClientState {
    service: Arc<dyn Service>,
    clock: Arc<dyn Clock>,
    cache: Mutex<Cache>,
    /// Spreads reads over the replicas.
    turn: AtomicUsize,
}

/// How a request is sent, and what has happened to it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Delivery {
    pub any_replica: bool,
    /// Set when a write got no response. That try can take effect at any later time.
    pub in_doubt: bool,
}

/// What a request does if it arrives twice.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Nothing,
    SameAgain,
    Different,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("patience", &self.timeout)
            .field("keyspace", &self.keyspace)
            .finish_non_exhaustive()
    }
}

impl Client {
    /// A client that reaches the stores through this service.
    pub fn new(service: Arc<dyn Service>, clock: Arc<dyn Clock>) -> Client {
        let shared = Arc::new(ClientState { service, clock, cache: Mutex::default(), turn: AtomicUsize::new(0) });
        Client { shared, timeout: Duration::from_secs(20), lock_ttl: Duration::from_secs(3), keyspace: None }
    }

    /// Sets how long the client repeats a request or waits for a lock. The default is 20 seconds.
    #[must_use]
    pub fn with_patience(self, timeout: Duration) -> Client {
        Client { timeout, ..self }
    }

    /// Sets how long after its last sign of life others may roll back a transaction of this client. The default is 3
    /// seconds.
    #[must_use]
    pub fn with_lock_ttl(self, lock_ttl: Duration) -> Client {
        Client { lock_ttl, ..self }
    }

    /// Puts the keys of transactions, and the raw keys of [`Space::Encoded`](crate::Space::Encoded), into a keyspace, as
    /// API version 2 of TiKV does. The methods for ranges, locks and garbage still cover the whole cluster.
    ///
    /// # Errors
    /// If the number is not below 2^24.
    pub fn with_keyspace(self, id: u32) -> Result<Client, Error> {
        if id >> 24 != 0 {
            return Err(Error::Invalid(format!("invalid keyspace ID {id}: the maximum is 16777215")));
        }
        Ok(Client { keyspace: Some(id), ..self })
    }

    /// Sends a request to any store, and repeats it where that is safe. For a range, use [`Client::at_key`].
    ///
    /// # Errors
    /// If the store refuses it, or the client's timeout ends.
    pub async fn call(&self, request: Request) -> Result<Response, Error> {
        let (effect, mut delivery, mut backoff) = (effect_of(&request), Delivery::default(), self.backoff());
        let store = if let Request::Range(target, _) = &request { target.store } else { None };
        loop {
            let error = match self.shared.service.call(store, request.clone()).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let may_repeat = delivery.note(&error, effect);
            let passes = matches!(error, Error::Unavailable(_) | Error::Unknown(_) | Error::Busy)
                || (matches!(error, Error::NotLeader { .. }) && store.is_none());
            if !(may_repeat && passes && backoff.pause().await) {
                return Err(delivery.conclude(error));
            }
        }
    }

    /// Sends a request to one store, once.
    ///
    /// # Errors
    /// If the store refuses it or cannot be reached.
    pub async fn call_store(&self, store: StoreId, request: Request) -> Result<Response, Error> {
        self.shared.service.call(Some(store), request).await
    }

    /// Sends an extended request to one store, once.
    ///
    /// # Errors
    /// If the store refuses it or cannot be reached.
    pub async fn call_extended(&self, store: StoreId, request: ExtendedRequest) -> Result<ExtendedResponse, Error> {
        self.shared.service.call_extended(store, request).await
    }

    /// Sends an operation to the leader of the range that has this key, which is in the form of [`Descriptor::span`].
    /// `operation` is called for every try, with the range as it is known then.
    ///
    /// # Errors
    /// If the store refuses it, or the client's timeout ends. A raw write, a split or a merge is never repeated after
    /// [`Error::Unknown`].
    pub async fn at_key(
        &self,
        key: &[u8],
        operation: impl Fn(&Descriptor) -> Operation + Send + Sync,
    ) -> Result<(Descriptor, Response), Error> {
        let (range, response) = self.send(key, &mut Delivery::default(), &|range, _| operation(range)).await?;
        Ok((Arc::unwrap_or_clone(range), response))
    }

    /// A timestamp that is later than all earlier ones.
    ///
    /// # Errors
    /// If placement cannot be reached.
    pub async fn timestamp(&self) -> Result<Timestamp, Error> {
        match self.call(Request::Placement(Placement::Timestamps(1))).await? {
            Response::Timestamp(timestamp) => Ok(timestamp),
            _ => Err(unexpected()),
        }
    }

    /// What operators have decided.
    ///
    /// # Errors
    /// If placement cannot be reached.
    pub async fn policy(&self) -> Result<Policy, Error> {
        match self.call(Request::Placement(Placement::Settings(Policy::span()))).await? {
            Response::Settings(_, settings) => Ok(Policy::read(&settings)),
            _ => Err(unexpected()),
        }
    }

    /// Changes the policy.
    ///
    /// # Errors
    /// If placement cannot be reached. After [`Error::Unknown`], the change may still take effect.
    pub async fn decide(&self, decision: &Decision) -> Result<(), Error> {
        self.call(Request::Placement(decision.request())).await.map(drop)
    }

    /// All ranges that have keys of a span, which is in the form of [`Descriptor::span`].
    ///
    /// # Errors
    /// If placement cannot be reached.
    pub async fn ranges(&self, mut span: Span) -> Result<Vec<RangeInfo>, Error> {
        let mut ranges: Vec<RangeInfo> = Vec::new();
        while !span.is_empty() {
            let request = Request::Placement(Placement::Ranges(span.clone(), RANGES_IN_A_PAGE));
            let Response::Ranges(page) = self.call(request).await? else { return Err(unexpected()) };
            let (Some(first), Some(last)) = (page.first(), page.last()) else { break };
            if !last.descriptor.span.ends_after(&span.start) {
                return Err(unexpected());
            }
            // After a merge, the first range of this page includes the last ones of the page before.
            ranges.truncate(ranges.partition_point(|known| known.descriptor.span.start < first.descriptor.span.start));
            span.start = last.descriptor.span.end.clone();
            ranges.extend(page);
            if span.start.is_empty() {
                break;
            }
        }
        Ok(ranges)
    }

    pub(super) fn clock(&self) -> &dyn Clock {
        &*self.shared.clock
    }

    /// A client that asks this store whatever any store can answer.
    pub(crate) fn through(&self, store: StoreId) -> Client {
        struct Through(Arc<dyn Service>, StoreId);
        impl Service for Through {
            fn call(
                &self,
                store: Option<StoreId>,
                request: Request,
            ) -> futures_util::future::BoxFuture<'_, Result<Response, Error>> {
                self.0.call(store.or(Some(self.1)), request)
            }
        }
        Client::new(Arc::new(Through(Arc::clone(&self.shared.service), store)), Arc::clone(&self.shared.clock))
    }

    pub(crate) fn now(&self) -> Duration {
        self.clock().now()
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(crate) async fn pause(&self, time: Duration) {
        self.clock().sleep_until(self.now() + time).await;
    }

    /// Waits for a future, but not for longer than `timeout`.
    pub(crate) async fn within<F: Future>(&self, timeout: Duration, future: F) -> Option<F::Output> {
        kontiki_world::before(self.clock(), self.now() + timeout, future).await
    }

    pub(super) fn backoff(&self) -> Backoff<'_> {
        Backoff::new(self.clock(), self.timeout)
    }

    /// A client for work that others will finish if it fails.
    pub(super) fn hasty(&self) -> Client {
        self.clone().with_patience(self.timeout / 4)
    }

    pub(super) fn cache(&self) -> MutexGuard<'_, Cache> {
        self.shared.cache.lock()
    }

    /// The range of a key, from the cache or from placement.
    pub(super) async fn locate(&self, key: &[u8]) -> Result<Route, Error> {
        let known = self.cache().find(key).cloned();
        match known {
            Some(route) => Ok(route),
            None => self.load(key).await,
        }
    }

    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Route, Error>> {
        Box::pin(async move {
            let request = Request::Placement(Placement::Locate(Bytes::copy_from_slice(key)));
            let Response::Ranges(ranges) = self.call(request).await? else { return Err(unexpected()) };
            let info = ranges.into_iter().find(|info| info.descriptor.span.contains(key));
            let info = info.ok_or_else(|| {
                Error::Unavailable("the placement service does not know the range for this key yet".into())
            })?;
            let route = Route { range: Arc::new(info.descriptor), leader: info.leader };
            self.cache().insert(route.clone());
            Ok(route)
        })
    }

    /// Like [`Client::at_key`]. `operation` also learns whether an earlier try is in doubt.
    pub(super) fn send<'a>(
        &'a self,
        key: &'a [u8],
        delivery: &'a mut Delivery,
        operation: &'a (dyn Fn(&Descriptor, bool) -> Operation + Sync),
    ) -> BoxFuture<'a, Result<(Arc<Descriptor>, Response), Error>> {
        Box::pin(async move {
            let (mut backoff, mut failures) = (self.backoff(), 0_u32);
            // This loop does the waiting, also for placement.
            let once = self.clone().with_patience(Duration::ZERO);
            loop {
                let route = match once.locate(key).await {
                    Ok(route) => route,
                    Err(Error::Unavailable(_) | Error::Busy | Error::NotLeader { .. }) if backoff.pause().await => {
                        continue;
                    }
                    Err(error) => return Err(delivery.conclude(error)),
                };
                let (range, any_replica) = (&route.range, delivery.any_replica);
                let store = self.choose(&route, any_replica);
                let target = Target { range: range.id, version: range.epoch.version, store, any_replica };
                let request = Request::Range(target, operation(range, delivery.in_doubt));
                let effect = effect_of(&request);
                let error = match self.shared.service.call(store, request).await {
                    Ok(response) => return Ok((route.range, response)),
                    Err(error) => error,
                };
                failures += 1;
                let may_repeat = delivery.note(&error, effect);
                let passes = self.learn(&route, store, &error);
                // These errors name the place to go to, so the first few need no pause.
                let redirected =
                    matches!(error, Error::NotLeader { leader: Some(_), .. } | Error::EpochNotMatch { .. })
                        && failures < FAILURES_BEFORE_RELOAD;
                if !may_repeat || !passes {
                    return Err(delivery.conclude(error));
                }
                if !redirected && !backoff.pause().await {
                    return Err(delivery.conclude(self.give_up(range, error)));
                }
                if failures % FAILURES_BEFORE_RELOAD == 0 {
                    once.reload(key).await;
                }
            }
        })
    }

    /// The last error is often only that of a store that does not lead, which says little by itself.
    pub(super) fn give_up(&self, range: &Descriptor, last: Error) -> Error {
        match last {
            Error::Busy | Error::Unknown(_) => last,
            _ => Error::Unavailable(format!(
                "range {} did not respond within {:?}: check that a majority of its stores are running (last error: \
                 {last})",
                range.id, self.timeout
            )),
        }
    }

    pub(super) fn choose(&self, route: &Route, any_replica: bool) -> Option<StoreId> {
        let voters = &route.range.voters;
        if any_replica && !voters.is_empty() {
            return Some(voters[self.shared.turn.fetch_add(1, Ordering::Relaxed) % voters.len()]);
        }
        route.leader.or(voters.first().copied())
    }

    /// Corrects the cache after an error. Returns true if another try can succeed.
    pub(super) fn learn(&self, route: &Route, store: Option<StoreId>, error: &Error) -> bool {
        let (mut cache, range) = (self.cache(), &*route.range);
        match error {
            Error::NotLeader { leader: Some(leader), .. } if Some(*leader) != store => {
                cache.set_leader(range, Some(*leader));
            }
            Error::EpochNotMatch { current } if current.iter().any(|new| new.epoch.version > range.epoch.version) => {
                cache.forget(range);
                for new in current {
                    let leader = store.filter(|store| new.voters.contains(store));
                    cache.insert(Route { range: Arc::new(new.clone()), leader });
                }
            }
            // The store may be behind the client, or it may have lost its replica to another store.
            Error::EpochNotMatch { .. }
            | Error::NotLeader { .. }
            | Error::RangeNotFound { .. }
            | Error::StoreNotMatch { .. }
            | Error::Unavailable(_)
            | Error::Unknown(_) => cache.set_leader(range, route.after(store)),
            Error::Busy => {}
            Error::KeyNotInRange { range: actual, .. } => {
                cache.forget(range);
                // If the client knew the bounds, the operation has a key of another range.
                return actual.span != range.span;
            }
            Error::TooLarge { .. } | Error::Full { .. } | Error::Invalid(_) | Error::Storage(_) => return false,
        }
        true
    }

    /// Asks placement for the range again. If it has not changed, the client continues its round of the replicas, because
    /// the leader that placement knows may be the store that has failed.
    pub(super) async fn reload(&self, key: &[u8]) {
        let before = self.cache().find(key).cloned();
        if let (Some(before), Ok(now)) = (before, self.load(key).await)
            && before.range == now.range
        {
            self.cache().set_leader(&now.range, before.leader);
        }
    }
}

impl Delivery {
    /// Returns false if the request must not be repeated.
    fn note(&mut self, error: &Error, effect: Effect) -> bool {
        let unanswered = matches!(error, Error::Unknown(_));
        self.in_doubt |= unanswered && effect != Effect::Nothing;
        !unanswered || effect != Effect::Different
    }

    /// The error for the caller, which is [`Error::Unknown`] exactly if one of the tries may have changed something.
    fn conclude(self, error: Error) -> Error {
        match (error, self.in_doubt) {
            (Error::Unknown(reason), false) => Error::Unavailable(reason),
            (error @ Error::Unknown(_), true) | (error, false) => error,
            (error, true) => Error::Unknown(error.to_string()),
        }
    }
}

fn effect_of(request: &Request) -> Effect {
    match request {
        Request::Range(_, operation) => match operation {
            Operation::Read(_) | Operation::Raw(_, Raw::Get(_) | Raw::Ttl(_) | Raw::Scan { .. } | Raw::Checksum(_)) => {
                Effect::Nothing
            }
            Operation::Write(_)
            | Operation::WriteWhenFree(..)
            | Operation::ResolveAll(_)
            | Operation::ReleaseAll { .. }
            | Operation::Destroy(_)
            | Operation::Ingest(_) => Effect::SameAgain,
            _ => Effect::Different,
        },
        Request::Placement(Placement::RaiseSafePoint(_))
        | Request::Steer(
            Steer::Join { .. }
            | Steer::Drain(_)
            | Steer::Undrain(_)
            | Steer::Lead(..)
            | Steer::Balance(_)
            | Steer::Replicas(_)
            | Steer::CreateKeyspace(_)
            | Steer::Restore { .. },
        ) => Effect::SameAgain,
        Request::Placement(
            Placement::Timestamps(_)
            | Placement::Locate(_)
            | Placement::LocateBefore(_)
            | Placement::Range(_)
            | Placement::Ranges(..)
            | Placement::Cluster
            | Placement::NewId
            | Placement::Settings(_),
        )
        | Request::Waits
        | Request::Counters => Effect::Nothing,
        _ => Effect::Different,
    }
}
