//! The pace of the search for damage, and what follows from it.

use kontiki_engine::{MachineError, Scrubbed, ScrubbedState};

use super::*;

fn scrubbing(round: Duration) -> Rig {
    let mut rig = Rig::new(1, |settings| {
        (settings.scrub_cpu_permille, settings.scrub_round, settings.checkpoint_bytes) = (100, round, 1);
    });
    rig.write(3);
    rig
}

fn parts(rig: &Rig) -> Vec<(Work, Duration)> {
    let all = rig.members[&1].desk.begun.iter().copied();
    all.filter(|(work, _)| matches!(work, Work::ScrubOfLog | Work::ScrubOfState)).collect()
}

#[test]
fn log_and_state_take_turns_twice_a_second_at_most() {
    let mut rig = scrubbing(Duration::ZERO);
    rig.pass(ms(3_000));
    let parts = parts(&rig);
    assert_eq!(parts.len(), 6);
    assert!(parts.windows(2).all(|pair| pair[0].0 != pair[1].0 && pair[1].1 - pair[0].1 == ms(500)), "{parts:?}");
}

#[test]
fn nothing_is_scrubbed_without_a_share_of_the_processor() {
    let mut rig = Rig::new(1, |_| ());
    rig.write(3);
    rig.pass(ms(2_000));
    assert_eq!(parts(&rig), []);
}

#[test]
fn the_pause_follows_from_the_share_that_was_read_and_the_time_that_it_took() {
    for (bytes, took, pause) in [(25, 0, 2_000), (50, 0, 4_000), (1, 0, 500), (1, 300, 2_700)] {
        let mut rig = scrubbing(ms(8_000));
        rig.hold(1, &[Work::ScrubOfLog, Work::ScrubOfState]);
        rig.until(|rig| !parts(rig).is_empty());
        rig.pass(ms(1_000));
        assert_eq!(parts(&rig).len(), 1, "one part at a time");
        let done = Scrubbed::State(GROUP, Ok(ScrubbedState { bytes, total: 100 }));
        rig.post(1, Event::Scrubbed(done, ms(took)));
        assert_eq!(rig.until(|rig| parts(rig).len() == 2), ms(pause));
    }
}

#[test]
fn damage_in_the_state_is_repaired_and_other_errors_stop_the_engine() {
    type Report = fn(MachineError) -> Event<Ledger>;
    let reports: [Report; 2] = [
        |error| Event::Scrubbed(Scrubbed::State(GROUP, Err(error)), Duration::ZERO),
        |error| Event::CheckpointDone(GROUP, Err(error)),
    ];
    for report in reports {
        let error = |damaged| MachineError { group: 1, reason: "no luck".into(), damaged };
        let mut rig = Rig::new(1, |_| ());
        rig.write(2);
        rig.post(1, report(error(true)));
        assert_eq!(rig.ledger(1).mended.len(), 1);
        rig.until(|rig| rig.marks(1).len() == 2);
        let now = rig.now;
        let Member { engine, desk, .. } = rig.member(1);
        let stopped = engine.turn(now, vec![report(error(false))], desk).unwrap_err();
        assert!(stopped.to_string().contains("no luck"), "{stopped}");
    }
}

#[test]
fn the_log_keeps_its_own_pace_among_many_states() {
    let mut rig = Rig::with_segments(1, 16 << 10, |settings| {
        (settings.scrub_cpu_permille, settings.scrub_round) = (100, ms(20_000));
    });
    (2..=20).for_each(|number| rig.add_group(number));
    rig.write(60);
    rig.until(|rig| rig.begun(1, Work::ScrubOfLog).len() == 2);
    assert!(rig.begun(1, Work::ScrubOfState).len() >= 2, "{:?}", parts(&rig));
}
