//! What the flags for a first start mean if there is already data.
//!
//! As in etcd, the data decides which member this is and who the others are. `--initial-cluster` and similar flags are
//! ignored. So service files may list former or future members, and a restored snapshot may be started with the flags
//! of the original cluster. Each start logs once which flags it ignores. A new name is accepted.
//!
//! One case is refused: the data of another member of the same cluster. Raft relies on only one process using each
//! member's data. If member `a` is started with the data of member `b`, the directory was usually copied or confused
//! with another one. If `b` ran twice, it could vote twice.

use std::time::Duration;

use kontiki_kv::Member;

use crate::data_dir::Identity;
use crate::error::StartError;
use crate::membership::{MemberList, Resolved, same_text};
use crate::options::{Given, InitialMember, Options};
use crate::store::Store;

/// The default of `--initial-advertise-peer-urls`.
const PEER_URL_DEFAULT: &str = "http://localhost:2380";
/// How long to wait for a leader before the flags are compared with the data.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

impl Identity {
    /// True if a first start with these flags would create the same member of the same cluster.
    pub fn is_made_by(&self, options: &Options) -> bool {
        let given = &options.given;
        if given.name && self.name != options.name {
            return false;
        }
        if self.joined {
            return true; // its cluster already existed
        }
        // A member list without a token means the default token, so removing a mistaken token is a correction too.
        if (given.initial_cluster_token || given.initial_cluster) && self.token != options.initial_cluster_token {
            return false;
        }
        let founded = || Identity::founded(&self.name, &options.initial_cluster, &self.token, self.incarnation);
        // The ID of a cluster that was restored from a backup does not follow from its members alone.
        let agree = |flags: Identity| flags.cluster_id == self.cluster_id || flags.members == self.members;
        !given.initial_cluster || founded().is_ok_and(agree)
    }

    /// Accepts a new name.
    ///
    /// # Errors
    /// If it is the name of another member of the same cluster.
    pub fn take_name(&mut self, options: &Options, directory: &MemberList) -> Result<(), StartError> {
        self.refuse_others_data(options, directory)?;
        let (former_name, name) = (&self.name, &options.name);
        tracing::info!(former_name, name, "this member was renamed; publishing its new name to the cluster");
        self.name.clone_from(&options.name);
        Ok(())
    }

    /// Only the name decides. The machine may have a new address, and a restored snapshot contains old ones.
    fn refuse_others_data(&self, options: &Options, directory: &MemberList) -> Result<(), StartError> {
        let named = |member: &&Member| member.id != self.member_id && self.name_of(member) == options.name;
        let Some(other) = directory.members.iter().find(named).filter(|_| !options.force_new_cluster) else {
            return Ok(());
        };
        let own_urls = self.urls_in(directory);
        if options.advertise_peer_urls.iter().any(|url| own_urls.iter().any(|own| same_text(url, own))) {
            return Ok(()); // it runs at the address of this member
        }
        Err(StartError::Foreign {
            dir: options.data_dir.clone(),
            found: format!("member {:?} ({:x}, at {})", self.name, self.member_id, own_urls.join(",")),
            expected: format!(
                "{:?}, which is another member of the same cluster ({:x}, at {})",
                options.name,
                other.id,
                other.peer_urls.join(",")
            ),
            advice: "correct --data-dir or --name. Never run two processes on copies of the same data directory, \
                     because the member could vote twice",
        })
    }

    /// A member's name: the one that it has published, or else the one in the list of the first members.
    fn name_of<'a>(&'a self, member: &'a Member) -> &'a str {
        let listed = || self.members.iter().find(|first| first.id == member.id).map_or("", |first| &first.name);
        if member.name.is_empty() { listed() } else { &member.name }
    }

    /// The peer URLs of this member in the cluster's list.
    fn urls_in(&self, directory: &MemberList) -> Vec<String> {
        let own = directory.members.iter().find(|member| member.id == self.member_id);
        own.map_or_else(|| self.urls_of(self.member_id), |member| member.peer_urls.clone())
    }
}

/// The flags for a first start.
#[derive(Clone, Debug)]
pub(crate) struct FirstFlags {
    given: Given,
    token: String,
    cluster: Vec<InitialMember>,
    peer_urls: Vec<String>,
}

impl FirstFlags {
    pub fn of(options: &Options) -> FirstFlags {
        FirstFlags {
            given: options.given,
            token: options.initial_cluster_token.clone(),
            cluster: options.initial_cluster.clone(),
            peer_urls: options.advertise_peer_urls.clone(),
        }
    }

    /// Logs a warning for flags that differ from the data. It first waits a little for the cluster, which may know more
    /// than this member did when it stopped.
    pub async fn tell_ignored(self, store: Store) {
        let parts = &*store.0;
        let _ = parts.within(LEADER_TIMEOUT, store.read_barrier()).await; // without a leader, the local state must be enough
        let Ok(directory) = store.member_list() else { return };
        let listed = self.cluster.iter().flat_map(|member| &member.peer_urls);
        let known = directory.members.iter().flat_map(|member| &member.peer_urls);
        let resolved = Resolved::of(listed.chain(known).chain(&self.peer_urls)).await;
        let ignored = self.ignored(&parts.identity, &directory, &resolved);
        if !ignored.is_empty() {
            tracing::warn!(
                ignored = ignored.join("; "),
                "ignoring bootstrap flags, because this member already has data"
            );
        }
    }

    /// The flags that are ignored, each with the value that counts instead.
    fn ignored(&self, identity: &Identity, directory: &MemberList, resolved: &Resolved) -> Vec<String> {
        let mut ignored = Vec::new();
        // The token of a cluster that was taken over from etcd is not known.
        if self.given.initial_cluster_token && !identity.token.is_empty() && self.token != identity.token {
            ignored.push(format!(
                "--initial-cluster-token={} (the cluster was bootstrapped with {})",
                self.token, identity.token
            ));
        }
        let lists = |members: &[&Vec<String>]| {
            let is_listed =
                |urls: &&Vec<String>| self.cluster.iter().any(|one| resolved.same_places(urls, &one.peer_urls));
            members.len() == self.cluster.len() && members.iter().all(is_listed)
        };
        let first: Vec<_> = identity.members.iter().map(|member| &member.peer_urls).collect();
        let present: Vec<_> = directory.members.iter().map(|member| &member.peer_urls).collect();
        if self.given.initial_cluster && !lists(&first) && !lists(&present) {
            let text = |name: &str, urls: &[String]| format!("{name}={}", urls.join(&format!(",{name}=")));
            let listed = self.cluster.iter().map(|member| text(&member.name, &member.peer_urls));
            let members = directory.members.iter().map(|member| text(identity.name_of(member), &member.peer_urls));
            ignored.push(format!(
                "--initial-cluster={} (the current members are {})",
                listed.collect::<Vec<_>>().join(","),
                members.collect::<Vec<_>>().join(",")
            ));
        }
        let own = identity.urls_in(directory);
        if self.peer_urls != [PEER_URL_DEFAULT] && !resolved.same_places(&self.peer_urls, &own) {
            ignored.push(format!(
                "--initial-advertise-peer-urls={} (this member, {:x}, is registered at {}; use `etcdctl member update` \
                 to change its peer URLs)",
                self.peer_urls.join(","),
                identity.member_id,
                own.join(",")
            ));
        }
        ignored
    }
}

#[cfg(test)]
mod tests;
