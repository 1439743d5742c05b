//! The bytes of pages. Numbers are little-endian.

use bytes::{Buf, BufMut, Bytes};

/// A page begins with its number (8), its kind (2), the number of its elements (2) and of its further pages (4).
pub(super) const HEADER_BYTES: usize = 16;
/// An element leads to its key and value, which follow all elements.
pub(super) const ELEMENT_BYTES: usize = 16;
/// The header and content of a meta page.
pub(super) const META_BYTES: usize = HEADER_BYTES + 64;
/// A bucket's value begins with its root page (8) and a sequence number (8).
pub(super) const BUCKET_BYTES: usize = 16;

pub(super) const BRANCH: u16 = 0x01;
pub(super) const LEAF: u16 = 0x02;
pub(super) const META: u16 = 0x04;
pub(super) const FREE_LIST: u16 = 0x10;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

/// The header of a page.
pub(super) struct Header {
    pub number: u64,
    pub kind: u16,
    pub count: u16,
    pub further: u32,
}

impl Header {
    pub fn decode(page: &[u8]) -> Option<Header> {
        let mut bytes = page.get(..HEADER_BYTES)?;
        let (number, kind) = (bytes.get_u64_le(), bytes.get_u16_le());
        Some(Header { number, kind, count: bytes.get_u16_le(), further: bytes.get_u32_le() })
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u64_le(self.number);
        out.put_u16_le(self.kind);
        out.put_u16_le(self.count);
        out.put_u32_le(self.further);
        out
    }
}

/// Pages 0 and 1. The one with the higher transaction is in force.
#[derive(Clone, Copy, Debug)]
pub(super) struct Meta {
    pub page_bytes: u32,
    /// The root page of the tree of buckets.
    pub root: u64,
    pub free_list: u64,
    /// The number of pages in use.
    pub pages: u64,
    pub transaction: u64,
}

impl Meta {
    /// True if a file that begins like this is a bbolt file.
    pub fn has_magic(page: &[u8; META_BYTES]) -> bool {
        page[HEADER_BYTES..].starts_with(&MAGIC.to_le_bytes())
    }

    /// None if it is no meta page, or is damaged.
    pub fn decode(page: &[u8; META_BYTES]) -> Option<Meta> {
        let (mut bytes, mut sum) = page[HEADER_BYTES..].split_at(56);
        if fnv(bytes) != sum.get_u64_le() || (bytes.get_u32_le(), bytes.get_u32_le()) != (MAGIC, VERSION) {
            return None;
        }
        let (page_bytes, _flags) = (bytes.get_u32_le(), bytes.get_u32_le());
        let [root, _sequence, free_list, pages, transaction] = [(); 5].map(|()| bytes.get_u64_le());
        (512..=1 << 24).contains(&page_bytes).then_some(Meta { page_bytes, root, free_list, pages, transaction })
    }

    pub fn encode(&self, number: u64) -> Vec<u8> {
        let mut out = Header { number, kind: META, count: 0, further: 0 }.encode();
        [MAGIC, VERSION, self.page_bytes, 0].into_iter().for_each(|word| out.put_u32_le(word));
        [self.root, 0, self.free_list, self.pages, self.transaction].into_iter().for_each(|word| out.put_u64_le(word));
        out.put_u64_le(fnv(&out[HEADER_BYTES..]));
        out
    }
}

/// FNV-1a with 64 bits.
fn fnv(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}

/// What a key in a page leads to.
#[derive(Clone, Debug)]
pub(super) enum Target {
    /// A page further down.
    Page(u64),
    /// A value.
    Value(Bytes),
    /// A bucket.
    Bucket(Bytes),
}

impl Target {
    /// What is stored after the key.
    pub fn data(&self) -> &[u8] {
        match self {
            Target::Page(_) => &[],
            Target::Value(data) | Target::Bucket(data) => data,
        }
    }
}

/// The elements of a branch or a leaf. None if it is neither, or if keys and values do not follow each other without
/// gaps, as bbolt writes them. Pages have no checksums, so this is how a wrong length or count shows.
pub(super) fn decode_node(page: &Bytes) -> Option<Vec<(Bytes, Target)>> {
    let Header { kind, count, .. } = Header::decode(page)?;
    let mut next = HEADER_BYTES + usize::from(count) * ELEMENT_BYTES;
    if !(kind == LEAF || kind == BRANCH && count > 0) {
        return None;
    }
    let mut elements = Vec::new();
    for (place, mut element) in page.get(HEADER_BYTES..next)?.chunks(ELEMENT_BYTES).enumerate() {
        let flags = if kind == LEAF { element.get_u32_le() } else { 0 };
        if element.get_u32_le() as usize + HEADER_BYTES + place * ELEMENT_BYTES != next {
            return None;
        }
        let mut take = |length: u32| {
            let from = next;
            next = from.checked_add(length as usize).filter(|end| *end <= page.len())?;
            Some(page.slice(from..next))
        };
        let key = take(element.get_u32_le())?;
        let target = match (kind, flags) {
            (BRANCH, _) => Target::Page(element.get_u64_le()),
            (_, 0) => Target::Value(take(element.get_u32_le())?),
            (_, 1) => Target::Bucket(take(element.get_u32_le())?),
            _ => return None,
        };
        elements.push((key, target));
    }
    Some(elements)
}

/// The bytes that an element takes in a page.
pub(super) fn element_bytes((key, target): &(Bytes, Target)) -> usize {
    ELEMENT_BYTES + key.len() + target.data().len()
}

/// A branch or a leaf, as whole pages. It has few elements, and each is shorter than 2 GiB.
pub(super) fn encode_node(number: u64, elements: &[(Bytes, Target)], page_bytes: usize) -> Vec<u8> {
    let pages = (HEADER_BYTES + elements.iter().map(element_bytes).sum::<usize>()).div_ceil(page_bytes);
    let kind = if matches!(elements.first(), Some((_, Target::Page(_)))) { BRANCH } else { LEAF };
    let mut out = Header { number, kind, count: elements.len() as u16, further: pages as u32 - 1 }.encode();
    let mut next = HEADER_BYTES + elements.len() * ELEMENT_BYTES;
    for (key, target) in elements {
        let (distance, key_bytes) = ((next - out.len()) as u32, key.len() as u32);
        let words = match target {
            Target::Page(below) => [distance, key_bytes, *below as u32, (*below >> 32) as u32],
            Target::Value(data) => [0, distance, key_bytes, data.len() as u32],
            Target::Bucket(data) => [1, distance, key_bytes, data.len() as u32],
        };
        words.into_iter().for_each(|word| out.put_u32_le(word));
        next += key.len() + target.data().len();
    }
    for (key, target) in elements {
        out.extend_from_slice(key);
        out.extend_from_slice(target.data());
    }
    out.resize(pages * page_bytes, 0);
    out
}

/// A snapshot ends with the SHA-256 of all bytes before it.
pub(super) const DIGEST_BYTES: u64 = 32;

/// The SHA-256 of the first bytes of a file.
pub(super) fn digest(file: &std::fs::File, length: u64) -> std::io::Result<[u8; DIGEST_BYTES as usize]> {
    use sha2::Digest;
    use std::os::unix::fs::FileExt;
    let (mut digest, mut buffer) = (sha2::Sha256::new(), vec![0; length.min(1 << 20) as usize]);
    for at in (0..length).step_by(1 << 20) {
        let part = &mut buffer[..(length - at).min(1 << 20) as usize];
        file.read_exact_at(part, at)?;
        digest.update(part);
    }
    Ok(digest.finalize().into())
}
