//! Reads a whole zstd stream (RFC 8878), which is any sequence of compressed and skippable frames.

use std::io::{self, BufRead as _, BufReader, Chain, Cursor, Read};

use ruzstd::decoding::{FrameDecoder, StreamingDecoder};

/// The window of `zstd --long=31`, the largest that the reference implementation writes.
const WINDOW_BYTES_MAX: u64 = 1 << 31;

type Source = BufReader<Box<dyn Read>>;
/// A source, after the magic number that was read to tell the kind of its next frame.
type Frame = Chain<Cursor<[u8; 4]>, Source>;

/// Whether these bytes begin a stream. That of `pzstd` begins with a skippable frame.
pub fn begins_stream(head: &[u8]) -> bool {
    head.starts_with(&[0x28, 0xb5, 0x2f, 0xfd]) || begins_skippable_frame(head)
}

fn begins_skippable_frame(head: &[u8]) -> bool {
    matches!(head, [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..])
}

/// The decompressed bytes of a stream.
pub struct Decoder {
    /// None after the last frame.
    frame: Option<StreamingDecoder<Frame, FrameDecoder>>,
}

impl Decoder {
    pub fn new(source: Box<dyn Read>) -> io::Result<Decoder> {
        Decoder::at_next_frame(BufReader::new(source))
    }

    fn at_next_frame(mut source: Source) -> io::Result<Decoder> {
        while !source.fill_buf()?.is_empty() {
            let magic = read_word(&mut source)?;
            if !begins_skippable_frame(&magic) {
                let frame =
                    StreamingDecoder::new_with_max_window_size(Cursor::new(magic).chain(source), WINDOW_BYTES_MAX);
                return Ok(Decoder { frame: Some(frame.map_err(io::Error::other)?) });
            }
            let length = u64::from(u32::from_le_bytes(read_word(&mut source)?));
            if io::copy(&mut source.by_ref().take(length), &mut io::sink())? < length {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(Decoder { frame: None })
    }
}

fn read_word(source: &mut Source) -> io::Result<[u8; 4]> {
    let mut word = [0; 4];
    source.read_exact(&mut word)?;
    Ok(word)
}

impl Read for Decoder {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(frame) = &mut self.frame {
            let length = frame.read(buffer)?;
            if length > 0 || buffer.is_empty() {
                return Ok(length);
            }
            if let Some(ended) = self.frame.take() {
                let (_, source) = ended.into_inner().into_inner();
                *self = Decoder::at_next_frame(source)?;
            }
        }
        Ok(0)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};

    use super::*;

    const SKIPPABLE: &[u8] = b"\x5e\x2a\x4d\x18\x03\0\0\0abc";

    fn decode(stream: Vec<u8>) -> io::Result<Vec<u8>> {
        let mut plain = Vec::new();
        Decoder::new(Box::new(Cursor::new(stream)))?.read_to_end(&mut plain)?;
        Ok(plain)
    }

    #[test]
    fn skippable_frames_may_be_anywhere() {
        let frame = compress_to_vec(&b"data"[..], CompressionLevel::Fastest);
        let stream = [SKIPPABLE, &frame, SKIPPABLE, SKIPPABLE, &frame, SKIPPABLE].concat();
        assert!(begins_stream(&stream));
        assert_eq!(decode(stream.clone()).unwrap(), b"datadata");
        assert!(decode(stream[..stream.len() - 1].to_vec()).is_err());
    }

    #[test]
    fn a_frame_may_have_the_largest_window_of_the_zstd_command() {
        // A header with this window, and one raw block.
        let frame =
            |window_log: u8| [&[0x28, 0xb5, 0x2f, 0xfd, 0, (window_log - 10) << 3, 0x21, 0, 0][..], b"data"].concat();
        assert_eq!(decode(frame(31)).unwrap(), b"data");
        assert!(decode(frame(32)).is_err());
    }
}
