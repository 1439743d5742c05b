//! What `init` was told about a cluster, which `cert` needs again for later members and clients.

use std::collections::BTreeMap;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::member::Member;

/// The version of `cluster.json` and of the directory around it.
pub const VERSION: u32 = 1;

/// All members share one common name, so a new member needs no change on the others. Their addresses tell them apart.
pub const MEMBER_COMMON_NAME: &str = "kontiki-member";

/// Stands for a member's name in a path.
pub const NAME_PLACEHOLDER: &str = "{name}";

/// One of the two stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Store {
    /// The etcd-compatible store
    Etcd,
    /// The sharded, TiKV-compatible store
    Sharded,
}

impl Store {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Store::Etcd => "etcd",
            Store::Sharded => "sharded",
        }
    }

    /// The administrator's common name. etcd's authentication requires a user `root`.
    pub(crate) fn administrator(self) -> &'static str {
        match self {
            Store::Etcd => "root",
            Store::Sharded => "admin",
        }
    }

    /// The systemd unit in the Debian package. Its state directory has the same name.
    pub(crate) fn service(self) -> &'static str {
        match self {
            Store::Etcd => "kontiki",
            Store::Sharded => "kontiki-store",
        }
    }

    /// The file that this unit reads.
    pub(crate) fn configuration_file(self) -> &'static str {
        match self {
            Store::Etcd => "kontiki.yaml",
            Store::Sharded => "store.yaml",
        }
    }

    /// The command that this unit runs.
    pub(crate) fn command(self) -> &'static str {
        match self {
            Store::Etcd => "server",
            Store::Sharded => "store",
        }
    }
}

/// The content of `cluster.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cluster {
    pub version: u32,
    pub store: Store,
    /// Random. It is the etcd store's cluster token, and part of the names of the CAs.
    pub id: String,
    pub members: Vec<Member>,
    /// Where a member finds its files, and where it keeps its data. Both may contain [`NAME_PLACEHOLDER`].
    pub config_dir: String,
    pub data_dir: String,
    /// The backup destination and its options, by the names of the members' flags.
    pub backups: BTreeMap<String, String>,
}

impl Cluster {
    pub fn config_dir_of(&self, member: &Member) -> String {
        self.config_dir.replace(NAME_PLACEHOLDER, &member.name)
    }

    pub fn data_dir_of(&self, member: &Member) -> String {
        self.data_dir.replace(NAME_PLACEHOLDER, &member.name)
    }

    /// The client URLs of all members, separated by commas.
    pub fn endpoints(&self) -> String {
        let urls = self.members.iter().map(|member| format!("https://{}", member.advertised(member.port)));
        urls.collect::<Vec<_>>().join(",")
    }

    /// Adds a member, with the first free default name if it has none.
    pub fn add(&mut self, mut member: Member) -> Result<Member, String> {
        if member.name.is_empty() {
            let is_free = |name: &String| self.members.iter().all(|other| !other.name.eq_ignore_ascii_case(name));
            let mut names = (self.members.len()..).map(|number| format!("m{number}"));
            member.name = names.find(is_free).expect("the numbers outlast the members");
        }
        for other in &self.members {
            if let Some(conflict) = member.conflict_with(other) {
                return Err(conflict);
            }
            let shares_files = [&self.config_dir, &self.data_dir].iter().any(|path| !path.contains(NAME_PLACEHOLDER));
            if other.host == member.host && shares_files {
                return Err(format!(
                    "{} and {} are both on {} and would use the same directories. To run several members on one \
                     machine, create the cluster with `kontiki init --in-place`",
                    other.name, member.name, member.host
                ));
            }
        }
        self.members.push(member.clone());
        Ok(member)
    }
}
