//! Options for starting a member.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::Settings as EngineSettings;
use kontiki_kv::Options as KvOptions;
use kontiki_log::Options as LogOptions;
use kontiki_raft::{Configuration, Incarnation, Settings as RaftSettings};
use kontiki_tls::Connector;
use kontiki_transport::Listener;

use crate::auth::AuthOptions;

use crate::watch::WatchBounds;

mod compaction;

pub use compaction::{AutoCompaction, RetentionError};

/// Options of a member, named after etcd's flags.
#[derive(Debug)]
pub struct Options {
    /// `--name`.
    pub name: String,
    /// Which flags were given explicitly.
    pub given: Given,
    /// `--data-dir`. It contains the directory `member`.
    pub data_dir: PathBuf,
    /// `--wal-dir`, the directory of the log. By default it is `member/wal` in the data directory.
    pub wal_dir: Option<PathBuf>,
    /// `--initial-cluster`. It is used only at the first start.
    pub initial_cluster: Vec<InitialMember>,
    /// `--initial-cluster-token`.
    pub initial_cluster_token: String,
    /// True if `--initial-cluster-state` is `new`.
    pub new_cluster: bool,
    /// `--force-new-cluster`.
    pub force_new_cluster: bool,
    /// `--initial-advertise-peer-urls`.
    pub advertise_peer_urls: Vec<String>,
    /// `--advertise-client-urls`.
    pub advertise_client_urls: Vec<String>,
    /// Bound sockets for `--listen-peer-urls`.
    pub peer_listeners: Vec<Listener>,
    /// For connections to peers whose URLs begin with `https`.
    pub peer_connector: Option<Arc<Connector>>,
    /// `--heartbeat-interval`.
    pub heartbeat_interval: Duration,
    /// `--election-timeout`.
    pub election_timeout: Duration,
    /// `--pre-vote`.
    pub pre_vote: bool,
    /// `--quota-backend-bytes`. Zero means 2 GiB, and a negative number means no quota.
    pub quota_bytes: i64,
    /// `--snapshot-catchup-entries`: how many entries before a checkpoint stay in the log.
    pub trailing_entries: u64,
    /// `--watch-progress-notify-interval`.
    pub progress_notify_interval: Duration,
    /// `--max-request-bytes`.
    pub request_bytes_max: usize,
    /// What a member does without being asked.
    pub upkeep: Upkeep,
    /// Options of authentication.
    pub auth: AuthOptions,
    /// Options of membership changes.
    pub membership: MembershipOptions,
    /// Settings without a flag.
    pub tuning: Tuning,
}

/// Length of one tick of Raft.
const TICK: Duration = Duration::from_millis(10);
/// As in etcd, a request may take this time and two election timeouts.
const REQUEST_TIMEOUT_BASE: Duration = Duration::from_secs(5);

pub(crate) fn ticks(time: Duration) -> u32 {
    u32::try_from(time.as_millis() / TICK.as_millis()).unwrap_or(u32::MAX).max(1)
}

impl Options {
    pub(crate) fn request_timeout(&self) -> Duration {
        REQUEST_TIMEOUT_BASE + 2 * self.election_timeout
    }

    /// The quota in bytes. It is negative if there is none.
    pub(crate) fn quota(&self) -> i64 {
        if self.quota_bytes == 0 { QUOTA_BYTES_DEFAULT } else { self.quota_bytes }
    }

    pub(crate) fn engine_settings(&self) -> EngineSettings {
        EngineSettings {
            tick: TICK,
            raft: RaftSettings {
                election_timeout_ticks: ticks(self.election_timeout),
                heartbeat_interval_ticks: ticks(self.heartbeat_interval),
                pre_vote: self.pre_vote,
                ..self.tuning.engine.raft
            },
            trailing_entries: self.trailing_entries,
            parked_patience: self.request_timeout(),
            ..self.tuning.engine
        }
    }
}

/// What a member does without being asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Upkeep {
    /// `--auto-compaction-mode` and `--auto-compaction-retention`. None if only clients compact.
    pub auto_compaction: Option<AutoCompaction>,
    /// True if a member lowers its own alarm NOSPACE once there is enough space again. etcd never does this.
    pub clears_no_space: bool,
    /// The smallest error of a lease's time after a change of leader that is worth an entry in the log. This does not
    /// apply to leases that have not been renewed since the last change of leader.
    pub lease_error: Duration,
}

impl Default for Upkeep {
    fn default() -> Upkeep {
        Upkeep { auto_compaction: None, clears_no_space: false, lease_error: Duration::from_secs(2) }
    }
}

/// Options of membership changes, named after etcd's flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MembershipOptions {
    /// `--max-learners`.
    pub learners_max: u32,
    /// `--strict-reconfig-check`.
    pub strict: bool,
    /// Promotes learners as soon as they have caught up. etcd does not have this option.
    pub promotes_learners: bool,
    /// How long a member must have been connected to count as healthy in strict checks.
    pub healthy_after: Duration,
}

impl Default for MembershipOptions {
    /// etcd's defaults.
    fn default() -> MembershipOptions {
        MembershipOptions {
            learners_max: 1,
            strict: true,
            promotes_learners: false,
            healthy_after: Duration::from_secs(5),
        }
    }
}

/// Settings of the lower layers. Times from the flags are added at the start.
#[derive(Clone, Debug, Default)]
pub struct Tuning {
    /// Settings of the log.
    pub log: LogOptions,
    /// Settings of the state file.
    pub kv: KvOptions,
    /// Settings of the engine.
    pub engine: EngineSettings,
    /// Limits for watches.
    pub watch: WatchBounds,
    /// The cluster's first configuration, if it does not contain all of `--initial-cluster`. The other members wait to
    /// be added.
    #[doc(alias("initial members", "bootstrap"))]
    pub founders: Option<Arc<Configuration>>,
    /// Computes a member's ID from its name. By default the ID depends on its peer URLs.
    pub numbered: Option<fn(&str) -> u64>,
    /// The incarnation of a new disk. By default it is random.
    pub incarnation: Option<Incarnation>,
}

/// Which flags were given explicitly. Only these are compared with existing data, so a member can be restarted without
/// them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Given {
    /// `--name`.
    pub name: bool,
    /// `--initial-cluster`.
    pub initial_cluster: bool,
    /// `--initial-cluster-token`.
    pub initial_cluster_token: bool,
}

/// One member of `--initial-cluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    /// Its name.
    pub name: String,
    /// Its peer URLs.
    pub peer_urls: Vec<String>,
}

/// etcd's default quota: 2 GiB.
pub const QUOTA_BYTES_DEFAULT: i64 = 2 << 30;
