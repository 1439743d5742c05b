//! Prewrites, commits and rollbacks.

use kontiki_txn::*;

use crate::range::*;

fn reason(reply: Reply) -> ConflictReason {
    match refusal(reply) {
        KeyError::Conflict { reason, .. } => reason,
        other => panic!("{other:?}"),
    }
}

fn asynchronous(start: u64, pairs: &[(&str, &str)]) -> Prewrite {
    Prewrite { secondaries: Some(pairs[1..].iter().map(|(key, _)| bytes(key)).collect()), ..prewrite(start, pairs) }
}

#[test]
fn both_phases_can_be_repeated_at_any_time() {
    let (mut range, request) = (Range::default(), prewrite(10, &[("a", "1")]));
    assert_eq!([range.prewrite(request.clone()), range.prewrite(request.clone())], [LOCKED, LOCKED]);
    assert_eq!([range.commit("a", 10, 11), range.commit("a", 10, 11)], [Reply::Done, Reply::Done]);
    range.prewrite(prewrite(20, &[("a", "2")]));
    let before = range.rows.clone();
    assert_eq!([range.prewrite(request), range.commit("a", 10, 11)], [LOCKED, Reply::Done]);
    assert!(matches!(refusal(range.roll_back("a", 10)), KeyError::Committed { commit: Timestamp(11), .. }));
    assert_eq!(range.rows, before);
}

#[test]
fn a_prewrite_reports_all_locks_or_the_first_conflict() {
    let mut range = Range::default();
    range.prewrite(prewrite(5, &[("a", "1"), ("b", "1")]));
    range.set("c", "1", 6, 12);
    let Reply::Refused(errors) = range.prewrite(prewrite(10, &[("a", "2"), ("b", "2"), ("d", "2")])) else { panic!() };
    assert!(matches!(errors[..], [KeyError::Locked(_), KeyError::Locked(_)]));
    assert_eq!(reason(range.prewrite(prewrite(10, &[("a", "2"), ("c", "2")]))), ConflictReason::Optimistic);
    assert_eq!(range.prewrite(prewrite(12, &[("c", "2")])), LOCKED, "a commit at the start was seen");
}

#[test]
fn insertions_and_assertions_look_past_rollbacks() {
    let mut range = Range::default();
    range.set("a", "1", 1, 2);
    range.roll_back("a", 3);
    for kind in [MutationKind::Insert, MutationKind::CheckAbsent] {
        assert!(matches!(
            refusal(range.prewrite(with_kind(kind, prewrite(5, &[("a", "2")])))),
            KeyError::Exists { .. }
        ));
    }
    let mut wrong = Prewrite { asserts: true, ..prewrite(5, &[("a", "2")]) };
    wrong.mutations[0].exists = Some(false);
    assert!(matches!(refusal(range.prewrite(wrong)), KeyError::Assertion { other_commit: Timestamp(2), .. }));
    range.set("a", "", 6, 7);
    assert_eq!(range.prewrite(with_kind(MutationKind::CheckAbsent, prewrite(8, &[("a", "")]))), LOCKED);
    assert_eq!(range.count(Column::Lock), 0);
}

#[test]
fn a_rollback_removes_a_long_value_and_stops_late_requests() {
    let (mut range, long) = (Range::default(), "v".repeat(256));
    range.prewrite(prewrite(10, &[("a", &long), ("b", &long[1..])]));
    assert_eq!(range.count(Column::Data), 1);
    range.roll_back("a", 10);
    assert_eq!(range.count(Column::Data), 0);
    assert_eq!(reason(range.prewrite(prewrite(10, &[("a", "1")]))), ConflictReason::SelfRolledBack);
    assert!(matches!(refusal(range.commit("a", 10, 11)), KeyError::LockNotFound { .. }));
    assert!(matches!(refusal(range.commit("b", 10, 10)), KeyError::Invalid(_)));
}

#[test]
fn only_unprotected_rollbacks_are_collapsed() {
    let mut range = Range::default();
    assert_eq!(range.status(CheckStatus { rollback_if_missing: true, ..check("a", 1) }), Status::Missing);
    range.prewrite(prewrite(2, &[("a", "primary")]));
    for start in 2..=6 {
        range.roll_back("a", start);
    }
    assert_eq!(range.history("a").1, [6, 2, 1].map(|at| (Kind::Rollback, at)));
    assert_eq!(reason(range.prewrite(prewrite(4, &[("a", "late")]))), ConflictReason::Optimistic);
}

#[test]
fn a_rollback_and_a_commit_share_a_timestamp_in_either_order() {
    for rollback_first in [false, true] {
        let mut range = Range::default();
        range.prewrite(asynchronous(10, &[("a", "1")]));
        if rollback_first {
            range.roll_back("a", 20);
        }
        range.commit("a", 10, 20);
        if !rollback_first {
            range.roll_back("a", 20);
        }
        assert_eq!(range.get("a", 20), "1");
        assert_eq!(range.status(check("a", 10)), Status::Committed(ts(20)));
        assert_eq!(range.status(check("a", 20)), Status::RolledBack);
        assert_eq!(reason(range.prewrite(prewrite(20, &[("a", "2")]))), ConflictReason::SelfRolledBack);
    }
}

