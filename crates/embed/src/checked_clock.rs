//! The time of day with which a leader stamps entries. A group's time never goes back, so one wrong clock must not decide it.

use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::level::Levels;
use kontiki_sync::Mutex;
use kontiki_world::Clock;
use kontiki_world::agreed_time::{Reading, agree, judge};

/// While this node's clock differs, the peers are asked again this often. All clocks may have been corrected since they answered.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// This node's wall clock, unless the clocks of the other members contradict it.
pub struct CheckedClock {
    clock: Arc<dyn Clock>,
    levels: Levels,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The last comparison, and the generation of the peers' answers that it used.
    compared: Option<(u64, Comparison)>,
    /// The last time on which the clocks agreed, with the monotonic clock at that moment.
    agreed: Option<(Duration, u64)>,
    refresh_at: Duration,
}

#[derive(Clone, Copy)]
struct Comparison {
    at: Duration,
    wall_ms: u64,
    /// How far the wall clock was ahead. Zero if it agreed with the others.
    error_ms: i64,
}

fn carry(time_ms: u64, from: Duration, to: Duration) -> u64 {
    time_ms.saturating_add(to.saturating_sub(from).as_millis() as u64)
}

impl CheckedClock {
    pub fn new(clock: Arc<dyn Clock>, levels: Levels) -> CheckedClock {
        CheckedClock { clock, levels, state: Mutex::default() }
    }

    /// The time in milliseconds since 1970.
    pub fn time_of_day_ms(&self) -> u64 {
        let (wall_ms, error_ms) = self.read();
        wall_ms.saturating_add_signed(error_ms.saturating_neg())
    }

    /// The wall clock, and how far it is ahead.
    pub fn read(&self) -> (u64, i64) {
        let (now, wall_ms) = (self.clock.now(), self.clock.time_of_day_ms());
        let generation = self.levels.generation();
        let mut state = self.state.lock();
        match state.compared {
            Some((used, last)) if used == generation && agree(carry(last.wall_ms, last.at, now), wall_ms) => {
                (wall_ms, last.error_ms)
            }
            _ => {
                let error_ms = self.compare(&mut state, now, wall_ms);
                state.compared = Some((generation, Comparison { at: now, wall_ms, error_ms }));
                (wall_ms, error_ms)
            }
        }
    }

    fn compare(&self, state: &mut State, now: Duration, wall_ms: u64) -> i64 {
        let peers = self.levels.peer_clocks(now);
        if peers.is_empty() {
            return 0;
        }
        let own = Reading { wall_ms, carried_ms: state.agreed.map(|(at, time_ms)| carry(time_ms, at, now)) };
        let of_peer = |wall_ms: &u64| Reading { wall_ms: *wall_ms, carried_ms: None };
        let readings: Vec<Reading> = peers.iter().map(of_peer).chain([own]).collect();
        let time = judge(&readings, readings.len(), true).expect("a complete set of readings has a time");
        state.agreed = time.agreed().map(|time_ms| (now, time_ms)).or(state.agreed);
        // Without a majority, the earliest time is the safe one: a group can catch up later, but never go back.
        let error_ms =
            if agree(time.earliest_ms, wall_ms) { 0 } else { wall_ms.wrapping_sub(time.earliest_ms).cast_signed() };
        if peers.iter().any(|peer_ms| !agree(*peer_ms, wall_ms)) && now >= state.refresh_at {
            state.refresh_at = now + REFRESH_INTERVAL;
            self.levels.refresh();
        }
        let was_right = state.compared.is_none_or(|(_, last)| last.error_ms == 0);
        if was_right && error_ms != 0 {
            tracing::warn!(
                ahead_ms = error_ms,
                "this node's clock differs from the other members' clocks; using theirs"
            );
        }
        error_ms
    }
}
