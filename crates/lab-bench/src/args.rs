//! Arguments and flags of `kontiki bench`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use kontiki_cli::goflags;
use kontiki_etcd_client::settings::Settings;
use serde::Serialize;

use super::arrivals::Spacing;

// The operation and the flags of all operations. `command.rs` says which one has which.
#[derive(Args, Debug)]
pub struct BenchArgs {
    #[arg(skip = Operation::Put)]
    pub operation: Operation,
    /// Number of clients. Each has one operation in progress at a time
    #[arg(long, default_value_t = 64, value_name = "N")]
    pub clients: usize,
    /// Number of connections, which the clients share [default: as many as clients, at most 8]
    #[arg(long, value_name = "N")]
    pub connections: Option<usize>,
    /// Seconds to measure [default: 10, unless --total is given]
    #[arg(long, value_name = "SECONDS")]
    pub seconds: Option<f64>,
    /// End after this many measured operations
    #[arg(long, value_name = "N")]
    pub total: Option<u64>,
    /// Seconds of load before the measurement begins [default: 1, or 0 with --total]
    #[arg(long, value_name = "SECONDS")]
    pub warmup: Option<f64>,
    /// Start this many operations per second, even if earlier ones have not finished (open loop). Latency then counts
    /// from the time at which an operation was due. Without this flag, each client starts its next operation when the
    /// previous one has finished (closed loop)
    #[arg(long, value_name = "PER_SECOND")]
    pub rate: Option<f64>,
    /// Time between the operations of an open loop
    #[arg(long, value_enum, default_value = "fixed", requires = "rate")]
    pub arrivals: Spacing,
    /// Number of different keys
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    pub keys: u64,
    /// Length of a key in bytes, including the prefix
    #[arg(long, default_value_t = 32, value_name = "BYTES")]
    pub key_size: usize,
    /// Length of a value in bytes
    #[arg(long, default_value_t = 256, value_name = "BYTES")]
    pub value_size: usize,
    /// Use the keys in order
    #[arg(long, conflicts_with = "random")]
    pub sequential: bool,
    /// Use the keys in random order (the default)
    #[arg(long)]
    pub random: bool,
    /// Seed for random choices. The same seed gives the same choices
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub seed: u64,
    /// Number of keys in a response
    #[arg(long, default_value_t = 100, value_name = "N")]
    pub limit: u32,
    /// Percentage of operations that read
    #[arg(long, default_value_t = 80, value_name = "PERCENT")]
    pub reads: u8,
    /// Number of watchers. Each watches all keys
    #[arg(long, default_value_t = 100, value_name = "N")]
    pub watchers: usize,
    /// Number of dormant tenants. With 0 that part is left out
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    pub tenants: usize,
    /// Number of tenants with watches and writes. With 0 they and the noisy neighbours are left out
    #[arg(long, default_value_t = 200, value_name = "N")]
    pub live: usize,
    /// Also start ten clusters of this program, and give each the load of a live tenant
    #[arg(long, value_name = "PROGRAM")]
    pub etcd: Option<PathBuf>,
    /// Number of Raft groups

