//! When checkpoints begin, and what the log keeps after them.

use super::*;

/// A checkpoint follows each pause of five ticks.
fn saving(size: u64, change: impl FnOnce(&mut Settings)) -> Rig {
    Rig::new(size, |settings| {
        settings.checkpoint_quiet = ms(50);
        change(settings);
    })
}

#[test]
fn one_checkpoint_follows_the_quiet_time_after_the_last_entry() {
    let mut rig = saving(1, |_| ());
    rig.write(1);
    rig.pass(ms(40));
    rig.write(1);
    let last = rig.now;
    rig.pass(ms(500));
    assert_eq!(rig.begun(1, Work::Checkpoint), [last + ms(50)]);
}

#[test]
fn the_age_counts_from_the_first_entry_that_is_not_saved() {
    let mut rig = saving(1, |settings| settings.checkpoint_age = ms(100));
    let begin = rig.now;
    for _ in 0..25 {
        rig.write(1);
        rig.pass(TICK);
    }
    assert_eq!(rig.begun(1, Work::Checkpoint), [begin + ms(100), begin + ms(200)]);
}

#[test]
fn applied_bytes_of_the_log_cause_a_checkpoint() {
    // An entry counts with its payload and 32 bytes.
    for (limit, entries) in [(4 * 132, 4), (4 * 132 + 1, 5)] {
        let mut rig = saving(1, |settings| settings.checkpoint_bytes = limit);
        for round in 1..=2 {
            rig.write(entries - 1);
            assert_eq!(rig.begun(1, Work::Checkpoint).len(), round - 1);
            rig.write(1);
            assert_eq!(rig.begun(1, Work::Checkpoint).len(), round);
        }
    }
}

#[test]
fn applying_pauses_at_the_limit_of_unsaved_bytes_until_the_checkpoint_ends() {
    let mut rig = saving(1, |settings| settings.unsaved_bytes_max = 3 * 99);
    rig.hold(1, &[Work::Checkpoint]);
    rig.write(5);
    assert_eq!(rig.marks(1).len(), 5, "no checkpoint is being written");
    rig.pass(ms(50));
    rig.write(3);
    rig.ledger_mut(1).own = Some(payload(1, 100));
    rig.pass(ms(100));
    assert_eq!(rig.ledger(1).own_proposed, 1, "the state machine pauses once something cannot be applied");
    assert_eq!((rig.marks(1).len(), rig.begun(1, Work::Checkpoint).len()), (8, 1));
    assert_eq!(rig.engine(1).held(GROUP).unwrap().unsaved_bytes, 3 * 99);
    rig.hold(1, &[]);
    assert_eq!(rig.marks(1).len(), 9);
}

#[test]
fn the_smaller_limit_decides_how_many_entries_stay() {
    let kept = |trailing_entries, trailing_bytes| {
        let mut rig = saving(1, |settings| {
            (settings.trailing_entries, settings.trailing_bytes) = (trailing_entries, trailing_bytes);
        });
        rig.write(20);
        rig.pass(ms(50));
        assert_eq!(rig.engine(1).node(GROUP).unwrap().first_index(), rig.engine(1).log().first(GROUP));
        rig.kept(1)
    };
    assert_eq!([kept(0, 1 << 20), kept(7, 1 << 20), kept(100, 1 << 20)], [0, 7, 21]);
    assert!((5..=10).contains(&kept(15, 1_000)));
}

#[test]
fn a_leader_keeps_entries_for_a_follower_that_answers_up_to_a_limit() {
    let kept = |follower_bytes_max, answers: bool| {
        let mut rig = saving(3, |settings| {
            (settings.trailing_entries, settings.follower_bytes_max) = (2, follower_bytes_max);
        });
        if answers {
            rig.hold(3, &[Work::Write]);
        } else {
            rig.isolate(3);
            rig.pass(ms(2_500));
        }
        rig.write(20);
        rig.pass(ms(50));
        assert_eq!(rig.kept(2), 2, "a follower keeps nothing for others");
        rig.kept(1)
    };
    assert_eq!([kept(1 << 20, true), kept(1 << 20, false), kept(1, true)], [20, 2, 2]);
    assert!((5..=10).contains(&kept(1_000, true)));
}

#[test]
fn a_group_that_keeps_more_than_four_old_segments_saves_its_state_and_frees_them() {
    let mut rig = Rig::with_segments(1, 16 << 10, |_| ());
    for round in 1..=2 {
        while rig.engine(1).log().segments_behind() <= 4 {
            rig.pass(TICK);
            assert_eq!(rig.begun(1, Work::Checkpoint).len(), round - 1);
            rig.propose(1, [payload(1, 4_000)]);
        }
        rig.pass(TICK);
        assert_eq!((rig.begun(1, Work::Checkpoint).len(), rig.kept(1)), (round, 0));
        rig.pass(ms(50));
    }
}

#[test]
fn old_segments_are_freed_without_a_checkpoint_if_the_last_one_has_everything() {
    let mut rig = Rig::with_segments(1, 16 << 10, |settings| settings.checkpoint_bytes = 1);
    while rig.engine(1).log().segments_behind() <= 4 {
        rig.propose(1, [payload(1, 4_000)]);
    }
    assert_eq!(rig.kept(1), rig.last(1));
    rig.forget();
    rig.pass(TICK);
    assert_eq!((rig.begun(1, Work::Checkpoint).len(), rig.kept(1)), (0, 0));
}

#[test]
fn a_checkpoint_without_its_log_is_refused() {
    let mut rig = saving(1, |_| ());
    rig.write(3);
    rig.pass(ms(50));
    let (applied, disk) = (rig.applied(1), rig.stop(1));
    for name in disk.list(Path::new("/wal")).unwrap() {
        disk.remove(&Path::new("/wal").join(name)).unwrap();
    }
    let started = rig.start(1, disk, false, |_| ());
    assert!(matches!(started, Err(EngineError::LogLost { group: 1, checkpoint }) if checkpoint == applied));
}

#[test]
fn a_halted_group_keeps_its_entries_but_no_old_segments() {
    let mut rig = Rig::with_segments(1, 16 << 10, |_| ());
    let halted = GroupId(2);
    rig.add_group(2);
    rig.post(1, Event::Propose { group: halted, payload: payload(7, 3_000) });
    rig.pass(ms(2_000));
    let entries = |rig: &Rig| {
        let log = rig.engine(1).log();
        log.entries(halted, log.first(halted), log.last(halted), u64::MAX).unwrap()
    };
    let before = entries(&rig);
    assert!(before.iter().any(|entry| entry.payload.len() >= 3_000));
    rig.member(1).engine.orders().halt(halted);
    for _ in 0..200 {
        rig.propose(1, [payload(1, 4_000)]);
        rig.pass(TICK);
        assert!(rig.engine(1).log().segments_behind() <= 8);
    }
    assert_eq!(entries(&rig), before);
}
