//! Who belongs to the cluster, and how entries of the log change that.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use serde_json::Value;

use crate::bolt::Database;
use crate::error::Error;
use crate::schema::{MEMBERS, REMOVED_MEMBERS, small_bucket};

/// A member of etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Its name. Empty if it was never started.
    pub name: String,
    /// Where the other members reach it.
    pub peer_urls: Vec<String>,
    /// True if it has no vote.
    pub is_learner: bool,
}

impl Member {
    /// Takes the fields that are there.
    pub(crate) fn with(mut self, json: &Value) -> Member {
        if let Some(name) = json["name"].as_str() {
            name.clone_into(&mut self.name);
        }
        if let Some(urls) = json["peerURLs"].as_array() {
            self.peer_urls = urls.iter().filter_map(Value::as_str).map(str::to_owned).collect();
        }
        Member { is_learner: json["isLearner"].as_bool().unwrap_or(self.is_learner), ..self }
    }
}

/// The members of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The present members, by ID.
    pub present: BTreeMap<u64, Member>,
    /// The IDs of former members.
    pub removed: BTreeSet<u64>,
}

#[derive(Message)]
struct Change {
    /// Add, remove, update, add a learner.
    #[prost(int32, tag = "2")]
    pub kind: i32,
    #[prost(uint64, tag = "3")]
    pub member: u64,
    /// The member as JSON.
    #[prost(bytes = "bytes", tag = "4")]
    pub context: Bytes,
}

/// The ID in a key.
pub(crate) fn id(text: &[u8]) -> Option<u64> {
    u64::from_str_radix(str::from_utf8(text).ok()?, 16).ok()
}

impl Members {
    pub(crate) fn of_database(database: &Database) -> Result<Members, Error> {
        let unreadable = || database.damaged("a member record cannot be decoded");
        let mut members = Members::default();
        for (key, row) in small_bucket(database, MEMBERS)? {
            let json = serde_json::from_slice(&row).map_err(|_| unreadable())?;
            members.present.insert(id(&key).ok_or_else(unreadable)?, Member::default().with(&json));
        }
        members.removed.extend(small_bucket(database, REMOVED_MEMBERS)?.keys().filter_map(|key| id(key)));
        Ok(members)
    }

    /// Applies a change, unless etcd refuses it. None if it is unreadable.
    pub(crate) fn change(&mut self, data: &[u8]) -> Option<()> {
        let Change { kind, member: id, context } = Change::decode(data).ok()?;
        if self.removed.contains(&id) {
            return Some(());
        }
        if kind == 1 {
            self.removed.extend(self.present.remove(&id).map(|_| id));
            return Some(());
        }
        let json: Value = serde_json::from_slice(&context).ok()?;
        let given = Member::default().with(&json);
        let mut urls = self.present.iter().filter(|(other, _)| **other != id).flat_map(|(_, other)| &other.peer_urls);
        let is_free = !urls.any(|url| given.peer_urls.contains(url));
        let promotes = json["isPromote"] == true;
        match (kind, self.present.get_mut(&id)) {
            (0 | 3, Some(member)) if promotes => member.is_learner = false,
            (0 | 3, None) if !promotes && is_free => drop(self.present.insert(id, given)),
            (2, Some(member)) if is_free => member.peer_urls = given.peer_urls,
            (0 | 2 | 3, _) => {} // refused
            _ => return None,
        }
        Some(())
    }

    /// Sets the name that a member has published.
    pub(crate) fn name(&mut self, id: u64, name: &str) {
        if let Some(member) = self.present.get_mut(&id) {
            name.clone_into(&mut member.name);
        }
    }
}
