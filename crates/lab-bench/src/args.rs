//! Arguments and flags of `kontiki bench`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use kontiki_cli::goflags;
use kontiki_etcd_client::settings::Settings;
use kontiki_lab_load::Operation;
use kontiki_lab_load::etcd::arrivals::Spacing;
use kontiki_lab_load::groups::outage::Fault;

// The operation and the flags of all operations. `command.rs` says which one has which.
#[derive(Args, Debug)]
pub struct BenchArgs {
    #[arg(skip = Operation::Put)]
    pub operation: Operation,
    /// Number of concurrent clients. Each client has one operation in flight at a time
    #[arg(long, default_value_t = 64, value_name = "N")]
    pub clients: usize,
    /// Number of connections shared by the clients [default: one per client, up to 8]
    #[arg(long, value_name = "N")]
    pub connections: Option<usize>,
    /// Duration of the measurement, in seconds [default: 10, unless --total is given]
    #[arg(long, value_name = "SECONDS")]
    pub seconds: Option<f64>,
    /// Stop after this many measured operations
    #[arg(long, value_name = "N")]
    pub total: Option<u64>,
    /// Duration of the warm-up before the measurement, in seconds [default: 1, or 0 with --total]
    #[arg(long, value_name = "SECONDS")]
    pub warmup: Option<f64>,
    /// Start this many operations per second, even if earlier ones have not finished (open loop). Latency is then
    /// measured from the time an operation was due. Without this flag, each client starts its next operation when the
    /// previous one finishes (closed loop)
    #[arg(long, value_name = "PER_SECOND")]
    pub rate: Option<f64>,
    /// With --rate: distribution of the intervals between operations
    #[arg(long, value_enum, default_value = "fixed", requires = "rate")]
    pub arrivals: Spacing,
    /// Number of distinct keys
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    pub keys: u64,
    /// Key size in bytes, including the prefix
    #[arg(long, default_value_t = 32, value_name = "BYTES")]
    pub key_size: usize,
    /// Value size in bytes
    #[arg(long, default_value_t = 256, value_name = "BYTES")]
    pub value_size: usize,
    /// Access the keys in sequential order
    #[arg(long, conflicts_with = "random")]
    pub sequential: bool,
    /// Access the keys in random order (the default)
    #[arg(long)]
    pub random: bool,
    /// Random seed. The same seed produces the same random choices
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub seed: u64,
    /// Maximum number of keys per response
    #[arg(long, default_value_t = 100, value_name = "N")]
    pub limit: u32,
    /// Percentage of operations that are reads
    #[arg(long, default_value_t = 80, value_name = "PERCENT")]
    pub reads: u8,
    /// Number of watchers. Each watcher watches all keys
    #[arg(long, default_value_t = 100, value_name = "N")]
    pub watchers: usize,
    /// Number of Kubernetes nodes. Each has 100 objects, which take about 300 KB
    #[arg(long, default_value_t = 1_000, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub nodes: u32,
    /// Time between two compactions. Each discards the history from before the previous one
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = goflags::duration)]
    pub compaction_interval: Duration,
    /// Number of dormant tenants. 0 skips the dormant tenant phase
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    pub tenants: usize,
    /// Number of live tenants, which have watches and writes. 0 skips the live tenant and noisy neighbor phases
    #[arg(long, default_value_t = 200, value_name = "N")]
    pub live: usize,
    /// Number of running control planes, each with 60 connections. 0 skips the control plane phase
    #[arg(long, default_value_t = 200, value_name = "N")]
    pub control_planes: usize,
    /// Run only these phases [default: all]
    #[arg(long, value_enum, value_delimiter = ',', value_name = "PHASES")]
    pub only: Vec<TenantPhase>,
    /// For comparison, also start ten clusters of this etcd binary, each with the load of one live tenant
    #[arg(long, value_name = "PROGRAM")]
    pub etcd: Option<PathBuf>,
    /// Number of Raft groups
    #[arg(long, default_value_t = 1_000, value_name = "N")]
    pub groups: u64,
    /// Duration of the idle phase, in which the groups receive no requests
    #[arg(long, default_value = "10s", value_name = "DURATION", value_parser = goflags::duration)]
    pub idle: Duration,
    /// For comparison, also measure writes to only N of the groups. Accepts a comma-separated list
    #[arg(long, value_delimiter = ',', value_name = "N")]
    pub active: Vec<u64>,
    /// Measure how fast one member transfers leadership of all its groups to the other members and back
    #[arg(long)]
    pub transfers: bool,
    /// Restart all members after the write phase, and measure the time until every group has a leader
    #[arg(long)]
    pub restart: bool,
    /// At the end, split off this many new groups and write to each of them
    #[arg(long, value_name = "NUMBER")]
    pub splits: Option<u64>,
    /// Inject this fault into a member that leads a third of the groups, and measure how long those groups are
    /// unavailable for writes. The member recovers after --away. Accepts a comma-separated list
    #[arg(long, value_enum, value_delimiter = ',', value_name = "FAULT")]
    pub fault: Vec<Fault>,
    /// With --fault: how long the member stays down while the groups are idle [default: the same as --idle]
    #[arg(long, value_name = "DURATION", value_parser = goflags::duration, requires = "fault")]
    pub away: Option<Duration>,
    /// With --fault: make the member the leader of all groups before it fails
    #[arg(long, requires = "fault")]
    pub one_leader: bool,
    /// Benchmark the running cluster at --endpoints instead of starting a new cluster. The ranges that the benchmark
    /// splits off remain until they are merged automatically
    #[arg(long)]
    pub running: bool,
    /// Send all requests to the leader, which must be one of --endpoints
    #[arg(long)]
    pub target_leader: bool,
    /// Prefix of all keys that the benchmark writes
    #[arg(long, default_value = "bench/")]
    pub prefix: String,
    /// Delete the benchmark's keys at the end of the run
    #[arg(long)]
    pub cleanup: bool,
    /// Print a progress line to standard error every second
    #[arg(long)]
    pub progress: bool,
    /// Write the latency distribution to this file, in the HdrHistogram plotter format
    #[arg(long, value_name = "FILE")]
    pub hgrm: Option<PathBuf>,
    /// Before the run, measure how long it takes to append to a file in this directory and sync it. Use the servers'
    /// data directory, or another directory on the same disk
    #[arg(long, value_name = "DIR")]
    pub disk: Option<PathBuf>,
    /// Comma-separated process IDs of local servers whose CPU time and memory usage to report (Linux only)
    #[arg(long, value_delimiter = ',', value_name = "PID")]
    pub pids: Vec<u32>,
    #[command(flatten)]
    pub settings: Settings,
}

/// A part of `kontiki bench tenants`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TenantPhase {
    /// Tenants with watches and writes on one connection each
    Live,
    /// A quiet tenant beside a noisy one
    Neighbors,
    /// Many idle tenants, and restarts
    Dormant,
    /// As many connections with one watch each as the open file limit allows, up to 100,000
    Connections,
    /// The most memory that one tenant can add to a member
    Memory,
    /// Tenants with the connections and writes of a Kubernetes control plane
    ControlPlanes,
    /// As many tenants as --live, which read and write as fast as they can. Runs only if it is named
    Busy,
}

impl BenchArgs {
    /// Longest time to wait for the response to one operation.
    pub fn time_limit(&self) -> Duration {
        self.settings.command_timeout
    }
}
