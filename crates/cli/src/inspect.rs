//! The arguments of `kontiki check` and `kontiki dump`. The directory decides which store they are for.

use std::path::PathBuf;

use clap::Args;

use crate::output::Form;

/// The exit code of `check` if something is damaged.
pub const DAMAGED: u8 = 1;
/// The one if the check was not possible.
pub const UNKNOWN: u8 = 2;

/// Arguments and flags of `check`.
#[derive(Args, Debug)]
pub struct CheckArgs {
    /// The data directory of a stopped member or store
    pub dir: PathBuf,
    /// The directory of its log, if it was started with --wal-dir
    #[arg(long, value_name = "DIR")]
    pub wal_dir: Option<PathBuf>,
    /// Also say what is lost if this member goes on alone, with --force-new-cluster
    #[arg(long, conflicts_with = "write_out")]
    pub before_force: bool,
    /// Format of the report
    #[arg(short, long, default_value = "simple", value_name = "FORM")]
    pub write_out: Form,
}

/// Arguments and flags of `dump`.
#[derive(Args, Debug)]
pub struct DumpArgs {
    /// The data directory of a stopped member or store
    pub dir: PathBuf,
    /// Print only the log: every record, in the order in which it was written
    #[arg(long)]
    pub log: bool,
    /// Print only the keys, as they were at the last checkpoint
    #[arg(long)]
    pub keys: bool,
    /// The directory of its log, if it was started with --wal-dir
    #[arg(long, value_name = "DIR")]
    pub wal_dir: Option<PathBuf>,
    /// Only log entries with this index or a later one
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "INDEX")]
    pub from: u64,
    /// Only log entries with this index or an earlier one
    #[arg(long, default_value_t = u64::MAX, hide_default_value = true, value_name = "INDEX")]
    pub to: u64,
    /// Only log records of this Raft group
    #[arg(long, value_name = "GROUP")]
    pub group: Option<u64>,
    /// Print this tenant instead of the default one: its name, or its ID
    #[arg(long, value_name = "NAME", conflicts_with = "group")]
    pub tenant: Option<String>,
    /// Only keys that begin with this text
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub prefix: String,
    /// Only keys that were last changed in this revision or later
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "REVISION")]
    pub min_revision: i64,
    /// Only keys that were last changed in this revision or earlier
    #[arg(long, default_value_t = i64::MAX, hide_default_value = true, value_name = "REVISION")]
    pub max_revision: i64,
    /// Format of the lines. In JSON, keys and values are in base64, as with etcdctl
    #[arg(short, long, default_value = "simple", value_name = "FORM")]
    pub write_out: Form,
}
