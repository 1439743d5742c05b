//! Follows the committed changes of transactional keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use kontiki_code_size::{ColdSort, CollectTree};
use kontiki_txn::{KeyChange, KeyError, Timestamp};

use crate::api::{ChangesRequest, Error, ExtendedRequest, ExtendedResponse, Page, Position, Span, StoreId, Target};
use crate::client::cache::Route;
use crate::client::cursor::Prefix;
use crate::client::error::{TxnError, unexpected};
use crate::client::router::{Client, FAILURES_BEFORE_RELOAD};

/// Limit for the spans of one request.
const PARTS_MAX: usize = 1_024;
/// While some spans catch up, the others are asked so often.
const ALL_EVERY: Duration = Duration::from_millis(200);
/// The pause after a step in which a range has failed, and nothing has come.
const AFTER_FAILURE: Duration = Duration::from_millis(50);

/// A change feed: every put and deletion in a span that commits after a timestamp, exactly once, and for each key in order.
///
/// It goes on across splits, merges, moves and elections. The stores keep nothing for it, so it may pause as long as garbage
/// collection keeps the versions. Raw keys have no versions and no feed, and the destruction of a span is not reported.
#[derive(Debug)]
pub struct Feed {
    client: Client,
    prefix: Prefix,
    /// Those of one tag are in the order of their keys, and together they are its span.
    parts: Vec<Part>,
    until: Timestamp,
    with_previous: bool,
    /// When all parts were last asked.
    asked: Option<Duration>,
}

/// What a [`Feed`] has found.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Changes {
    /// In the order of their commits. A later batch can have earlier changes of other keys.
    pub changes: Vec<KeyChange>,
    /// With these, the feed has returned all changes up to this timestamp, and perhaps some later ones. To go on after a restart,
    /// begin a feed here.
    pub resolved: Timestamp,
}

#[derive(Clone, Debug)]
struct Part {
    tag: u64,
    /// In the form of bounds.
    span: Span,
    position: Position,
    is_behind: bool,
    /// When its range first failed, and how often since then.
    failing: Option<(Duration, u32)>,
}

impl Client {
    /// Follows the transactional keys of a span from just after a timestamp.
    #[must_use]
    pub fn feed(&self, span: &Span, after: Timestamp) -> Feed {
        let mut feed = self.empty_feed();
        feed.follow(0, feed.prefix.add_to_span(span).encoded(), after);
        feed
    }

    /// A feed for a server that follows many spans for one reader.
    #[doc(hidden)]
    #[must_use]
    pub fn empty_feed(&self) -> Feed {
        let prefix = Prefix::for_transactions(self.keyspace);
        Feed {
            client: self.clone(),
            prefix,
            parts: Vec::new(),
            until: Timestamp::MAX,
            with_previous: false,
            asked: None,
        }
    }
}

impl Feed {
    /// From now on, each change also has the value before it.
    pub fn include_previous(&mut self) {
        self.with_previous = true;
    }

    /// Returns no change after this timestamp, until a later one is set. Change it only when it has been reached.
    pub fn stop_at(&mut self, until: Timestamp) {
        self.until = until;
    }

    /// All changes up to this timestamp have been returned.
    #[must_use]
    pub fn resolved(&self) -> Timestamp {
        self.parts.iter().map(|part| part.position.resolved).min().unwrap_or(self.until)
    }

    /// Waits until there are changes, or the resolved timestamp has risen, which it does several times in a second. It stays
    /// behind a transaction that has begun to commit. The future may be dropped without losing anything.
    ///
    /// # Errors
    /// [`KeyError::TooOld`] if garbage collection has passed the feed. Other errors if a range has not answered within the
    /// client's timeout; the feed can then be asked again.
    pub async fn next(&mut self) -> Result<Changes, TxnError> {
        let before = self.resolved();
        loop {
            let mut changes: Vec<KeyChange> = self.step().await?.into_values().flatten().collect();
            if !changes.is_empty() || self.resolved() > before || before >= self.until {
                changes.sort_by_key(|change| change.commit);
                changes.iter_mut().for_each(|change| change.key = self.prefix.strip(&change.key));
                return Ok(Changes { changes, resolved: self.resolved() });
            }
        }
    }

    /// Adds a span in the form of bounds, with a new tag.
    #[doc(hidden)]
    pub fn follow(&mut self, tag: u64, span: Span, after: Timestamp) {
        let position = Position { resolved: after, begun: None };
        self.parts.extend((!span.is_empty()).then_some(Part { tag, span, position, is_behind: false, failing: None }));
    }

    /// Stops following the tags for which this is false.
    #[doc(hidden)]
    pub fn retain(&mut self, is_kept: impl Fn(u64) -> bool) {
        self.parts.retain(|part| is_kept(part.tag));
    }

    /// [`Feed::resolved`] for each tag.
    #[doc(hidden)]
    #[must_use]
    pub fn resolved_by_tag(&self) -> BTreeMap<u64, Timestamp> {
        let lowest = |parts: &[Part]| Some((parts[0].tag, parts.iter().map(|part| part.position.resolved).min()?));
        self.parts.chunk_by(|one, other| one.tag == other.tag).filter_map(lowest).collect_map()
    }

