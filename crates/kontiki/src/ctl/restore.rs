//! `snapshot restore`: creates a member of a new cluster from a snapshot file, with etcdutl's flags.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use kontiki_etcd_files::Database;
use kontiki_store::{InitialMember, RestoreOptions, Restored, SnapshotFile, check_restore_directories, restore};
use sha2::{Digest as _, Sha256};

use super::show::print;
use super::snapshot::only_file;
use super::snapshot_etcd;
use crate::client::failure::Failure;
use crate::config::founders;
use crate::owner::NewDirectory;
use crate::pipes::with_plain_file;
use crate::progress::Progress;

/// The file in a data directory with the hash of the command line that has restored it, for `--repeatable`.
const COMMAND_FILE: &str = "member/.restore-command";

/// The chart sets this for the members once its init container is gone. The same restore must then no longer count as done:
/// after a later disaster, it would leave the damaged data in place.
const FINISHED: &str = "KONTIKI_RESTORE_FINISHED";

/// Ends the time in which a restore with `--repeatable` can be repeated, if the environment says so.
pub fn end_repetition(data_dir: &Path) {
    let path = data_dir.join(COMMAND_FILE);
    if std::env::var_os(FINISHED).is_some_and(|value| value == "true")
        && let Err(error) = fs::remove_file(&path)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::warn!(%error, path = %path.display(), "cannot remove the mark of the last restore: remove it by hand");
    }
}

/// Arguments and flags of `snapshot restore`.
#[derive(Args, Debug)]
pub struct RestoreArgs {
    /// The snapshot file, of Kontiki or of etcd, also compressed with gzip or zstd; - is standard input. Restore every
    /// member of the new cluster from the same one
    #[arg(num_args = 0..)]
    file: Vec<PathBuf>,
    #[command(flatten)]
    member: MemberFlags,
    /// Skip the check of the hash at the end of the file
    #[arg(long)]
    skip_hash_check: bool,
    /// Setting of etcdutl for mapping its file into memory. It has no effect here
    #[arg(long, hide = true)]
    initial_memory_map_size: Option<u64>,
}

// The member that a restore creates.
#[derive(Args, Debug)]
pub struct MemberFlags {
    /// The data directory to create. It must be empty, or not exist yet [default: NAME.etcd]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The directory for the log. It must be empty, or not exist yet [default: in the data directory]
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Name of this member
    #[arg(long, default_value = "default")]
    name: String,
    /// All members of the new cluster as NAME=PEER-URL, separated by commas [default: this one alone]
    #[arg(long, value_name = "MEMBERS")]
    initial_cluster: Option<String>,
    /// A text that differs between clusters, so that they cannot mix
    #[arg(long, default_value = "etcd-cluster", value_name = "TOKEN")]
    initial_cluster_token: String,
    /// Addresses at which the other members can reach this one, separated by commas
    #[arg(long, default_value = "http://localhost:2380", value_name = "URLS")]
    initial_advertise_peer_urls: String,
    /// Raise the revision by N, so that clients never see the same revision twice
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "N")]
    bump_revision: u64,
    /// Mark all revisions before the raised one as compacted, so that older watches are canceled and must start again
    #[arg(long)]
    mark_compacted: bool,
    /// Do nothing and succeed if exactly this command has already restored the data directory, as in an init container
    #[arg(long)]
    repeatable: bool,
}

impl MemberFlags {
    /// Runs a restore if the directories are empty, and gives the new files to their owner.
    pub fn create(&self, restore: impl FnOnce() -> Result<(), Failure>) -> Result<(), Failure> {
        let RestoreOptions { data_dir, wal_dir, .. } = self.options()?;
        let (path, command) = (data_dir.join(COMMAND_FILE), command_hash());
        if self.repeatable && fs::read_to_string(&path).is_ok_and(|found| found == command) {
            let text = format!("This command has restored {} before. Nothing was changed.\n", data_dir.display());
            return print(text.as_bytes());
        }
        // The restore checks this, too, but only after a download that can take long.
        check_restore_directories(&data_dir, wal_dir.as_deref()).map_err(|error| Failure::error(error.to_string()))?;
        let (data, log) = (NewDirectory::at(&data_dir), wal_dir.as_deref().map(NewDirectory::at));
        restore()?;
        if self.repeatable {
            let write = || {
                let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
                file.write_all(command.as_bytes())?;
                file.sync_all().and(File::open(data_dir.join("member"))?.sync_all())
            };
            write().map_err(|error| Failure::io(format!("cannot write {}: {error}", path.display())))?;
        }
        data.hand_over(log.as_ref());
        Ok(())
    }

