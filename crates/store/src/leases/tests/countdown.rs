//! Leases whose leader changes more often than they expire.

use super::*;

const TURN: Duration = Duration::from_millis(10);

/// The records that a clock proposes from time zero on, with a turn for every tick.
fn records_within(clock: &mut LeaseClock, seconds: u32) -> Vec<(i64, Option<i64>)> {
    (0..=seconds * 100).flat_map(|turn| clock.due(TURN * turn).recorded).collect()
}

/// For how long leaders serve, each for `term` seconds, until one expires a lease that nobody renews.
fn lifetime(ttl: i64, term: f64) -> Duration {
    let mut left = None;
    for earlier_leaders in 0..1_000 {
        let mut clock = leading(0.0, &[(1, row(ttl, left))]);
        for now in (0..).map(|turn| TURN * turn).take_while(|now| *now < at(term)) {
            let due = clock.due(now);
            if !due.over.is_empty() {
                return at(term) * earlier_leaders + now;
            }
            left = due.recorded.last().map_or(left, |(_, recorded)| *recorded);
        }
    }
    panic!("a lease of {ttl} s never expires if the leader changes every {term} s");
}

#[test]
fn an_abandoned_lease_expires_although_the_leader_keeps_changing() {
    for ttl in [2, 3, 10, 59, 600] {
        for term in [1.2, 2.5, 7.9, 29.0, 200.0] {
            let lived = lifetime(ttl, term).as_secs_f64();
            let expected = ttl as f64 + 1.0..ttl as f64 * 1.25 + 2.0;
            assert!(expected.contains(&lived), "a lease of {ttl} s lived {lived} s with terms of {term} s");
        }
    }
}

#[test]
fn time_in_which_a_leader_could_not_serve_is_not_subtracted() {
    let mut clock = LeaseClock::new(at(2.0));
    clock.lead(at(0.0), ELECTION_TIMEOUT);
    assert!(records_within(&mut clock, 4).is_empty());
    clock.start();
    clock.load(&[(1, row(30, None))]);
    assert!(clock.due(at(4.0)).recorded.is_empty());
    assert_eq!(clock.next_due(), Some(at(5.0)), "a hibernating tenant must wake up for the round");
    assert_eq!(clock.due(at(5.0)).recorded, [(1, Some(29))]);
}

#[test]
fn a_lease_that_is_kept_alive_costs_entries_only_until_its_first_renewal() {
    let mut clock = LeaseClock::new(crate::Upkeep::default().lease_error);
    clock.lead(at(0.0), ELECTION_TIMEOUT);
    clock.start();
    clock.load(&[(1, row(6, None))]);
    assert_eq!(records_within(&mut clock, 1), [(1, Some(5))]);
    assert_eq!(clock.renew(at(1.0), 1).ttl, LeaseAnswer::AGAIN);
    let withdrawn = clock.withdrawals(at(1.0), 70);
    clock.records_applied(70, &withdrawn);
    for now in (1..60).step_by(2).map(Duration::from_secs) {
        assert_eq!(clock.due(now), Due::default());
        assert_eq!(clock.renew(now, 1).ttl, 6);
    }
}

#[test]
fn the_countdown_slows_down_and_ends_under_a_stable_leader() {
    let mut clock = leading(0.0, &[(1, row(3_600, None))]);
    let records = records_within(&mut clock, 400).len();
    assert!((20..30).contains(&records), "{records}");
    assert!(clock.next_due() > Some(at(500.0)));
    let mut clock = leading(0.0, &[]);
    clock.due(at(0.0));
    assert_eq!(clock.next_due(), None, "a tenant without leases is not woken");
}

#[test]
fn many_inherited_leases_are_counted_down_at_a_limited_rate() {
    let rows: Vec<_> = (0..20_000).map(|id| (id, row(60, None))).collect();
    let records = records_within(&mut leading(0.0, &rows), 3);
    assert_eq!(records.len(), 10_000 + RECORDS_PER_TURN);
    assert!(records.iter().zip(0..).all(|((id, _), expected)| *id == expected), "none is skipped or repeated");
}