    #[arg(long, default_value_t = 1_000, value_name = "N")]
    pub groups: u64,
    /// How long nobody uses the groups
    #[arg(long, default_value = "10s", value_name = "DURATION", value_parser = goflags::duration)]
    pub idle: Duration,
    /// Also write in only so many groups, to compare. Separate several numbers with commas
    #[arg(long, value_delimiter = ',', value_name = "N")]
    pub active: Vec<u64>,
    /// Measure how fast one member hands all its groups to the others and gets them back
    #[arg(long)]
    pub transfers: bool,
    /// End all members after the writes, start them again, and measure how long until all groups have a leader
    #[arg(long)]
    pub restart: bool,
    /// Split off so many new groups at the end, and write in each
    #[arg(long, value_name = "NUMBER")]
    pub splits: Option<u64>,
    /// Let a member fail that leads a third of them, and measure how long its groups take no writes. It
    /// returns after --away. Separate several faults with commas
    #[arg(long, value_enum, value_delimiter = ',', value_name = "FAULT")]
    pub fault: Vec<Fault>,
    /// With --fault: how long the member stays away while nobody uses the groups [default: the same as --idle]
    #[arg(long, value_name = "DURATION", value_parser = goflags::duration, requires = "fault")]
    pub away: Option<Duration>,
    /// With --fault: the member leads all groups when it fails
    #[arg(long, requires = "fault")]
    pub one_leader: bool,
    /// Measure the cluster at --endpoints instead of starting one. The ranges that are split off remain
    /// until they merge by themselves
    #[arg(long)]
    pub running: bool,
    /// Send all requests to the leader, which must be one of --endpoints
    #[arg(long)]
    pub target_leader: bool,
    /// Prefix of all keys
    #[arg(long, default_value = "bench/")]
    pub prefix: String,
    /// Delete the keys at the end
    #[arg(long)]
    pub cleanup: bool,
    /// Print a line every second to standard error
    #[arg(long)]
    pub progress: bool,
    /// Write the distribution of latencies to this file, in the format of HdrHistogram's plotter
    #[arg(long, value_name = "FILE")]
    pub hgrm: Option<PathBuf>,
    /// Before the run, measure how long it takes to append to a file in this directory and sync it. Use the servers'
    /// data directory, or another one on the same disk
    #[arg(long, value_name = "DIR")]
    pub disk: Option<PathBuf>,
    /// Process IDs of servers on this machine, separated by commas. Their CPU time and memory are reported (Linux only)
    #[arg(long, value_delimiter = ',', value_name = "PID")]
    pub pids: Vec<u32>,
    #[command(flatten)]
    pub settings: Settings,
}

/// The operation that clients repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    /// Write a key
    Put,
    /// Read a key (linearizable)
    Get,
    /// Read a key from the contacted member's own data, which may be old (serializable)
    Sget,
    /// Read --limit keys, starting at a random one (linearizable)
    Range,
    /// Read all keys in order, --limit at a time, all at the revision of the first response, as Kubernetes lists
    /// objects
    List,
    /// Read a key, then write it in a transaction that succeeds only if the key has not changed (compare and swap)
    Cas,
    /// Read or write a key; --reads sets the proportion
    Mixed,
    /// Write keys that are watched by --watchers clients. Latency is the time from a write until a watcher receives it
    Watch,
    /// Grant a lease, attach a key to it, revoke it
    Lease,
    /// The library: start three members with many Raft groups in this process, and measure elections, idle groups and writes
    Groups,
    /// The sharded store: start three stores, and measure memory, timestamps, a scan and splits
    Shards,
    /// The sharded store: start five stores, kill them and cut them off under load, and check that nothing is lost
    ShardFaults,
    /// Tenants: start three members, and measure live tenants, noisy neighbours and dormant tenants
    Tenants,
}

/// How a member fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Fault {
    /// A member ends without handing over its groups, as after `kill -9`
    Kill,
    /// A member's disk does not finish any write, while its connections keep working
    Disk,
}

impl Operation {
    /// True if a response contains --limit keys.
    pub fn lists(self) -> bool {
        matches!(self, Operation::Range | Operation::List)
    }

    /// True if the operation only makes sense on keys that exist.
    pub fn needs_keys(self) -> bool {
        match self {
            Operation::Get
            | Operation::Sget
            | Operation::Range
            | Operation::List
            | Operation::Cas
            | Operation::Mixed => true,
            Operation::Put | Operation::Watch | Operation::Lease => false,
            Operation::Groups | Operation::Shards | Operation::ShardFaults | Operation::Tenants => false,
        }
    }
}

impl BenchArgs {
    /// Longest time to wait for the response to one operation.
    pub fn time_limit(&self) -> Duration {
        self.settings.command_timeout
    }
}
