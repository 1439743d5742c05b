//! Turns a finished call into a record of the audit log. `docs/etcd/audit.md` describes the fields.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use tonic::Code;

use super::subject::{Change, Kind, Subject};
use super::{Observation, Operation, Progress};
use crate::methods::Method;

/// The room for a typical record, in bytes.
const RECORD_BYTES: usize = 384;
/// Longer keys and names are cut, because even a refused request of a megabyte gets a record.
const TEXT_BYTES_MAX: usize = 1024;
/// Only nested transactions or a raised `--max-txn-ops` can change more keys than this.
const KEYS_MAX: usize = 1024;

/// Stores the records.
#[doc(hidden)]
pub trait AuditLog: std::fmt::Debug + Send + Sync {
    /// Takes a JSON object that has at least one field, and lacks the time and the member. This must not block.
    fn append(&self, record: &[u8]);
    /// The number of records that could not be stored.
    fn dropped(&self) -> u64;
}

/// The settings of the audit log.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Audit {
    /// Receives the records.
    pub log: Arc<dyn AuditLog>,
    /// If there are any, only the changes of keys with these prefixes are recorded.
    pub prefixes: Vec<Vec<u8>>,
}

/// Whether such a call can change anything, logs a user in, or copies all data.
pub(super) fn covers(operation: &Operation) -> bool {
    let Operation::Call(method) = operation else { return true };
    // A new method is audited unless it is listed here.
    !matches!(
        method,
        Method::Range
            | Method::RangeStream
            | Method::Watch
            | Method::LeaseKeepAlive
            | Method::LeaseTimeToLive
            | Method::LeaseLeases
            | Method::Leader
            | Method::Observe
            | Method::MemberList
            | Method::Status
            | Method::Hash
            | Method::HashKv
            | Method::AuthStatus
            | Method::UserGet
            | Method::UserList
            | Method::RoleGet
            | Method::RoleList
            | Method::HealthCheck
            | Method::HealthWatch
    )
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
        };
        let truncated = change.key.len().max(range_end.len()) > TEXT_BYTES_MAX;
        let encode = |bytes: &[u8]| STANDARD.encode(&bytes[..bytes.len().min(TEXT_BYTES_MAX)]);
        let (key, range_end, encoding) = match (str::from_utf8(&change.key), str::from_utf8(range_end)) {
            (Ok(key), Ok(range_end)) => (cut(key).into(), cut(range_end).into(), None),
            _ => (encode(&change.key).into(), encode(range_end).into(), Some("base64")),
        };
        let lease = (lease != 0).then(|| format!("{lease:016x}"));
        ChangedKey { op, key, range_end, encoding, truncated, lease, deleted }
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
            Kind::Put { .. } => false,
            // The end `\0` stands for all keys from the first one on.
            Kind::Delete { range_end, .. } => key < prefix && (range_end[..] == [0] || prefix < &range_end[..]),
            Kind::Enqueue { .. } => prefix.strip_prefix(key).is_some_and(|rest| rest.starts_with(b"/")),
        }
}

impl Audit {
    pub(super) fn record(&self, call: &Observation, progress: &Progress) {
        let mut possible = Vec::new();
        let mut arguments = BTreeMap::new();
        let changes = match &progress.subject {
            Subject::Read(_) => return,
            Subject::Nothing => None,
            Subject::Changes(changes) => Some(changes),
            Subject::Branches { txn, .. } => {
                txn.collect(None, &mut possible);
                Some(&possible)
            }
            Subject::Arguments(pairs) => {
                arguments.extend(pairs.iter().map(|(name, text)| (*name, cut(text))));
                None
            }
        };
        let is_wanted =
            |change: &&Change| self.prefixes.is_empty() || self.prefixes.iter().any(|prefix| touches(change, prefix));
        let mut wanted = changes.into_iter().flatten().filter(is_wanted);
        let keys: Vec<ChangedKey<'_>> = wanted.by_ref().take(KEYS_MAX).map(ChangedKey::of).collect();
        if changes.is_some() && keys.is_empty() {
            return;
        }
        let record = Record {
            tenant: call.tenant_name(),
            user: progress.user.as_deref(),
            certificate: call.client.certificate.as_deref(),
            address: call.client.address,
            method: cut(call.operation.name()),
            keys,
            omitted_keys: Some(wanted.count()).filter(|count| *count > 0),
            arguments,
            result: match progress.code.unwrap_or(Code::Unknown) {
                Code::Ok => "OK".into(),
                code => format!("{code:?}").into(),
            },
            // The responses to other requests have a revision too, which they have not created.
            revision: progress
                .revision
                .filter(|_| changes.is_some() || matches!(call.operation, Operation::Call(Method::LeaseRevoke))),
        };
        let mut json = Vec::with_capacity(RECORD_BYTES);
        serde_json::to_writer(&mut json, &record).expect("a record has only text and numbers");
        self.log.append(&json);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_key_is_cut_between_two_characters() {
        let change = Change { key: "€".repeat(TEXT_BYTES_MAX).into(), kind: Kind::Put { lease: 0 } };
        let shown = ChangedKey::of(&change);
        assert_eq!((shown.key.len(), shown.truncated, shown.encoding), (TEXT_BYTES_MAX - 1, true, None));
    }

    #[test]
    fn a_deletion_touches_every_prefix_that_its_range_overlaps() {
        let deletes = |key: &'static str, end: &'static str| {
            touches(&Change { key: key.into(), kind: Kind::Delete { range_end: end.into(), deleted: None } }, b"b/")
        };
        assert!(deletes("b/x", "") && deletes("a", "c") && deletes("\0", "\0") && deletes("b", "b/\0"));
        assert!(!deletes("b", "") && !deletes("a", "b/") && !deletes("b0", "\0") && !deletes("c", "d"));
    }
}
