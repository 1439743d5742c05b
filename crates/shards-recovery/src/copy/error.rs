//! Why a copy fails.

use std::fmt;

use bytes::Bytes;
use kontiki_shards::TxnError;

use super::keys::KeyKind;

/// One of the two clusters of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Source,
    Destination,
}

impl Role {
    pub fn failed(self, cause: impl Into<TxnError>) -> CopyError {
        CopyError::Cluster { role: self, cause: cause.into() }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Source => "source",
            Role::Destination => "destination",
        })
    }
}

#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error("a request to the {role} cluster failed: {cause}")]
    Cluster { role: Role, cause: TxnError },
    #[error("the source has none of the selected keys")]
    SourceIsEmpty,
    #[error("the destination already has some of the selected keys, such as \"{}\"", .0.escape_ascii())]
    DestinationHasKeys(Bytes),
    #[error("key \"{}\" has a TTL, but TTLs are not enabled in the destination", .0.escape_ascii())]
    TtlNotEnabled(Bytes),
    #[error(
        "cannot copy key \"{}\": it is in a key range that the destination reserves for keyspaces",
        .0.escape_ascii()
    )]
    KeyOfKeyspace(Bytes),
    #[error("the copy would delete {deleted} of the {existing} selected {kind} keys in the destination")]
    DeletesMostKeys { kind: KeyKind, deleted: u64, existing: u64 },
}
