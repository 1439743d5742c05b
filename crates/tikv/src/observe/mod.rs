//! Describes the calls to the audit log, and to the ranking of the busiest clients.
//!
//! Keys are reported as the application knows them: without the prefix of their keyspace, and with its name instead.

mod audited;
mod subject;

use bytes::Bytes;
use kontiki_rpc_server::observe::Origin;
use kontiki_shards::{Operation, Raw, Request, Scope, Space};
use kontiki_txn::Read;

use crate::shared::Server;

pub(crate) use audited::Audited;
pub(crate) use subject::Subject;

/// The length of a keyspace's prefix: a letter and a number.
const PREFIX_BYTES: usize = 4;

/// A key as its application knows it.
#[derive(Debug)]
pub(crate) struct Key {
    keyspace: Option<String>,
    bytes: Bytes,
}

impl Key {
    /// `letter` begins the keys of keyspaces, if the request can have any.
    fn of(server: &Server, letter: Option<u8>, key: &Bytes) -> Key {
        let number = letter.and_then(|letter| Scope::keyspace_of(letter, key));
        let keyspace = number.and_then(|number| server.store.keyspace_name(number));
        let bytes = if keyspace.is_some() { key.slice(PREFIX_BYTES..) } else { key.clone() };
        Key { keyspace, bytes }
    }
}

fn letter_of(space: Space) -> Option<u8> {
    (space == Space::Encoded).then_some(Scope::RAW)
}

/// The key under which a request counts in the ranking.
pub(crate) fn first_key(server: &Server, request: &Request) -> Option<Key> {
    let Request::Range(_, operation) = request else { return None };
    let key = match operation {
        Operation::Raw(space, raw) => return Some(Key::of(server, letter_of(*space), first_raw_key(raw)?)),
        Operation::Read(Read::Get { keys, .. }) => keys.first()?,
        Operation::Read(Read::History(key) | Read::Scan { start: key, .. } | Read::Locks { start: key, .. }) => key,
        Operation::Write(write) | Operation::WriteWhenFree(write, _) => write.keys().into_iter().next()?,
        Operation::Destroy(span) => &span.start,
        Operation::ResolveAll(_)
        | Operation::ReleaseAll { .. }
        | Operation::Split(_)
        | Operation::Merge
        | Operation::Ingest(_) => return None,
    };
    Some(Key::of(server, Some(Scope::TRANSACTIONAL), key))
}

fn first_raw_key(raw: &Raw) -> Option<&Bytes> {
    match raw {
        Raw::Get(keys) | Raw::Delete(keys) => keys.first(),
        Raw::Ttl(key) => Some(key),
        Raw::Scan { spans, .. } | Raw::Checksum(spans) => spans.first().map(|span| &span.start),
        Raw::Put(puts) => puts.first().map(|put| &put.key),
        Raw::DeleteSpan(span) => Some(&span.start),
        Raw::Swap { put, .. } => Some(&put.key),
    }
}

/// Adds a finished call to the running samples. A keyspace takes the place of a tenant.
pub(crate) fn count(server: &Server, origin: Origin<'_>, key: Option<&Key>, bytes: usize) {
    let origin = Origin { tenant: key.and_then(|key| key.keyspace.as_deref()), ..origin };
    server.observers.busiest.count(|busiest| busiest.count(origin, key.map(|key| &key.bytes[..]), bytes));
}
