//! Reads all tables again, a part at a time, to find damage before a reader does.

use crate::cursor::Cursor;
use crate::span::Span;
use crate::table::{Mode, Table};
use crate::version::Version;

/// How far a round through all tables has come.
#[derive(Default)]
pub struct Scrub {
    /// The file and the offset of the present table. New tables come after all others, so a round misses none.
    table: (u64, u64),
    /// The next key in it.
    key: Vec<u8>,
    /// The first file that was written after the round began. Otherwise it might never end.
    end: u64,
}

impl Scrub {
    /// Reads about so many bytes, or fewer at the end of a round.
    pub fn proceed(&mut self, version: &Version, mut bytes: u64) {
        let id = |table: &Table| (table.info.file, table.info.offset);
        if self.end == 0 {
            self.end = version.files.last_key_value().map_or(0, |(number, _)| number + 1);
        }
        let mut ahead: Vec<_> =
            version.tables().filter(|table| (self.table..(self.end, 0)).contains(&id(table))).collect();
        ahead.sort_unstable_by_key(|table| id(table));
        for table in ahead {
            let start = if id(table) == self.table { std::mem::take(&mut self.key) } else { Vec::new() };
            if let Some(key) = verify(table, &Span { start, ..table.span() }, &mut bytes) {
                (self.table, self.key) = (id(table), key);
                return;
            }
        }
        *self = Scrub::default();
    }
}

/// Reads the blocks of a span from the disk, and then the filter. If it has used up `bytes` first, returns the next key.
pub fn verify(table: &Table, span: &Span, bytes: &mut u64) -> Option<Vec<u8>> {
    // Damage is noted in the table, and is no error in this mode.
    if let Ok(Some(mut cursor)) = Cursor::seek(table, span, false, Mode::Verify) {
        let mut position = cursor.extent().0;
        while cursor.advance(span).unwrap_or(false) {
            let next = cursor.extent().0;
            *bytes = bytes.saturating_sub(next.saturating_sub(position));
            position = next;
            if *bytes == 0 {
                return Some(cursor.key().to_vec());
            }
        }
    }
    if let Some(filter) = table.info.filter {
        for number in 0..filter.pages {
            // One corrupt page is enough to have the table rewritten, and the rest may lie beyond the end of the file.
            if table.page(filter.page(number), Mode::Verify).is_none() {
                break;
            }
        }
    }
    None
}