#[test]
fn a_reader_pushes_the_commit_of_a_transaction_that_allows_it() {
    let mut range = Range::default();
    range.prewrite(Prewrite { min_commit: ts(11), ..prewrite(10, &[("a", "1")]) });
    range.prewrite(prewrite(10, &[("b", "1")]));
    let ask = |key| CheckStatus { reader: ts(20), now: ts(25), ..check(key, 10) };
    assert!(matches!(range.status(ask("a")), Status::Locked { pushed: true, .. }));
    assert!(matches!(range.status(ask("b")), Status::Locked { pushed: false, .. }));
    assert_eq!([range.get("a", 20), range.get("b", 20)], ["-", "locked"]);
    assert!(matches!(refusal(range.commit("a", 10, 24)), KeyError::CommitTooEarly { min_commit: Timestamp(25), .. }));
    assert_eq!(range.commit("a", 10, 25), Reply::Done);
}

#[test]
fn a_lock_expires_unless_heartbeats_keep_it() {
    let mut range = Range::default();
    range.prewrite(prewrite(10, &[("a", "1"), ("b", "1")]));
    let heartbeat = |ttl| Write::Heartbeat { primary: bytes("a"), start: ts(10), ttl };
    let at = |millis| CheckStatus { now: Timestamp::of_millis(millis), ..check("a", 10) };
    assert_eq!([range.write(heartbeat(200)), range.write(heartbeat(50))], [Reply::Ttl(200), Reply::Ttl(200)]);
    assert!(matches!(range.status(at(200)), Status::Locked { .. }));
    assert!(matches!(refusal(range.write(Write::CheckStatus(check("b", 10)))), KeyError::NotPrimary(_)));
    assert!(matches!(refusal(range.write(Write::CheckStatus(check("c", 10)))), KeyError::NotFound { .. }));
    assert_eq!([range.status(at(201)), range.status(at(201))], [Status::Expired, Status::RolledBack]);
    assert!(matches!(refusal(range.write(heartbeat(300))), KeyError::NotFound { .. }));

    let cleanup = |now| Write::Cleanup { key: bytes("b"), start: ts(10), now };
    assert!(matches!(refusal(range.write(cleanup(Timestamp::of_millis(100)))), KeyError::Locked(_)));
    assert_eq!((range.write(cleanup(Timestamp::ZERO)), range.count(Column::Lock)), (Reply::Done, 0));
}

#[test]
fn one_phase_commits_after_the_newest_read_and_only_once() {
    let (mut range, long) = (Range::default(), "v".repeat(1000));
    let request = Prewrite { one_phase: true, ..prewrite(10, &[("a", &long), ("b", "1")]) };
    for newest_read in [30, 40] {
        range.bounds.newest_read = ts(newest_read);
        assert_eq!(range.prewrite(request.clone()), Reply::Prewritten { min_commit: None, committed: Some(ts(31)) });
    }
    assert_eq!([range.get("a", 30), range.get("a", 31)], ["-", &long]);
    assert_eq!([Column::Lock, Column::Write, Column::Data].map(|column| range.count(column)), [0, 2, 1]);
}

#[test]
fn an_asynchronous_commit_keeps_its_timestamp_and_does_not_expire_by_itself() {
    let (mut range, request) = (Range::default(), asynchronous(10, &[("a", "1"), ("b", "1")]));
    for newest_read in [30, 40] {
        range.bounds.newest_read = ts(newest_read);
        assert_eq!(range.prewrite(request.clone()), Reply::Prewritten { min_commit: Some(ts(31)), committed: None });
    }
    let late = CheckStatus { reader: ts(50), now: Timestamp::MAX, ..check("a", 10) };
    let Status::Locked { lock, pushed: false } = range.status(late) else { panic!() };
    assert_eq!((lock.secondaries, lock.min_commit), (Some(keys(&["b"])), ts(31)));

    let secondaries = Write::CheckSecondaries { keys: keys(&["b"]), start: ts(10) };
    assert!(matches!(range.write(secondaries.clone()), Reply::Secondaries(Secondaries::Locked(_))));
    range.write(Write::Resolve { keys: keys(&["a", "b", "c"]), fates: vec![(ts(10), Some(ts(35)))] });
    assert_eq!(range.write(secondaries), Reply::Secondaries(Secondaries::Committed(ts(35))));
    assert_eq!(range.prewrite(request), Reply::Prewritten { min_commit: Some(ts(35)), committed: None });
}

#[test]
fn a_missing_secondary_can_never_be_locked_after_its_check() {
    let mut range = Range::default();
    let reply = range.write(Write::CheckSecondaries { keys: keys(&["b"]), start: ts(10) });
    assert_eq!(reply, Reply::Secondaries(Secondaries::RolledBack));
    assert_eq!(reason(range.prewrite(asynchronous(10, &[("b", "1")]))), ConflictReason::SelfRolledBack);
}

#[test]
fn a_commit_that_would_be_too_late_gets_two_phases_also_when_it_is_repeated() {
    let (mut range, long) = (Range::default(), "v".repeat(1000));
    let request = Prewrite { one_phase: true, max_commit: Some(ts(30)), ..asynchronous(10, &[("a", &long)]) };
    for newest_read in [30, 0] {
        range.bounds.newest_read = ts(newest_read);
        assert_eq!(range.prewrite(request.clone()), LOCKED);
    }
    assert_eq!(range.history("a").0.unwrap().secondaries, None);
    range.commit("a", 10, 50);
    assert_eq!(range.get("a", 50), long);
}
