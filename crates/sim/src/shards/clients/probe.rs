//! A probe writes a key, and then reads it at every replica that believes it has the key: deposed leaders, replicas that have not
//! applied a split or a merge, replicas that were removed, and those under repair.
//!
//! It uses every way to read: raw keys, snapshots at a timestamp, which a replica may answer alone if it takes that timestamp for
//! resolved, and a change feed. A replica may refuse. What it does answer goes into the histories that are checked at the end.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join;
use kontiki_shards::{Descriptor, Operation, RangeId, Span, StoreId, Target};
use kontiki_txn::Timestamp;

use super::worker::Worker;
use super::{lists, raw};
use crate::shards::site::Site;

/// A probe uses this many consecutive numbers for its clients.
pub const CLIENTS: u64 = 3;
/// The pauses before the rounds of reads, in milliseconds. A deposed leader resolves timestamps only from time to time.
const PAUSES_MS: [u64; 4] = [0, 150, 300, 500];
/// How long the feed stays open.
const FEED_TIME: Duration = Duration::from_secs(2);
/// A merge may wait for the replica that is partitioned, so the probe goes on after this time.
const RESHAPE_TIMEOUT: Duration = Duration::from_millis(700);

/// A change of bounds that the deposed leader misses.
#[derive(Clone, Copy, Debug)]
pub enum Reshape {
    Split,
    Merge,
}

/// Which keys a probe uses, and what it knows of their range.
#[derive(Debug)]
pub struct Probe {
    pub first_client: u64,
    pub raw_key: Option<u64>,
    pub list: Option<u64>,
    /// The range before the change. Its voters are also asked with these old bounds.
    pub former: Option<Descriptor>,
    /// A leader that was just partitioned from its followers. The writes avoid it.
    pub deposed: Option<StoreId>,
    pub reshape: Option<Reshape>,
    /// Reached when the reads begin.
    pub mark: Option<&'static str>,
}

pub async fn run(site: Arc<Site>, probe: Probe) {
    site.journal.say("probe", format!("{probe:?}"));
    join(probe_raw_key(&site, &probe), probe_list(&site, &probe)).await;
}

async fn probe_raw_key(site: &Arc<Site>, probe: &Probe) {
    let Some(number) = probe.raw_key else { return };
    let mut worker = Worker::partitioned_from(site, probe.first_client, probe.deposed);
    let reader = Worker::new(site, probe.first_client + 2);
    let bound = raw::bound(site.habits.space, number);
    // Raw keys of version 1 are no valid bounds beside transactions.
    if site.habits.space == kontiki_shards::Space::Encoded {
        reshape(&worker, probe, &bound).await;
    }
    raw::put(&worker, &worker.client.raw(site.habits.space), number).await;
    ask_replicas(&mut worker, reader, probe, &bound, move |reader, target| async move {
        raw::get_at(&reader, target, number).await;
    })
    .await;
}

async fn probe_list(site: &Arc<Site>, probe: &Probe) {
    let Some(list) = probe.list else { return };
    let mut worker = Worker::partitioned_from(site, probe.first_client + 1, probe.deposed);
    let mut reader = Worker::new(site, probe.first_client + 2);
    let feed = follow(reader.fork(), list);
    let write_and_read = async {
        let bound = lists::bound(list);
        reshape(&worker, probe, &bound).await;
        let commit = lists::append(&mut worker, list).await;
        // Also if this write has failed, because others may have succeeded.
        if let Ok(at) = worker.client.timestamp().await {
            ask_replicas(&mut worker, reader, probe, &bound, move |reader, target| async move {
                lists::read_at(&reader, target, list, at).await;
            })
            .await;
        }
        commit
    };
    let (commit, (delivered, resolved)) = join(write_and_read, feed).await;
    match commit.filter(|commit| *commit <= resolved) {
        Some(commit) if delivered.contains(&commit) => site.reach("shards: feed checked across a change"),
        Some(commit) => {
            let what = format!("a feed of list {list} is resolved up to {resolved}, but lacks the commit at {commit}");
            site.fail("the feed has every change", what);
        }
        None => {}
    }
}

