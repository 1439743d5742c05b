//! Finds the HTTP/2 frames in the bytes that pass through a connection, for what the HTTP/2 library does not report.

const HEAD_BYTES: usize = 9;
pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
const END_STREAM: u8 = 1;

/// Follows one direction of a connection.
#[derive(Debug, Default)]
pub(super) struct Frames {
    /// The beginning of a head that was cut in two.
    head: [u8; HEAD_BYTES],
    head_bytes: usize,
    /// Bytes of the current frame's content that are still to come.
    content_bytes: usize,
}

impl Frames {
    /// Processes the next bytes, and calls `tell` with the type and flags of each frame.
    pub fn pass(&mut self, mut bytes: &[u8], mut tell: impl FnMut(u8, u8)) {
        while bytes.len() > self.content_bytes {
            bytes = &bytes[std::mem::take(&mut self.content_bytes)..];
            let Some([high, middle, low, kind, flags, ..]) = self.take_head(&mut bytes) else { return };
            self.content_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
            tell(kind, flags);
        }
        self.content_bytes -= bytes.len();
    }

    /// Processes the next bytes, and returns the number of frames that end a stream.
    pub fn count_stream_ends(&mut self, bytes: &[u8]) -> isize {
        let mut count = 0;
        self.pass(bytes, |kind, flags| count += isize::from(matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0));
        count
    }

    /// True if the last frame is complete.
    pub fn is_between(&self) -> bool {
        self.head_bytes == 0 && self.content_bytes == 0
    }

    /// None if the bytes end within the head.
    #[inline]
    fn take_head(&mut self, bytes: &mut &[u8]) -> Option<[u8; HEAD_BYTES]> {
        if self.head_bytes == 0
            && let Some((head, rest)) = bytes.split_first_chunk()
        {
            *bytes = rest;
            return Some(*head);
        }
        let (taken, rest) = bytes.split_at(bytes.len().min(HEAD_BYTES - self.head_bytes));
        *bytes = rest;
        self.head[self.head_bytes..][..taken.len()].copy_from_slice(taken);
        self.head_bytes += taken.len();
        if self.head_bytes < HEAD_BYTES {
            return None;
        }
        self.head_bytes = 0;
        Some(self.head)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_does_not_depend_on_how_the_bytes_are_divided() {
        const PING: u8 = 6;
        let frames = [(HEADERS, 4, 3), (DATA, 0, 20), (PING, 1, 8), (HEADERS, 5, 2), (DATA, 1, 0)];
        let encode = |(kind, flags, length): (u8, u8, u8)| {
            [vec![0, 0, length, kind, flags, 0, 0, 0, 1], vec![1; length.into()]].concat()
        };
        let bytes = frames.map(encode).concat();
        for size in 1..=bytes.len() {
            let mut frames = Frames::default();
            let ends: isize = bytes.chunks(size).map(|piece| frames.count_stream_ends(piece)).sum();
            assert_eq!(ends, 2, "pieces of {size} bytes");
        }
    }
}
