//! Where the copied keys are in each cluster.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;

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
    /// The IDs whose keys count as those of keyspaces, in order.
    reserved: Vec<RangeInclusive<u32>>,
}

impl Side {
    pub fn new(client: Client, keyspace: Option<u32>) -> Result<Side, Error> {
        let client = match keyspace {
            Some(id) => client.with_keyspace(id)?,
            None => client,
        };
        Ok(Side { client, keyspace, has_ttls: true, reserved: Vec::new() })
    }

    /// Keeps a side with API version 1 away from the keys of keyspaces. In a source, all other keys are the application's
    /// own, however much they look like those of a keyspace.
    pub async fn reserve_keyspaces(&mut self, role: Role, mut listed: BTreeSet<u32>) -> Result<(), TxnError> {
        if role == Role::Destination {
            let up_to = |last: &u32| 0..=last.saturating_add(SPARE_KEYSPACE_IDS).min(KEYSPACE_ID_MAX);
            self.reserved = Vec::from_iter(listed.last().map(up_to));
            return Ok(());
        }
        // IDs are assigned in order, apart from a gap after each forced recovery. So the deleted ones adjoin listed ones.
        let mut unexplored = Vec::from_iter(listed.iter().copied());
        while let Some(id) = unexplored.pop() {
            for neighbor in [id.saturating_sub(1), id.saturating_add(1).min(KEYSPACE_ID_MAX)] {
                if !listed.contains(&neighbor) && self.is_deleted(neighbor).await? {
                    listed.insert(neighbor);
                    unexplored.push(neighbor);
                }
            }
        }
        let ids = Vec::from_iter(listed);
        self.reserved = ids.chunk_by(|id, next| id + 1 == *next).map(|run| run[0]..=run[run.len() - 1]).collect();
        Ok(())
    }

    /// A keyspace whose grace period has expired is no longer listed, but the cluster refuses to read it.
    async fn is_deleted(&self, id: u32) -> Result<bool, TxnError> {
        let mut transaction = self.client.begin(TxnOptions::default()).await?;
        match transaction.scan(Span::only(&Scope::span(Scope::TRANSACTIONAL, id).start), 1).await {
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

    /// The parts of a span that belong to keyspaces, and that this side sees only because it uses API version 1.
    pub(super) fn reserved_parts(&self, kind: KeyKind, span: &Span) -> Vec<Span> {
        let keys = |ids: &RangeInclusive<u32>| {
            Span::new(
                Scope::span(Scope::TRANSACTIONAL, *ids.start()).start,
                Scope::span(Scope::TRANSACTIONAL, *ids.end()).end,
            )
        };
        let reserved = self.reserved.iter().filter(|_| kind == KeyKind::Transactional);
        reserved.filter_map(|ids| keys(ids).intersect(span)).collect()
    }

    /// The other parts of the span.
    pub(super) fn own_parts(&self, kind: KeyKind, span: Span) -> Vec<Span> {
        let mut parts = Vec::new();
        let mut start = span.start.clone();
        for reserved in self.reserved_parts(kind, &span) {
            parts.push(Span::new(start, reserved.start));
            start = reserved.end;
        }
        parts.push(Span::new(start, span.end));
        parts.retain(|part| !part.is_empty());
        parts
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
