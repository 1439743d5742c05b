//! Lets the stores keep all ranges as they are at one moment, by the steps that [`Backup`] describes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use kontiki_code_size::{ColdSort, CollectTree};
use kontiki_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::api::{
    Backup, Closure, Column, Descriptor, Discontinuity, Error, Keyspace, Operation, Placement, Policy, RangeId,
    RangeInfo, Raw, Request, Response, Row, Setting, Space, Span, StoreId, StoreState,
};
use crate::client::{Client, TxnError, unexpected};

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

/// Everything in a backup but its rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    pub cluster: u64,
    /// Later than every timestamp in the rows.
    pub timestamp: Timestamp,
    pub safe_point: Timestamp,
    pub keyspaces: Vec<Keyspace>,
    pub settings: Vec<(Bytes, Bytes)>,
    /// The starts of all ranges but the first.
    pub bounds: Vec<Bytes>,
}

impl Head {
    /// Fails unless rows that were captured before this head was read still had every version up to `at`.
    fn check_versions(&self, at: Timestamp) -> Result<(), CaptureError> {
        let policy = self.policy();
        if let Some(event) = policy.discontinuity_after(at, &Span::default()) {
            return Err(CaptureError::Discontinued(event.clone()));
        }
        let is_collected = policy.safe_points.into_values().chain([self.safe_point]).any(|collected| collected > at);
        if is_collected { Err(CaptureError::Collected) } else { Ok(()) }
    }

    /// The policy among its settings.
    pub fn policy(&self) -> Policy {
        let setting =
            |(key, value): &(Bytes, Bytes)| Setting { key: key.clone(), value: value.clone(), ..Setting::default() };
        Policy::read(&self.settings.iter().map(setting).collect::<Vec<_>>())
    }
}

/// Why there is no backup.
#[derive(Debug, thiserror::Error)]
pub enum CaptureError {
    /// With the key at which that range begins, and what has gone wrong at single stores.
    #[error(
        "cannot take a consistent snapshot of the ranges, because one range has no stable leader. {}",
        .1.join(" ")
    )]
    Unsteady(Bytes, Vec<String>),
    #[error("cannot take a backup: {0}")]
    Closed(Closure),
    #[error("a transaction that started before the backup is still committing: see `kontiki ranges locks`")]
    Unresolved,
    #[error(
        "the garbage collection safe point advanced past the backup's timestamp: keep old versions for longer \
         (--gc-keep)"
    )]
    Collected,
    #[error("the backup was aborted because {0}")]
    Discontinued(Discontinuity),
    #[error(transparent)]
    Failed(#[from] TxnError),
}

impl From<Error> for CaptureError {
    fn from(error: Error) -> CaptureError {
        CaptureError::Failed(error.into())
    }
}

/// Ranges that have every key exactly once, and that their stores keep until [`Captured::end`].
#[derive(Debug)]
pub struct Captured {
    client: Client,
    pub number: u64,
    /// All stores that may have something to forget.
    asked: Vec<StoreId>,
    /// In the order of their keys, each with the store that keeps it.
    pub ranges: Vec<(StoreId, RangeInfo)>,
}

impl Captured {
    /// Tries until it succeeds, or the client's timeout is over. `number` is random.
    pub async fn take(client: &Client, mut number: u64) -> Result<Captured, CaptureError> {
        let (began, mut pause) = (client.now(), PAUSE_MIN);
        loop {
            let (captured, trouble) = Captured::attempt(client, number).await?;
            let Some(key) = first_flaw(captured.ranges.iter().map(|(_, range)| &range.descriptor.span)) else {
                return Ok(captured);
            };
            captured.end().await;
            if client.now() >= began + client.timeout() {
                return Err(CaptureError::Unsteady(key, trouble));
            }
            join(client.pause(pause), client.within(STEP_TIMEOUT, captured.wake_missing())).await;
            (pause, number) = (PAUSE_MAX.min(pause * 2), number.wrapping_add(1));
        }
    }

