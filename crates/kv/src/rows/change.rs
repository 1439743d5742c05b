//! A row of the table `revisions`: the versions of all keys, in the order of history.

use crate::error::KvError;
use crate::rows::place::{ChangePosition, Links, put_link, read_link};
use crate::table::Table;
use crate::wire::{Wire, put_bytes};

/// A row of the table `revisions`: a version, its key, and its links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Change<'r> {
    pub links: Links<ChangePosition>,
    pub key: &'r [u8],
    /// The encoded version.
    pub version: &'r [u8],
}

impl<'r> Change<'r> {
    /// Decodes the row at a place.
    pub(crate) fn decode(place: ChangePosition, row: &'r [u8]) -> Result<Change<'r>, KvError> {
        let damaged = KvError::Damaged { table: Table::Revisions, what: "truncated row" };
        let mut wire = Wire::new(row);
        let mut parts = || {
            let previous = read_link(&mut wire, place)?;
            let skip = if previous.is_some() { read_link(&mut wire, place)? } else { None };
            Some((Links { previous, skip }, wire.slice()?))
        };
        let (links, key) = parts().ok_or(damaged)?;
        Ok(Change { links, key, version: &row[wire.position()..] })
    }
}

/// Appends the part of a row that comes before the encoded version.
pub(crate) fn put_links(row: &mut Vec<u8>, place: ChangePosition, links: Links<ChangePosition>, key: &[u8]) {
    put_link(row, place, links.previous);
    if links.previous.is_some() {
        put_link(row, place, links.skip.filter(|_| links.skip != links.previous));
    }
    put_bytes(row, key);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_round_trips() {
        let links =
            [(None, None), (Some((7, 2)), None), (Some((7, 2)), Some((2, u32::MAX))), (Some((6, 9)), Some((1, 0)))];
        for (previous, skip) in links {
            let links = Links { previous, skip };
            let mut row = Vec::new();
            put_links(&mut row, (7, 3), links, b"k\0");
            row.extend_from_slice(b"version");
            let change = Change { links, key: b"k\0", version: b"version" };
            assert_eq!(Change::decode((7, 3), &row).unwrap(), change);
        }
    }

    #[test]
    fn damage_is_an_error() {
        // Cut short; links to itself, to a later version, and to before the first revision.
        for row in [&[][..], &[0], &[0, 5, b'k'], &[1, 3, 0, 0], &[1, 4, 0, 0], &[8, 0, 0, 0], &[9, 0, 0, 0]] {
            assert!(Change::decode((7, 3), row).is_err(), "{row:?}");
        }
    }
}
