//! Rows of the table `values`, which has large values apart from their versions: parts of a value, or where the log has
//! it.

use crate::error::KvError;
use crate::rows::segment::LogPointer;
use crate::table::Table;

/// Values of at most this length are stored with their version.
pub(crate) const SMALL_BYTES_MAX: usize = if cfg!(test) { 5 } else { 1_024 };
/// The numbers of rows count places of this many bytes. A row of this length and its key fill one page of redb.
const PLACE_BYTES: usize = if cfg!(test) { 100 } else { 4_076 };
/// How many places a row may take, the largest first. If a row needs more than a page, redb gives it the next power of
/// two.
const ROW_PLACES: [usize; 2] = [4, 2];

/// The number of places for this many bytes.
pub(crate) fn places(bytes: u64) -> u64 {
    bytes.div_ceil(PLACE_BYTES as u64)
}

/// How many bytes the next row takes, if `rest` are left.
fn row_bytes(rest: usize) -> usize {
    let full = ROW_PLACES.into_iter().map(|places| places * PLACE_BYTES).find(|bytes| *bytes <= rest);
    full.unwrap_or(rest.min(PLACE_BYTES))
}

/// A pointer to a value in the table `values`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ValuePointer {
    /// Number of its first row.
    pub row: u64,
    /// Length of the value.
    pub bytes: u64,
}

impl ValuePointer {
    /// The number of places that the value takes.
    pub(crate) fn places(self) -> u64 {
        places(self.bytes)
    }

    /// The number after the last place of the value.
    pub(crate) fn end(self) -> u64 {
        self.row.saturating_add(self.places())
    }
}

/// A row of the table `values`, with its number.
pub(crate) enum Row<'r> {
    /// A value, or a part of one.
    Part(u64, &'r [u8]),
    /// Where the log has the value.
    Logged(u64, LogPointer),
}

/// Ends the key of a row that has a position in the log instead of a value.
const LOGGED: u8 = 1;

pub(crate) const CUT_SHORT: KvError = KvError::Damaged { table: Table::Values, what: "truncated log position" };

impl<'r> Row<'r> {
    pub(crate) fn of(key: &[u8], row: &'r [u8]) -> Result<Row<'r>, KvError> {
        let damaged = |what| KvError::Damaged { table: Table::Values, what };
        let (number, rest) = key.split_first_chunk::<8>().ok_or(damaged("invalid key length"))?;
        let number = u64::from_be_bytes(*number);
        match rest {
            [] => Ok(Row::Part(number, row)),
            [LOGGED] => Ok(Row::Logged(number, LogPointer::decode(row).ok_or(CUT_SHORT)?)),
            _ => Err(damaged("unknown key")),
        }
    }

    /// The number after the last place of the row.
    pub(crate) fn end(&self) -> u64 {
        match self {
            Row::Part(number, part) => number.saturating_add(places(part.len() as u64)),
            Row::Logged(number, logged) => number.saturating_add(places(logged.bytes)),
        }
    }

    /// The bytes that count for the size of the state: what the value takes in this table, even if it is in the log. So
    /// the size is the same on a member that received the state from another one.
    pub(crate) fn counted(&self) -> u64 {
        match self {
            Row::Part(_, part) => KEY_BYTES + part.len() as u64,
            Row::Logged(_, logged) => counted(logged.bytes),
        }
    }
}

/// Length of a row's key.
const KEY_BYTES: u64 = 8;

/// Bytes of all rows of a value of this length.
pub(crate) fn counted(bytes: u64) -> u64 {
    let place = PLACE_BYTES as u64;
    let [most, some] = ROW_PLACES.map(|places| places as u64 * place);
    let rest = bytes % most;
    let rows = bytes / most + rest / some + (rest % some).div_ceil(place);
    bytes + KEY_BYTES * rows
}

/// The rows for a value, starting with a number.
pub(crate) fn rows(mut number: u64, value: &[u8]) -> impl Iterator<Item = ([u8; 8], &[u8])> {
    let mut rest = value;
    std::iter::from_fn(move || {
        let (row, behind) = rest.split_at(row_bytes(rest.len()));
        let key = number.to_be_bytes();
        number += places(row.len() as u64);
        rest = behind;
        (!row.is_empty()).then_some((key, row))
    })
}

/// The key of a row that has the value's position in the log.
pub(crate) fn logged_key(number: u64) -> [u8; 9] {
    let mut key = [LOGGED; 9];
    key[..8].copy_from_slice(&number.to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_counts_the_bytes_of_its_rows_even_in_the_log() {
        for length in 1..2_000 {
            let value = vec![7; length];
            let rows: Vec<_> = rows(9, &value).collect();
            let there: u64 = rows.iter().map(|(key, row)| (key.len() + row.len()) as u64).sum();
            assert_eq!(there, counted(length as u64), "{length} bytes");
            let (key, last) = rows[rows.len() - 1];
            assert_eq!(Row::of(&key, last).unwrap().end(), 9 + places(length as u64));
        }
    }
}
