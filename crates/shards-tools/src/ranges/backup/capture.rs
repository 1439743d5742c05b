//! Lets the stores keep all ranges as they are at one moment, by the steps that [`Backup`] describes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use kontiki_cli::Failure;
use kontiki_shards::{Backup, Client, Column, Error, RangeId, RangeInfo, Request, Response, Row};
use kontiki_shards::{Span, StoreId, StoreState};
use kontiki_tikv::operator::{keys, reshape};
use tokio::time::{sleep, timeout};

use crate::ranges::cluster::{Cluster, failed, printable, unexpected};

/// A store holds writes for a second at most. One that is slow must not use up that time for the others.
const HOLD_TIMEOUT: Duration = Duration::from_millis(500);
/// The limit for the other short steps.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);
/// Every attempt holds the writes of clients, so the pauses between them grow.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// Ranges that are read from one store at the same time.
const READS_PER_STORE: usize = 4;
/// Ranges that are woken at the same time.
const WAKES: usize = 64;

/// Ranges that have every key exactly once, and that their stores keep until [`Captured::end`].
pub struct Captured<'a> {
    cluster: &'a Cluster,
    number: u64,
    /// All stores that may have something to forget.
    asked: Vec<StoreId>,
    /// In the order of their keys, each with the store that keeps it.
    pub ranges: Vec<(StoreId, RangeInfo)>,
}

impl<'a> Captured<'a> {
    /// Tries until it succeeds, or the time for a request is over.
    pub async fn take(cluster: &'a Cluster) -> Result<Captured<'a>, Failure> {
        let (began, mut pause) = (Instant::now(), PAUSE_MIN);
        loop {
            let (captured, trouble) = Captured::attempt(cluster).await?;
            let Some(key) = first_flaw(captured.ranges.iter().map(|(_, range)| &range.descriptor.span)) else {
                return Ok(captured);
            };
            captured.end().await;
            if began.elapsed() >= cluster.time_limit {
                let key = keys::bound_name(&key, &cluster.status.keyspaces, "the lowest key");
                let text = format!("the ranges cannot be read at one moment: the one at {key} has no steady leader");
                let advice = "`kontiki ranges` shows the state of the cluster. Every range needs a majority. If many ranges move, turn balancing off.";
                let lines: Vec<String> = trouble.into_iter().chain([advice.to_owned()]).collect();
                return Err(Failure::error(text).advising(Some(lines.join("\n  "))));
            }
            let _ = tokio::join!(sleep(pause), timeout(STEP_TIMEOUT, captured.wake_missing()));
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    /// Also returns what has gone wrong at single stores.
    async fn attempt(cluster: &'a Cluster) -> Result<(Captured<'a>, Vec<String>), Failure> {
        let number = getrandom::u64().map_err(|error| Failure::error(format!("no random number: {error}")))?;
        let stores = cluster.current().await?.stores.into_iter();
        let stores = stores.filter(|store| store.is_up && store.info.state != StoreState::Removed);
        let stores = stores.map(|store| store.info.id).collect();
        let mut round = Round { client: &cluster.client, stores, trouble: Vec::new() };
        // This opens the connections, so that writes are held as briefly as possible.
        round.send(Request::Counters, STEP_TIMEOUT).await;
        let asked = round.stores.clone();
        round.send(Request::Backup(Backup::Hold(number)), HOLD_TIMEOUT).await;
        round.send(Request::Backup(Backup::Capture(number)), STEP_TIMEOUT).await;
        let mut ranges = Vec::new();
        for (store, response) in round.send(Request::Backup(Backup::Confirm(number)), cluster.time_limit).await {
            let Response::Ranges(confirmed) = response else { return Err(unexpected()) };
            ranges.extend(confirmed.into_iter().map(|range| (store, range)));
        }
        ranges.sort_by(|(_, one), (_, other)| one.descriptor.span.start.cmp(&other.descriptor.span.start));
        Ok((Captured { cluster, number, asked, ranges }, round.trouble))
    }

    /// A range that nobody uses may have no leader until it gets a request.
    async fn wake_missing(&self) {
        let client = &self.cluster.client;
        let captured: BTreeMap<RangeId, &Span> =
            self.ranges.iter().map(|(_, range)| (range.descriptor.id, &range.descriptor.span)).collect();
        let all = client.ranges(Span::default()).await.unwrap_or_default();
        let missing = all.iter().filter(|range| captured.get(&range.descriptor.id) != Some(&&range.descriptor.span));
        let wake = async |range: &RangeInfo| drop(client.at_key(&range.descriptor.span.start, reshape::touch).await);
        stream::iter(missing).for_each_concurrent(WAKES, wake).await;
    }

    /// All rows. Each item has rows of one range, and the ranges take turns in no particular order.
    pub fn rows(&self) -> BoxStream<'_, Result<Vec<Row>, Failure>> {
        let of_store = |store: &StoreId| {
            let ranges = self.ranges.iter().filter(|(keeper, _)| keeper == store);
            let ranges: Vec<_> = ranges.map(|(_, range)| self.rows_of(*store, range.descriptor.id)).collect();
            stream::iter(ranges).flatten_unordered(READS_PER_STORE)
        };
        stream::select_all(self.asked.iter().map(of_store)).boxed()
    }

    fn rows_of(&self, store: StoreId, range: RangeId) -> BoxStream<'_, Result<Vec<Row>, Failure>> {
        let next = move |after| async move {
            let rows = self.page(store, range, after).await?;
            Ok(rows.last().map(|last| Some((last.column, last.key.clone()))).map(|after| (rows, after)))
        };
        stream::try_unfold(None, next).into_stream().boxed()
    }

    async fn page(&self, store: StoreId, range: RangeId, after: Option<(Column, Bytes)>) -> Result<Vec<Row>, Failure> {
        let (request, began) = (Request::Backup(Backup::Rows { backup: self.number, range, after }), Instant::now());
        loop {
            match self.cluster.client.call_store(store, request.clone()).await {
                Ok(Response::Rows(rows)) => return Ok(rows),
                Ok(_) => return Err(unexpected()),
                Err(Error::Busy | Error::Unavailable(_) | Error::Unknown(_))
                    if began.elapsed() < self.cluster.time_limit =>
                {
                    sleep(PAUSE_MIN).await;
                }
                Err(error) => {
                    return Err(failed(error).within(&format!("store {store} does not send range {range}")));
                }
            }
        }
    }

    /// A store that misses this forgets the backup by itself.
    pub async fn end(&self) {
        let mut round = Round { client: &self.cluster.client, stores: self.asked.clone(), trouble: Vec::new() };
        round.send(Request::Backup(Backup::End(self.number)), STEP_TIMEOUT).await;
    }
}

/// The stores that have done all steps so far.
struct Round<'a> {
    client: &'a Client,
    stores: Vec<StoreId>,
    trouble: Vec<String>,
}

