//! The command line of `kontiki ranges`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum, value_parser};
use kontiki_backups::flags::DestinationArgs;
use kontiki_backups::time;
use kontiki_cli::goflags::duration;
use kontiki_cli::output::Form;
use kontiki_cli::settings::Settings;
use kontiki_cli::units::size;
use kontiki_txn::Timestamp;

const EXAMPLES: &str = "\
Without a command, this shows what needs attention, the stores and the ranges. Its exit status is 1 if there is a problem.

Examples:
  kontiki ranges --endpoints 10.0.0.1:2379
  kontiki ranges put greeting hello
  kontiki ranges split g p
  kontiki ranges drain 3 && kontiki ranges remove 3
  kontiki ranges backup monday.backup";

/// The arguments of `kontiki ranges`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct RangesArgs {
    #[command(subcommand)]
    pub(super) command: Option<Command>,
    #[command(flatten)]
    pub(super) connection: Connection,
}

#[derive(Args, Debug)]
#[command(next_help_heading = "Options of all commands")]
pub(super) struct Connection {
    /// Addresses of stores, separated by commas. One is enough [default: 127.0.0.1:2379]
    #[arg(long, global = true, env = "KONTIKI_ENDPOINTS", value_delimiter = ',')]
    pub endpoints: Vec<String>,
    /// The settings file of a store. It gives the defaults for the address, the certificates and the place of backups
    #[arg(long, global = true, env = "KONTIKI_CONFIG_FILE", value_name = "FILE", value_parser = |path: &str| crate::store::read_file(path).map(Arc::new))]
    pub config_file: Option<Arc<Settings>>,
    /// Use TLS, and trust the authorities in this file
    #[arg(long, global = true, env = "KONTIKI_CACERT", value_name = "FILE")]
    pub cacert: Option<PathBuf>,
    /// Use TLS with this client certificate
    #[arg(long, global = true, env = "KONTIKI_CERT", value_name = "FILE", requires = "key_file")]
    pub cert: Option<PathBuf>,
    /// The private key of that certificate
    #[arg(long = "key", global = true, env = "KONTIKI_KEY", value_name = "FILE", requires = "cert")]
    pub key_file: Option<PathBuf>,
    /// How long a request is tried again
    #[arg(long, global = true, value_name = "TIME", default_value = "20s", value_parser = limit)]
    pub command_timeout: Duration,
    /// The form of the output: simple or json
    #[arg(short, long, global = true, value_name = "FORM", default_value = "simple", hide_possible_values = true)]
    pub write_out: Form,
}

