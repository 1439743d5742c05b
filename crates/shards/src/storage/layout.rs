//! In which areas the rows of a replica are.

use serde::{Deserialize, Serialize};

use crate::api::{Column, Span};

/// A set of rows that have the same first four bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Area(pub u32);

/// Bytes before the key of a row: its area and its column.
pub const PREFIX_BYTES: usize = 5;

/// The rows of the storage from `start` up to `end`.
pub type Piece = kontiki_lsm::Span;

impl Area {
    /// All rows of the area.
    pub fn all(self) -> Piece {
        Piece { start: self.before(&[]), end: self.before(&[u8::MAX]) }
    }

    fn before(self, place: &[u8]) -> Vec<u8> {
        [&self.0.to_be_bytes(), place].concat()
    }
}

/// The key of a row in the storage.
pub fn row_key(area: Area, column: Column, key: &[u8]) -> Vec<u8> {
    [&area.0.to_be_bytes()[..], &[column as u8], key].concat()
}

/// The area of every key. A *place* is a column's number followed by a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The area of the places before the first border.
    first: Area,
    /// The places at which another area begins, in order. Most replicas have none.
    borders: Vec<(Vec<u8>, Area)>,
    /// An area that has no rows outside of the replica's bounds, because it was never split.
    private: Option<Area>,
}

/// The places of a span.
fn places(column: Column, span: &Span) -> (Vec<u8>, Vec<u8>) {
    let place = |key: &[u8]| [&[column as u8], key].concat();
    (place(&span.start), if span.end.is_empty() { vec![column as u8 + 1] } else { place(&span.end) })
}

impl Layout {
    /// All keys are in a new area.
    pub fn new(area: Area) -> Layout {
        Layout { first: area, borders: Vec::new(), private: Some(area) }
    }

    /// The area before the border with this number.
    fn area_before(&self, border: usize) -> Area {
        border.checked_sub(1).map_or(self.first, |previous| self.borders[previous].1)
    }

    /// Number of borders at or before a place.
    fn passed(&self, place: &[u8]) -> usize {
        self.borders.partition_point(|(border, _)| border[..] <= *place)
    }

    /// The key of a row in the storage.
    pub fn key(&self, column: Column, key: &[u8]) -> Vec<u8> {
        let mut row = row_key(self.first, column, key);
        let area = self.area_before(self.passed(&row[PREFIX_BYTES - 1..]));
        row[..PREFIX_BYTES - 1].copy_from_slice(&area.0.to_be_bytes());
        row
    }

    /// Where the rows of a span are, in the order of their keys.
    pub fn pieces(&self, column: Column, span: &Span) -> Vec<Piece> {
        let (start, end) = places(column, span);
        let (mut pieces, mut from, mut next) = (Vec::new(), &start, self.passed(&start));
        while *from < end {
            let to = self.borders.get(next).map_or(&end, |(border, _)| border.min(&end));
            let area = self.area_before(next);
            pieces.push(Piece { start: area.before(from), end: area.before(to) });
            (from, next) = (to, next + 1);
        }
        pieces
    }

    /// A shortcut for [`Layout::pieces`] if all rows are in one area. An empty `end` means no limit.
    pub fn only_piece(&self, column: Column, start: &[u8], end: &[u8]) -> Option<Piece> {
        self.borders.is_empty().then(|| Piece {
            start: row_key(self.first, column, start),
            end: if end.is_empty() { self.first.before(&[column as u8 + 1]) } else { row_key(self.first, column, end) },
        })
    }

    /// The pieces of all columns.
    pub fn all_pieces(&self, span: &Span) -> Vec<Piece> {
        Column::ALL.into_iter().flat_map(|column| self.pieces(column, span)).collect()
    }

    /// From now on the rows of a span are in this area.
    pub fn assign(&mut self, column: Column, span: &Span, area: Area) {
        let (start, end) = places(column, span);
        let first = self.borders.partition_point(|(border, _)| *border < start);
        let last = self.passed(&end);
        let (before, after) = (self.area_before(first), self.area_before(last));
        let borders = [(before != area).then_some((start, area)), (after != area).then_some((end, after))];
        self.borders.splice(first..last, borders.into_iter().flatten());
    }

    /// The layout of a part that is split off, or remains.
    pub fn part(&self, span: &Span) -> Layout {
        let first = self.area_before(self.passed(&places(Column::ALL[0], span).0));
        let mut part = Layout { first, borders: Vec::new(), private: None };
        if self.borders.is_empty() {
            return part;
        }
        for Piece { start, .. } in self.all_pieces(span) {
            let (area, place) = start.split_first_chunk().expect("a row begins with its area");
            let area = Area(u32::from_be_bytes(*area));
            if area != part.area_before(part.borders.len()) {
                part.borders.push((place.to_vec(), area));
            }
        }
        part
    }

    /// Adds a span without rows, outside of the replica's bounds. `new_area` is asked if no area is known to be empty there.
    pub fn extend<E>(&mut self, span: &Span, new_area: impl FnOnce() -> Result<Area, E>) -> Result<(), E> {
        let area = self.private.map_or_else(new_area, Ok)?;
        self.private = Some(area);
        Column::ALL.into_iter().for_each(|column| self.assign(column, span, area));
        Ok(())
    }
}
