//! The checks must refuse histories that were made illegal by hand, and accept those that only look odd.

use kontiki_lincheck::{RegisterCall, RegisterOutput};
use kontiki_shards::{Descriptor, RangeId, RangeInfo, ReplicaStatus, Span, StoreId};
use kontiki_txn::Timestamp;

use super::isolation::{self, Fate, Lists, Record};
use super::keys::{ABSENT, KeyHistory};
use super::layout::{self, Replicas};
use super::timestamps::Timestamps;

/// Reads lists such as `x12 y`: list x has the elements 1 and 2, and list y is empty.
fn lists(text: &str) -> Lists {
    let list =
        |word: &str| (u64::from(word.as_bytes()[0]), word.bytes().skip(1).map(|b| u64::from(b - b'0')).collect());
    text.split_whitespace().map(list).collect()
}

fn txn(start: u64, reads: &str, appends: &str, fate: Fate) -> Record {
    Record { reads: lists(reads), appends: lists(appends), fate, ..Record::new(Timestamp(start)) }
}

fn at(commit: u64) -> Fate {
    Fate::Committed(Timestamp(commit))
}

fn reader(start: u64, reads: &str) -> Record {
    txn(start, reads, "", Fate::Aborted)
}

#[track_caller]
fn refused(name: &str, history: &[Record], end: &str) {
    let why = isolation::check(history, &lists(end)).unwrap_err();
    assert!(why.starts_with(&format!("{name}:")), "{why}");
}

#[test]
fn snapshot_isolation_permits_write_skew_and_either_end_of_an_unknown_commit() {
    let skew = [txn(1, "x y", "x1", at(3)), txn(2, "x y", "y2", at(4)), reader(3, "x1 y"), reader(2, "x y")];
    assert_eq!(isolation::check(&skew, &lists("x1 y2")), Ok(()));
    for end in ["", "x1 y2"] {
        assert_eq!(isolation::check(&[txn(1, "x y", "x1 y2", Fate::Unknown)], &lists(end)), Ok(()));
    }
}

#[test]
fn a_pessimistic_lock_sees_more_than_the_snapshot_but_misses_nothing() {
    let first = txn(2, "x y", "x1 y2", at(3));
    let second = |locked| Record { locked: lists(locked), ..txn(1, "x", "y3", at(4)) };
    assert_eq!(isolation::check(&[first.clone(), second("y2")], &lists("x1 y23")), Ok(()));
    refused("G-single", &[first, second("y")], "x1 y23");
}

#[test]
fn what_was_not_committed_must_not_be_seen() {
    refused("G1a", &[txn(1, "", "x1", Fate::Aborted), reader(2, "x1")], "");
    refused("G1a", &[txn(1, "", "x1", Fate::Aborted)], "x1");
    refused("G1b", &[txn(1, "", "x12", at(2)), reader(3, "x1")], "x12");
    refused("unknown element", &[txn(1, "", "x1", at(2))], "x1 y1");
    refused("duplicate", &[txn(1, "", "x1", at(2))], "x11");
}

#[test]
fn what_was_committed_or_seen_must_stay() {
    refused("lost transaction", &[txn(1, "x", "x1", at(3)), txn(2, "x", "x2", at(4))], "x2");
    refused("half a transaction", &[txn(1, "", "x1 y2", Fate::Unknown)], "y2");
    refused("incompatible order", &[txn(1, "", "x1", Fate::Unknown), reader(2, "x1")], "");
}

#[test]
fn cycles_without_two_adjacent_anti_dependencies_are_refused() {
    refused("G0", &[txn(1, "", "x1 y1", at(3)), txn(2, "", "x2 y2", at(4))], "x12 y21");
    refused("G1c", &[txn(1, "y2", "x1", at(3)), txn(2, "x1", "y2", at(4))], "x1 y2");
    refused("G-single", &[txn(1, "", "x1 y2", at(2)), reader(3, "x1 y")], "x1 y2");
    refused("G-single", &[txn(1, "x", "x1", at(3)), txn(2, "x", "x2", at(4))], "x12");
    let long_fork = [txn(1, "", "x1", at(3)), txn(2, "", "y2", at(4)), reader(5, "x1 y"), reader(6, "x y2")];
    refused("G-nonadjacent", &long_fork, "x1 y2");
}