#[derive(Subcommand, Debug)]
pub(super) enum Command {
    /// List the ranges
    List {
        /// Only ranges with a replica on this store
        #[arg(long)]
        store: Option<u64>,
    },
    /// List the stores
    Stores,
    /// List the zones, say which losses the cluster survives, or choose where leaders are
    Zones {
        /// Keep the leaders in these zones, the best first, as long as they have a replica that works
        #[arg(long, value_name = "ZONE", value_delimiter = ',', num_args = 1.., value_parser = crate::store::label)]
        prefer: Vec<String>,
        /// Spread the leaders over all zones again
        #[arg(long, conflicts_with = "prefer")]
        prefer_none: bool,
    },
    /// Show the range of a key
    Locate {
        /// The key
        key: OsString,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Split ranges, so that one begins at each key
    Split {
        /// The keys
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<OsString>,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Merge a small range into the one before it
    Merge {
        /// The range that disappears
        range: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Move one replica of a range to another store
    Move {
        /// The range
        range: u64,
        /// The store that has the replica
        from: u64,
        /// The store that gets it
        to: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Make a store the leader of a range
    Lead {
        /// The range
        range: u64,
        /// A store that has a replica of it
        store: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Move all replicas away from a store
    Drain {
        /// The store
        store: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Let a draining store serve again
    Undrain {
        /// The store
        store: u64,
    },
    /// Go on without stores that are lost for good, even if they were a majority. Says first what may be lost
    Recover {
        /// The stores that are lost. All others must run
        #[arg(required = true, value_delimiter = ',')]
        stores: Vec<u64>,
        /// Do it. Without this flag, nothing is changed
        #[arg(long)]
        accept_loss: bool,
    },
    /// Remove a drained store for good
    Remove {
        /// The store
        store: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Stop or continue the splits, merges and moves that happen by themselves
    Balance {
        /// Lost replicas are replaced in either case
        switch: Switch,
    },
    /// Set how many replicas each range has
    Replicas {
        /// A range works while more than half of its replicas do
        #[arg(value_parser = value_parser!(u64).range(1..))]
        number: u64,
    },
    /// List and create the keyspaces of API version 2, and set their limits
    #[command(subcommand)]
    Keyspace(KeyspaceCommand),
    /// Say what the owners of client certificates may do. Until the first right is granted, everybody may do everything
    #[command(subcommand)]
    Access(AccessCommand),
    /// Print the value of a key. The exit status is 1 if there is none
    Get {
        /// The key
        key: OsString,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Set the value of a key
    Put {
        /// The key
        key: OsString,
        /// The value
        value: OsString,
        /// The raw value expires after so many seconds
        #[arg(long, value_name = "SECONDS", conflicts_with = "txn", value_parser = value_parser!(u64).range(1..))]
        ttl: Option<u64>,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Remove the value of a key
    #[command(alias = "del")]
    Delete {
        /// The key
        key: OsString,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Print keys and values in order
    Scan {
        #[command(flatten)]
        keys: SpanArgs,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Print the changes of transactional keys as they commit, until it is stopped
    #[command(mut_arg("txn", |arg| arg.hide(true)), mut_arg("raw_v1", |arg| arg.hide(true)))]
    Watch {
        #[command(flatten)]
        keys: WatchArgs,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Show what transactions have locked, and who waits for them
    #[command(mut_arg("txn", |arg| arg.hide(true)), mut_arg("raw_v1", |arg| arg.hide(true)))]
    Locks {
        #[command(flatten)]
        keys: SpanArgs,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// End a stuck transaction, and remove its locks
    Unlock {
        /// The transaction, as `locks` shows it
        #[arg(required_unless_present = "expired")]
        transaction: Option<u64>,
        /// Do it even if the transaction is alive. Its client gets an error
        #[arg(long)]
        force: bool,
        /// End all transactions that have expired
        #[arg(long, conflicts_with_all = ["transaction", "force"])]
        expired: bool,
    },
    /// Let the stores remove old versions of transactional keys
    Gc {
        /// Keep what reads of this much of the past need, such as 10m or 24h. Older transactions fail
        #[arg(long, value_name = "TIME", value_parser = |text: &str| duration(text).or_else(|_| kontiki_backups::time::span_of(text)))]
        keep: Duration,
        /// Count back from the newest timestamp, even if the timestamps are ahead of the clocks of the stores
        #[arg(long)]
        by_timestamps: bool,
    },
    /// Make, list, verify and restore the backups in a folder or in S3, such as those of `kontiki store --backup-to`
    #[command(subcommand)]
    Backups(BackupsCommand),
    /// Save the whole store as it is at one moment, in one file
    Backup {
        /// The file; - is standard output. An earlier file is replaced only when the new one is complete
        file: PathBuf,
    },
    /// Fill an empty cluster from a backup. If it is interrupted, run it again
    Restore {
        /// The backup, also compressed with gzip or zstd; - is standard input
        file: PathBuf,
    },
    /// Check a backup file, and show what it has. This needs no cluster
    Check {
        /// The backup, also compressed with gzip or zstd; - is standard input
        file: PathBuf,
    },
}

#[derive(Subcommand, Debug)]
pub(super) enum KeyspaceCommand {
    /// List the keyspaces
    List,
    /// Create a keyspace, unless it exists
    Create {
        /// The name that clients use
        name: String,
        #[command(flatten)]
        limits: LimitArgs,
    },
    /// Change the limits of a keyspace
    #[command(group(clap::ArgGroup::new("any").args(["keep", "quota"]).multiple(true).required(true)))]
    Set {
        /// The keyspace
        name: String,
        #[command(flatten)]
        limits: LimitArgs,
    },
}

#[derive(Subcommand, Debug)]
pub(super) enum BackupsCommand {
    /// Make and verify a backup. It saves only what has changed since the last one in the place
    Now {
        /// A folder, or s3://BUCKET/PREFIX, to which this command writes [default: the stores write to their --backup-to]
        #[arg(long, value_name = "PLACE")]
        to: Option<String>,
        #[command(flatten)]
        place: DestinationArgs,
        /// Save everything again, and use nothing of earlier backups
        #[arg(long)]
        full: bool,
        /// Afterwards remove all but so many of the backups that this command has made
        #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
        keep: Option<u64>,
    },
    /// List the backups, and the times that can be restored. This needs no cluster
    List {
        #[command(flatten)]
        source: SourceArgs,
    },
    /// Read the newest backup and the changes after it. The exit status is 1 if something is damaged or missing
    Verify {
        #[command(flatten)]
        source: SourceArgs,
        /// Read all backups and changes
        #[arg(long)]
        all: bool,
    },
    /// Fill an empty cluster, or with --keyspace one keyspace of a cluster that is in use
    Restore {
        #[command(flatten)]
        source: SourceArgs,
        #[command(flatten)]
        moment: MomentArgs,
        #[command(flatten)]
        keyspace: RestoredKeyspace,
    },
}

/// Where backups are read.
#[derive(Args, Debug)]
pub(super) struct SourceArgs {
    /// A folder, or s3://BUCKET/PREFIX [default: the backup-to of --config-file]
    #[arg(long, value_name = "PLACE")]
    pub from: Option<String>,
    /// The ID of the cluster, if several have backups there
    #[arg(long, value_name = "ID")]
    pub cluster: Option<u64>,
    #[command(flatten)]
    pub place: DestinationArgs,
}

/// What is restored. By default, the latest state.
#[derive(Args, Debug)]
pub(super) struct MomentArgs {
    /// Transactional keys as they were at this time or timestamp, such as "10m ago" or 2026-03-01T14:05:00Z. Raw keys are those
    /// of the last backup before it
    #[arg(long, value_name = "MOMENT", value_parser = moment)]
    pub time: Option<Timestamp>,
    /// Only the backup with this number. With --time, it is the one to begin with
    #[arg(long, value_name = "NUMBER")]
    pub backup: Option<u64>,
}

#[derive(Args, Debug)]
pub(super) struct RestoredKeyspace {
    /// Restore only this keyspace. The cluster goes on serving the others
    #[arg(long, value_name = "NAME")]
    pub keyspace: Option<String>,
    /// Put its keys into this keyspace, which is created if necessary [default: the same name]
    #[arg(long, value_name = "NAME", requires = "keyspace")]
    pub into: Option<String>,
    /// Delete what that keyspace has now. Stop its clients first. It needs --time or --backup
    #[arg(long, requires = "keyspace")]
    pub replace: bool,
}

#[derive(Subcommand, Debug)]
pub(super) enum AccessCommand {
    /// List the rights
    List,
    /// Give rights to the certificates with a common name
    #[command(group(clap::ArgGroup::new("any").args(["read", "write", "monitor", "steer"]).multiple(true).required(true)))]
    Grant(RightArgs),
    /// Take rights away: those that are named, or else all
    Revoke(RightArgs),
    /// Remove all rights, so that every client may do everything again
    Off,
}

#[derive(Args, Debug)]
pub(super) struct RightArgs {
    /// The common name (CN) in the certificate
    pub name: String,
    /// Read these keyspaces, and follow their changes. '*' means all keys, including those of API version 1
    #[arg(long, value_name = "KEYSPACE", value_delimiter = ',')]
    pub read: Vec<String>,
    /// Read and change these keyspaces, or with '*' all keys
    #[arg(long, value_name = "KEYSPACE", value_delimiter = ',')]
    pub write: Vec<String>,
    /// See the metrics, the status and the console. They show the keys at which ranges begin, but no values
    #[arg(long)]
    pub monitor: bool,
    /// Do everything, including backups and the granting of rights
    #[arg(long)]
    pub steer: bool,
}

/// What is not given stays as it is.
#[derive(Args, Debug)]
pub(super) struct LimitArgs {
    /// Remove its old versions after this time, such as 7d, and let nobody remove them before; `none` for the cluster's time
    #[arg(long, value_name = "TIME", value_parser = |text: &str| or_none(text, crate::store::keep))]
    pub keep: Option<OrNone<Duration>>,
    /// Refuse new data while it has more than this, such as 100GiB, without counting replicas; `none` for no limit
    #[arg(long, value_name = "SIZE", value_parser = |text: &str| or_none(text, size::<{ 64 << 10 }, { 1 << 60 }>))]
    pub quota: Option<OrNone<u64>>,
}

/// A value, or the word `none`.
#[derive(Clone, Copy, Debug)]
pub(super) struct OrNone<T>(pub Option<T>);

fn or_none<T>(text: &str, read: fn(&str) -> Result<T, String>) -> Result<OrNone<T>, String> {
    if text.trim().eq_ignore_ascii_case("none") {
        return Ok(OrNone(None));
    }
    read(text)
        .map(|value| OrNone(Some(value)))
        .map_err(|problem| format!("{problem}. To remove the limit, write `none`"))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Switch {
    On,
    Off,
}

/// Which keys are meant, and how they are written.
#[derive(Args, Debug)]
pub(super) struct KeyFlags {
    /// Keys and values are hexadecimal
    #[arg(long)]
    pub hex: bool,
    /// Keys of API version 2 in this keyspace, such as DEFAULT
    #[arg(long, value_name = "NAME")]
    pub keyspace: Option<String>,
    /// Keys of transactions, not raw keys
    #[arg(long)]
    pub txn: bool,
    /// Raw keys of API version 1, which are not encoded. This is the default of get, put, delete and scan. Split at such
    /// keys only if the cluster has no other kind of client
    #[arg(long, conflicts_with_all = ["keyspace", "txn"])]
    pub raw_v1: bool,
}

#[derive(Args, Debug)]
pub(super) struct SpanArgs {
    /// The first key. By default, the lowest one
    pub start: Option<OsString>,
    /// The key after the last one. By default, there is no limit
    pub end: Option<OsString>,
    /// Only keys that begin with START
    #[arg(long, requires = "start", conflicts_with = "end")]
    pub prefix: bool,
    /// Show at most so many
    #[arg(long, value_name = "NUMBER", default_value_t = 100, value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub limit: u32,
}

#[derive(Args, Debug)]
pub(super) struct WatchArgs {
    /// The first key. By default, the lowest one
    pub start: Option<OsString>,
    /// The key after the last one. By default, there is no limit
    pub end: Option<OsString>,
    /// Only keys that begin with START
    #[arg(long, requires = "start", conflicts_with = "end")]
    pub prefix: bool,
    /// Begin after this timestamp, or at a time such as "10m ago" or 2026-03-01T14:05:00Z [default: now]
    #[arg(long, value_name = "MOMENT", value_parser = moment)]
    pub since: Option<Timestamp>,
    /// End when all changes up to this timestamp or time are printed; `now` is allowed
    #[arg(long, value_name = "MOMENT", value_parser = moment)]
    pub until: Option<Timestamp>,
    /// Also print the value before each change
    #[arg(long)]
    pub previous: bool,
    /// Also print the resolved timestamps. All changes up to one are printed before it, so --since can go on there
    #[arg(long)]
    pub resolved: bool,
}

/// Reads a timestamp or a time. A time stands for the end of its millisecond.
pub(crate) fn moment(text: &str) -> Result<Timestamp, String> {
    // Smaller numbers are before 1974, so they were meant as something else.
    match text.trim().parse() {
        Ok(number) if number == 0 || number > 1 << 55 => Ok(Timestamp(number)),
        _ => time::local_moment_of(text).map(|millis| Timestamp(Timestamp::of_millis(millis + 1).0 - 1)),
    }
}

/// How long a command waits for a change that takes time.
#[derive(Args, Clone, Copy, Debug)]
pub(super) struct Wait {
    /// Stop waiting after this time. The change goes on
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = limit)]
    pub timeout: Duration,
    /// Do not wait for the end of the change
    #[arg(long, conflicts_with = "timeout")]
    pub no_wait: bool,
}

fn limit(text: &str) -> Result<Duration, String> {
    duration(text)
        .and_then(|time| if time.is_zero() { Err("the time must be more than 0".to_owned()) } else { Ok(time) })
}
