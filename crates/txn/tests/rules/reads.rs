//! Reads, and the garbage that they no longer need.

use std::cell::Cell;

use bytes::Bytes;
use kontiki_txn::*;

use crate::range::*;

#[test]
fn a_read_is_stopped_only_by_a_change_that_may_commit_before_it() {
    let mut range = Range::default();
    for key in ["a", "b", "c", "d"] {
        range.set(key, "old", 1, 2);
    }
    range.prewrite(Prewrite { min_commit: ts(15), ..prewrite(10, &[("a", "new"), ("b", "")]) });
    range.prewrite(with_kind(MutationKind::Lock, prewrite(10, &[("c", "")])));
    range.prewrite(Prewrite { secondaries: Some(vec![]), ..prewrite(11, &[("d", "new")]) });
    let see = |view: View| ["a", "b", "c", "d"].map(|key| range.see(key, view.clone()));
    assert_eq!(see(view(9)), ["old"; 4]);
    assert_eq!(see(view(14)), ["old", "old", "old", "locked"]);
    assert_eq!(see(view(15)), ["locked", "locked", "old", "locked"]);
    assert_eq!(see(view(u64::MAX)), ["old", "locked", "old", "locked"]);
    assert_eq!(see(View { resolved: vec![ts(10)], ..view(15) }), ["old", "old", "old", "locked"]);
    assert_eq!(see(View { committed: vec![ts(10), ts(11)], ..view(15) }), ["new", "-", "old", "new"]);
    assert_eq!(see(View { isolation: Isolation::ReadCommitted, ..view(15) }), ["old"; 4]);
    assert_eq!(see(View { isolation: Isolation::CheckNewer, ..view(9) }), ["newer", "newer", "old", "newer"]);
    assert_eq!(see(View { isolation: Isolation::CheckNewer, ..view(1) })[2], "newer");

    let locks = |until, limit| match range.read(Read::Locks { start: bytes("b"), end: Bytes::new(), until, limit }) {
        Reply::Locks(locks) => locks.into_iter().map(|lock| lock.key).collect::<Vec<_>>(),
        other => panic!("{other:?}"),
    };
    assert_eq!([locks(ts(10), 0), locks(ts(11), 1)], [keys(&["b", "c"]), keys(&["b"])]);
}

/// Counts iterators and the rows that are taken from them.
struct Counting<'a>(&'a Memory, Cell<usize>, Cell<usize>);

impl Snapshot for Counting<'_> {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        self.1.set(self.1.get() + 1);
        self.0.get(column, key)
    }

    fn scan(&self, column: Column, start: &[u8], end: &[u8], reverse: bool) -> Rows<'_> {
        self.1.set(self.1.get() + 1);
        Box::new(self.0.scan(column, start, end, reverse).inspect(|_| self.2.set(self.2.get() + 1)))
    }
}

#[test]
fn a_scan_seeks_only_past_a_key_with_many_versions() {
    let mut range = Range::default();
    for number in 0..100 {
        for version in 0..if number == 50 { 1000 } else { 2 } {
            range.set(&format!("{number:02}"), &version.to_string(), 2 * version + 1, 2 * version + 2);
        }
    }
    for reverse in [false, true] {
        let rows = Counting(&range.rows, Cell::new(0), Cell::new(0));
        let (start, end) = (Bytes::new(), Bytes::new());
        let scan = Read::Scan { start, end, limit: 1000, reverse, keys_only: false, view: view(1000) };
        let Reply::Pairs(pairs) = read(&rows, &scan, Timestamp::ZERO).unwrap() else { panic!() };
        assert_eq!((pairs.len(), &pairs[50 - usize::from(reverse)].found), (100, &Ok((bytes("499"), ts(1000)))));
        assert!(rows.1.get() <= 4 && rows.2.get() < 230, "{:?} seeks, {:?} rows", rows.1, rows.2);
    }
}

#[test]
fn nothing_begins_before_the_safe_point() {
    let mut range = Range::default();
    range.bounds.safe_point = ts(10);
    let too_old = KeyError::TooOld { at: ts(9), safe_point: ts(10) };
    assert_eq!(refusal(range.read(Read::Get { keys: vec![], view: view(9) })), too_old);
    assert_eq!(refusal(range.prewrite(prewrite(9, &[("a", "1")]))), too_old);
    assert_eq!(refusal(range.write(Write::Acquire(Acquire { start: ts(9), ..Acquire::default() }))), too_old);
    assert_eq!(refusal(range.commit("a", 9, 11)), too_old);

    range.roll_back("a", 10);
    range.write(Write::CollectGarbage { keys: keys(&["a"]) });
    assert!(matches!(refusal(range.prewrite(prewrite(10, &[("a", "1")]))), KeyError::Conflict { .. }));
}

#[test]
fn a_deleted_key_is_collected_in_steps_and_never_reappears() {
    let (mut range, long) = (Range::default(), "v".repeat(300));
    for version in 0..600 {
        range.set("a", &long, 2 * version + 1, 2 * version + 2);
    }
    range.set("a", "", 2000, 2001);
    range.set("b", "kept", 1, 2);
    range.bounds.safe_point = ts(3000);
    for left in [345, 89, 0] {
        assert_eq!(find_garbage(&range.rows, &[], ts(3000), 1000).unwrap(), (keys(&["a"]), None));
        range.write(Write::CollectGarbage { keys: keys(&["a", "b"]) });
        assert_eq!((range.history("a").1.len(), range.get("a", 3000)), (left, "-".into()));
    }
    assert_eq!(find_garbage(&range.rows, &[], ts(3000), 1000).unwrap(), (vec![], None));
    assert_eq!((range.count(Column::Data), range.get("b", 3000)), (0, "kept".into()));
}