#[test]
fn reads_must_agree_with_the_timestamps_of_commits() {
    let name = "commit timestamps";
    refused(name, &[txn(1, "", "x1", at(5)), reader(5, "x")], "x1");
    refused(name, &[txn(1, "", "x1", at(5)), reader(4, "x1")], "x1");
    refused(name, &[txn(1, "", "x1", Fate::Unknown), reader(4, "x1"), reader(6, "x")], "x1");
    refused(name, &[txn(1, "", "x1", at(5)), txn(2, "", "x2", at(4))], "x12");
    refused(name, &[txn(5, "", "x1", at(5))], "x1");
}

#[test]
fn timestamps_must_be_unique_and_follow_real_time() {
    let mut issued = Timestamps::default();
    assert_eq!(issued.add(Timestamp(0), 3, Timestamp(12)), Ok(()));
    assert_eq!(issued.add(Timestamp(0), 2, Timestamp(9)), Ok(()), "concurrent requests end in any order");
    assert!(issued.add(Timestamp(0), 2, Timestamp(13)).is_err(), "12 was handed out");
    assert!(issued.add(issued.newest(), 1, Timestamp(5)).is_err());
}

#[test]
fn a_stale_read_of_a_raw_key_is_refused() {
    let mut history = KeyHistory::default();
    let invoke = history.now();
    history.add(invoke, 3, RegisterCall::Write(7), Some(RegisterOutput::Written));
    history.read(invoke, 3, ABSENT);
    assert_eq!(history.check(), Ok(true), "this read began before the write ended");
    let invoke = history.now();
    history.read(invoke, 3, ABSENT);
    assert!(history.check().is_err());
}

#[test]
fn a_layout_with_any_flaw_is_not_settled() {
    let range = |id, start: &'static str, end: &'static str| {
        let (span, voters) = (Span::new(start, end), [1, 2, 3].map(StoreId).to_vec());
        let descriptor = Descriptor { id: RangeId(id), span, voters, ..Descriptor::default() };
        RangeInfo { descriptor, leader: Some(StoreId(1)), ..RangeInfo::default() }
    };
    let replica =
        |range: &RangeInfo, leads| ReplicaStatus { descriptor: range.descriptor.clone(), applied: 5, term: 1, leads };
    let ranges = [range(2, "", "m"), range(3, "m", "")];
    let of = |store| ranges.iter().filter(|_| store < 4).map(|range| replica(range, store == 1)).collect();
    let stores: Replicas = (1..=4).map(|store| (StoreId(store), of(store))).collect();
    assert_eq!(layout::is_settled(&ranges, &stores), Ok(()));

    for second in [range(3, "n", ""), range(3, "l", ""), range(3, "m", "z")] {
        assert!(layout::covers_all_keys(&[range(2, "", "m"), second]).is_err());
    }
    let is_refused = |store, change: &dyn Fn(&mut Vec<ReplicaStatus>)| {
        let mut stores = stores.clone();
        change(stores.get_mut(&StoreId(store)).unwrap());
        layout::is_settled(&ranges, &stores).is_err()
    };
    assert!(is_refused(2, &|replicas| replicas.clear()));
    assert!(is_refused(2, &|replicas| replicas[0].leads = true));
    assert!(is_refused(1, &|replicas| replicas[0].leads = false));
    assert!(is_refused(3, &|replicas| replicas[1].applied = 4));
    assert!(is_refused(4, &|replicas| replicas.push(replica(&ranges[0], false))));
    assert!(is_refused(4, &|replicas| replicas.push(replica(&range(9, "x", ""), false))));
}