    /// The same, but first waits at most so long until no transaction can commit at or before `at` any more. The rows then have
    /// every version up to there, whatever locks and later versions they also have.
    pub async fn take_after(
        client: &Client,
        number: u64,
        at: Timestamp,
        timeout: Duration,
    ) -> Result<(Captured, Head), CaptureError> {
        let mut feed = client.feed(&Span::default(), Timestamp(at.0.saturating_sub(1)));
        feed.stop_at(at);
        let resolved = async {
            while feed.next().await?.resolved < at {}
            Ok::<_, TxnError>(())
        };
        client.within(timeout, resolved).await.ok_or(CaptureError::Unresolved)??;
        let captured = Captured::take(client, number).await?;
        match captured.head().await.and_then(|head| head.check_versions(at).map(|()| head)) {
            Ok(head) => Ok((captured, head)),
            Err(error) => {
                captured.end().await;
                Err(error)
            }
        }
    }

    /// Also returns what has gone wrong at single stores.
    async fn attempt(client: &Client, number: u64) -> Result<(Captured, Vec<String>), Error> {
        let Response::Cluster(status) = client.call(Request::Placement(Placement::Cluster)).await? else {
            return Err(unexpected());
        };
        let stores = status.stores.into_iter().filter(|store| store.is_up && store.info.state != StoreState::Removed);
        let mut round =
            Round { client, stores: stores.map(|store| store.info.id).collect(), trouble: Vec::new(), refusal: None };
        // This opens the connections, so that writes are held as briefly as possible.
        round.send(Request::Backup(Backup::End(!number)), STEP_TIMEOUT).await;
        if let Some(refusal) = round.refusal.take().filter(|_| round.stores.is_empty()) {
            return Err(refusal);
        }
        let asked = round.stores.clone();
        round.send(Request::Backup(Backup::Hold(number)), HOLD_TIMEOUT).await;
        round.send(Request::Backup(Backup::Capture(number)), STEP_TIMEOUT).await;
        let mut ranges = Vec::new();
        for (store, response) in round.send(Request::Backup(Backup::Confirm(number)), client.timeout()).await {
            let Response::Ranges(confirmed) = response else { return Err(unexpected()) };
            ranges.extend(confirmed.into_iter().map(|range| (store, range)));
        }
        ranges.cold_sort_by(|(_, one), (_, other)| one.descriptor.span.start.cmp(&other.descriptor.span.start));
        Ok((Captured { client: client.clone(), number, asked, ranges }, round.trouble))
    }

    /// A range that nobody uses may have no leader until it gets a request.
    async fn wake_missing(&self) {
        let captured: BTreeMap<RangeId, &Span> =
            self.ranges.iter().map(|(_, range)| (range.descriptor.id, &range.descriptor.span)).collect_map();
        let all = self.client.ranges(Span::default()).await.unwrap_or_default();
        let missing = all.iter().filter(|range| captured.get(&range.descriptor.id) != Some(&&range.descriptor.span));
        let wakes: Vec<_> =
            missing.map(|range| self.client.at_key(&range.descriptor.span.start, Captured::touch)).collect();
        stream::iter(wakes).buffer_unordered(WAKES).count().await;
    }

    /// A read that succeeds at the leader of any range, and costs next to nothing.
    pub fn touch(range: &Descriptor) -> Operation {
        Operation::Raw(
            Space::Plain,
            Raw::Scan { spans: vec![range.span.clone()], limit: 1, reverse: false, keys_only: true },
        )
    }

