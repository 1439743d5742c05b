//! Replaces invalid host names in the header `:authority`.
//!
//! The HTTP/2 library refuses a request whose `:authority` is not a valid host. gRPC servers never use this header, and
//! many clients send something else in it: `#initially=[http://…;…]` (etcd's Go client 3.5.0), a whole URL (the client
//! 3.4), several addresses (gRPC for C++ and Python), or the path of a Unix socket. Such a value is replaced by letters
//! before the library reads it. A valid host is not changed, because responses to browsers depend on it.
//!
//! The replacement has the same length, so the bytes are changed in place. Only values that are written in full are
//! checked: later requests refer to them by an index into the header table (HPACK). That table must never need more
//! room here than the client expects, so a replacement is never longer than the original.

use http::uri::Authority;

use crate::connection::huffman;

const HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
/// The largest frame that the library accepts with its default settings.
const CONTENT_BYTES_MAX: usize = 16 * 1024;
/// The index of `:authority` in HPACK's static table.
const AUTHORITY: usize = 1;
/// The bit that marks a compressed string.
const COMPRESSED: u8 = 0x80;

/// Processes the frames that a client sends after the preface.
#[derive(Debug, Default)]
pub(crate) struct AuthorityFilter {
    /// Bytes of the current frame that can be skipped.
    passing: usize,
}

impl AuthorityFilter {
    /// Replaces invalid values in `bytes`. Returns the number of bytes at the end that belong to an incomplete frame.
    /// They must be passed again, together with the bytes after them.
    pub(crate) fn replace_invalid(&mut self, bytes: &mut [u8]) -> usize {
        let mut at = 0;
        while at < bytes.len() {
            if self.passing > 0 {
                let passed = self.passing.min(bytes.len() - at);
                self.passing -= passed;
                at += passed;
                continue;
            }
            let rest = &mut bytes[at..];
            let Some(wanted) = wanted(rest) else { return rest.len() };
            if rest[3] != HEADERS || wanted > HEAD_BYTES + CONTENT_BYTES_MAX {
                self.passing = wanted;
                continue;
            }
            let available = rest.len();
            let Some(frame) = rest.get_mut(..wanted) else { return available };
            replace_in_frame(frame);
            at += wanted;
        }
        0
    }

    /// How many more bytes are needed before `kept`, the incomplete rest of a call to `replace_invalid`, can be
    /// processed.
    pub(crate) fn missing(kept: &[u8]) -> usize {
        wanted(kept).unwrap_or(HEAD_BYTES) - kept.len()
    }
}

/// The length of the first frame in `bytes`, if its head is complete.
fn wanted(bytes: &[u8]) -> Option<usize> {
    let [high, middle, low, ..] = *bytes.get(..HEAD_BYTES)? else { return None };
    Some(HEAD_BYTES + u32::from_be_bytes([0, high, middle, low]) as usize)
}

/// Replaces the value in a frame of headers, if there is one and it is not a valid host.
fn replace_in_frame(frame: &mut [u8]) {
    let flags = frame[4];
    let padding = if flags & PADDED == 0 { 0 } else { usize::from(frame.get(HEAD_BYTES).copied().unwrap_or(0)) };
    let start = HEAD_BYTES + usize::from(flags & PADDED != 0) + if flags & PRIORITY == 0 { 0 } else { 5 };
    let Some(end) = frame.len().checked_sub(padding).filter(|end| start <= *end) else { return };
    let Some(name) = find(&frame[..end], start) else { return };
    let written = &frame[name.from..name.to];
    let length = if name.compressed {
        let Some(decoded) = huffman::decode(written) else { return };
        if Authority::try_from(decoded.as_slice()).is_ok() {
            return;
        }
        decoded.len()
    } else if Authority::try_from(written).is_ok() {
        return;
    } else {
        written.len()
    };
    if written.len() > length {
        return; // longer than the original; no client that needs the replacement compresses like that
    }
    frame[name.length_at] &= !COMPRESSED;
    frame[name.from..name.to].fill(b'x');
}

/// The position of a string in a frame.
struct Name {
    length_at: usize,
    from: usize,
    to: usize,
    compressed: bool,
}

/// Finds a value of `:authority` that is written in full. Malformed input is left to the library.
fn find(block: &[u8], mut at: usize) -> Option<Name> {
    while at < block.len() {
        let first = block[at];
        let prefix = match first {
            0x80.. => 7,
            0x40..=0x7f => 6,
            0x20..=0x3f => 5,
            _ => 4,
        };
        let number = integer(block, &mut at, prefix)?;
        if first & 0x80 != 0 || first & 0xe0 == 0x20 {
            continue; // an indexed field, or a new size of the table
        }
        let mut is_authority = number == AUTHORITY;
        if number == 0 {
            let name = text(block, &mut at)?;
            let written = &block[name.from..name.to];
            let decoded = if name.compressed { huffman::decode(written) } else { Some(written.to_vec()) };
            if !decoded.as_ref()?.starts_with(b":") {
                return None; // names with a colon come first
            }
            is_authority = decoded.as_deref() == Some(b":authority");
        }
        let value = text(block, &mut at)?;
        if is_authority {
            return Some(value);
        }
    }
    None
}

