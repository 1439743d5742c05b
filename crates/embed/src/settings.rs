//! A node's timeouts and intervals.

use std::time::Duration;

use kontiki_engine::Settings as EngineSettings;
use kontiki_raft::Settings as RaftSettings;

use crate::error::StartError;

/// The core counts time in ticks. A heartbeat interval has this many.
const TICKS_PER_HEARTBEAT: u32 = 10;
/// With many groups it has fewer, because each group that does not sleep has to count them.
const MANY_GROUPS: usize = 100;
const TICKS_OF_MANY: u32 = 3;
const HEARTBEATS_OF_MANY: u32 = 3;
/// Shorter ticks cost more processor time than they are worth.
const TICK_MIN: Duration = Duration::from_millis(1);
/// Fewer heartbeats in an election timeout would cause elections without need.
const HEARTBEATS_PER_ELECTION_MIN: u32 = 5;
/// Longest time that can be set. It keeps all numbers of ticks far from their limits.
const TIME_MAX: Duration = Duration::from_secs(3_600);

/// A node's timeouts and intervals. They should be the same on all members of a cluster.
///
/// The defaults suit members in a single data center. If network latency is high, increase all of them:
///
/// ```
/// use std::time::Duration;
/// use kontiki_embed::Settings;
///
/// let between_continents = Settings {
///     heartbeat_interval: Duration::from_millis(500),
///     election_timeout: Duration::from_secs(5),
///     ..Settings::default()
/// };
/// # assert!(between_continents.election_timeout < between_continents.request_timeout * 2);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// The interval between the leader's heartbeats. It should be longer than the round-trip time between members. The
    /// default is 100 ms.
    pub heartbeat_interval: Duration,
    /// How long followers wait without hearing from the leader before they elect a new one. If the leader's process
    /// exits, they start an election immediately. Must be at least five heartbeat intervals. The default is 1 s.
    pub election_timeout: Duration,
    /// How long a call waits for its result. Must be longer than the election timeout, so that calls can survive a
    /// leader change. The default is 10 s.
    pub request_timeout: Duration,
    /// On a node with more than one group, an idle group quiesces (sleeps): it uses no CPU time and sends no messages.
    /// After an election, the members must agree to quiesce, and a member that has not responded is asked again after
    /// this interval. The default is 100 ms. With [`Duration::MAX`], groups never quiesce, and each has its own timers
    /// and heartbeats.
    #[doc(alias("quiesce", "hibernate"))]
    pub sleep_after: Duration,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_secs(1),
            request_timeout: Duration::from_secs(10),
            sleep_after: Duration::from_millis(100),
        }
    }
}

impl Settings {
    /// Checks that the times fit together.
    pub(crate) fn check(&self) -> Result<(), StartError> {
        let Settings { heartbeat_interval: heartbeat, election_timeout: election, request_timeout: request, .. } =
            *self;
        let wrong = |text: String| Err(StartError::Settings(text));
        let times = [("heartbeat_interval", heartbeat), ("election_timeout", election), ("request_timeout", request)];
        for (name, time) in times {
            if time < TICK_MIN || time > TIME_MAX {
                return wrong(format!(
                    "Settings::{name} is {time:?}: choose a duration between {TICK_MIN:?} and {TIME_MAX:?}"
                ));
            }
        }
        let least = heartbeat * HEARTBEATS_PER_ELECTION_MIN;
        if election < least {
            return wrong(format!(
                "Settings::election_timeout is {election:?}, which is too short for a heartbeat_interval of \
                 {heartbeat:?}: set it to at least {least:?}"
            ));
        }
        if request <= election {
            return wrong(format!(
                "Settings::request_timeout is {request:?}: make it longer than the election_timeout of {election:?}, \
                 or requests will time out during leader elections"
            ));
        }
        Ok(())
    }

    /// The engine's settings for these times, which must be [checked](Settings::check).
    pub(crate) fn engine(&self, groups: usize) -> EngineSettings {
        let are_many = groups > MANY_GROUPS;
        let ticks_per_heartbeat = if are_many { TICKS_OF_MANY } else { TICKS_PER_HEARTBEAT };
        let tick = (self.heartbeat_interval / ticks_per_heartbeat).max(TICK_MIN);
        // The processes watch each other, so the groups need few heartbeats of their own.
        let heartbeat = if are_many { self.election_timeout / HEARTBEATS_OF_MANY } else { self.heartbeat_interval };
        EngineSettings {
            tick,
            raft: RaftSettings {
                heartbeat_interval_ticks: ticks(heartbeat, tick),
                election_timeout_ticks: ticks(self.election_timeout, tick),
                ..EngineSettings::default().raft
            },
            // The adapter decides when a checkpoint is due, because only it knows the size of the last one.
            checkpoint_bytes: u64::MAX,
            checkpoint_quiet: Duration::MAX,
            checkpoint_age: Duration::MAX,
            parked_patience: self.request_timeout,
            ..EngineSettings::default()
        }
    }
}

fn ticks(time: Duration, tick: Duration) -> u32 {
    u32::try_from(time.as_nanos().div_ceil(tick.as_nanos())).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_times_are_valid_and_become_ticks() {
        let settings = Settings::default();
        settings.check().unwrap();
        for (groups, tick, ticks) in [(1, 10_000, (10, 100)), (1_000, 33_333, (11, 31))] {
            let engine = settings.engine(groups);
            assert_eq!(engine.tick.as_micros(), tick);
            assert_eq!((engine.raft.heartbeat_interval_ticks, engine.raft.election_timeout_ticks), ticks);
        }
    }

    #[test]
    fn an_error_names_the_setting_and_a_better_value() {
        let fast = Settings { election_timeout: Duration::from_millis(200), ..Settings::default() };
        let text = fast.check().unwrap_err().to_string();
        assert!(text.contains("election_timeout is 200ms") && text.contains("at least 500ms"), "{text}");

        let hasty = Settings { request_timeout: Duration::from_secs(1), ..Settings::default() };
        assert!(hasty.check().unwrap_err().to_string().contains("request_timeout is 1s"));

        let none = Settings { heartbeat_interval: Duration::ZERO, ..Settings::default() };
        assert!(none.check().unwrap_err().to_string().contains("heartbeat_interval is 0ns"));
    }
}
