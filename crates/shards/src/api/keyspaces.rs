//! The deletion of keyspaces, and who collects their garbage.

use std::time::Duration;

use bytes::Bytes;
use kontiki_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::api::cluster::Keyspace;

const DELETIONS: &str = "/kontiki/policy/deleted/";
/// No user can choose a name with this prefix, because it has a control character.
const TOMBSTONE_PREFIX: &str = "\x7fdeleted-";

/// Who advances the safe point of a keyspace: PD's `gc_management_type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum GcManagement {
    /// Cluster-wide garbage collection.
    Unified,
    /// Only the keyspace's own clients and its own retention period.
    KeyspaceLevel,
}

impl GcManagement {
    /// The key in the configuration of a keyspace in PD.
    pub const CONFIG_KEY: &str = "gc_management_type";

    /// The value in that configuration.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            GcManagement::Unified => "unified",
            GcManagement::KeyspaceLevel => "keyspace_level",
        }
    }

    /// Parses a [name](GcManagement::name).
    #[must_use]
    pub fn named(name: &str) -> Option<GcManagement> {
        [GcManagement::Unified, GcManagement::KeyspaceLevel].into_iter().find(|known| known.name() == name)
    }
}

/// An argument of [`Client::change_keyspace`](crate::Client::change_keyspace).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KeyspaceChange {
    /// Rejects the keyspace's clients, and removes its data after this grace period, which replaces an earlier one.
    Delete(Duration),
    /// Reverts a deletion during its grace period.
    Undelete,
    /// Sets who collects the keyspace's garbage. With `None`, both the cluster and the keyspace's clients do.
    ManageGc(Option<GcManagement>),
}

/// The record of a deleted keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyspaceDeletion {
    /// The name of the keyspace. It stays reserved until the grace period has expired.
    pub name: String,
    /// When the keyspace was deleted.
    pub deleted: Timestamp,
    /// The length of the grace period. See [`Policy::end_of_grace_ms`](crate::Policy::end_of_grace_ms).
    pub grace_ms: u64,
    /// When the deletion became permanent. No data is removed before this is set, and it is never unset.
    pub expired: Option<Timestamp>,
}

impl KeyspaceDeletion {
    pub(crate) fn key(id: u32) -> Bytes {
        format!("{DELETIONS}{id}").into()
    }

    pub(crate) fn value(&self) -> Bytes {
        let expired = self.expired.map_or("-".to_owned(), |at| at.to_string());
        format!("{} {} {expired} {}", self.deleted, self.grace_ms, self.name).into()
    }

    /// The keyspace ID and the record in a setting. `None` if the setting records something else.
    pub(crate) fn read(key: &[u8], value: &[u8]) -> Option<(u32, KeyspaceDeletion)> {
        let id = str::from_utf8(key.strip_prefix(DELETIONS.as_bytes())?).ok()?.parse().ok()?;
        let mut fields = str::from_utf8(value).ok()?.splitn(4, ' ');
        let deleted = Timestamp(fields.next()?.parse().ok()?);
        let grace_ms = fields.next()?.parse().ok()?;
        let expired = match fields.next()? {
            "-" => None,
            at => Some(Timestamp(at.parse().ok()?)),
        };
        Some((id, KeyspaceDeletion { name: fields.next()?.to_owned(), deleted, grace_ms, expired }))
    }

    /// What a user of the keyspace is told.
    pub(crate) fn explain(&self, id: u32) -> String {
        let advice = match self.expired {
            None => "an administrator can recover it with `kontiki ranges keyspace undelete`",
            Some(_) => "its grace period has expired, so it can only be restored from a backup",
        };
        format!("keyspace {:?} (ID {id}) has been deleted: {advice}", self.name)
    }
}

impl Keyspace {
    /// What placement keeps of a permanently deleted keyspace, so that its name is free and its ID is never reused.
    pub(crate) fn tombstone(id: u32) -> Keyspace {
        Keyspace { id, name: format!("{TOMBSTONE_PREFIX}{id}") }
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        self.name.starts_with(TOMBSTONE_PREFIX)
    }
}