    /// The flags, with the values of a member's settings file for those that have their default.
    pub fn or_those_of(&self, file: &crate::flags::Settings) -> Result<MemberFlags, Failure> {
        // Otherwise every member would become a cluster of its own.
        let discovers = ["discovery-srv", "discovery-token"].iter().any(|key| !file.text(key).is_empty());
        if discovers && self.initial_cluster.is_none() {
            return Err(Failure::arguments(
                "the settings file finds the members by discovery: list them in --initial-cluster",
            ));
        }
        let text = |key| Some(file.text(key).to_owned()).filter(|text| !text.is_empty());
        let list = |key| file.is_set(key).then(|| file.list(key).join(","));
        let unless = |given: &String, default: &str, other: Option<String>| {
            other.filter(|_| given == default).unwrap_or_else(|| given.clone())
        };
        let peer_urls = list("initial-advertise-peer-urls");
        Ok(MemberFlags {
            data_dir: self.data_dir.clone().or_else(|| text("data-dir").map(PathBuf::from)),
            // The log of the member in the file does not belong to another data directory.
            wal_dir: self
                .wal_dir
                .clone()
                .or_else(|| text("wal-dir").filter(|_| self.data_dir.is_none()).map(PathBuf::from)),
            name: unless(&self.name, "default", text("name")),
            initial_cluster: self
                .initial_cluster
                .clone()
                .or_else(|| file.is_set("initial-cluster").then(|| text("initial-cluster")).flatten()),
            initial_cluster_token: unless(&self.initial_cluster_token, "etcd-cluster", text("initial-cluster-token")),
            initial_advertise_peer_urls: unless(&self.initial_advertise_peer_urls, "http://localhost:2380", peer_urls),
            ..*self
        })
    }

    /// Checks the flags.
    pub fn options(&self) -> Result<RestoreOptions, Failure> {
        if (self.bump_revision > 0) != self.mark_compacted {
            return Err(Failure::arguments(
                "--mark-compacted is required if --bump-revision is above 0, and not allowed otherwise: give both or neither",
            ));
        }
        let urls = &self.initial_advertise_peer_urls;
        let members = founders(&self.name, &self.initial_cluster_token, self.initial_cluster.as_deref(), urls);
        let members = members.map_err(|error| Failure::error(error.to_string()))?;
        let member = |member: &crate::config::InitialMember| InitialMember {
            name: member.name.clone(),
            peer_urls: member.peer_urls.iter().map(ToString::to_string).collect(),
        };
        Ok(RestoreOptions {
            data_dir: self.data_dir.clone().unwrap_or_else(|| PathBuf::from(format!("{}.etcd", self.name))),
            wal_dir: self.wal_dir.clone(),
            name: self.name.clone(),
            initial_cluster: members.iter().map(member).collect(),
            initial_cluster_token: self.initial_cluster_token.clone(),
            bump_revision: self.bump_revision,
        })
    }
}

/// A hash of the arguments of this process.
fn command_hash() -> String {
    let words = std::env::args_os().skip(1);
    let hash = words.fold(Sha256::new(), |hash, word| hash.chain_update(word.as_encoded_bytes()).chain_update([0]));
    format!("{:x}\n", hash.finalize())
}

/// Creates the data directory.
pub fn run(args: RestoreArgs) -> Result<(), Failure> {
    let path = only_file("restore", &args.file)?;
    let options = args.member.options()?;
    args.member.create(|| with_plain_file(path, &options.data_dir, |plain| from_file(plain, &args, &options)))
}

fn from_file(path: &Path, args: &RestoreArgs, options: &RestoreOptions) -> Result<(), Failure> {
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
    print(report(&restored.map_err(failed)?, options).as_bytes())
}

/// Describes the new member.
pub fn report(restored: &Restored, options: &RestoreOptions) -> String {
    let mut text = format!(
        "Restored member {} ({:x}) of the new cluster {:x} at revision {} in {}\n",
        options.name,
        restored.member_id,
        restored.cluster_id,
        restored.revision,
        options.data_dir.display()
    );
    for member in &options.initial_cluster {
        // Scripts look for this text of etcdutl.
        text += &format!("added member {} ({})\n", member.name, member.peer_urls.join(","));
    }
    if restored.same_cluster {
        text += "WARNING: the new cluster has the same ID as the one of the snapshot, because members, URLs and token \
                 are the same.\nStart no member of the old one with its old data any more, or restore again with \
                 another --initial-cluster-token.\n";
    }
    text
}
