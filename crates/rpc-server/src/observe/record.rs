//! The records of the audit log. `docs/audit.md` describes their fields.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Serialize;
use tonic::Code;

use super::Origin;

/// The room for a typical record, in bytes.
const RECORD_BYTES: usize = 384;
/// Longer keys and names are cut, because even a refused request of a megabyte gets a record.
const TEXT_BYTES_MAX: usize = 1024;
/// Further keys of a request are only counted.
const KEYS_MAX: usize = 1024;

/// A finished request. It has no field for a value or a password, so no record can contain one.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// Who has sent it.
    pub origin: Origin<'a>,
    /// What it has asked for.
    pub method: &'a str,
    /// `None` if the request is not about keys. It is then recorded whatever the log's prefixes are.
    pub changes: Option<&'a [Change]>,
    /// Names, IDs and timestamps.
    pub arguments: &'a [(&'static str, String)],
    /// How it has ended.
    pub result: Code,
    /// The revision that it has created.
    pub revision: Option<i64>,
}

/// What a request does to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The keyspace of the sharded store that has the key.
    pub keyspace: Option<String>,
    /// The key, or the first key of a range.
    pub key: Bytes,
    /// What happens to it.
    pub kind: Kind,
}

/// The kinds of a [`Change`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The key is written.
    Put {
        /// Zero for none.
        lease: i64,
    },
    /// The key or the range is deleted.
    Delete {
        /// As in etcd, this is empty for one key, and a zero byte for all keys from the first one on.
        range_end: Bytes,
        /// The number of deleted keys, if it is known.
        deleted: Option<i64>,
    },
    /// A lock or an election writes a key below its name.
    Enqueue {
        /// The lease of that key.
        lease: i64,
    },
    /// A transaction's earlier write takes effect.
    Commit,
    /// A transaction's earlier write is discarded.
    Rollback,
    /// A client asks to end the lock of another's transaction.
    Resolve,
}

#[derive(Serialize)]
struct Record<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<SocketAddr>,
    method: &'a str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    keys: Vec<ChangedKey<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted_keys: Option<usize>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    arguments: BTreeMap<&'static str, &'a str>,
    result: Cow<'static, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<i64>,
}

#[derive(Serialize)]
struct ChangedKey<'a> {
    op: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    keyspace: Option<&'a str>,
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    range_end: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    encoding: Option<&'static str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    truncated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<i64>,
}

impl ChangedKey<'_> {
    fn of(change: &Change) -> ChangedKey<'_> {
        let (op, range_end, lease, deleted): (_, &[u8], _, _) = match &change.kind {
            Kind::Put { lease } => ("put", &[], *lease, None),
            Kind::Delete { range_end, deleted } => ("delete", range_end, 0, *deleted),
            Kind::Enqueue { lease } => ("enqueue", &[], *lease, None),
            Kind::Commit => ("commit", &[], 0, None),
            Kind::Rollback => ("rollback", &[], 0, None),
            Kind::Resolve => ("resolve", &[], 0, None),
        };
        let truncated = change.key.len().max(range_end.len()) > TEXT_BYTES_MAX;
        let encode = |bytes: &[u8]| STANDARD.encode(&bytes[..bytes.len().min(TEXT_BYTES_MAX)]);
        let (key, range_end, encoding) = match (str::from_utf8(&change.key), str::from_utf8(range_end)) {
            (Ok(key), Ok(range_end)) => (cut(key).into(), cut(range_end).into(), None),
            _ => (encode(&change.key).into(), encode(range_end).into(), Some("base64")),
        };
        let lease = (lease != 0).then(|| format!("{lease:016x}"));
        ChangedKey { op, keyspace: change.keyspace.as_deref(), key, range_end, encoding, truncated, lease, deleted }
    }
}

fn cut(text: &str) -> &str {
    (0..=TEXT_BYTES_MAX).rev().find_map(|end| text.get(..end.min(text.len()))).unwrap_or_default()
}

/// Whether a change can affect a key with this prefix.
fn touches(change: &Change, prefix: &[u8]) -> bool {
    let key = &change.key[..];
    key.starts_with(prefix)
        || match &change.kind {
            Kind::Put { .. } | Kind::Commit | Kind::Rollback | Kind::Resolve => false,
            // The end `\0` stands for all keys from the first one on.
            Kind::Delete { range_end, .. } => key < prefix && (range_end[..] == [0] || prefix < &range_end[..]),
            Kind::Enqueue { .. } => prefix.strip_prefix(key).is_some_and(|rest| rest.starts_with(b"/")),
        }
}

impl Entry<'_> {
    /// A JSON object without the time and the member. `None` if there are prefixes, and the request changes only other keys.
    pub(super) fn encode(&self, prefixes: &[Vec<u8>]) -> Option<Vec<u8>> {
        let is_wanted = |change: &&Change| prefixes.is_empty() || prefixes.iter().any(|prefix| touches(change, prefix));
        let mut wanted = self.changes.unwrap_or_default().iter().filter(is_wanted);
        let keys: Vec<ChangedKey<'_>> = wanted.by_ref().take(KEYS_MAX).map(ChangedKey::of).collect();
        if self.changes.is_some() && keys.is_empty() {
            return None;
        }
        let mut arguments = BTreeMap::new();
        arguments.extend(self.arguments.iter().map(|(name, text)| (*name, cut(text))));
        let record = Record {
            tenant: self.origin.tenant,
            user: self.origin.user.map(|name| cut(name)),
            certificate: self.origin.certificate.map(|name| cut(name)),
            address: self.origin.address,
            method: cut(self.method),
            keys,
            omitted_keys: Some(wanted.count()).filter(|count| *count > 0),
            arguments,
            result: if self.result == Code::Ok { "OK".into() } else { format!("{:?}", self.result).into() },
            revision: self.revision,
        };
        let mut json = Vec::with_capacity(RECORD_BYTES);
        serde_json::to_writer(&mut json, &record).expect("a record has only text and numbers");
        Some(json)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_key_is_cut_between_two_characters() {
        let change = Change { keyspace: None, key: "€".repeat(TEXT_BYTES_MAX).into(), kind: Kind::Put { lease: 0 } };
        let shown = ChangedKey::of(&change);
        assert_eq!((shown.key.len(), shown.truncated, shown.encoding), (TEXT_BYTES_MAX - 1, true, None));
    }

    #[test]
    fn a_deletion_touches_every_prefix_that_its_range_overlaps() {
        let deletes = |key: &'static str, end: &'static str| {
            touches(
                &Change {
                    keyspace: None,
                    key: key.into(),
                    kind: Kind::Delete { range_end: end.into(), deleted: None },
                },
                b"b/",
            )
        };
        assert!(deletes("b/x", "") && deletes("a", "c") && deletes("\0", "\0") && deletes("b", "b/\0"));
        assert!(!deletes("b", "") && !deletes("a", "b/") && !deletes("b0", "\0") && !deletes("c", "d"));
    }
}
