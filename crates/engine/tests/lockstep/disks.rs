//! Disks that hang or are full, and processes that pause.

use kontiki_engine::NotTaken;

use super::*;

#[test]
fn a_write_hangs_after_an_election_timeout_and_its_leader_hands_over() {
    let mut rig = Rig::new(3, |_| ());
    rig.hold(1, &[Work::Write]);
    rig.write(1);
    rig.pass(ms(990));
    assert!(rig.leads(1) && !rig.engine(1).disk_stalls() && !rig.ledger(1).progress.disk_stalled);
    rig.pass(TICK);
    assert!(!rig.leads(1) && rig.engine(1).disk_stalls() && rig.ledger(1).progress.disk_stalled);
    assert!(rig.leads(2) || rig.leads(3));
    rig.hold(1, &[]);
    assert!(!rig.engine(1).disk_stalls());
}

#[test]
fn a_member_whose_disk_hangs_does_not_stand_for_election() {
    let mut rig = Rig::new(3, |_| ());
    rig.hold(2, &[Work::Write]);
    rig.write(1);
    rig.pass(ms(1_000));
    rig.post(1, Event::Transfer(GROUP, Some(NodeId(2))));
    rig.isolate(2);
    rig.tell(2, Received::Suspect(NodeId(1)));
    rig.pass(ms(3_000));
    assert_eq!(rig.engine(2).node(GROUP).unwrap().role(), RoleKind::Follower);
    assert_eq!(rig.ledger(2).progress.leader, Some(NodeId(1)));
    rig.hold(2, &[]);
    rig.until(|rig| rig.engine(2).node(GROUP).unwrap().role() != RoleKind::Follower);
}

#[test]
fn a_lone_leader_whose_disk_hangs_proposes_nothing_of_its_own() {
    let mut rig = Rig::new(1, |_| ());
    rig.hold(1, &[Work::Write]);
    rig.write(1);
    rig.pass(ms(1_000));
    rig.ledger_mut(1).own = Some(payload(1, 50));
    rig.pass(ms(1_000));
    assert!(rig.leads(1));
    assert_eq!(rig.ledger(1).own_proposed, 0);
}

#[test]
fn a_leader_steps_down_after_a_pause_that_leaves_no_time_for_a_heartbeat() {
    // At least ten ticks are always tolerated, and half of an election timeout.
    for (election, heartbeat, longest) in [(100, 10, 800), (100, 30, 500), (12, 2, 100)] {
        let mut rig = Rig::new(3, |settings| {
            (settings.raft.election_timeout_ticks, settings.raft.heartbeat_interval_ticks) = (election, heartbeat);
        });
        for (pause, leads) in [(longest, true), (longest + 1, false)] {
            rig.pass(ms(300));
            rig.now += ms(pause);
            let now = rig.now;
            let Member { engine, desk, .. } = rig.member(1);
            engine.turn(now, Vec::new(), desk).unwrap();
            assert_eq!(rig.leads(1), leads, "after {pause} ms");
            assert!(rig.engine(1).next_tick() > now && rig.engine(1).next_tick() <= now + TICK);
        }
    }
}

#[test]
fn a_leaders_write_waits_for_few_and_small_entries_only() {
    for (count, length, writes) in [(31, 10, 0), (32, 10, 1), (1, 32 << 10, 0), (1, 64 << 10, 1)] {
        let mut rig = Rig::new(3, |_| ());
        rig.isolate(1);
        rig.write(1);
        assert_eq!(rig.begun(1, Work::Write).len(), 1, "nothing was waiting for the followers");
        rig.propose(1, vec![payload(1, length); count]);
        assert_eq!(rig.begun(1, Work::Write).len(), 1 + writes, "{count} of {length} bytes");
    }
}

#[test]
fn a_leader_that_every_quorum_needs_writes_at_once() {
    let mut rig = Rig::new(2, |_| ());
    rig.isolate(1);
    rig.write(3);
    assert_eq!(rig.begun(1, Work::Write).len(), 3);
}

#[test]
fn a_full_state_disk_refuses_what_takes_space_and_its_leader_hands_over_to_a_fit_member() {
    let mut rig = Rig::new(3, |_| ());
    rig.isolate(2);
    rig.pass(ms(10_000));
    rig.ledger_mut(1).low_on_space = true;
    rig.propose(1, [payload(1, 100), payload(2, 10)]);
    assert_eq!(rig.ledger(1).refusals, [(NotTaken::NoSpace, payload(1, 100))]);
    assert_eq!(rig.marks(3), [2]);
    assert!(rig.ledger(1).progress.low_space && !rig.engine(1).is_low_on_space());
    assert_eq!(rig.until(|rig| rig.leads(3)), ms(1_000));
    rig.post(3, Event::Transfer(GROUP, Some(NodeId(1))));
    rig.pass(ms(500));
    assert!(rig.leads(3), "it does not take the leadership back");
}

#[test]
fn a_full_log_refuses_everything_and_looks_for_space_ten_times_a_second() {
    let mut rig = Rig::new(1, |_| ());
    rig.member(1).disk.full(Some(0));
    while !rig.engine(1).is_low_on_space() {
        rig.propose(1, [payload(1, 20_000)]);
        rig.pass(TICK);
    }
    let last = rig.last(1);
    rig.forget();
    rig.ledger_mut(1).own = Some(payload(2, 10));
    rig.propose(1, [payload(3, 10)]);
    rig.pass(ms(500));
    assert_eq!((rig.last(1), rig.ledger(1).own_proposed), (last, 0));
    assert_eq!(rig.ledger(1).refusals.last(), Some(&(NotTaken::NoSpace, payload(3, 10))));
    assert!(rig.ledger(1).progress.low_space);
    assert_eq!(rig.begun(1, Work::Reserve).len(), 5);
    rig.member(1).disk.full(None);
    assert!(rig.until(|rig| rig.last(1) > last) <= ms(100) + TICK);
}
