//! Pessimistic locks.

use kontiki_txn::*;

use crate::range::*;

fn acquire(key: &str, start: u64, for_update: u64) -> Acquire {
    let (keys, primary) = (vec![(bytes(key), false)], bytes(key));
    Acquire { keys, primary, start: ts(start), ttl: 100, for_update: ts(for_update), ..Acquire::default() }
}

fn guarded(guard: Guard, key: &str, start: u64, for_update: u64) -> Prewrite {
    let mut request = Prewrite { for_update: Some(ts(for_update)), ..prewrite(start, &[(key, "new")]) };
    request.mutations[0].guard = guard;
    request
}

fn acquired(value: &str, conflict: Option<u64>) -> Reply {
    Reply::Acquired(vec![Acquired { exists: !value.is_empty(), value: bytes(value), conflict: conflict.map(ts) }])
}

fn is_lost(reply: Reply) -> bool {
    matches!(refusal(reply), KeyError::PessimisticLockLost { .. })
}

#[test]
fn a_lock_stops_writers_but_not_readers() {
    let mut range = Range::default();
    range.set("a", "old", 11, 12);
    let stale = refusal(range.write(Write::Acquire(acquire("a", 10, 10))));
    assert!(matches!(stale, KeyError::Conflict { reason: ConflictReason::PessimisticRetry, .. }));
    assert_eq!(range.write(Write::Acquire(Acquire { values: true, ..acquire("a", 10, 13) })), acquired("old", None));
    assert!(matches!(refusal(range.write(Write::Acquire(acquire("a", 14, 14)))), KeyError::Locked(_)));
    assert!(matches!(refusal(range.prewrite(prewrite(14, &[("a", "other")]))), KeyError::Locked(_)));
    assert_eq!(range.get("a", 20), "old");

    range.write(Write::Heartbeat { primary: bytes("a"), start: ts(10), ttl: 500 });
    assert_eq!(range.prewrite(guarded(Guard::Lock, "a", 10, 13)), LOCKED);
    assert_eq!(range.history("a").0.unwrap().ttl, 500);
    range.commit("a", 10, 21);
    assert_eq!(range.get("a", 21), "new");
}

#[test]
fn a_forced_lock_reports_the_conflict_every_time() {
    let mut range = Range::default();
    range.set("a", "old", 11, 12);
    let forced = Acquire { force: true, ..acquire("a", 10, 10) };
    let insert = Acquire { keys: vec![(bytes("a"), true)], ..forced.clone() };
    assert!(matches!(refusal(range.write(Write::Acquire(insert))), KeyError::Conflict { .. }));
    for _ in 0..2 {
        assert_eq!(range.write(Write::Acquire(forced.clone())), acquired("old", Some(12)));
    }
    let locked_at = |at| {
        let mut request = Prewrite { one_phase: true, ..guarded(Guard::Lock, "a", 10, 10) };
        request.mutations[0].locked_at = Some(ts(at));
        request
    };
    assert!(is_lost(range.prewrite(locked_at(10))));
    let committed = Reply::Prewritten { min_commit: None, committed: Some(ts(13)) };
    assert_eq!((range.prewrite(locked_at(12)), range.count(Column::Lock)), (committed.clone(), 0));

    // Both requests arrive again after the commit.
    assert!(matches!(refusal(range.write(Write::Acquire(forced))), KeyError::Committed { .. }));
    assert_eq!(range.prewrite(locked_at(12)), committed);
    assert_eq!((range.status(check("a", 10)), range.count(Column::Lock)), (Status::Committed(ts(13)), 0));
}

#[test]
fn a_lock_can_depend_on_whether_the_key_exists() {
    let mut range = Range::default();
    range.set("a", "old", 1, 2);
    let insert = Acquire { keys: vec![(bytes("b"), true), (bytes("a"), true)], ..acquire("b", 10, 10) };
    assert_eq!(refusal(range.write(Write::Acquire(insert))), KeyError::Exists { key: bytes("a") });
    let optional = |key| Write::Acquire(Acquire { values: true, only_if_exists: true, ..acquire(key, 10, 10) });
    assert_eq!((range.write(optional("b")), range.count(Column::Lock)), (acquired("", None), 0));
    assert_eq!((range.write(optional("a")), range.count(Column::Lock)), (acquired("old", None), 1));
}

#[test]
fn a_lost_lock_is_amended_only_if_nothing_has_happened_to_the_key() {
    let mut range = Range::default();
    range.set("a", "old", 1, 2);
    range.set("b", "other", 11, 12);
    range.write(Write::Acquire(acquire("c", 11, 11)));
    assert_eq!(range.prewrite(guarded(Guard::Lock, "a", 10, 15)), LOCKED);
    assert!(is_lost(range.prewrite(guarded(Guard::Lock, "b", 10, 15))));
    assert!(is_lost(range.prewrite(guarded(Guard::Lock, "c", 10, 15))));
}

#[test]
fn keys_without_a_lock_are_checked_as_the_client_asks() {
    let mut range = Range::default();
    range.set("a", "other", 11, 12);
    let lazy = refusal(range.prewrite(guarded(Guard::Check, "a", 10, 15)));
    assert!(matches!(lazy, KeyError::Conflict { reason: ConflictReason::LazyCheck, .. }));
    assert!(is_lost(range.prewrite(Prewrite { is_retry: true, ..guarded(Guard::None, "a", 10, 10) })));
    assert_eq!(range.prewrite(guarded(Guard::None, "a", 10, 10)), LOCKED);
    let KeyError::Locked(lock) = refusal(range.prewrite(guarded(Guard::None, "a", 20, 20))) else { panic!() };
    assert_eq!(lock.ttl, 0);
}

#[test]
fn a_release_leaves_later_locks_and_prewritten_ones() {
    let mut range = Range::default();
    range.write(Write::Acquire(acquire("a", 10, 11)));
    range.write(Write::Acquire(acquire("a", 10, 15)));
    range.prewrite(guarded(Guard::None, "b", 10, 11));
    for (for_update, left) in [(11, 2), (15, 1)] {
        range.write(Write::Release { keys: keys(&["a", "b"]), start: ts(10), for_update: ts(for_update) });
        assert_eq!(range.count(Column::Lock), left);
    }
    assert_eq!(range.history("a"), (None, vec![]));
}

#[test]
fn an_expired_lock_leaves_a_rollback_only_if_a_prewritten_one_was_met() {
    let mut range = Range::default();
    let late = |met_pessimistic| CheckStatus {
        now: Timestamp::of_millis(101),
        rollback_if_missing: true,
        met_pessimistic,
        ..check("a", 10)
    };
    range.write(Write::Acquire(acquire("a", 10, 10)));
    assert_eq!(range.status(late(true)), Status::ExpiredPessimistic);
    assert_eq!(range.status(late(true)), Status::MissingPessimistic);
    range.write(Write::Acquire(acquire("a", 10, 10)));
    assert_eq!(range.status(late(false)), Status::Expired);
    range.set("a", "other", 11, 12);
    assert!(is_lost(range.write(Write::Acquire(acquire("a", 10, 20)))));
}
