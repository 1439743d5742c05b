//! Decides what time it is from the wall clocks of several processes, of which a minority may be wrong.

/// Clocks agree if they differ by at most so many milliseconds. That covers the way of a reading through the network.
pub const TOLERANCE_MS: u64 = 3_000;

/// What the clocks of one process show, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// Its wall clock.
    pub wall_ms: u64,
    /// The time that was agreed last, carried forward by its monotonic clock. `None` if there is none.
    pub carried_ms: Option<u64>,
}

/// The time of day lies between these two. They are equal if the clocks agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    /// The lower bound, in milliseconds since 1970.
    pub earliest_ms: u64,
    /// The upper bound.
    pub latest_ms: u64,
}

/// True if two times differ by no more than the tolerance.
#[must_use]
pub fn agree(one: u64, other: u64) -> bool {
    one.abs_diff(other) <= TOLERANCE_MS
}

impl Time {
    /// A time on which the clocks agree.
    #[must_use]
    pub fn exactly(millis: u64) -> Time {
        Time { earliest_ms: millis, latest_ms: millis }
    }

    /// The span of some times, or the earliest one if they agree.
    fn covering(times: impl Iterator<Item = u64> + Clone) -> Option<Time> {
        let (earliest_ms, latest_ms) = (times.clone().min()?, times.max()?);
        Some(if agree(earliest_ms, latest_ms) { Time::exactly(earliest_ms) } else { Time { earliest_ms, latest_ms } })
    }

    /// The one time, if the clocks agree.
    #[must_use]
    pub fn agreed(self) -> Option<u64> {
        (self.earliest_ms == self.latest_ms).then_some(self.earliest_ms)
    }
}

/// What time it is, by the readings of a cluster with `processes` processes. `is_complete` says that no more will come.
#[must_use]
pub fn judge(readings: &[Reading], processes: usize, is_complete: bool) -> Option<Time> {
    let mut walls: Vec<u64> = readings.iter().map(|reading| reading.wall_ms).collect();
    walls.sort_unstable();
    // If most clocks agree, the one in the middle is among them. One clock alone is no majority: nothing confirms it.
    let middle = *walls.get(walls.len().saturating_sub(1) / 2)?;
    let agreeing = walls.iter().filter(|wall| agree(**wall, middle)).count();
    if agreeing >= 2 && 2 * agreeing > if is_complete { walls.len() } else { processes } {
        return Some(Time::exactly(middle));
    }
    // Without a majority, clocks that have not jumped since they were confirmed count for more than the others.
    let steady = readings.iter().filter(|it| it.carried_ms.is_some_and(|carried| agree(carried, it.wall_ms)));
    let by_steady = Time::covering(steady.map(|reading| reading.wall_ms));
    if by_steady.is_some() || !is_complete {
        return by_steady;
    }
    Time::covering(readings.iter().filter_map(|reading| reading.carried_ms))
        .or_else(|| Time::covering(walls.iter().copied()))
}
