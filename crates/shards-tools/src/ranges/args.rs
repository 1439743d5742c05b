//! The command line of `kontiki ranges`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::builder::{PathBufValueParser, TypedValueParser as _};
use clap::{Args, Subcommand, ValueEnum, value_parser};
use kontiki_backups::flags::DestinationArgs;
use kontiki_backups::time;
use kontiki_cli::goflags::duration;
use kontiki_cli::output::Form;
use kontiki_cli::settings::Settings;
use kontiki_cli::units::size;
use kontiki_txn::Timestamp;

use super::copy::CopyArgs;

const EXAMPLES: &str = "\
Without a subcommand, shows the cluster's health, its stores and its ranges (regions in TiKV), and exits with status 1
if the cluster is not healthy.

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
#[command(next_help_heading = "Global options")]
pub(super) struct Connection {
    /// Client addresses of one or more stores, separated by commas [default: 127.0.0.1:2379]
    #[arg(long, global = true, env = "KONTIKI_ENDPOINTS", value_delimiter = ',')]
    pub endpoints: Vec<String>,
    /// A store's configuration file, which supplies defaults for the endpoints, the certificates and the backup
    /// destination
    #[arg(long, global = true, env = "KONTIKI_CONFIG_FILE", value_name = "FILE", value_parser = |path: &str| crate::store::read_file(path).map(Arc::new))]
    pub config_file: Option<Arc<Settings>>,
    /// Use TLS, and verify the stores against the certificate authorities (CAs) in this file
    #[arg(long, global = true, env = "KONTIKI_CACERT", value_name = "FILE")]
    pub cacert: Option<PathBuf>,
    /// Use TLS, and authenticate with this client certificate (mutual TLS)
    #[arg(long, global = true, env = "KONTIKI_CERT", value_name = "FILE", requires = "key_file")]
    pub cert: Option<PathBuf>,
    /// Private key for --cert
    #[arg(long = "key", global = true, env = "KONTIKI_KEY", value_name = "FILE", requires = "cert")]
    pub key_file: Option<PathBuf>,
    /// How long to keep retrying a request before giving up, such as 20s or 2m
    #[arg(long, global = true, value_name = "DURATION", default_value = "20s", value_parser = limit)]
    pub command_timeout: Duration,
    /// Output format: simple or json
    #[arg(short, long, global = true, value_name = "FORMAT", default_value = "simple", hide_possible_values = true)]
    pub write_out: Form,
}

