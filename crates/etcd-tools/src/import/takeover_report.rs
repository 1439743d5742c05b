//! What `kontiki import` prints after it has taken over a stopped etcd.

use std::path::PathBuf;
use std::time::Duration;

use kontiki_kv::{Accounts, Member};
use kontiki_store::Adoption;
use serde_json::{Value, json};

/// The result of a takeover.
#[derive(Debug)]
pub struct Report {
    /// The new data directory.
    pub dir: PathBuf,
    /// Its directory `member`, or where that links to.
    pub member: PathBuf,
    /// Where etcd's files were moved to, if they were.
    pub aside: Option<PathBuf>,
    /// The directory of the log, if it is elsewhere.
    pub wal_dir: Option<PathBuf>,
    /// The members.
    pub adoption: Adoption,
    /// Index and term at the end of etcd's log.
    pub last_entry: (u64, u64),
    /// Requests that were only in the log.
    pub requests: u64,
    /// Entries of which this member did not know that they are committed.
    pub uncommitted: u64,
    pub revision: i64,
    pub compacted: i64,
    pub keys: i64,
    pub leases: usize,
    pub alarms: usize,
    pub accounts: Accounts,
    pub took: Duration,
}

impl Report {
    /// The report for people.
    pub fn text(&self) -> String {
        let Report { revision, compacted, keys, leases, alarms, requests, uncommitted, accounts, .. } = self;
        let Adoption { cluster_id, member_id, members } = &self.adoption;
        let history =
            if *compacted < 0 { "all history".to_owned() } else { format!("history since revision {compacted}") };
        let (users, roles, auth) =
            (accounts.users.len(), accounts.roles.len(), if accounts.enabled { "on" } else { "off" });
        let (index, term) = self.last_entry;
        let mut text = format!(
            "Imported etcd's data into {} in {:.1} s\n  \
             keys     {keys} at revision {revision}, with {history}\n  \
             leases   {leases}, each reset to its full time to live\n  \
             users    {users}, roles {roles}, authentication {auth}\n  \
             alarms   {alarms}\n  \
             log      ends at term {term}, index {index}. Requests replayed from the log: {requests}; entries not \
             known to be committed: {uncommitted}\n  \
             cluster  {cluster_id:x}\n",
            self.dir.display(),
            self.took.as_secs_f64(),
        );
        for Member { id, name, peer_urls, is_learner, .. } in members {
            let (name, urls) = (name.escape_debug(), peer_urls.join(","));
            let notes = [if *is_learner { " (learner)" } else { "" }, if id == member_id { " (this one)" } else { "" }];
            text += &format!("  member   {id:x} {name} {}{}\n", urls.escape_debug(), notes.concat());
        }
        text + "\n" + &self.next_steps()
    }

    fn next_steps(&self) -> String {
        let mut text = match self.adoption.members.len() {
            1 => String::new(),
            _ => "Import the other members as well. Every import must print the same cluster ID, which is a \
                 fingerprint of the\ndata. If the IDs differ, see `kontiki import --help`.\n"
                .to_owned(),
        };
        let Some(aside) = &self.aside else {
            let dir = self.dir.display();
            return text
                + &format!(
                    "Start `kontiki server` with etcd's flags, but with --data-dir {dir} and without --wal-dir.\n"
                );
        };
        text += &format!(
            "Start `kontiki server` with etcd's flags. The original etcd files are preserved in {}.\nTo roll back, \
             move {} elsewhere and rename the preserved directory to that path",
            aside.display(),
            self.member.display(),
        );
        if let Some(dir) = &self.wal_dir {
            text +=
                &format!(",\nand replace the files in {} with those in {}", dir.display(), dir.join("etcd").display());
        }
        text + ".\nTo roll back without losing later writes, use `kontiki export` instead.\n"
    }

    /// The report for programs. IDs are hexadecimal.
    pub fn json(&self) -> Value {
        let Adoption { cluster_id, member_id, members } = &self.adoption;
        let member = |member: &Member| {
            let Member { id, name, peer_urls, is_learner, .. } = member;
            json!({ "id": format!("{id:x}"), "name": name, "peerURLs": peer_urls, "isLearner": is_learner })
        };
        json!({
            "dataDir": self.dir.to_string_lossy(),
            "etcdFiles": self.aside.as_ref().map(|aside| aside.to_string_lossy()),
            "cluster": format!("{cluster_id:x}"),
            "member": format!("{member_id:x}"),
            "members": members.iter().map(member).collect::<Vec<_>>(),
            "lastIndex": self.last_entry.0,
            "lastTerm": self.last_entry.1,
            "requestsFromLog": self.requests,
            "uncommittedEntries": self.uncommitted,
            "revision": self.revision,
            "compactRevision": self.compacted,
            "keys": self.keys,
            "leases": self.leases,
            "alarms": self.alarms,
            "users": self.accounts.users.len(),
            "roles": self.accounts.roles.len(),
            "authEnabled": self.accounts.enabled,
            "seconds": self.took.as_secs_f64(),
        })
    }
}
