//! Keys of rows, encoded so that their byte order is the order in which they are read.
//!
//! - A user key is escaped (`00` becomes `00 FF`) and ends with `00 01`. This keeps the order of user keys, and no
//!   key's row comes between the rows of another one. The result is called the key's *prefix*.
//! - A version's row key is its place: main revision and sub revision, big-endian. This is the order of history.

use crate::error::KvError;
use crate::table::Table;

/// Appends a user key's prefix.
pub(crate) fn put_prefix(out: &mut Vec<u8>, key: &[u8]) {
    let mut rest = key;
    while let Some(zero) = rest.iter().position(|&byte| byte == 0) {
        out.extend_from_slice(&rest[..=zero]);
        out.push(0xff);
        rest = &rest[zero + 1..];
    }
    out.extend_from_slice(rest);
    out.extend_from_slice(&[0, 1]);
}

/// A user key's prefix.
pub(crate) fn prefix(key: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + 2);
    put_prefix(&mut out, key);
    out
}

/// The user key of a prefix.
pub(crate) fn user_key(prefix: &[u8]) -> Vec<u8> {
    // Exact unless the key has a zero. `Bytes::from` allocates again for a vector with spare capacity.
    let mut key = Vec::with_capacity(prefix.len().saturating_sub(2));
    put_user_key(&mut key, prefix);
    key
}

/// Appends the user key of a prefix.
pub(crate) fn put_user_key(key: &mut Vec<u8>, prefix: &[u8]) {
    let escaped = &prefix[..prefix.len().saturating_sub(2)];
    let mut rest = escaped;
    while let Some(zero) = rest.iter().position(|&byte| byte == 0) {
        key.extend_from_slice(&rest[..=zero]);
        rest = rest.get(zero + 2..).unwrap_or_default();
    }
    key.extend_from_slice(rest);
}

/// The end of a range that begins with this prefix and has no other key.
pub(crate) fn successor(prefix: &[u8]) -> Vec<u8> {
    let mut next = prefix.to_vec();
    if let Some(last) = next.last_mut() {
        *last = last.saturating_add(1); // the terminator's 01
    }
    next
}

/// The row key of a version.
pub(crate) fn revision(main: i64, sub: u32) -> [u8; 12] {
    let mut out = [0; 12];
    out[..8].copy_from_slice(&(main as u64).to_be_bytes());
    out[8..].copy_from_slice(&sub.to_be_bytes());
    out
}

/// Decodes the row key of a version.
pub(crate) fn split_revision(row: &[u8]) -> Result<(i64, u32), KvError> {
    let damaged = || KvError::Damaged { table: Table::Revisions, what: "invalid key length" };
    let row: &[u8; 12] = row.try_into().map_err(|_| damaged())?;
    let (main, sub) = row.split_first_chunk::<8>().ok_or_else(damaged)?;
    let sub: [u8; 4] = sub.try_into().map_err(|_| damaged())?;
    let main = i64::try_from(u64::from_be_bytes(*main));
    let main = main.map_err(|_| KvError::Damaged { table: Table::Revisions, what: "negative revision" })?;
    Ok((main, u32::from_be_bytes(sub)))
}

/// The row key of a lease. Rows are in the order of IDs.
pub(crate) fn lease(id: i64) -> [u8; 8] {
    ((id as u64) ^ (1 << 63)).to_be_bytes()
}

/// The lease ID at the beginning of a row key, and the rest.
pub(crate) fn split_lease(table: Table, row: &[u8]) -> Result<(i64, &[u8]), KvError> {
    let (id, rest) = row.split_first_chunk::<8>().ok_or(KvError::Damaged { table, what: "key too short" })?;
    Ok(((u64::from_be_bytes(*id) ^ (1 << 63)) as i64, rest))
}

/// The row key for a user key that is attached to a lease.
pub(crate) fn lease_key(id: i64, key: &[u8]) -> Box<[u8]> {
    let mut out = Vec::with_capacity(8 + key.len());
    out.extend_from_slice(&lease(id));
    out.extend_from_slice(key);
    out.into_boxed_slice()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [&[u8]; 9] = [b"\0", b"\0\0", b"\0\xff", b"a", b"a\0", b"a\0b", b"a\x01", b"ab", b"\xff\xff"];

    #[test]
    fn prefixes_keep_the_order_and_decode() {
        for pair in KEYS.windows(2) {
            assert!(prefix(pair[0]) < prefix(pair[1]), "{pair:?}");
            assert!(successor(&prefix(pair[0])) <= prefix(pair[1]), "{pair:?}");
        }
        for key in KEYS {
            assert_eq!(user_key(&prefix(key)), key);
        }
    }

    #[test]
    fn leases_sort_by_identity() {
        let ids = [i64::MIN, -1, 0, 1, i64::MAX];
        assert!(ids.map(lease).is_sorted());
        assert!(ids.iter().all(|&id| split_lease(Table::Leases, &lease(id)).unwrap().0 == id));
    }
}