    /// What placement knows now, without what is true only of this cluster's stores.
    pub async fn head(&self) -> Result<Head, CaptureError> {
        let timestamp = self.client.timestamp().await?;
        // The view of a store can be old, but not after that store has read the settings with a quorum.
        let ask = |request| self.client.call_store(self.ranges[0].0, Request::Placement(request));
        let (Response::Settings(_, mut settings), Response::Cluster(status)) =
            (ask(Placement::Settings(Span::default())).await?, ask(Placement::Cluster).await?)
        else {
            return Err(unexpected().into());
        };
        if let Some(closure) = Closure::of(|mark| settings.iter().any(|setting| setting.key == mark)) {
            return Err(CaptureError::Closed(closure));
        }
        settings.retain(|setting| !Policy::span_of_stores().contains(&setting.key));
        Ok(Head {
            cluster: status.cluster,
            timestamp,
            safe_point: status.safe_point,
            keyspaces: status.keyspaces,
            settings: settings.into_iter().map(|setting| (setting.key, setting.value)).collect(),
            bounds: self.ranges.iter().skip(1).map(|(_, range)| range.descriptor.span.start.clone()).collect(),
        })
    }

    /// All rows. Each item has rows of one range, and the ranges take turns in no particular order.
    pub fn rows(&self) -> BoxStream<'_, Result<Vec<Row>, Error>> {
        let of_store = |store: &StoreId| {
            let ranges = self.ranges.iter().filter(|(keeper, _)| keeper == store);
            let ranges: Vec<_> =
                ranges.map(|(_, it)| Captured::rows_of(&self.client, self.number, *store, it.descriptor.id)).collect();
            stream::iter(ranges).flatten_unordered(READS_PER_STORE)
        };
        stream::select_all(self.asked.iter().map(of_store)).boxed()
    }

    /// The rows of one range in order, for whoever knows the number of the capture.
    pub fn rows_of(
        client: &Client,
        backup: u64,
        store: StoreId,
        range: RangeId,
    ) -> BoxStream<'_, Result<Vec<Row>, Error>> {
        let next = move |after| async move {
            let rows = page(client, store, (backup, range), after).await?;
            Ok(rows.last().map(|last| Some((last.column, last.key.clone()))).map(|after| (rows, after)))
        };
        stream::try_unfold(None, next).into_stream().boxed()
    }

    /// A store that misses this forgets the backup by itself.
    pub async fn end(&self) {
        let mut round = Round { client: &self.client, stores: self.asked.clone(), trouble: Vec::new(), refusal: None };
        round.send(Request::Backup(Backup::End(self.number)), STEP_TIMEOUT).await;
    }
}

async fn page(
    client: &Client,
    store: StoreId,
    (backup, range): (u64, RangeId),
    after: Option<(Column, Bytes)>,
) -> Result<Vec<Row>, Error> {
    let (request, began) = (Request::Backup(Backup::Rows { backup, range, after }), client.now());
    loop {
        match client.call_store(store, request.clone()).await {
            Ok(Response::Rows(rows)) => return Ok(rows),
            Ok(_) => return Err(unexpected()),
            Err(Error::Busy | Error::Unavailable(_) | Error::Unknown(_)) if client.now() < began + client.timeout() => {
                client.pause(PAUSE_MIN).await;
            }
            Err(error) => {
                return Err(Error::Unavailable(format!("cannot read range {range} from store {store} ({error})")));
            }
        }
    }
}

/// The stores that have done all steps so far.
struct Round<'a> {
    client: &'a Client,
    stores: Vec<StoreId>,
    trouble: Vec<String>,
    /// An error that another attempt would get again, as for a missing right.
    refusal: Option<Error>,
}

impl Round<'_> {
    /// Sends a request to all at once. A store that fails takes no further part.
    async fn send(&mut self, request: Request, time_limit: Duration) -> Vec<(StoreId, Response)> {
        let calls = self
            .stores
            .iter()
            .map(|store| self.client.within(time_limit, self.client.call_store(*store, request.clone())));
        let results = join_all(calls).await;
        let mut responses = Vec::new();
        for (store, result) in self.stores.drain(..).zip(results) {
            match result {
                Some(Ok(response)) => responses.push((store, response)),
                Some(Err(error)) => {
                    self.trouble.push(format!("Store {store}: {error}."));
                    self.refusal = matches!(error, Error::Invalid(_)).then_some(error);
                }
                None => self.trouble.push(format!("Store {store} did not respond in time.")),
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
