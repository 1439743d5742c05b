//! The settings of a store.

use std::time::Duration;

use kontiki_engine::Settings as EngineSettings;
use kontiki_raft::Settings as RaftSettings;

/// A store counts as up if it has missed fewer reports than this.
const MISSED_REPORTS: u32 = 4;
/// The grace period of background duties, in report intervals.
const GRACE_REPORTS: u32 = 60;

/// The settings of a store. They should be the same in a whole cluster, except for the quota and the memory.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// A range is split when it has more bytes than this.
    pub range_bytes: u64,
    /// A range is split when it has more requests in a second than this. Zero turns that off.
    pub range_load: u64,
    /// A small range without load is merged into the one before it when its bounds have not changed for this long.
    pub merge_after: Duration,
    /// The replicas of a store are replaced when it has been silent for this long.
    pub dead_after: Duration,
    /// Writes that take space are refused while the store has more bytes of data than this.
    pub quota_bytes: Option<u64>,
    /// A checkpoint begins when this many bytes of changes are only in memory.
    pub memory_bytes: u64,
    /// Memory for blocks of the tables, including their indexes and filters.
    pub cache_bytes: usize,
    /// How often a store reports to placement, and looks whether its ranges should change.
    pub report_interval: Duration,
    /// How long a request waits for a quorum.
    pub request_timeout: Duration,
    /// The settings of the engine. The store sets those for checkpoints and waiting proposals itself.
    pub engine: EngineSettings,
}

impl Settings {
    pub(crate) fn election_timeout(&self) -> Duration {
        self.engine.tick * self.engine.raft.election_timeout_ticks
    }

    /// A store that has been silent for this long counts as down. However frequent the reports are, a pause that Raft
    /// tolerates is not an outage.
    pub(crate) fn silence_max(&self) -> Duration {
        (self.report_interval * MISSED_REPORTS).max(self.election_timeout())
    }

    /// How long a store relies on permissions that placement has not confirmed. That outlasts several elections, and the
    /// time in which a partitioned store hands over its ranges.
    pub(crate) fn permissions_age_max(&self) -> Duration {
        self.silence_max() + 6 * self.election_timeout()
    }

    /// How long a background duty may be late before it is overdue. A single request that times out is never enough.
    pub(crate) fn duty_grace(&self) -> Duration {
        (self.report_interval * GRACE_REPORTS).max(self.request_timeout * 3 / 2)
    }

    /// The settings with which the engine runs.
    pub(crate) fn for_engine(&self) -> EngineSettings {
        EngineSettings {
            checkpoint_bytes: self.memory_bytes,
            unsaved_bytes_max: self.memory_bytes.saturating_mul(2),
            // One checkpoint saves all ranges, so they do not ask for their own as time passes.
            checkpoint_quiet: Duration::MAX,
            checkpoint_age: Duration::MAX,
            // A write keeps its latches until its fate is known, so it must not be dropped silently.
            parked_patience: Duration::MAX,
            ..self.engine
        }
    }
}

impl Default for Settings {
    fn default() -> Settings {
        // The processes watch each other, so the groups need few ticks and heartbeats of their own.
        let raft = RaftSettings { election_timeout_ticks: 50, heartbeat_interval_ticks: 10, ..RaftSettings::default() };
        Settings {
            range_bytes: 64 << 20,
            range_load: 20_000,
            merge_after: Duration::from_secs(600),
            dead_after: Duration::from_secs(300),
            quota_bytes: None,
            memory_bytes: 64 << 20,
            cache_bytes: 256 << 20,
            report_interval: Duration::from_secs(1),
            request_timeout: Duration::from_secs(10),
            engine: EngineSettings { tick: Duration::from_millis(20), raft, ..EngineSettings::default() },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_reports_do_not_turn_a_short_pause_into_an_outage() {
        let usual = Settings::default();
        assert_eq!(usual.silence_max(), Duration::from_secs(4));
        let frequent = Settings { report_interval: Duration::from_millis(50), ..usual };
        assert_eq!(frequent.silence_max(), frequent.election_timeout());
    }
}
