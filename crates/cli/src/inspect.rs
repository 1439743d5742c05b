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
    /// Data directory of a stopped member or store
    pub dir: PathBuf,
    /// Directory of the write-ahead log, if the member was started with --wal-dir
    #[arg(long, value_name = "DIR")]
    pub wal_dir: Option<PathBuf>,
    /// Also report what would be lost by restarting this member with --force-new-cluster
    #[arg(long)]
    pub before_force: bool,
    /// Output format
    #[arg(short, long, default_value = "simple", value_name = "FORM")]
    pub write_out: Form,
}

/// Arguments and flags of `dump`.
#[derive(Args, Debug)]
pub struct DumpArgs {
    /// Data directory of a stopped member or store
    pub dir: PathBuf,
    /// Print only the write-ahead log: every record, in the order in which it was written
    #[arg(long)]
    pub log: bool,
    /// Print only the keys, as of the last checkpoint
    #[arg(long)]
    pub keys: bool,
    /// Directory of the write-ahead log, if the member was started with --wal-dir
    #[arg(long, value_name = "DIR")]
    pub wal_dir: Option<PathBuf>,
    /// Print only log entries at or after this index
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "INDEX")]
    pub from: u64,
    /// Print only log entries at or before this index
    #[arg(long, default_value_t = u64::MAX, hide_default_value = true, value_name = "INDEX")]
    pub to: u64,
    /// Print only the log records of the Raft group with this ID
    #[arg(long, value_name = "GROUP")]
    pub group: Option<u64>,
    /// Name or ID of the tenant to print instead of the default tenant
    #[arg(long, value_name = "NAME", conflicts_with = "group")]
    pub tenant: Option<String>,
    /// Print only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub prefix: String,
    /// Print only keys last modified at or after this revision
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "REVISION")]
    pub min_revision: i64,
    /// Print only keys last modified at or before this revision
    #[arg(long, default_value_t = i64::MAX, hide_default_value = true, value_name = "REVISION")]
    pub max_revision: i64,
    /// Output format. JSON output has one object per line, with base64-encoded keys and values as in etcdctl
    #[arg(short, long, default_value = "simple", value_name = "FORM")]
    pub write_out: Form,
}

/// A number with its noun in the singular or the plural: `1 entry`, `2 entries`.
pub fn quantity(number: u64, singular: &str, plural: &str) -> String {
    format!("{number} {}", if number == 1 { singular } else { plural })
}

/// The size of a log, as `check` reports it for both stores.
pub fn log_size(segments: u64, batches: u64, entries: u64) -> String {
    let segments = quantity(segments, "segment", "segments");
    let batches = quantity(batches, "batch", "batches");
    let entries = quantity(entries, "entry", "entries");
    format!("{segments}, {batches}, {entries}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_of_one_takes_the_singular() {
        assert_eq!(log_size(1, 1, 1), "1 segment, 1 batch, 1 entry");
        assert_eq!(log_size(2, 11, 0), "2 segments, 11 batches, 0 entries");
    }
}
