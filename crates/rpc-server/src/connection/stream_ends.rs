//! Counts the responses that the HTTP/2 library has written completely, because the library does not report that.

const HEADER_BYTES: usize = 9;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const END_STREAM: u8 = 1;

/// Follows the frames that a server writes.
#[derive(Debug, Default)]
pub(super) struct StreamEnds {
    header: [u8; HEADER_BYTES],
    header_length: usize,
    /// The rest of the current frame's payload.
    skip: usize,
    /// The frames that have ended a stream since this was last reset.
    pub count: isize,
}

impl StreamEnds {
    /// Reads the next bytes of the connection.
    pub fn read(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let skipped = self.skip.min(bytes.len());
            self.skip -= skipped;
            bytes = &bytes[skipped..];
            let taken = bytes.len().min(HEADER_BYTES - self.header_length);
            self.header[self.header_length..][..taken].copy_from_slice(&bytes[..taken]);
            self.header_length += taken;
            bytes = &bytes[taken..];
            if self.header_length == HEADER_BYTES {
                let [high, middle, low, kind, flags, ..] = self.header;
                self.skip = u32::from_be_bytes([0, high, middle, low]) as usize;
                self.count += isize::from(matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0);
                self.header_length = 0;
            }
        }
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
            let mut ends = StreamEnds::default();
            bytes.chunks(size).for_each(|piece| ends.read(piece));
            assert_eq!(ends.count, 2, "pieces of {size} bytes");
        }
    }
}
