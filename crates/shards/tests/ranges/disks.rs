//! Real files: their space comes back, and damage in them costs a range at most.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::{Error, Operation, Placement, Request, Response, Settings, Span, StoreId, TxnOptions, Warning};
use kontiki_world::Random;

use crate::copy::{copy_over, finish_move};
use crate::support::{Cluster, key, settings, until};

const KEYS: u32 = 300;

fn value(number: u32) -> Bytes {
    let mut random = Random::new(number.into());
    (0..2_000).map(|_| random.below(256) as u8).collect()
}

/// Two ranges with values that do not compress, all in tables.
async fn filled(stores: usize) -> Cluster {
    let mut settings = Settings { memory_bytes: 64 << 10, merge_after: Duration::from_secs(600), ..settings() };
    settings.engine.scrub_round = Duration::from_secs(1);
    let cluster = Cluster::start(stores, settings).await;
    cluster.split(key(KEYS / 2)).await;
    let raw = &cluster.raw;
    futures_util::future::join_all((0..KEYS).map(|at| async move { raw.put(key(at), value(at)).await.unwrap() })).await;
    let is_saved = |store| (0..KEYS).step_by(29).chain([KEYS - 1]).all(|at| !places(&cluster, store, at).is_empty());
    until("all is saved", async || cluster.stores.ids().into_iter().all(is_saved)).await;
    cluster
}

fn tables(cluster: &Cluster, store: StoreId) -> Vec<(PathBuf, Vec<u8>)> {
    let files = std::fs::read_dir(cluster.dir.path().join(format!("store{store}/tables"))).unwrap();
    files
        .filter_map(|file| Some(file.ok()?.path()))
        .filter_map(|path| Some((path.clone(), std::fs::read(path).ok()?)))
        .collect()
}

/// The files of a store that have a value, and where.
fn places(cluster: &Cluster, store: StoreId, number: u32) -> Vec<(PathBuf, usize)> {
    let value = value(number);
    let find =
        |(path, bytes): (PathBuf, Vec<u8>)| Some((path, bytes.windows(16).position(|it| it == &value[500..516])?));
    tables(cluster, store).into_iter().filter_map(find).collect()
}

/// Changes a byte of a value, wherever the store has it now. False if it has none that is whole.
fn damage(cluster: &Cluster, store: StoreId, number: u32) -> bool {
    let flip = |(path, at): &(PathBuf, usize)| {
        File::options()
            .write(true)
            .open(path)
            .and_then(|file| file.write_all_at(&[!value(number)[500]], *at as u64))
            .is_ok()
    };
    places(cluster, store, number).iter().filter(|place| flip(place)).count() > 0
}

async fn damage_while_stopped(cluster: &mut Cluster, store: StoreId, number: u32) {
    cluster.stores.stop(store).await;
    assert!(damage(cluster, store, number));
    cluster.stores.restart(store).await.unwrap();
}

