//! A client that builds a copy of all transactional keys from the change feed, and compares it with the store at each resolved
//! timestamp.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::{Span, TxnOptions};
use kontiki_txn::{KeyChange, Timestamp};

use super::bank;
use super::worker::Worker;

const COPY: &str = "the feed has every change";
/// So many resolved timestamps are kept. Followers hear of one later than the feed, and answer reads at it alone.
const RECENT: usize = 4;
/// A long pause is made in one of so many rounds.
const PAUSES: u64 = 40;
const LONG_PAUSE: Duration = Duration::from_secs(5);

type Values = BTreeMap<Bytes, Bytes>;

/// The versions of all keys, by key and commit.
#[derive(Default)]
struct Versions(BTreeMap<Bytes, BTreeMap<Timestamp, Option<Bytes>>>);

impl Versions {
    fn add(&mut self, change: KeyChange) {
        self.0.entry(change.key).or_default().insert(change.commit, change.value);
    }

    fn at(&self, at: Timestamp) -> Values {
        self.0
            .iter()
            .filter_map(|(key, versions)| Some((key.clone(), versions.range(..=at).next_back()?.1.clone()?)))
            .collect()
    }
}

/// Works until clients must rest.
pub async fn work(mut worker: Worker) {
    let mut feed = worker.client.feed(&Span::default(), Timestamp::ZERO);
    feed.include_previous();
    let (mut copy, mut recent) = (Versions::default(), VecDeque::from([Timestamp::ZERO]));
    loop {
        let (oldest, before) = (recent[0], feed.resolved());
        worker.site.state().pins.insert(worker.number, oldest);
        let goes_on =
            if worker.random.one_in(PAUSES) { worker.pause(LONG_PAUSE).await } else { worker.goes_on().await };
        if !goes_on {
            return worker.unpin();
        }
        // It waits for as long as a transaction holds it back, and may be dropped at any time.
        match worker.site.spawner.timeout(LONG_PAUSE, feed.next()).await {
            Some(Ok(batch)) => batch.changes.into_iter().for_each(|change| take(&worker, &mut copy, change, before)),
            Some(Err(error)) => worker.failed(before, &error),
            None => {}
        }
        let resolved = feed.resolved();
        if resolved > before {
            compare(&mut worker, &copy, resolved).await;
            if let Some(at) =
                recent.get(worker.random.below(RECENT as u64) as usize).filter(|at| **at > Timestamp::ZERO)
            {
                compare(&mut worker, &copy, *at).await;
            }
            recent.push_back(resolved);
            recent.drain(..recent.len().saturating_sub(RECENT));
        }
    }
}

/// Each change comes once, after those of its key, and not after a resolved timestamp that covers it.
fn take(worker: &Worker, copy: &mut Versions, change: KeyChange, resolved: Timestamp) {
    let last = copy.0.get(&change.key).and_then(BTreeMap::last_key_value);
    let (commit, value) = last.map_or((Timestamp::ZERO, None), |(commit, value)| (*commit, value.clone()));
    if change.commit <= commit.max(resolved) || change.previous != value {
        worker
            .site
            .fail(COPY, format!("{change:?} follows {value:?} at {commit}, and the resolved timestamp {resolved}"));
    }
    copy.add(change);
}

/// The first key in which two states differ, with both values.
fn difference<'v>(one: &'v Values, other: &'v Values) -> Option<(&'v Bytes, Option<&'v Bytes>, Option<&'v Bytes>)> {
    one.keys().chain(other.keys()).map(|key| (key, one.get(key), other.get(key))).find(|(_, one, other)| one != other)
}

async fn compare(worker: &mut Worker, copy: &Versions, at: Timestamp) {
    let copied = copy.at(at);
    if bank::total(worker, &copied) != 0 {
        worker
            .site
            .fail(COPY, format!("at {at}, the accounts of the copy have the sum {}", bank::total(worker, &copied)));
    }
    let options = TxnOptions { at: Some(at), any_replica: !worker.random.one_in(4), ..TxnOptions::default() };
    match async { worker.client.begin(options).await?.scan(Span::default(), u32::MAX).await }.await {
        Ok(pairs) => match difference(&copied, &pairs.into_iter().collect()) {
            Some((key, copied, stored)) => {
                worker.site.fail(
                    COPY,
                    format!("at {at}, {key:?} is {copied:?} in the copy, and {stored:?} in the store ({options:?})"),
                );
            }
            None => worker.site.reach("shards: feed compared"),
        },
        Err(error) => worker.failed(at, &error),
    }
}
