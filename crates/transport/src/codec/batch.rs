//! Small frames of many groups in one: they share its head and its checksum.

use bytes::{BufMut, BytesMut};

use super::{HEADER_BYTES, kind, put_before_payloads, read_frame, seal};
use crate::error::FrameError;
use crate::frame::Frame;
use crate::wire::Reader;

/// Limit for the frames in a batch.
const FRAMES_MAX: usize = 4_096;
/// Frames with more payloads, or more bytes in them, are sent alone.
const PAYLOADS_MAX: usize = 64;
const PAYLOAD_BYTES_MAX: usize = 1 << 10;

/// Divides frames into runs, and keeps their order. Each run of several frames makes a batch.
pub(crate) fn runs(frames: &[Frame]) -> impl Iterator<Item = &[Frame]> {
    frames.chunk_by(|one, next| is_small(one) && is_small(next)).flat_map(|run| run.chunks(FRAMES_MAX))
}

fn is_small(frame: &Frame) -> bool {
    let payloads = frame.payloads();
    matches!(frame, Frame::Raft { .. } | Frame::Forward { .. })
        && payloads.len() <= PAYLOADS_MAX
        && payloads.iter().map(bytes::Bytes::len).sum::<usize>() <= PAYLOAD_BYTES_MAX
}

/// Appends one of the [`runs`] as a batch, and returns its length.
///
/// # Errors
///
/// If the batch exceeds a limit. Then nothing is appended.
pub(crate) fn encode(frames: &[Frame], out: &mut BytesMut) -> Result<usize, FrameError> {
    let start = out.len();
    out.put_bytes(0, HEADER_BYTES);
    out.put_u8(kind::BATCH);
    let put = frames.iter().try_for_each(|frame| {
        put_before_payloads(out, frame)?;
        frame.payloads().iter().for_each(|payload| out.extend_from_slice(payload));
        Ok(())
    });
    put.and_then(|()| seal(out, start, &[])).inspect_err(|_| out.truncate(start))
}

/// Reads the rest of a batch after its kind.
pub(super) fn read(reader: &mut Reader) -> Result<Vec<Frame>, FrameError> {
    let mut frames = Vec::new();
    while reader.remaining() > 0 && frames.len() < FRAMES_MAX {
        let (offset, kind) = (reader.offset(), reader.byte("kind")?);
        if kind != kind::RAFT && kind != kind::FORWARD {
            return Err(FrameError::Invalid { what: "kind in a batch", offset, value: u64::from(kind) });
        }
        frames.push(read_frame(reader, kind)?);
    }
    Ok(frames)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use bytes::Bytes;
    use kontiki_raft::{Body, GroupId, Message, Term};

    use super::*;
    use crate::codec::{Packet, decode_packet};

    fn transfer(group: u64) -> Frame {
        let message = Message { term: Term(5), incarnation: None, body: Body::TimeoutNow };
        Frame::Raft { group: GroupId(group), message, payloads: Vec::new() }
    }

    fn forward(lengths: &[usize]) -> Frame {
        Frame::Forward { group: GroupId(3), payloads: lengths.iter().map(|length| vec![7; *length].into()).collect() }
    }

    fn decoded(body: &[u8]) -> Result<Vec<Frame>, FrameError> {
        let mut out = BytesMut::zeroed(HEADER_BYTES);
        out.extend_from_slice(body);
        seal(&mut out, 0, &[]).unwrap();
        decode_packet(out.freeze()).map(|packet| match packet {
            Packet::Batch(frames) => frames,
            _ => panic!("it is a batch"),
        })
    }

    #[test]
    fn a_batch_has_the_bytes_of_its_frames_without_their_heads() {
        let (frames, mut out) = (vec![transfer(1), forward(&[2]), transfer(2)], BytesMut::new());
        let body = [0x0a, 1, 1, 5, 0, 9, 0, 2, 3, 1, 2, 7, 7, 1, 2, 5, 0, 9, 0];
        assert_eq!(encode(&frames, &mut out), Ok(HEADER_BYTES + body.len()));
        assert_eq!(out[HEADER_BYTES..], body);
        assert!(matches!(decode_packet(out.freeze()), Ok(Packet::Batch(read)) if read == frames));
        assert!(matches!(decoded(&body[..body.len() - 1]), Err(FrameError::Truncated { .. })));
    }

    #[test]
    fn large_frames_and_other_kinds_are_sent_alone() {
        let call = Frame::Call { group: GroupId(1), id: 1, body: Bytes::new() };
        let small = [forward(&[1_000, 24]), forward(&[0; PAYLOADS_MAX])];
        for alone in [call, forward(&[1_000, 25]), forward(&[0; PAYLOADS_MAX + 1])] {
            let frames = [&small[..], &[alone], &vec![transfer(1); FRAMES_MAX + 2]].concat();
            assert_eq!(runs(&frames).map(<[Frame]>::len).collect::<Vec<_>>(), [2, 1, FRAMES_MAX, 2]);
        }
    }

    #[test]
    fn a_batch_of_too_many_frames_or_with_a_batch_in_it_is_refused() {
        let of = |count| [vec![kind::BATCH], [1, 1, 5, 0, 9, 0].repeat(count)].concat();
        assert_eq!(decoded(&of(FRAMES_MAX)).unwrap().len(), FRAMES_MAX);
        assert!(matches!(decoded(&of(FRAMES_MAX + 1)), Err(FrameError::Trailing { extra: 6, .. })));
        let nested = decoded(&[kind::BATCH, kind::BATCH]);
        assert_eq!(nested, Err(FrameError::Invalid { what: "kind in a batch", offset: 9, value: 0x0a }));
    }
}
