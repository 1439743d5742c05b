//! The parts of the keys that have their own safe points and rights.

use std::fmt;

use bytes::Bytes;

use crate::api::span::Span;

/// Some of the keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// All keys.
    All,
    /// The keyspace with this number.
    Keyspace(u32),
    /// The keys that are in no keyspace, which are those of API version 1.
    Unnamed,
}

impl Scope {
    /// The first byte of the raw keys in a keyspace.
    pub const RAW: u8 = b'r';
    /// The first byte of the transactional keys in a keyspace.
    pub const TRANSACTIONAL: u8 = b'x';

    /// The keys of a keyspace that begin with [`Scope::RAW`] or [`Scope::TRANSACTIONAL`], not encoded.
    #[must_use]
    pub fn span(letter: u8, keyspace: u32) -> Span {
        let start = u32::from(letter) << 24 | keyspace & 0xff_ffff;
        let bound = |number: u32| Bytes::copy_from_slice(&number.to_be_bytes());
        Span { start: bound(start), end: bound(start.saturating_add(1)) }
    }

    /// The raw and the transactional keys of a keyspace, as ranges have them.
    #[must_use]
    pub fn spans(keyspace: u32) -> [Span; 2] {
        [Scope::RAW, Scope::TRANSACTIONAL].map(|letter| Scope::span(letter, keyspace).encoded())
    }

    /// The number of the keyspace in which a key is, if it begins with this letter. The key may be encoded.
    #[must_use]
    pub fn keyspace_of(letter: u8, key: &[u8]) -> Option<u32> {
        let [first, high, middle, low] = *key.first_chunk()?;
        (first == letter).then(|| u32::from_be_bytes([0, high, middle, low]))
    }

    /// The number of the keyspace that has all keys of a range with these bounds, if there is one.
    #[must_use]
    pub fn keyspace_of_range(span: &Span) -> Option<u32> {
        [Scope::RAW, Scope::TRANSACTIONAL].into_iter().find_map(|letter| {
            Scope::keyspace_of(letter, &span.start).filter(|number| Scope::span(letter, *number).encoded().covers(span))
        })
    }

    /// The opposite of its text.
    pub(crate) fn read(text: &str) -> Option<Scope> {
        match text {
            "all" => Some(Scope::All),
            "unnamed" => Some(Scope::Unnamed),
            number => number.parse().ok().filter(|number: &u32| number >> 24 == 0).map(Scope::Keyspace),
        }
    }
}

/// As in the keys of settings: `all`, `unnamed`, or a number.
impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scope::All => f.write_str("all"),
            Scope::Keyspace(number) => number.fmt(f),
            Scope::Unnamed => f.write_str("unnamed"),
        }
    }
}