/// Skips a string and returns its position.
fn text(block: &[u8], at: &mut usize) -> Option<Name> {
    let length_at = *at;
    let compressed = block.get(length_at)? & COMPRESSED != 0;
    let length = integer(block, at, 7)?;
    let from = *at;
    *at = from.checked_add(length).filter(|end| *end <= block.len())?;
    Some(Name { length_at, from, to: *at, compressed })
}

/// Reads an HPACK integer, whose first byte has `prefix` bits for it.
fn integer(block: &[u8], at: &mut usize, prefix: u32) -> Option<usize> {
    let most = (1_usize << prefix) - 1;
    let mut value = usize::from(*block.get(*at)?) & most;
    *at += 1;
    if value < most {
        return Some(value);
    }
    for shift in [0, 7, 14] {
        let byte = *block.get(*at)?;
        *at += 1;
        value += usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn frame(kind: u8, flags: u8, content: &[u8]) -> Vec<u8> {
        let length = (content.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1], content].concat()
    }

    /// `:method POST`, a path, a name with its length, and a field in full.
    fn fields(length: u8, name: &[u8]) -> Vec<u8> {
        let mut block = vec![0x83, 0x3f, 0xe1, 0x1f, 0x44, 4, b'/', b'a', b'/', b'b', 0x41, length];
        block.extend_from_slice(name);
        block.extend_from_slice(&[0x40, 2, b't', b'e', 1, b'y', 0x86]);
        block
    }

    fn plain(name: &str) -> Vec<u8> {
        fields(name.len() as u8, name.as_bytes())
    }

    /// What the library reads when the bytes come in pieces of this size.
    fn passed(sent: &[u8], size: usize) -> Vec<u8> {
        let (mut names, mut out, mut kept) = (AuthorityFilter::default(), Vec::new(), Vec::new());
        for piece in sent.chunks(size) {
            kept.extend_from_slice(piece);
            let left = names.replace_invalid(&mut kept);
            out.extend(kept.drain(..kept.len() - left));
        }
        assert!(kept.is_empty());
        out
    }

    #[test]
    fn a_name_that_is_no_host_becomes_one_however_the_bytes_are_cut() {
        let name = "#initially=[http://a:1;b:2]";
        let (before, after) = (plain(name), plain(&"x".repeat(name.len())));
        for (flags, server, back) in
            [(4, &[][..], &[][..]), (4 | PADDED, &[3][..], &[0; 3][..]), (4 | PRIORITY, &[0; 5][..], &[][..])]
        {
            let around = |block: &[u8]| frame(HEADERS, flags, &[server, block, back].concat());
            let data = frame(0, 1, &[0x41; 300]);
            let sent = [around(&before), data.clone(), around(&[0xbe, 0x83]), frame(6, 0, &[1; 8])].concat();
            let expected = [around(&after), data, around(&[0xbe, 0x83]), frame(6, 0, &[1; 8])].concat();
            for size in 1..=sent.len() {
                assert_eq!(passed(&sent, size), expected, "pieces of {size}");
            }
        }
    }

    #[test]
    fn only_what_is_no_host_is_replaced() {
        for good in ["etcd.example:2379", "10.0.0.1", "[::1]:2379", "localhost"] {
            let sent = frame(HEADERS, 4, &plain(good));
            assert_eq!(passed(&sent, sent.len()), sent, "{good}");
        }
        for odd in ["http://10.0.0.1:2379", "10.0.0.1:2379,10.0.0.2:2379", "./run/door.sock", "%2Frun%2Fdoor.sock"] {
            let sent = frame(HEADERS, 4, &plain(odd));
            assert_eq!(passed(&sent, sent.len()), frame(HEADERS, 4, &plain(&"x".repeat(odd.len()))), "{odd}");
        }
    }

    #[test]
    fn compressed_names_are_understood() {
        // RFC 7541, C.4.1: www.example.com
        let host = [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
        let sent = frame(HEADERS, 4, &fields(0x80 | 12, &host));
        assert_eq!(passed(&sent, sent.len()), sent);
        // /a/a/a/a: slashes have six bits, and each a has five.
        let path = [0b0110_0000, 0b0110_1100, 0b0000_1101, 0b1000_0001, 0b1011_0000, 0b0011_1111];
        let sent = frame(HEADERS, 4, &fields(0x80 | 6, &path));
        assert_eq!(passed(&sent, sent.len()), frame(HEADERS, 4, &fields(6, b"xxxxxx")));
    }

    #[test]
    fn what_is_malformed_passes_unchanged() {
        let good = frame(HEADERS, 4 | PADDED, &[&[0][..], &plain("a")].concat());
        for at in HEAD_BYTES..good.len() {
            for value in [0, 0x41, 0x7f, 0xff] {
                let mut bad = good.clone();
                bad[at] = value;
                assert_eq!(passed(&bad, bad.len()).len(), bad.len());
            }
        }
        let name = [&[0, 10][..], b":authority", &[3], b"a/b"].concat();
        let expected = [&[0, 10][..], b":authority", &[3], b"xxx"].concat();
        assert_eq!(passed(&frame(HEADERS, 4, &name), 7), frame(HEADERS, 4, &expected), "written out");
        let empty = frame(HEADERS, 4, &[]);
        assert_eq!(passed(&empty, 4), empty);
    }
}