#[derive(Subcommand, Debug)]
pub(super) enum Command {
    /// The same as no subcommand. The manual uses `kontiki status`
    #[command(hide = true)]
    Status,
    /// List the ranges
    List {
        /// List only the ranges that have a replica on the store with this ID
        #[arg(long)]
        store: Option<u64>,
    },
    /// List the stores
    Stores,
    /// List the zones and the outages that the cluster survives, or set the preferred zones for leaders
    Zones {
        /// Place each range's leader in the first of these zones that has a live replica of the range
        #[arg(long, value_name = "ZONE", value_delimiter = ',', num_args = 1.., value_parser = crate::store::label)]
        prefer: Vec<String>,
        /// Clear the preference, and spread leaders across all zones
        #[arg(long, conflicts_with = "prefer")]
        prefer_none: bool,
        /// Accept that the cluster now spans fewer than three zones, so that this no longer degrades its health
        #[arg(long, conflicts_with_all = ["prefer", "prefer_none"])]
        accept_fewer: bool,
    },
    /// Show the range that contains a key
    Locate {
        /// Key to look up
        key: OsString,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Split ranges so that a new range starts at each of the given keys
    Split {
        /// Keys to split at
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<OsString>,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Merge a small range into the preceding range
    Merge {
        /// ID of the range to merge into the preceding range
        range: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Move one replica of a range to another store
    Move {
        /// ID of the range
        range: u64,
        /// ID of the store that currently holds the replica
        from: u64,
        /// ID of the store to move the replica to
        to: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Transfer the leadership of a range to another store
    Lead {
        /// ID of the range
        range: u64,
        /// ID of the new leader, which must hold a replica of the range
        store: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Move all replicas off a store, so that it can be removed
    Drain {
        /// ID of the store
        store: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Cancel a drain and return the store to service
    Undrain {
        /// ID of the store
        store: u64,
    },
    /// Recover from quorum loss by continuing without permanently lost stores. Shows first which data may be lost
    Recover {
        /// IDs of the permanently lost stores. All other stores must be running
        #[arg(required = true, value_delimiter = ',')]
        stores: Vec<u64>,
        /// Perform the recovery and accept the data loss. Without this flag, the command only shows the plan
        #[arg(long)]
        accept_loss: bool,
    },
    /// Permanently remove a drained store from the cluster
    Remove {
        /// ID of the store
        store: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Turn automatic splitting, merging and rebalancing of ranges on or off
    Balance {
        /// Whether to balance automatically. Lost replicas are replaced even when balancing is off
        switch: Switch,
    },
    /// Set the replication factor: the number of replicas of each range
    Replicas {
        /// Number of replicas, from 1 to 9. A range stays available while a majority of its replicas are up
        #[arg(value_parser = value_parser!(u64).range(1..))]
        number: u64,
    },
    /// List, create and delete keyspaces (API version 2), and set their quotas and retention periods
    #[command(subcommand)]
    Keyspace(KeyspaceCommand),
    /// Manage access control for client certificates. Every client has full access until the first permission is
    /// granted
    #[command(subcommand)]
    Access(AccessCommand),
    /// Print the value of a key. Exits with status 1 if the key does not exist
    Get {
        /// Key to read
        key: OsString,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Set the value of a key
    Put {
        /// Key to write
        key: OsString,
        /// Value to store
        value: OsString,
        /// Time to live, such as 90s or 7d, after which the key expires. A plain number means seconds. For raw keys only
        #[arg(long, value_name = "DURATION", conflicts_with = "txn", value_parser = seconds)]
        ttl: Option<u64>,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Delete a key
    #[command(alias = "del")]
    Delete {
        /// Key to delete
        key: OsString,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Print keys and their values in key order
    Scan {
        #[command(flatten)]
        keys: SpanArgs,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Print changes to transactional keys as they are committed (a change feed, or CDC), until interrupted
    #[command(mut_arg("txn", |arg| arg.hide(true)), mut_arg("raw_v1", |arg| arg.hide(true)))]
    Watch {
        #[command(flatten)]
        keys: WatchArgs,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// List the locks held by transactions, and the transactions waiting for them
    #[command(mut_arg("txn", |arg| arg.hide(true)), mut_arg("raw_v1", |arg| arg.hide(true)))]
    Locks {
        #[command(flatten)]
        keys: SpanArgs,
        #[command(flatten)]
        form: KeyFlags,
    },
    /// Resolve a stuck transaction and remove its locks
    Unlock {
        /// Start timestamp of the transaction, as shown by `kontiki ranges locks`
        #[arg(required_unless_present = "expired")]
        transaction: Option<u64>,
        /// Roll back the transaction even if it is still alive. Its client receives an error
        #[arg(long)]
        force: bool,
        /// Resolve all transactions whose locks have expired
        #[arg(long, conflicts_with_all = ["transaction", "force"])]
        expired: bool,
    },
    /// Advance the garbage collection safe point, so that the stores remove old versions of transactional keys
    Gc {
        /// How much history to keep, such as 10m or 24h. Transactions that started earlier than that will fail
        #[arg(long, value_name = "DURATION", value_parser = |text: &str| duration(text).or_else(|_| kontiki_backups::time::span_of(text)))]
        keep: Duration,
        /// Count --keep back from the latest timestamp, even if the timestamps are ahead of the stores' clocks
        #[arg(long)]
        by_timestamps: bool,
    },
    /// Take, list, verify and restore backups in a directory or in S3, including those scheduled by `kontiki store
    /// --backup-to`
    #[command(subcommand)]
    Backups(BackupsCommand),
    /// Write a consistent backup of the whole cluster to a single file
    Backup {
        /// File to write, or - for standard output. An existing file is replaced only once the new backup is complete
        #[arg(value_parser = PathBufValueParser::new().try_map(backup_file))]
        file: PathBuf,
    },
    /// Restore a backup file into an empty cluster. If the restore is interrupted, run it again
    Restore {
        /// Backup file, optionally compressed with gzip or zstd, or - for standard input
        file: PathBuf,
        /// If the cluster cannot enforce the backup's permissions, restore without them. Every client then has full
        /// access
        #[arg(long)]
        allow_open_access: bool,
    },
    /// Verify a backup file and summarize its contents. Does not need a running cluster
    Check {
        /// Backup file, optionally compressed with gzip or zstd, or - for standard input
        file: PathBuf,
    },
    /// Copy keys from a TiKV cluster, or from another Kontiki cluster, and verify the copy
    Import {
        /// PD endpoints of the other cluster, separated by commas
        #[arg(long, required = true, value_name = "ENDPOINTS", value_delimiter = ',')]
        from: Vec<String>,
        #[command(flatten)]
        copy: CopyArgs,
    },
    /// Copy keys to a TiKV cluster, or to another Kontiki cluster, and verify the copy
    Export {
        /// PD endpoints of the other cluster, separated by commas
        #[arg(long, required = true, value_name = "ENDPOINTS", value_delimiter = ',')]
        to: Vec<String>,
        #[command(flatten)]
        copy: CopyArgs,
    },
}

#[derive(Subcommand, Debug)]
pub(super) enum KeyspaceCommand {
    /// List the keyspaces
    List,
    /// Create a keyspace if it does not already exist
    Create {
        /// Name of the keyspace, which clients use to select it
        name: String,
        #[command(flatten)]
        limits: LimitArgs,
    },
    /// Change the quota or the retention period of a keyspace
    #[command(group(clap::ArgGroup::new("any").args(["keep", "quota"]).multiple(true).required(true)))]
    Set {
        /// Name of the keyspace
        name: String,
        #[command(flatten)]
        limits: LimitArgs,
    },
    /// Delete a keyspace. Its clients are rejected immediately, and its data is removed after a grace period
    Delete {
        /// Name of the keyspace
        name: String,
        /// Grace period during which `keyspace undelete` can recover the keyspace, such as 12h or 7d. With 0s, the
        /// deletion is permanent
        #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = kontiki_backups::time::span_of)]
        keep: Duration,
    },
    /// Recover a deleted keyspace during its grace period
    Undelete {
        /// Name of the keyspace
        name: String,
    },
    /// Stop a restore into a keyspace, or give up an interrupted one. The keyspace keeps its partly restored data
    AbortRestore {
        /// Name of the keyspace
        name: String,
    },
}

#[derive(Subcommand, Debug)]
pub(super) enum BackupsCommand {
    /// Take and verify a backup. It is incremental: it saves only what has changed since the last backup at the
    /// destination
    Now {
        /// Backup destination that this command writes to: a directory or s3://BUCKET/PREFIX [default: the stores write
        /// to their --backup-to]
        #[arg(long, value_name = "DESTINATION")]
        to: Option<String>,
        #[command(flatten)]
        destination: DestinationArgs,
        /// Take a full backup that does not depend on earlier backups
        #[arg(long)]
        full: bool,
        /// After the backup, keep only the N most recent backups taken with this command, and remove its older ones
        #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
        keep: Option<u64>,
    },
    /// List the backups and the periods available for point-in-time recovery. Does not need a running cluster
    List {
        #[command(flatten)]
        source: SourceArgs,
    },
    /// Verify the most recent backup and the change log after it. Exits with status 1 if anything is corrupt or missing
    Verify {
        #[command(flatten)]
        source: SourceArgs,
        /// Verify all backups and the entire change log
        #[arg(long)]
        all: bool,
    },
    /// Restore the latest state or a point in time into an empty cluster, or restore one keyspace into a cluster that
    /// is in use
    Restore {
        #[command(flatten)]
        source: SourceArgs,
        #[command(flatten)]
        moment: MomentArgs,
        #[command(flatten)]
        keyspace: RestoredKeyspace,
        /// If the cluster cannot enforce the backup's permissions, restore without them. Every client then has full
        /// access
        #[arg(long, conflicts_with = "keyspace")]
        allow_open_access: bool,
    },
}

/// Where backups are read.
#[derive(Args, Debug)]
pub(super) struct SourceArgs {
    /// Backup destination to read from: a directory or s3://BUCKET/PREFIX [default: backup-to in --config-file]
    #[arg(long, value_name = "DESTINATION")]
    pub from: Option<String>,
    /// ID of the cluster whose backups to use, if the destination contains backups of several clusters
    #[arg(long, value_name = "ID")]
    pub cluster: Option<u64>,
    /// Number of the branch to use, if copies of the cluster have written to the same destination
    #[arg(long, value_name = "NUMBER")]
    pub branch: Option<u32>,
    #[command(flatten)]
    pub destination: DestinationArgs,
}

/// What is restored. By default, the latest state.
#[derive(Args, Debug)]
pub(super) struct MomentArgs {
    /// Restore transactional keys as of this time or timestamp, such as "10m ago" or 2026-03-01T14:05:00Z
    /// (point-in-time recovery). Raw keys are restored from the last backup before that time
    #[arg(long, value_name = "TIME", value_parser = moment)]
    pub time: Option<Timestamp>,
    /// Restore the backup with this ID, as shown by `kontiki ranges backups list`. With --time, replay the change log
    /// starting from this backup
    #[arg(long, value_name = "ID")]
    pub backup: Option<u64>,
}

#[derive(Args, Debug)]
pub(super) struct RestoredKeyspace {
    /// Restore only this keyspace. The cluster keeps serving the other keyspaces
    #[arg(long, value_name = "NAME")]
    pub keyspace: Option<String>,
    /// Restore into this keyspace, which is created if it does not exist [default: the same as --keyspace]
    #[arg(long, value_name = "NAME", requires = "keyspace")]
    pub into: Option<String>,
    /// Overwrite the current contents of the target keyspace. Stop its clients first. Requires --time or --backup
    #[arg(long, requires = "keyspace")]
    pub replace: bool,
    /// Restore the keyspace even if one of its stores is up but does not report its size and quota
    #[arg(long, requires = "keyspace")]
    pub assume_enough_space: bool,
}

#[derive(Subcommand, Debug)]
pub(super) enum AccessCommand {
    /// List the permissions
    List,
    /// Grant permissions to the client certificates that have a given common name
    #[command(group(clap::ArgGroup::new("any").args(["read", "write", "monitor", "steer"]).multiple(true).required(true)))]
    Grant(RightArgs),
    /// Revoke the given permissions, or all permissions of the common name if none are given
    Revoke(RightArgs),
    /// Turn access control off: remove all permissions, so that every client has full access
    Off,
}

#[derive(Args, Debug)]
pub(super) struct RightArgs {
    /// Common name (CN) of the client certificate
    pub name: String,
    /// Permission to read these keyspaces and follow their change feeds. '*' means all keys, including API version 1
    /// keys
    #[arg(long, value_name = "KEYSPACE", value_delimiter = ',')]
    pub read: Vec<String>,
    /// Permission to read and write these keyspaces. '*' means all keys
    #[arg(long, value_name = "KEYSPACE", value_delimiter = ',')]
    pub write: Vec<String>,
    /// Permission to view the metrics, the cluster status and the console, which reveal the keys at range boundaries
    /// but no values
    #[arg(long)]
    pub monitor: bool,
    /// Permission to administer the cluster: full access, including taking backups and granting permissions
    #[arg(long = "admin", alias = "steer")]
    pub steer: bool,
}

/// What is not given stays as it is.
#[derive(Args, Debug)]
pub(super) struct LimitArgs {
    /// Retention period for old versions in this keyspace, such as 7d. Versions are garbage-collected after this period
    /// and never earlier; `none` uses the cluster's --gc-keep
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| or_none(text, crate::store::keep))]
    pub keep: Option<OrNone<Duration>>,
    /// Reject new data while the keyspace is larger than this size, such as 100GiB, counting one replica of each range;
    /// `none` removes the quota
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
    read(text).map(|value| OrNone(Some(value))).map_err(|problem| format!("{problem}. To remove the limit, use `none`"))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Switch {
    On,
    Off,
}

/// Which keys are meant, and how they are written.
#[derive(Args, Debug)]
pub(super) struct KeyFlags {
    /// Read and print keys and values in hexadecimal
    #[arg(long)]
    pub hex: bool,
    /// Use API version 2 keys in this keyspace, such as DEFAULT
    #[arg(long, value_name = "NAME")]
    pub keyspace: Option<String>,
    /// Use transactional keys instead of raw keys
    #[arg(long)]
    pub txn: bool,
    /// Use API version 1 raw keys, which are not encoded. This is the default for get, put, delete and scan. Split at
    /// such keys only if the cluster has no other kind of client
    #[arg(long, conflicts_with_all = ["keyspace", "txn"])]
    pub raw_v1: bool,
}

#[derive(Args, Debug)]
pub(super) struct SpanArgs {
    /// Start key, inclusive. Defaults to the lowest key
    pub start: Option<OsString>,
    /// End key, exclusive. Defaults to no upper bound
    pub end: Option<OsString>,
    /// Treat START as a prefix, and include only the keys that start with it
    #[arg(long, requires = "start", conflicts_with = "end")]
    pub prefix: bool,
    /// Maximum number of results to show
    #[arg(long, value_name = "NUMBER", default_value_t = 100, value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub limit: u32,
}

#[derive(Args, Debug)]
pub(super) struct WatchArgs {
    /// Start key, inclusive. Defaults to the lowest key
    pub start: Option<OsString>,
    /// End key, exclusive. Defaults to no upper bound
    pub end: Option<OsString>,
    /// Treat START as a prefix, and include only the keys that start with it
    #[arg(long, requires = "start", conflicts_with = "end")]
    pub prefix: bool,
    /// Print the changes committed after this timestamp or time, such as "10m ago" or 2026-03-01T14:05:00Z [default:
    /// now]
    #[arg(long, value_name = "TIME", value_parser = moment)]
    pub since: Option<Timestamp>,
    /// Exit after printing all changes up to this timestamp or time, which may be `now`
    #[arg(long, value_name = "TIME", value_parser = moment)]
    pub until: Option<Timestamp>,
    /// Also print the previous value of each changed key
    #[arg(long)]
    pub previous: bool,
    /// Also print resolved timestamps. All changes up to a resolved timestamp are printed before it, so you can resume
    /// from it with --since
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
    /// How long to wait for the operation to finish, such as 30s or 10m. The operation continues in the background
    /// after a timeout
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = limit)]
    pub timeout: Duration,
    /// Return without waiting for the operation to finish
    #[arg(long, conflicts_with = "timeout")]
    pub no_wait: bool,
}

fn limit(text: &str) -> Result<Duration, String> {
    duration(text).and_then(|time| if time.is_zero() { Err("must be greater than 0".to_owned()) } else { Ok(time) })
}

fn seconds(text: &str) -> Result<u64, String> {
    let time = text.trim().parse().map(Duration::from_secs).or_else(|_| time::span_of(text))?;
    if time.is_zero() || time.subsec_nanos() != 0 {
        return Err("must be a whole number of seconds, and at least 1".to_owned());
    }
    Ok(time.as_secs())
}

/// Whoever types `backup verify` does not want all data, unencrypted, in a file named `verify`.
fn backup_file(path: PathBuf) -> Result<PathBuf, String> {
    let word = path.to_string_lossy().trim().to_lowercase();
    if !["now", "list", "verify", "restore"].contains(&word.as_str()) {
        return Ok(path);
    }
    Err(format!(
        "this command expects the name of a file to write the backup to. Did you mean `kontiki backup {word}`? To \
         write to a file with this name, use ./{}",
        path.display()
    ))
}
