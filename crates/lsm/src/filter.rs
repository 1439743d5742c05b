//! Bloom filters in pages, so that a reader needs only one small block of a large table.
//!
//! All bits of a key are in one line of 64 bytes. With ten bits for each key, about one absent key in a hundred passes.

use serde::{Deserialize, Serialize};

use crate::block::{Handle, TRAILER_BYTES};

const BITS_PER_KEY: usize = 10;
const PROBES: u32 = 6;
const LINE_BYTES: usize = 64;
const PAGE_LINES_MAX: usize = 64;

/// Where the filter of a table is.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Filter {
    offset: u64,
    pub pages: u32,
    page_lines: u32,
}

/// The hash of a key. It is part of the format.
pub fn hash(key: &[u8]) -> u32 {
    crc32c::crc32c(key)
}

/// The bits of a hash within its line. A product mixes best into its high bits, so those are used.
fn bits(hash: u32) -> impl Iterator<Item = usize> {
    let mixed = (u64::from(hash) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (1..=PROBES).map(move |probe| (mixed >> (64 - 9 * probe)) as usize % (8 * LINE_BYTES))
}

impl Filter {
    /// The filter of these keys, which will be written at `offset`, and the content of all its pages.
    pub fn build(hashes: &[u32], offset: u64) -> (Filter, Vec<u8>) {
        let lines = (hashes.len() * BITS_PER_KEY).div_ceil(8 * LINE_BYTES);
        let pages = lines.div_ceil(PAGE_LINES_MAX);
        let filter = Filter { offset, pages: pages as u32, page_lines: lines.div_ceil(pages) as u32 };
        let mut content = vec![0; pages * filter.page_bytes()];
        for hash in hashes {
            let line = &mut content[filter.line(*hash) * LINE_BYTES..];
            bits(*hash).for_each(|bit| line[bit / 8] |= 1 << (bit % 8));
        }
        (filter, content)
    }

    /// True if the filter has a possible shape, and lies within a table of this length.
    pub fn is_valid(self, table_bytes: u64) -> bool {
        let has_lines = self.pages.checked_mul(self.page_lines).is_some_and(|lines| lines > 0);
        if !has_lines || self.page_lines as usize > PAGE_LINES_MAX || self.offset > table_bytes {
            return false;
        }
        u64::from(self.pages) * (self.page_bytes() + TRAILER_BYTES) as u64 <= table_bytes - self.offset
    }

    pub fn page_bytes(self) -> usize {
        self.page_lines as usize * LINE_BYTES
    }

    fn line(self, hash: u32) -> usize {
        let mixed = u64::from(hash.wrapping_mul(0x85eb_ca6b));
        ((mixed * u64::from(self.pages * self.page_lines)) >> 32) as usize
    }

    pub fn page(self, number: u32) -> Handle {
        let len = (self.page_bytes() + TRAILER_BYTES) as u32;
        Handle { offset: self.offset + u64::from(number) * u64::from(len), len }
    }

    /// The page that knows about a key.
    pub fn page_of(self, hash: u32) -> Handle {
        self.page(self.line(hash) as u32 / self.page_lines)
    }

    /// False if that page shows that the key is not in the table.
    pub fn passes(self, page: &[u8], hash: u32) -> bool {
        let line = &page[self.line(hash) % self.page_lines as usize * LINE_BYTES..];
        bits(hash).all(|bit| line[bit / 8] & (1 << (bit % 8)) != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_present_keys_pass_and_few_others() {
        let key = |number: u32| hash(format!("user{number:010}").as_bytes());
        let (filter, content) = Filter::build(&(0..50_000).map(key).collect::<Vec<_>>(), 0);
        let passes = |number: &u32| {
            let page = filter.page_of(key(*number));
            filter.passes(&content[(page.offset / u64::from(page.len)) as usize * filter.page_bytes()..], key(*number))
        };
        assert_eq!((0..50_000).filter(passes).count(), 50_000);
        let wrongly = (50_000..150_000).filter(passes).count();
        assert!(wrongly < 1_500, "{wrongly} of 100,000");
    }
}
