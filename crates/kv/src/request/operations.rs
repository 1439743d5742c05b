//! Requests and their results, in etcd's terms. They are plain data and know no client's wire format.

use bytes::Bytes;

/// A key with its value and metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct KeyValue {
    /// The key, never empty.
    pub key: Bytes,
    /// Revision of the put that created the key. If a key is deleted and put again, that creates it again.
    pub create_revision: i64,
    /// Revision of the last put.
    pub mod_revision: i64,
    /// The number of puts since the key was created; 1 after its creation.
    pub version: i64,
    /// The value; empty if only keys were requested.
    pub value: Bytes,
    /// The lease that the key is attached to, or zero.
    pub lease: i64,
}

impl KeyValue {
    /// Memory that it takes, in bytes.
    pub(crate) fn held_bytes(&self) -> usize {
        size_of::<KeyValue>() + self.key.len() + self.value.len()
    }
}

/// A set of keys, as in etcd. If `range_end` is empty, it is the one key; if it is a single zero byte, all keys from
/// `key` on; otherwise all keys with `key <= k < range_end`. If both are a single zero byte, it is every key.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct KeyRange {
    /// First key.
    pub key: Bytes,
    /// End of the range, as described above.
    pub range_end: Bytes,
}

/// Reads a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeRequest {
    /// The keys to read.
    pub range: KeyRange,
    /// The highest number of keys to return, or zero for no limit.
    pub limit: i64,
    /// The revision to read at; zero or less for the latest one.
    pub revision: i64,
    /// Order of the result.
    pub sort_order: SortOrder,
    /// What the result is sorted by.
    pub sort_target: SortTarget,
    /// Leave out values; and leases, unless the result is sorted by value.
    pub keys_only: bool,
    /// Return only the number of keys.
    pub count_only: bool,
    /// Leave out keys with a smaller mod revision. Zero switches this filter off, as for the next three.
    pub min_mod_revision: i64,
    /// Leave out keys with a larger mod revision.
    pub max_mod_revision: i64,
    /// Leave out keys with a smaller create revision.
    pub min_create_revision: i64,
    /// Leave out keys with a larger create revision.
    pub max_create_revision: i64,
}

impl RangeRequest {
    /// etcd answers such a request from its index, which has no leases. It reads the values only to sort by them.
    pub(crate) fn leaves_out_leases(&self) -> bool {
        self.keys_only && self.sort_target != SortTarget::Value
    }
}

/// The order of a range's result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// By key; or ascending by the target, if there is one.
    #[default]
    None,
    /// Smallest first.
    Ascend,
    /// Largest first.
    Descend,
}

/// What a range is sorted by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The version.
    Version,
    /// The create revision.
    Create,
    /// The mod revision.
    Mod,
    /// The value, compared byte by byte.
    Value,
}

/// The result of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResult {
    /// The keys that were found, at most `limit`.
    pub kvs: Vec<KeyValue>,
    /// True if the limit cut off some keys.
    pub more: bool,
    /// The number of keys in the range at that revision, regardless of limit and filters.
    pub count: i64,
}

/// Writes a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PutRequest {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The lease to attach the key to, or zero.
    pub lease: i64,
    /// Return the previous key and value.
    pub prev_kv: bool,
    /// Keep the previous value.
    pub ignore_value: bool,
    /// Keep the previous lease.
    pub ignore_lease: bool,
}

/// Deletes a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRangeRequest {
    /// The keys to delete.
    pub range: KeyRange,
    /// Return what was deleted.
    pub prev_kv: bool,
}

/// Reads and writes atomically. If all conditions in `compare` hold, `success` is carried out, otherwise `failure`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnRequest {
    /// Conditions about the state before the transaction.
    pub compare: Vec<Compare>,
    /// Operations if all conditions hold.
    pub success: Vec<RequestOp>,
    /// Operations otherwise.
    pub failure: Vec<RequestOp>,
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestOp {
    /// Reads.
    Range(RangeRequest),
    /// Writes.
    Put(PutRequest),
    /// Deletes.
    DeleteRange(DeleteRangeRequest),
    /// A nested transaction.
    Txn(TxnRequest),
}

/// A condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// A key, or a range in which every existing key must satisfy the condition.
    pub range: KeyRange,
    /// How the stored value must compare with the given one.
    pub result: CompareResult,
    /// What is compared, and the given value.
    pub target: CompareTarget,
}

/// The relation that a condition requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompareResult {
    /// The stored value equals the given one.
    Equal,
    /// The stored value is greater.
    Greater,
    /// The stored value is less.
    Less,
    /// The stored value is different.
    NotEqual,
}

/// What a condition compares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompareTarget {
    /// The version, zero for a missing key.
    Version(i64),
    /// The create revision, zero for a missing key.
    CreateRevision(i64),
    /// The mod revision, zero for a missing key.
    ModRevision(i64),
    /// The value. It never holds for a missing key.
    Value(Bytes),
    /// The lease; zero for none, and for a missing key.
    Lease(i64),
}

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// A put or a deletion.
    pub kind: EventKind,
    /// The key after the change; for a deletion only `key` and `mod_revision`.
    pub kv: KeyValue,
    /// The key before the change, if it existed and is still known.
    pub prev_kv: Option<KeyValue>,
}

impl Event {
    /// True if the key may have existed before and the event does not show it. It can then be read from history.
    #[must_use]
    pub fn lacks_previous(&self) -> bool {
        self.prev_kv.is_none() && (self.kind == EventKind::Delete || self.kv.version > 1)
    }
}

/// Kinds of event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// Created or changed.
    Put,
    /// Deleted, by a client or with its lease.
    Delete,
}
