//! The member that a restore creates, from a snapshot or from backups: its flags, its directories and the report.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use clap::Args;
use kontiki_cli::Failure;
use kontiki_cli::output::print;
use kontiki_cli::owner::NewDirectory;
use kontiki_etcd_member::config::founders;
use kontiki_etcd_member::restore_mark::COMMAND_FILE;
use kontiki_store::{InitialMember, RestoreOptions, Restored, check_restore_directories};
use sha2::{Digest as _, Sha256};

// The member that a restore creates.
#[derive(Args, Debug)]
pub struct MemberFlags {
    /// Data directory to create. Must be empty or not exist [default: NAME.etcd]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Directory for the write-ahead log. Must be empty or not exist [default: inside the data directory]
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Name of the restored member
    #[arg(long, default_value = "default")]
    name: String,
    /// Initial members of the new cluster as NAME=PEER-URL, separated by commas [default: only this member]
    #[arg(long, value_name = "MEMBERS")]
    initial_cluster: Option<String>,
    /// Token that distinguishes the new cluster from other clusters
    #[arg(long, default_value = "etcd-cluster", value_name = "TOKEN")]
    initial_cluster_token: String,
    /// Peer URLs that this member advertises to the other members, separated by commas
    #[arg(long, default_value = "http://localhost:2380", value_name = "URLS")]
    initial_advertise_peer_urls: String,
    /// Increase the revision by N, so that clients never see a revision number reused. Requires --mark-compacted
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "N")]
    bump_revision: u64,
    /// Mark all revisions before the bumped revision as compacted, which cancels older watches and makes clients
    /// resynchronize. Requires --bump-revision
    #[arg(long)]
    mark_compacted: bool,
    /// Succeed without changing anything if an identical command has already restored the data directory. Useful in an
    /// init container
    #[arg(long)]
    repeatable: bool,
}

impl MemberFlags {
    /// Runs a restore if the directories are empty, and gives the new files to their owner.
    pub fn create(&self, restore: impl FnOnce() -> Result<(), Failure>) -> Result<(), Failure> {
        let RestoreOptions { data_dir, wal_dir, .. } = self.options()?;
        let (path, command) = (data_dir.join(COMMAND_FILE), command_hash());
        if self.repeatable && fs::read_to_string(&path).is_ok_and(|found| found == command) {
            let text =
                format!("{} was already restored by an identical command. Nothing was changed.\n", data_dir.display());
            return print(text.as_bytes()).map_err(Failure::io);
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
    pub fn or_those_of(&self, file: &kontiki_etcd_member::flags::Settings) -> Result<MemberFlags, Failure> {
        // Otherwise every member would become a cluster of its own.
        let discovers = ["discovery-srv", "discovery-token"].iter().any(|key| !file.text(key).is_empty());
        if discovers && self.initial_cluster.is_none() {
            return Err(Failure::arguments(
                "the configuration file uses discovery, which a restore cannot use: list the members with \
                 --initial-cluster",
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
                "--mark-compacted is required if --bump-revision is greater than 0, and not allowed otherwise: \
                 specify both or neither",
            ));
        }
        let urls = &self.initial_advertise_peer_urls;
        let members = founders(&self.name, &self.initial_cluster_token, self.initial_cluster.as_deref(), urls);
        let members = members.map_err(|error| Failure::error(error.to_string()))?;
        let member = |member: &kontiki_etcd_member::config::InitialMember| InitialMember {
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
    hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect::<String>() + "\n"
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
        text += "WARNING: the new cluster has the same ID as the cluster in the snapshot, because the members, URLs \
                 and token are the same.\nMake sure that no member of the old cluster is ever started with its old \
                 data, or restore again with a different --initial-cluster-token.\n";
    }
    text
}

/// Says that a new member lacks the tenants of the cluster that it was restored from. This goes to standard error,
/// because scripts read the report.
pub fn warn_of_restore_without_tenants(destination: Option<&str>) {
    eprintln!(
        "WARNING: only the default tenant was restored. The cluster's other tenants are not included. Use `kontiki \
         backup restore --all` instead, or restore them when the new cluster is running: with `kontiki tenant restore \
         --all --from {}`, or one at a time with `kontiki tenant restore NAME --snapshot FILE`",
        destination.unwrap_or("DESTINATION")
    );
}
