//! What a request of the store changes. Every kind of request is listed, so a new one does not compile until it is.

use bytes::Bytes;
use kontiki_rpc_server::observe::{Change, Kind};
use kontiki_shards::backup::Order;
use kontiki_shards::{Backup, ExtendedRequest, Operation, Placement, Policy, Raw, Request, Scope, Span, Steer};
use kontiki_txn::{MutationKind, Timestamp, Write};

use super::{Key, PREFIX_BYTES, letter_of};
use crate::shared::Server;

const TXN: Option<u8> = Some(Scope::TRANSACTIONAL);
const PUT: Kind = Kind::Put { lease: 0 };
const DELETE: Kind = Kind::Delete { range_end: Bytes::new(), deleted: None };

/// A request has the name of TiKV's method, even if it has arrived in Kontiki's own call.
pub(crate) struct Subject {
    pub(super) method: String,
    pub(super) changes: Option<Vec<Change>>,
    pub(super) arguments: Vec<(&'static str, String)>,
    /// Every reader that meets a lock sends such a request, so it is recorded only if it rolls the transaction back.
    pub(super) is_inquiry: bool,
}

impl Subject {
    pub(crate) fn administration(method: &str, arguments: Vec<(&'static str, String)>) -> Subject {
        Subject { method: method.to_owned(), changes: None, arguments, is_inquiry: false }
    }

    fn of_keys(method: &str, changes: Vec<Change>) -> Subject {
        Subject { method: method.to_owned(), changes: Some(changes), arguments: Vec::new(), is_inquiry: false }
    }

    fn with(mut self, name: &'static str, timestamp: Timestamp) -> Subject {
        self.arguments.push((name, timestamp.to_string()));
        self
    }

    /// The client only claims that the transactions have ended like this, so there is no `commit` argument.
    fn with_fates(mut self, fates: &[(Timestamp, Option<Timestamp>)]) -> Subject {
        let describe = |(start, commit): &(Timestamp, Option<Timestamp>)| match commit {
            Some(commit) => format!("{start} committed at {commit}"),
            None => format!("{start} rolled back"),
        };
        self.arguments.push(("claimed", fates.iter().map(describe).collect::<Vec<_>>().join(", ")));
        self
    }

    pub(crate) fn of_extended(server: &Server, request: &ExtendedRequest) -> Option<Subject> {
        match request {
            ExtendedRequest::ChangeKeyspace(id, change, _) => {
                let name = server.store.keyspace_name(*id).unwrap_or_else(|| id.to_string());
                Some(Subject::administration("ChangeKeyspace", vec![("name", name), ("change", format!("{change:?}"))]))
            }
            ExtendedRequest::Backup(order) => {
                // The other orders are the steps with which the stores carry out a backup.
                let Ok(Order::Now { keep, .. }) = Order::decode(order) else { return None };
                Some(Subject::administration("BackupNow", Vec::from_iter(keep.map(|keep| ("keep", keep.to_string())))))
            }
            ExtendedRequest::Changes(_) | ExtendedRequest::Confirm(_) | ExtendedRequest::SupportsKeyspaceChanges => {
                None
            }
            // A kind that is added later is recorded until it is listed here.
            _ => Some(Subject::administration("Call", Vec::new())),
        }
    }

    pub(crate) fn destruction(server: &Server, method: &str, span: &Span) -> Subject {
        Subject::of_keys(method, deletions(server, TXN, span))
    }

    /// `None` if the request is not audited.
    pub(crate) fn of(server: &Server, request: &Request) -> Option<Subject> {
        match request {
            Request::Range(target, operation) => {
                let of_range = |method| Subject::administration(method, vec![("range", target.range.to_string())]);
                match operation {
                    Operation::Raw(space, raw) => of_raw(server, letter_of(*space), raw),
                    Operation::Write(write) | Operation::WriteWhenFree(write, _) => of_write(server, write),
                    Operation::Destroy(span) => Some(Subject::destruction(server, "KvDeleteRange", span)),
                    Operation::Split(_) => Some(of_range("SplitRegion")),
                    Operation::Merge => Some(of_range("Merge")),
                    Operation::Ingest(_) => Some(of_range("Ingest")),
                    Operation::ResolveAll(fates) => Some(of_range("KvResolveLock").with_fates(fates)),
                    Operation::Read(_) | Operation::ReleaseAll { .. } => None,
                }
            }
            Request::Placement(placement) => of_placement(placement),
            Request::Steer(order) => Some(of_order(order)),
            Request::Backup(Backup::Capture(_)) => Some(Subject::administration("Backup", Vec::new())),
            Request::Backup(Backup::Hold(_) | Backup::Confirm(_) | Backup::Rows { .. } | Backup::End(_))
            | Request::Waits
            | Request::Counters => None,
        }
    }
}

fn change(server: &Server, letter: Option<u8>, key: &Bytes, kind: Kind) -> Change {
    let Key { keyspace, bytes } = Key::of(server, letter, key);
    Change { keyspace, key: bytes, kind }
}

/// A span that leaves its keyspace is also listed as a deletion of all keys, so that it overlaps every prefix of the log.
fn deletions(server: &Server, letter: Option<u8>, span: &Span) -> Vec<Change> {
    if span.is_empty() {
        return Vec::new();
    }
    let until = |end: Bytes| Kind::Delete { range_end: if end.is_empty() { "\0".into() } else { end }, deleted: None };
    let whole = Change { keyspace: None, key: span.start.clone(), kind: until(span.end.clone()) };
    let Some(letter) = letter else { return vec![whole] };
    let Key { keyspace, bytes } = Key::of(server, Some(letter), &span.start);
    let own = Scope::keyspace_of(letter, &span.start).map(|number| Scope::span(letter, number));
    if let Some(own) = own.filter(|own| keyspace.is_some() && own.covers(span)) {
        return vec![Change { keyspace, key: bytes, kind: until(end_within(&own, &span.end)) }];
    }
    let in_keyspaces = Span::with_prefix(&[letter]).intersect(span).is_some();
    let all = Change { keyspace: Some("*".to_owned()), key: Bytes::new(), kind: until(Bytes::new()) };
    [whole].into_iter().chain(in_keyspaces.then_some(all)).collect()
}

/// The end of a span as the keyspace's clients know it. An end without the keyspace's prefix is after all of its keys, and may be
/// shorter than the prefix.
fn end_within(keyspace: &Span, end: &Bytes) -> Bytes {
    if end.starts_with(&keyspace.start) { end.slice(PREFIX_BYTES..) } else { Bytes::new() }
}

fn of_raw(server: &Server, letter: Option<u8>, raw: &Raw) -> Option<Subject> {
    let (method, changes) = match raw {
        Raw::Get(_) | Raw::Ttl(_) | Raw::Scan { .. } | Raw::Checksum(_) => return None,
        Raw::Put(puts) => ("RawPut", puts.iter().map(|put| change(server, letter, &put.key, PUT)).collect()),
        Raw::Delete(keys) => ("RawDelete", keys.iter().map(|key| change(server, letter, key, DELETE)).collect()),
        Raw::DeleteSpan(span) => ("RawDeleteRange", deletions(server, letter, span)),
        Raw::Swap { put, .. } => ("RawCompareAndSwap", vec![change(server, letter, &put.key, PUT)]),
    };
    Some(Subject::of_keys(method, changes))
}

fn of_write(server: &Server, write: &Write) -> Option<Subject> {
    let all = |keys: &[Bytes], kind: Kind| keys.iter().map(|key| change(server, TXN, key, kind.clone())).collect();
    let rollback = |method, key, start| {
        Subject::of_keys(method, vec![change(server, TXN, key, Kind::Rollback)]).with("start", start)
    };
    match write {
        Write::Prewrite(prewrite) => {
            let changes = prewrite.mutations.iter().filter_map(|mutation| {
                let kind = match mutation.kind {
                    MutationKind::Put | MutationKind::Insert => PUT,
                    MutationKind::Delete => DELETE,
                    MutationKind::Lock | MutationKind::CheckAbsent => return None,
                };
                Some(change(server, TXN, &mutation.key, kind))
            });
            Some(Subject::of_keys("KvPrewrite", changes.collect()).with("start", prewrite.start))
        }
        Write::Commit { keys, start, commit } => {
            Some(Subject::of_keys("KvCommit", all(keys, Kind::Commit)).with("start", *start).with("commit", *commit))
        }
        Write::Rollback { keys, start } => {
            Some(Subject::of_keys("KvBatchRollback", all(keys, Kind::Rollback)).with("start", *start))
        }
        // With these, a client ends the transaction of another.
        Write::Resolve { keys, fates } => {
            Some(Subject::of_keys("KvResolveLock", all(keys, Kind::Resolve)).with_fates(fates))
        }
        Write::Cleanup { key, start, .. } => Some(rollback("KvCleanup", key, *start)),
        Write::CheckStatus(check) => {
            Some(Subject { is_inquiry: true, ..rollback("KvCheckTxnStatus", &check.primary, check.start) })
        }
        Write::CheckSecondaries { keys, start } => {
            let subject = Subject::of_keys("KvCheckSecondaryLocks", all(keys, Kind::Rollback)).with("start", *start);
            Some(Subject { is_inquiry: true, ..subject })
        }
        // These concern only locks and old versions.
        Write::Acquire(_) | Write::Release { .. } | Write::Heartbeat { .. } | Write::CollectGarbage { .. } => None,
    }
}

/// Settings include the permissions, so they are arguments, which the log's prefixes do not filter.
fn of_placement(request: &Placement) -> Option<Subject> {
    let text = |key: &Bytes| key.escape_ascii().to_string();
    match request {
        Placement::PutSetting(key, value) => {
            // Other settings, including the metadata of keyspaces, have the values of clients.
            let name = key.strip_prefix(&Policy::span().start[..]).unwrap_or_default();
            let is_limit = ["quota/", "keep/", "leader-zones"].iter().any(|limit| name.starts_with(limit.as_bytes()));
            let setting = is_limit.then(|| ("setting", text(value)));
            Some(Subject::administration("PutSetting", [("key", text(key))].into_iter().chain(setting).collect()))
        }
        Placement::DeleteSettings(span) => {
            let arguments = vec![("key", text(&span.start)), ("range_end", text(&span.end))];
            Some(Subject::administration("DeleteSettings", arguments))
        }
        // Zero only asks for the safe point.
        Placement::RaiseSafePoint(wanted) => (*wanted > Timestamp::ZERO)
            .then(|| Subject::administration("RaiseSafePoint", Vec::new()).with("safe_point", *wanted)),
        Placement::Timestamps(_)
        | Placement::Locate(_)
        | Placement::LocateBefore(_)
        | Placement::Range(_)
        | Placement::Ranges(..)
        | Placement::Cluster
        | Placement::NewId
        | Placement::Settings(_) => None,
    }
}

fn of_order(order: &Steer) -> Subject {
    let (method, arguments) = match order {
        Steer::Join { client_url, peer_url, .. } => {
            ("Join", vec![("client_url", client_url.clone()), ("peer_url", peer_url.clone())])
        }
        Steer::Drain(store) => ("Drain", vec![("store", store.to_string())]),
        Steer::Undrain(store) => ("Undrain", vec![("store", store.to_string())]),
        Steer::Remove(store) => ("Remove", vec![("store", store.to_string())]),
        Steer::Move { range, from, to } => {
            ("Move", vec![("range", range.to_string()), ("from", from.to_string()), ("to", to.to_string())])
        }
        Steer::Lead(range, store) => ("Lead", vec![("range", range.to_string()), ("store", store.to_string())]),
        Steer::Balance(is_on) => ("Balance", vec![("on", is_on.to_string())]),
        Steer::Replicas(count) => ("Replicas", vec![("count", count.to_string())]),
        Steer::CreateKeyspace(name) => ("CreateKeyspace", vec![("name", name.clone())]),
        Steer::Restore { timestamp, .. } => ("Restore", vec![("timestamp", timestamp.to_string())]),
    };
    Subject::administration(method, arguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_deleted_range_may_be_shorter_than_the_keyspaces_prefix() {
        let keyspace = Scope::span(b'r', 0xff);
        for (end, within) in [(&b"r\0\0\xffkey"[..], "key"), (b"r\0\x01\0", ""), (b"r\0\x01", "")] {
            assert_eq!(end_within(&keyspace, &Bytes::from_static(end)), within);
        }
    }
}