    /// Asks the stores once, and returns the changes of each tag. Nothing is noted before the last wait has ended.
    #[doc(hidden)]
    pub fn step(&mut self) -> BoxFuture<'_, Result<BTreeMap<u64, Vec<KeyChange>>, TxnError>> {
        Box::pin(async move {
            let (client, began) = (&self.client, self.client.now());
            let mut routed = self.route().await?;
            let is_any_behind = routed.iter().any(|(part, _)| part.is_behind);
            let asks_all = !is_any_behind || self.asked.is_none_or(|asked| began >= asked + ALL_EVERY);
            let requests = self.requests(&routed, asks_all, !is_any_behind);
            let calls = requests.iter().map(|(store, _, request)| client.call_extended(*store, request.clone()));
            let (mut found, mut reloaded) = (BTreeMap::<u64, Vec<KeyChange>>::new(), Vec::new());
            let mut has_failed = false;
            for ((store, places, _), response) in requests.iter().zip(join_all(calls).await) {
                let pages = match response {
                    Ok(ExtendedResponse::Changes(pages)) if pages.len() == places.len() => pages,
                    Ok(_) => return Err(unexpected().into()),
                    Err(error) => vec![Err(error); places.len()],
                };
                for (place, page) in places.iter().zip(pages) {
                    let (part, route) = &mut routed[*place];
                    match page {
                        Ok(Page { collected: Some(safe_point), .. }) => {
                            return Err(KeyError::TooOld { at: part.position.resolved, safe_point }.into());
                        }
                        Ok(Page { changes, next, has_more, .. }) => {
                            (part.position, part.is_behind, part.failing) = (next, has_more, None);
                            found.entry(part.tag).or_default().extend(changes);
                        }
                        Err(error) if !client.learn(route, Some(*store), &error) => return Err(error.into()),
                        Err(error) => {
                            let (since, failures) =
                                part.failing.map_or((began, 1), |(since, failures)| (since, failures + 1));
                            if began > since + client.timeout {
                                self.parts.iter_mut().for_each(|part| part.failing = None);
                                return Err(client.give_up(&route.range, error).into());
                            }
                            (part.is_behind, part.failing, has_failed) = (false, Some((since, failures)), true);
                            reloaded.extend((failures % FAILURES_BEFORE_RELOAD == 0).then(|| part.span.start.clone()));
                        }
                    }
                }
            }
            let once = client.clone().with_patience(Duration::ZERO);
            join_all(reloaded.iter().take(PARTS_MAX).map(|key| once.reload(key))).await;
            found.retain(|_, changes| !changes.is_empty());
            if found.is_empty() && (has_failed || requests.is_empty()) {
                client.clock().sleep_until(began + AFTER_FAILURE).await;
            }
            self.parts = routed.into_iter().map(|(part, _)| part).collect();
            self.asked = if asks_all { Some(began) } else { self.asked };
            Ok(found)
        })
    }

    /// Cuts and joins the parts so that each is in one range, as far as the client knows the ranges.
    async fn route(&self) -> Result<Vec<(Part, Route)>, Error> {
        let mut routed: Vec<(Part, Route)> = Vec::with_capacity(self.parts.len());
        for part in &self.parts {
            let mut rest = Some(part.span.clone());
            while let Some(span) = rest.take() {
                if self.client.cache().find(&span.start).is_none() {
                    for range in self.client.ranges(span.clone()).await? {
                        self.client.cache().insert(Route { range: Arc::new(range.descriptor), leader: range.leader });
                    }
                }
                let route = self.client.locate(&span.start).await?;
                let inside = span.intersect(&route.range.span).ok_or_else(unexpected)?;
                rest = (inside.end != span.end).then(|| Span::new(inside.end.clone(), span.end));
                match routed.last_mut() {
                    Some((last, known))
                        if (last.tag, &last.position, &known.range) == (part.tag, &part.position, &route.range) =>
                    {
                        last.span.end = inside.end;
                    }
                    _ => routed.push((Part { span: inside, ..part.clone() }, route)),
                }
            }
        }
        Ok(routed)
    }

    /// The requests for the stores, each with the places of its parts. The part that is furthest behind comes first, because
    /// a response has room for only so many changes.
    fn requests(
        &self,
        routed: &[(Part, Route)],
        asks_all: bool,
        waits: bool,
    ) -> Vec<(StoreId, Vec<usize>, ExtendedRequest)> {
        let mut by_store: BTreeMap<StoreId, Vec<usize>> = BTreeMap::new();
        for (place, (part, route)) in routed.iter().enumerate() {
            let is_due = (asks_all || part.is_behind) && part.position.resolved < self.until;
            if let Some(store) = self.client.choose(route, false).filter(|_| is_due) {
                by_store.entry(store).or_default().push(place);
            }
        }
        let mut requests = Vec::new();
        for (store, mut places) in by_store {
            places.cold_sort_by_key(|place| routed[*place].0.position.resolved);
            for places in places.chunks(PARTS_MAX) {
                let ask = |(part, Route { range, .. }): &(Part, Route)| {
                    let target = Target {
                        range: range.id,
                        version: range.epoch.version,
                        store: Some(store),
                        any_replica: false,
                    };
                    (target, part.span.clone(), part.position.clone())
                };
                let parts = places.iter().map(|place| ask(&routed[*place])).collect();
                let request = ChangesRequest { parts, until: self.until, with_previous: self.with_previous, waits };
                requests.push((store, places.to_vec(), ExtendedRequest::Changes(request)));
            }
        }
        requests
    }
}