impl Round<'_> {
    /// Sends a request to all at once. A store that fails takes no further part.
    async fn send(&mut self, request: Request, time_limit: Duration) -> Vec<(StoreId, Response)> {
        let calls =
            self.stores.iter().map(|store| timeout(time_limit, self.client.call_store(*store, request.clone())));
        let results = join_all(calls).await;
        let mut responses = Vec::new();
        for (store, result) in self.stores.drain(..).zip(results) {
            match result {
                Ok(Ok(response)) => responses.push((store, response)),
                Ok(Err(error)) => self.trouble.push(format!("Store {store}: {}.", printable(&error.to_string()))),
                Err(_) => self.trouble.push(format!("Store {store} has not answered in time.")),
            }
        }
        self.stores.extend(responses.iter().map(|(store, _)| *store));
        responses
    }
}

/// The first key that these sorted spans have twice or not at all.
fn first_flaw<'a>(spans: impl Iterator<Item = &'a Span>) -> Option<Bytes> {
    // `None` after a span without an end.
    let mut next = Some(Bytes::new());
    for span in spans {
        match next {
            Some(next) if next == span.start => {}
            Some(next) => return Some(next.min(span.start.clone())),
            None => return Some(span.start.clone()),
        }
        next = Some(span.end.clone()).filter(|end| !end.is_empty());
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_must_be_there_exactly_once() {
        let flaw = |spans: &[(&'static str, &'static str)]| {
            first_flaw(spans.iter().map(|(start, end)| Span::new(*start, *end)).collect::<Vec<_>>().iter())
        };
        assert_eq!(flaw(&[("", "")]), None);
        assert_eq!(flaw(&[("", "g"), ("g", "p"), ("p", "")]), None);
        assert_eq!(flaw(&[]), Some("".into()));
        assert_eq!(flaw(&[("g", "")]), Some("".into()));
        assert_eq!(flaw(&[("", "g")]), Some("g".into()));
        assert_eq!(flaw(&[("", "g"), ("p", "")]), Some("g".into()));
        assert_eq!(flaw(&[("", "p"), ("g", "")]), Some("g".into()));
        assert_eq!(flaw(&[("", ""), ("", "")]), Some("".into()));
        assert_eq!(flaw(&[("", ""), ("g", "")]), Some("g".into()));
    }
}
