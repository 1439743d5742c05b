//! A client that builds a copy of all transactional keys from the change feed, and compares it with the store at each resolved
//! timestamp. It also makes backups, and restores them to a moment with the changes after them.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::{Span, TxnOptions};
use kontiki_txn::{KeyChange, Timestamp};

use super::backups::Place;
use super::bank;
use super::worker::Worker;

const COPY: &str = "the feed has every change";
const RESTORE: &str = "a restore has its moment";
/// So many resolved timestamps are kept. Followers hear of one later than the feed, and answer reads at it alone.
const RECENT: usize = 4;
/// A backup is made in one of so many rounds, and a long pause in one of so many.
const BACKUPS: u64 = 12;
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
    let (mut place, mut backup) = (Place::default(), None);
    loop {
        let (oldest, before) = (recent[0], feed.resolved());
        worker.site.state().pins.insert(worker.number, backup.as_ref().map_or(oldest, |(at, _)| oldest.min(*at)));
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
        if let Some((at, versions)) = backup.take_if(|(at, _)| *at <= resolved) {
            restore(&worker, &copy, (at, versions), resolved);
        }
        if backup.is_none() && worker.random.one_in(BACKUPS) {
            backup = place.back_up(&mut worker).await;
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

/// Restores a backup alone, and with the changes up to each later commit that is `resolved`.
fn restore(worker: &Worker, copy: &Versions, (backup, versions): (Timestamp, Vec<KeyChange>), resolved: Timestamp) {
    let mut restored = Versions::default();
    versions.into_iter().for_each(|change| restored.add(change));
    let mut later: BTreeMap<Timestamp, Vec<(&Bytes, &Option<Bytes>)>> = BTreeMap::from([(backup, Vec::new())]);
    for (key, versions) in &copy.0 {
        let after = versions.range(backup.next()..).take_while(|(commit, _)| **commit <= resolved);
        after.for_each(|(commit, value)| later.entry(*commit).or_default().push((key, value)));
    }
    for (moment, changes) in later {
        changes
            .into_iter()
            .for_each(|(key, value)| _ = restored.0.entry(key.clone()).or_default().insert(moment, value.clone()));
        // A client of the restored cluster reads the newest versions that are there.
        let (values, copied) = (restored.at(Timestamp::MAX), copy.at(moment));
        let (total, difference) = (bank::total(worker, &values), difference(&values, &copied));
        if total != 0 || difference.is_some() {
            return worker.site.fail(
                RESTORE,
                format!("backup {backup} at {moment} has the total {total}, and differs in {difference:?}"),
            );
        }
        if moment > backup {
            worker.site.reach("shards: restore to a moment");
        }
    }
}
