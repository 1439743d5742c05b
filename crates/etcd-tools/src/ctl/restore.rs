//! `snapshot restore`: creates a member of a new cluster from a snapshot file, with etcdutl's flags.

use std::path::{Path, PathBuf};

use clap::Args;
use kontiki_cli::Failure;
use kontiki_cli::file_kinds::refuse_ranges_backup;
use kontiki_cli::pipes::with_plain_file;
use kontiki_cli::progress::Progress;
use kontiki_etcd_files::Database;
use kontiki_store::{RestoreOptions, SnapshotFile, restore};

use super::show::print;
use super::snapshot::only_file;
use super::snapshot_etcd;
use crate::new_member::{MemberFlags, report, warn_of_restore_without_tenants};

/// Arguments and flags of `snapshot restore`.
#[derive(Args, Debug)]
pub struct RestoreArgs {
    /// Kontiki or etcd snapshot file, optionally compressed with gzip or zstd; - reads standard input. Restore every
    /// member of the new cluster from the same snapshot
    #[arg(num_args = 0..)]
    file: Vec<PathBuf>,
    #[command(flatten)]
    member: MemberFlags,
    /// Do not verify the integrity hash at the end of the file
    #[arg(long)]
    skip_hash_check: bool,
    /// Accepted for compatibility with etcdutl; has no effect
    #[arg(long, hide = true)]
    initial_memory_map_size: Option<u64>,
}

/// Creates the data directory.
pub fn run(args: RestoreArgs) -> Result<(), Failure> {
    let path = only_file("restore", &args.file)?;
    let options = args.member.options()?;
    args.member.create(|| with_plain_file(path, &options.data_dir, |plain| from_file(plain, &args, &options)))
}

fn from_file(path: &Path, args: &RestoreArgs, options: &RestoreOptions) -> Result<(), Failure> {
    refuse_ranges_backup(path)?;
    if Database::is_one(path) {
        let restored = snapshot_etcd::restore(path, !args.skip_hash_check, options)?;
        return print(report(&restored, options).as_bytes());
    }
    let length = path.metadata().map_or(0, |metadata| metadata.len());
    let failed = |error: kontiki_store::SnapshotError| Failure::error(error.to_string());
    let progress = Progress::of_bytes("checking", length);
    let file = SnapshotFile::open(path, !args.skip_hash_check, &mut |bytes| progress.advance(bytes));
    drop(progress);
    let file = file.map_err(failed)?;
    let progress = Progress::of_bytes("restoring", length);
    let restored = restore(&file, options, &mut |bytes| progress.advance(bytes));
    drop(progress);
    let restored = restored.map_err(failed)?;
    // The restore has read the same pieces, and is complete.
    if file.omits_tenants().unwrap_or(false) {
        warn_of_restore_without_tenants(None);
    }
    print(report(&restored, options).as_bytes())
}
