//! Where the copied keys are in each cluster.

use std::fmt;

use bytes::Bytes;
use kontiki_shards::{Client, Error, Scope, Space, Span, TxnError, TxnOptions};
use kontiki_txn::key;

use super::error::Role;

/// Keyspace IDs are assigned in order. In a destination, this many IDs after the highest listed one are reserved too, because a
/// later keyspace would own the keys that were copied there.
const SPARE_KEYSPACE_IDS: u32 = 65_535;
const KEYSPACE_ID_MAX: u32 = 0xff_ffff;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    Transactional,
    Raw,
}

impl fmt::Display for KeyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            KeyKind::Transactional => "transactional",
            KeyKind::Raw => "raw",
        })
    }
}

/// A keyspace of a cluster, or the cluster's keys of API version 1.
pub struct Side {
    pub(super) client: Client,
    keyspace: Option<u32>,
    /// False for a TiKV cluster whose raw keys cannot have a TTL.
    pub has_ttls: bool,
    /// The highest ID whose keys count as those of a keyspace. `None` if the cluster cannot have keyspaces.
    last_keyspace: Option<u32>,
}

impl Side {
    pub fn new(client: Client, keyspace: Option<u32>) -> Result<Side, Error> {
        let client = match keyspace {
            Some(id) => client.with_keyspace(id)?,
            None => client,
        };
        Ok(Side { client, keyspace, has_ttls: true, last_keyspace: None })
    }

    /// Keeps a side with API version 1 away from the keys of keyspaces, of which the cluster lists those up to `last_listed`.
    /// In a source, all later keys are the application's own, however much they look like those of a keyspace.
    pub async fn reserve_keyspaces(&mut self, role: Role, last_listed: u32) -> Result<(), TxnError> {
        let mut last = last_listed;
        match role {
            Role::Destination => last = last.saturating_add(SPARE_KEYSPACE_IDS).min(KEYSPACE_ID_MAX),
            Role::Source => {
                while last < KEYSPACE_ID_MAX && self.is_deleted(last + 1).await? {
                    last += 1;
                }
            }
        }
        self.last_keyspace = Some(last);
        Ok(())
    }

    /// A deleted keyspace is no longer listed, but the cluster refuses to read it.
    async fn is_deleted(&self, id: u32) -> Result<bool, TxnError> {
        let mut transaction = self.client.begin(TxnOptions::default()).await?;
        match transaction.scan(Scope::span(Scope::TRANSACTIONAL, id), 1).await {
            Ok(_) => Ok(false),
            // TiKV's protocol has no code for this.
            Err(error) if error.to_string().contains(&format!("(ID {id}) has been deleted")) => Ok(true),
            Err(error) => Err(error),
        }
    }

    pub(super) fn space(&self) -> Space {
        if self.keyspace.is_some() { Space::Encoded } else { Space::Plain }
    }

    /// All keys of a kind, with the prefix of the keyspace.
    fn all(&self, kind: KeyKind) -> Span {
        let letter = match kind {
            KeyKind::Transactional => Scope::TRANSACTIONAL,
            KeyKind::Raw => Scope::RAW,
        };
        self.keyspace.map(|id| Scope::span(letter, id)).unwrap_or_default()
    }

    /// Adds the prefix of the keyspace.
    pub(super) fn full_key(&self, kind: KeyKind, key: &[u8]) -> Bytes {
        [&self.all(kind).start[..], key].concat().into()
    }

    /// The part of a span that belongs to keyspaces, and that this side sees only because it uses API version 1.
    pub(super) fn reserved_part(&self, kind: KeyKind, span: &Span) -> Option<Span> {
        let last = self.last_keyspace.filter(|_| self.keyspace.is_none() && kind == KeyKind::Transactional)?;
        let [first, last] = [0, last].map(|id| Scope::span(Scope::TRANSACTIONAL, id));
        Span::new(first.start, last.end).intersect(span)
    }

    /// The other parts of the span.
    pub(super) fn own_parts(&self, kind: KeyKind, span: Span) -> Vec<Span> {
        let Some(reserved) = self.reserved_part(kind, &span) else { return vec![span] };
        let parts = [Span::new(span.start, reserved.start), Span::new(reserved.end, span.end)];
        parts.into_iter().filter(|part| !part.is_empty()).collect()
    }

    /// Divides a span at the bounds of ranges. The parts cover the span, whatever the ranges do meanwhile.
    pub(super) async fn divide(&self, kind: KeyKind, span: &Span) -> Result<Vec<Span>, Error> {
        let all = self.all(kind);
        let end = if span.end.is_empty() { all.end } else { self.full_key(kind, &span.end) };
        let full = Span::new(self.full_key(kind, &span.start), end);
        let is_encoded = kind == KeyKind::Transactional || self.space() == Space::Encoded;
        let ranges = self.client.ranges(if is_encoded { full.encoded() } else { full }).await?;

        let client_key = |bound: &Bytes| -> Option<Bytes> {
            let decoded = if is_encoded { key::decode(bound)?.0 } else { bound.to_vec() };
            decoded.strip_prefix(&all.start[..]).map(Bytes::copy_from_slice)
        };
        let mut parts = Vec::new();
        let mut rest = span.clone();
        for bound in ranges.iter().filter_map(|range| client_key(&range.descriptor.span.start)) {
            if bound > rest.start && rest.contains(&bound) {
                parts.push(Span::new(rest.start, bound.clone()));
                rest.start = bound;
            }
        }
        parts.push(rest);
        Ok(parts)
    }
}