async fn reshape(worker: &Worker, probe: &Probe, bound: &Bytes) {
    let Some(reshape) = probe.reshape else { return };
    let operation = |_: &Descriptor| match reshape {
        Reshape::Split => Operation::Split(vec![bound.clone()]),
        Reshape::Merge => Operation::Merge,
    };
    let result = worker.site.spawner.timeout(RESHAPE_TIMEOUT, worker.client.at_key(bound, operation)).await;
    worker.say(format_args!("orders a {reshape:?}: {:?}", result.map(|result| result.map(drop))));
}

/// Follows a list from now on, for a while. Returns the commits that the feed has delivered, and its resolved timestamp.
fn follow(worker: Worker, list: u64) -> impl Future<Output = (BTreeSet<Timestamp>, Timestamp)> {
    // This is taken before the future runs, so that it is before the start of the probe's transaction.
    let after = worker.site.state().timestamps.newest();
    let until = worker.site.spawner.now() + FEED_TIME;
    async move {
        let spawner = &worker.site.spawner;
        let mut feed = worker.client.feed(&Span::new(lists::key(list), lists::key(list + 1)), after);
        let mut commits = BTreeSet::new();
        let mut resolved = after;
        while let Some(Ok(batch)) = spawner.timeout(until.saturating_sub(spawner.now()), feed.next()).await {
            commits.extend(batch.changes.iter().map(|change| change.commit));
            resolved = batch.resolved;
        }
        (commits, resolved)
    }
}

/// Makes some rounds of reads. Each read is a task of its own, because a stale replica may keep it waiting.
async fn ask_replicas<F: Future<Output = ()> + Send + 'static>(
    worker: &mut Worker,
    mut reader: Worker,
    probe: &Probe,
    bound: &[u8],
    read: impl Fn(Worker, Target) -> F,
) {
    let site = worker.site.clone();
    for (round, pause) in PAUSES_MS.into_iter().enumerate() {
        site.spawner.sleep(Duration::from_millis(pause)).await;
        if site.state().rests {
            return;
        }
        let mut replicas = holders(&site, bound, round == 0);
        if round == 0 {
            probe.mark.into_iter().for_each(|mark| site.reach(mark));
            for range in probe.former.iter().filter(|range| range.span.contains(bound)) {
                replicas.extend(range.voters.iter().map(|store| (*store, range.id, range.epoch.version)));
            }
        }
        for (store, range, version) in replicas {
            let any_replica = !worker.random.one_in(4);
            site.spawner.spawn(read(reader.fork(), Target { range, version, store: Some(store), any_replica }));
        }
    }
}

/// The replicas that believe they have a key, each with the version of its own bounds: all of them, or only those that are behind
/// another one.
fn holders(site: &Site, bound: &[u8], includes_current: bool) -> BTreeSet<(StoreId, RangeId, u64)> {
    let mut all = Vec::new();
    for (store, replicas) in site.stores.replicas() {
        let holding = replicas.into_iter().filter(|replica| replica.descriptor.span.contains(bound));
        all.extend(holding.map(|replica| (store, replica)));
    }
    let mut chosen = BTreeSet::new();
    for (store, replica) in &all {
        let range = &replica.descriptor;
        let others = || all.iter().map(|(_, other)| other);
        let of_same_range = || others().filter(|other| other.descriptor.id == range.id);
        let has_old_bounds = others().any(|other| other.descriptor.epoch.version > range.epoch.version);
        let has_old_term = of_same_range().any(|other| other.term > replica.term);
        let lacks_entries = of_same_range().any(|other| other.applied > replica.applied);
        if has_old_bounds {
            site.reach("shards: replica with old bounds asked");
        }
        if has_old_term && replica.leads {
            site.reach("shards: deposed leader asked");
        }
        if includes_current || has_old_bounds || has_old_term || lacks_entries {
            chosen.insert((*store, range.id, range.epoch.version));
        }
    }
    chosen
}
