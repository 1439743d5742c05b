//! Requests that arrive after their transaction has ended.

use kontiki_txn::*;

use crate::range::*;

/// A prewrite of `a` by transaction 10, in each way in which it can be protected and can commit.
fn prewrites() -> Vec<Prewrite> {
    let mut all = Vec::new();
    let guards = [Guard::None, Guard::Lock, Guard::Check].map(|guard| (Some(ts(30)), guard, false));
    for (for_update, guard, skip_conflict_check) in guards.into_iter().chain([(None, Guard::None, true)]) {
        for (one_phase, secondaries) in [(false, None), (true, None), (false, Some(Vec::new()))] {
            let mut request = prewrite(10, &[("a", &"v".repeat(1000))]);
            request.mutations[0].guard = guard;
            all.push(Prewrite { for_update, skip_conflict_check, one_phase, secondaries, ..request });
        }
    }
    all
}

#[test]
fn no_request_changes_a_key_after_its_transaction_has_ended() {
    let (keys, primary, start) = (keys(&["a"]), bytes("a"), ts(10));
    let lock = Acquire { keys: vec![(bytes("a"), false)], start, for_update: ts(30), ..Acquire::default() };
    for (request, commits) in prewrites().into_iter().flat_map(|request| [(request.clone(), true), (request, false)]) {
        let mut range = Range::default();
        if commits {
            assert!(matches!(range.prewrite(request.clone()), Reply::Prewritten { .. }));
            assert_eq!(range.commit("a", 10, 31), Reply::Done);
        } else {
            range.status(CheckStatus { rollback_if_missing: true, ..check("a", 10) });
            range.set("a", "other", 20, 21);
        }
        range.bounds.newest_read = ts(50);
        let before = range.rows.clone();
        for late in [
            Write::Acquire(lock.clone()),
            Write::Acquire(Acquire { force: true, ..lock.clone() }),
            Write::Prewrite(request.clone()),
            Write::Prewrite(Prewrite { is_retry: true, ..request.clone() }),
            Write::Heartbeat { primary: primary.clone(), start, ttl: 1000 },
            Write::Commit { keys: keys.clone(), start, commit: ts(31) },
            Write::Rollback { keys: keys.clone(), start },
            Write::Cleanup { key: primary.clone(), start, now: Timestamp::ZERO },
            Write::Release { keys: keys.clone(), start, for_update: Timestamp::MAX },
            Write::CheckStatus(CheckStatus { rollback_if_missing: true, now: Timestamp::MAX, ..check("a", 10) }),
            Write::CheckSecondaries { keys: keys.clone(), start },
            Write::Resolve { keys: keys.clone(), fates: vec![(start, commits.then_some(ts(31)))] },
        ] {
            let reply = range.write(late.clone());
            assert!(range.rows == before, "{late:?} gives {reply:?}");
            if matches!(late, Write::Prewrite(_)) {
                assert_eq!(matches!(reply, Reply::Prewritten { .. }), commits, "{late:?} gives {reply:?}");
            }
        }
    }
}

#[test]
fn a_lock_that_an_earlier_release_has_taken_after_the_commit_can_be_removed() {
    let (long, start) = ("v".repeat(1000), ts(10));
    let request = Prewrite { secondaries: Some(Vec::new()), ..prewrite(10, &[("a", &long)]) };
    let bounds = Bounds { newest_read: ts(50), ..Bounds::default() };
    let late_lock = write(&Memory::default(), &Write::Prewrite(request), bounds).unwrap().changes;
    for end in [
        Write::Resolve { keys: keys(&["a"]), fates: vec![(start, Some(ts(11)))] },
        Write::Resolve { keys: keys(&["a"]), fates: vec![(start, None)] },
        Write::Commit { keys: keys(&["a"]), start, commit: ts(11) },
        Write::CheckStatus(CheckStatus { now: Timestamp::MAX, ..check("a", 10) }),
    ] {
        let mut range = Range::default();
        range.set("a", &long, 10, 11);
        let before = range.rows.clone();
        range.rows.apply(late_lock.clone());
        let found = range.write(Write::CheckSecondaries { keys: keys(&["a"]), start });
        assert_eq!(found, Reply::Secondaries(Secondaries::Committed(ts(11))));
        let reply = range.write(end.clone());
        assert!(range.rows == before, "{end:?} gives {reply:?}");
    }
}