fn is_damaged(cluster: &Cluster, store: StoreId) -> bool {
    cluster.stores.store(store).warnings().iter().any(|warning| matches!(warning, Warning::RowsDamaged { .. }))
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_keys_and_spans_give_their_space_back() {
    let cluster = filled(1).await;
    let bytes = || tables(&cluster, StoreId(1)).iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
    cluster.raw.delete_span(Span::new(key(100), key(KEYS))).await.unwrap();
    until("the span is gone", async || bytes() < 240_000).await;
    for number in (0..100).filter(|number| number % 4 > 0) {
        cluster.raw.delete(key(number)).await.unwrap();
    }
    until("the keys are gone", async || bytes() < 60_000).await;
    assert_eq!(cluster.raw.scan(Span::default(), u32::MAX).await.unwrap().len(), 25);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scrub_finds_damage_and_only_its_range_is_fetched() {
    let mut cluster = filled(3).await;
    damage_while_stopped(&mut cluster, StoreId(2), 29).await;
    let store = cluster.stores.store(StoreId(2));
    until("it is repaired", async || store.disk().repairs > 0 && !is_damaged(&cluster, StoreId(2))).await;
    until("the replicas are compared", async || store.disk().comparisons > 1).await;
    assert_eq!((store.disk().repairs, store.disk().mismatches), (1, 0));
    for range in cluster.ranges().await.iter().map(|range| range.descriptor.id) {
        assert!(store.rows(range).unwrap() == cluster.stores.store(StoreId(1)).rows(range).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_does_not_forget_that_two_replicas_differ() {
    let mut cluster = filled(2).await;
    let (first, second) = (value(KEYS).slice(..64), value(KEYS + 1).slice(..64));
    cluster.raw.put(Bytes::from("a"), first.clone()).await.unwrap();
    cluster.raw.put(Bytes::from("b"), second.clone()).await.unwrap();
    let comparisons = cluster.stores.store(StoreId(2)).disk().comparisons;
    until("both have the keys", async || cluster.stores.store(StoreId(2)).disk().comparisons > comparisons + 2).await;
    cluster.stores.stop(StoreId(2)).await;
    for (path, mut bytes) in tables(&cluster, StoreId(2)) {
        let find = |value: &Bytes| bytes.windows(32).position(|it| it == &value[8..40]);
        let Some((wrong, later)) = find(&first).zip(find(&second)) else { continue };
        // One wrong bit, and four bytes that keep the checksum of the block.
        let difference = [&[1][..], &vec![0; later - wrong - 1]].concat();
        let repair = (!crc32c::crc32c_append(!0, &difference)).to_le_bytes();
        bytes[wrong] ^= 1;
        bytes[later..].iter_mut().zip(repair).for_each(|(byte, mask)| *byte ^= mask);
        std::fs::write(path, bytes).unwrap();
    }
    cluster.stores.restart(StoreId(2)).await.unwrap();
    let differs = |cluster: &Cluster| {
        cluster.stores.store(StoreId(2)).warnings().iter().any(|it| matches!(it, Warning::ReplicasDiffer { .. }))
    };
    until("the difference is noticed", async || differs(&cluster)).await;

    // Without the other store, there is no new comparison.
    cluster.stores.stop(StoreId(1)).await;
    cluster.stores.stop(StoreId(2)).await;
    cluster.stores.restart(StoreId(2)).await.unwrap();
    assert!(differs(&cluster));
}

/// Three stores that have all lost the block with key 29.
async fn damaged_everywhere() -> Cluster {
    let cluster = filled(3).await;
    let stores = cluster.stores.ids();
    // The first that finds it may give its replica up, and waits in vain. The others keep theirs, and are a quorum.
    until("the reader is told", async || {
        let is_hit = stores.iter().filter(|store| damage(&cluster, **store, 29)).count() > 0;
        let is_found = stores.iter().filter(|store| is_damaged(&cluster, **store)).count() >= 2;
        !is_hit && is_found && cluster.raw.get(key(29)).await.is_err_and(|error| matches!(error, Error::Storage(_)))
    })
    .await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_in_all_replicas_costs_only_the_keys_of_its_block() {
    let cluster = damaged_everywhere().await;
    // If the replicas got this entry, each would have to give up its state.
    let refusal = cluster.raw.delete_span(Span::new(key(29), key(30))).await.unwrap_err();
    assert!(matches!(refusal, Error::Storage(_)), "{refusal}");
    for number in (0..KEYS).filter(|number| number.abs_diff(29) > 2) {
        assert_eq!(cluster.raw.get(key(number)).await.unwrap(), Some(value(number)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_all_replicas_have_lost_can_be_deleted() {
    let cluster = damaged_everywhere().await;
    cluster.raw.delete_span(Span::new(key(26), key(40))).await.unwrap();
    until("it is gone", async || cluster.stores.ids().into_iter().all(|store| !is_damaged(&cluster, store))).await;
    assert_eq!(cluster.raw.scan(Span::default(), u32::MAX).await.unwrap().len(), KEYS as usize - 14);
}

#[tokio::test(flavor = "multi_thread")]
async fn history_is_not_dropped_for_corruption_that_a_stopped_store_could_repair() {
    let mut cluster = filled(3).await;
    for number in KEYS..KEYS + 100 {
        let name = format!("a{number}");
        cluster.client.run(TxnOptions::default(), async |txn| txn.put(&name, value(number)).await).await.unwrap();
    }
    let corrupt = KEYS + 20;
    let running = [StoreId(1), StoreId(2)];
    until("it is saved", async || running.iter().all(|store| !places(&cluster, *store, corrupt).is_empty())).await;
    let before = cluster.client.timestamp().await.unwrap();
    cluster.stores.store(StoreId(1)).hold_safe_point("consumer".into(), before, 3_600).await.unwrap();
    cluster.stores.stop(StoreId(3)).await;
    let is_missed = async |store: StoreId| {
        let status = cluster.client.call_store(store, Request::Placement(Placement::Cluster)).await;
        matches!(status, Ok(Response::Cluster(status)) if !status.stores[2].is_up)
    };
    until("both miss the third store", async || is_missed(running[0]).await && is_missed(running[1]).await).await;
    until("both running stores have found corruption", async || {
        let is_hit = running.iter().filter(|store| damage(&cluster, **store, corrupt)).count() > 0;
        !is_hit && running.iter().all(|store| is_damaged(&cluster, *store))
    })
    .await;

    // Whether the transactions meet the corrupt block depends on the layout of the tables.
    let destroy = |_: &_| Operation::Destroy(Span::with_prefix(b"a"));
    drop(cluster.client.at_key(&kontiki_txn::key::encode(b"a"), destroy).await);
    assert_eq!(cluster.client.policy().await.unwrap().discontinuities, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_alone_remembers_its_damage_until_the_keys_are_deleted() {
    let mut cluster = filled(1).await;
    damage_while_stopped(&mut cluster, StoreId(1), 29).await;
    let error = cluster.raw.get(key(29)).await.unwrap_err();
    assert!(matches!(&error, Error::Storage(text) if text.contains(".table is corrupt")), "{error}");
    until("it is reported", async || is_damaged(&cluster, StoreId(1))).await;
    assert_eq!(cluster.raw.get(key(40)).await.unwrap(), Some(value(40)));
    cluster.raw.delete_span(Span::new(key(20), key(40))).await.unwrap();
    until("it is gone", async || !is_damaged(&cluster, StoreId(1))).await;
    assert_eq!(cluster.raw.scan(Span::default(), u32::MAX).await.unwrap().len(), KEYS as usize - 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_that_are_deleted_under_a_running_store_are_written_again() {
    let mut cluster = filled(1).await;
    for (path, _) in tables(&cluster, StoreId(1)) {
        drop(std::fs::remove_file(path)); // a merge may have been faster
    }
    let is_back = || (0..KEYS).step_by(7).chain([KEYS - 1]).all(|at| !places(&cluster, StoreId(1), at).is_empty());
    until("they are back", async || is_back()).await;
    cluster.stores.stop(StoreId(1)).await;
    cluster.stores.restart(StoreId(1)).await.unwrap();
    assert_eq!(cluster.raw.scan(Span::default(), u32::MAX).await.unwrap().len(), KEYS as usize);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_was_copied_in_two_passes_has_exactly_its_last_keys() {
    let mut settings = Settings { memory_bytes: 64 << 10, ..settings() };
    settings.engine.trailing_entries = 0;
    let mut cluster = Cluster::start(1, settings).await;
    cluster.fill(0..KEYS).await;
    let original = cluster.dir.path().join("store1");
    let copy = cluster.dir.path().join("copy");
    copy_over(&original, &copy);
    cluster.raw.delete_span(Span::new(key(0), key(KEYS))).await.unwrap();
    let has_segment = |number| original.join("log").join(kontiki_log::segment_name(number)).exists();
    until("the log has dropped the copied segment and the next one", async || {
        cluster.raw.put(key(0), vec![7; 200_000]).await.unwrap();
        !has_segment(1) && !has_segment(2)
    })
    .await;
    cluster.fill(0..10).await;
    cluster.stores.stop(StoreId(1)).await;
    finish_move(&original, &copy);
    let copied_tables = tables(&cluster, StoreId(1));

    cluster.stores.restart(StoreId(1)).await.unwrap();
    cluster.assert_has(0..10).await;
    assert!(!has_segment(1) && !is_damaged(&cluster, StoreId(1)));
    until("stale tables are removed", async || copied_tables.iter().any(|(path, _)| !path.exists())).await;
}

#[tokio::test]
async fn small_and_large_reads_of_uncached_rows_return_all_of_them() {
    let settings = Settings { cache_bytes: 1 << 20, range_bytes: 64 << 20, ..settings() };
    let mut cluster = Cluster::start(1, settings).await;
    // Blocks of more than a megabyte are always left to the reader threads.
    let large: Bytes = (0..600).map(value).collect::<Vec<_>>().concat().into();
    for number in 0..5 {
        cluster.raw.put(key(number), large.clone()).await.unwrap();
    }
    let store = cluster.stores.ids()[0];
    cluster.stores.stop(store).await;
    cluster.stores.restart(store).await.unwrap();
    for count in [1, 5] {
        let expected: Vec<_> = (0..count).map(|number| (key(number), large.clone())).collect();
        assert!(cluster.raw.scan(Span::default(), count).await.unwrap() == expected);
    }
}
