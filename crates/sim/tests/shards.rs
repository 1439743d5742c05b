//! Sharded clusters keep their promises under faults, and the same seed gives the same run.

use std::time::Duration;

use kontiki_sim::{Order, Report, Summary, run, shards};

use crate::effort;

fn order(seed: u64, script: Option<&str>) -> Order {
    Order { seed, profile: shards::PROFILE.to_owned(), script: script.map(str::to_owned), planted: 0 }
}

#[track_caller]
fn holds(order: &Order) -> Report {
    let report = run(order, None).unwrap();
    assert_eq!(report.failure, None, "{order:?}");
    report
}

#[test]
fn some_seeds_hold_while_ranges_are_split_merged_and_moved() {
    let mut summary = Summary::default();
    (0..2).for_each(|seed| summary.add(&holds(&order(seed, None))));
    for mark in ["shards: split", "shards: merge", "shards: move", "shards: commit", "shards: rows compared"] {
        assert!(summary.marks.contains_key(mark), "{mark}: {summary:?}");
    }
}

#[test]
fn a_seed_is_the_same_run_in_another_thread_and_with_a_trace() {
    let elsewhere = std::thread::spawn(|| holds(&order(2, None)));
    let mut times = Vec::new();
    let watched = run(&order(2, None), Some(&mut |line| times.push(line.at_us))).unwrap();
    assert!(times.len() > 1_000 && times.is_sorted(), "{} lines", times.len());
    assert_eq!(watched, elsewhere.join().unwrap());
}

#[test]
fn the_replicas_of_a_store_that_has_lost_its_disk_are_replaced() {
    // Only the one store loses its disk that the seed has chosen for that.
    let script: String = (1..=6).map(|store| format!("15.0 wipe n{store}\n")).collect();
    let report = holds(&order(3, Some(&script)));
    for mark in ["shards: disk lost", "shards: replica of a dead store replaced", "shards: dead store removed"] {
        assert!(report.marks.contains_key(mark), "{mark}: {report:?}");
    }
}

#[test]
fn twice_as_many_stores_take_far_more_writes() {
    let [three, six] = [3, 6].map(|stores| shards::throughput(stores, Duration::from_secs(1)).unwrap());
    assert!(2 * three.writes_per_second > three.limit, "{three:?}");
    assert!(2 * six.writes_per_second > 3 * three.writes_per_second, "{three:?} and {six:?}");
}

#[test]
fn a_wrong_clock_a_second_cluster_and_an_old_directory_do_no_harm() {
    for (seed, mistake) in (0..).zip(["wrong-clock", "second-cluster", "directory-put-back"]) {
        let report = holds(&Order { profile: shards::MISTAKES.to_owned(), ..order(seed, None) });
        assert!(report.faults.contains_key(mistake), "{report:?}");
    }
}

#[test]
fn many_stores_spread_their_ranges_over_three_zones_and_come_to_rest() {
    let stores = effort::size(15, 100);
    let (fewest, most) = shards::spread_over_zones(stores, 2 * stores).unwrap();
    assert!(fewest >= 4 && most <= 8, "stores have {fewest} to {most} replicas, and 6 on average");
}

#[test]
fn idle_ranges_sleep_while_a_feed_follows_them() {
    let (awake, behind) = shards::awake_under_a_feed().unwrap();
    assert!(awake <= 1 && behind < Duration::from_secs(1), "{awake} groups with placement, and {behind:?} behind");
}

#[test]
fn a_commit_wakes_one_of_many_transactions_on_a_key_and_none_starves() {
    const CLIENTS: u64 = 32;
    const COMMITS: u64 = 5;
    let contention = shards::contend_for_one_key(CLIENTS, COMMITS).unwrap();
    let mut turns = contention.turns.concat();
    turns.sort_unstable();
    assert_eq!(turns, Vec::from_iter(0..CLIENTS * COMMITS), "each transaction reads the result of the one before it");
    for turns in &contention.turns {
        let longest_wait = turns.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap();
        assert!(longest_wait <= 2 * CLIENTS + 2, "other clients went first too often: {turns:?}");
    }
    // If each commit woke all waiters, every transaction would wait about as many times as there are clients.
    assert!((CLIENTS..6 * CLIENTS * COMMITS).contains(&contention.lock_waits), "{} waits", contention.lock_waits);
}
