//! The way from a client to the stores. It delays and loses requests and responses, and checks all timestamps that pass.
//!
//! Partitions between stores do not cut it, so clients also reach a leader that the others have replaced.

use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_shards::{Error, ExtendedRequest, ExtendedResponse, Placement, Request, Response, Service, Store, StoreId};
use kontiki_world::Random;
use tokio::sync::oneshot;

use super::copies;
use super::site::{FOUNDER, Site};

/// A request may arrive this late, long after its client has given it up.
pub const LATE_MAX: Duration = Duration::from_secs(5);
/// After this time a client notices that its connection has ended.
const BROKEN_AFTER: Duration = Duration::from_millis(200);
/// A client waits this much longer than a store waits for a quorum.
const GRACE: Duration = Duration::from_millis(1_500);

/// What can go wrong with a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mishap {
    RequestLost,
    ResponseLost,
    /// The connection ends, and the request arrives after this time all the same.
    Late(Duration),
    /// The store drops the call after this time.
    Cancelled(Duration),
    /// The response needs this much longer.
    Slow(Duration),
}

/// The connections of one client.
pub struct Wire {
    site: Arc<Site>,
    random: Mutex<Random>,
    /// A store that this client cannot reach.
    unreachable: Option<StoreId>,
}

impl Wire {
    pub fn new(site: Arc<Site>, random: Random, unreachable: Option<StoreId>) -> Wire {
        Wire { site, random: Mutex::new(random), unreachable }
    }

    fn below(&self, bound: u64) -> u64 {
        self.random.lock().unwrap_or_else(PoisonError::into_inner).below(bound)
    }

    fn up_to(&self, most: Duration) -> Duration {
        Duration::from_micros(self.below(most.as_micros() as u64))
    }

    fn delay(&self) -> Duration {
        self.site.habits.delay.0 + self.up_to(self.site.habits.delay.1)
    }

    fn any_store(&self) -> StoreId {
        let state = self.site.state();
        state.joined.iter().nth(self.below(state.joined.len() as u64 + 1) as usize).copied().unwrap_or(FOUNDER)
    }

    fn mishap(&self) -> Option<Mishap> {
        if self.site.habits.mishaps == 0 || self.site.state().rests || self.below(self.site.habits.mishaps) > 0 {
            return None;
        }
        Some(match self.below(5) {
            0 => Mishap::RequestLost,
            1 => Mishap::ResponseLost,
            2 => Mishap::Late(self.up_to(LATE_MAX) / (1 << self.below(6))),
            3 => Mishap::Cancelled(self.up_to(Duration::from_millis(10)) / (1 << self.below(6))),
            _ => Mishap::Slow(self.up_to(Duration::from_secs(1))),
        })
    }

    /// Has a store serve a request.
    pub async fn carry<Q: Debug + Send + 'static, R: Debug + Send + 'static>(
        &self,
        id: StoreId,
        request: Q,
        serve: fn(&Store, Q) -> BoxFuture<'_, Result<R, Error>>,
    ) -> Result<R, Error> {
        let (site, mishap) = (&self.site, self.mishap());
        let unknown = |why: &str| Err(Error::Unknown(format!("store {id}: {why}")));
        site.spawner.sleep(self.delay()).await;
        let running = site.stores.lock().running.get(&id).cloned();
        let Some((store, scope)) = running.filter(|_| self.unreachable != Some(id)) else {
            return Err(Error::Unavailable(format!("store {id} refuses the connection")));
        };
        // The call is a task of the store's process, so it pauses and ends with it, and outlives its client.
        let (respond, response) = oneshot::channel();
        let at_store = site.clone();
        let call = async move {
            let site = at_store;
            if let Some(Mishap::Late(time)) = mishap {
                site.spawner.sleep(time).await;
            }
            let asked = site.is_watched.then(|| (site.spawner.now(), format!("{request:?}")));
            let result = match mishap {
                Some(Mishap::RequestLost) => None,
                Some(Mishap::Cancelled(time)) => site.spawner.timeout(time, serve(&store, request)).await,
                _ => Some(serve(&store, request).await),
            };
            if let Some((since, request)) = asked {
                site.note(id, "call", || format!("{request} since {since:?} gives {result:?}, mishap {mishap:?}"));
            }
            let _ = respond.send(result); // the client may have gone
        };
        site.spawner.spawn_in(scope, Box::pin(call));
        if matches!(mishap, Some(Mishap::Late(_) | Mishap::ResponseLost)) {
            site.spawner.sleep(self.up_to(BROKEN_AFTER)).await;
            return unknown("the connection has ended");
        }
        let response = site.spawner.timeout(site.habits.settings.request_timeout + GRACE, response).await;
        let more = if let Some(Mishap::Slow(time)) = mishap { time } else { Duration::ZERO };
        site.spawner.sleep(self.delay() + more).await;
        match response {
            Some(Ok(Some(result))) => result,
            Some(Ok(None) | Err(_)) => unknown("the connection has ended"),
            None => unknown("no response"),
        }
    }
}

impl Service for Wire {
    fn call_extended(
        &self,
        store: StoreId,
        request: ExtendedRequest,
    ) -> BoxFuture<'_, Result<ExtendedResponse, Error>> {
        Box::pin(self.carry(store, request, |store, request| Box::pin(store.call_extended(request))))
    }

    fn call(&self, store: Option<StoreId>, request: Request) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(async move {
            let count = if let Request::Placement(Placement::Timestamps(count)) = request { Some(count) } else { None };
            let floor = {
                let mut state = self.site.state();
                state.calls += 1;
                state.timestamps.newest()
            };
            let copy =
                copies::draw(&self.site, &request, &mut self.random.lock().unwrap_or_else(PoisonError::into_inner));
            let result = self
                .carry(store.unwrap_or_else(|| self.any_store()), request, |store, request| {
                    Box::pin(store.call(request))
                })
                .await;
            if let Some(copy) = copy {
                copies::send(&self.site, copy, &result);
            }
            if let (Some(count), Ok(Response::Timestamp(last))) = (count, &result) {
                let added = self.site.state().timestamps.add(floor, count, *last);
                added.unwrap_or_else(|what| self.site.fail("timestamps", what));
            }
            result
        })
    }
}
