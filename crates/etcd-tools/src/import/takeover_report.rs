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
        let history = if *compacted < 0 { "all history".to_owned() } else { format!("history since {compacted}") };
        let (users, roles, auth) =
            (accounts.users.len(), accounts.roles.len(), if accounts.enabled { "on" } else { "off" });
        let (index, term) = self.last_entry;
        let mut text = format!(
            "Took over etcd's data into {} in {:.1} s\n  \
             keys     {keys} at revision {revision}, with {history}\n  \
             leases   {leases}, each with its full time\n  \
             users    {users}, roles {roles}, authentication {auth}\n  \
             alarms   {alarms}\n  \
             log      ends at term {term}, index {index}. Requests only in the log: {requests}; not marked as committed: \
             {uncommitted}\n  \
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
            _ => "Import the other members, too. Each must print the same cluster ID, because it is a fingerprint of the\n\
                  data. If one differs, `kontiki import --help` says what to do.\n"
                .to_owned(),
        };
        let Some(aside) = &self.aside else {
            let dir = self.dir.display();
            return text + &format!("Start `kontiki server` with etcd's flags, but on {dir} and without --wal-dir.\n");
        };
        text += &format!(
            "Start `kontiki server` with etcd's flags. etcd's files are unchanged in {}.\nTo go back to them, move {} away \
             and give them that name",
            aside.display(),
            self.member.display(),
        );
        if let Some(dir) = &self.wal_dir {
            text +=
                &format!(",\nand replace the files in {} with those in {}", dir.display(), dir.join("etcd").display());
        }
        text + ". `kontiki export` also takes later writes back.\n"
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
