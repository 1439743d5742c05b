//! The filters that read a client's HTTP/2 frames before `h2` does: the `:authority` repair with its HPACK and Huffman
//! decoders, and the ping limit.
//!
//! An input is the size of the reads from the socket, and the frames that follow the connection preface.

use std::collections::BTreeMap;

use http::{HeaderMap, Uri};
use kontiki_rpc_server::fuzzing::filter;

use crate::http2::{self, DATA, END_HEADERS, FRAME_HEADER_BYTES, HEADERS, PING};
use crate::memory::{self, KIB};

pub fn check(input: &[u8]) {
    let Some((read_bytes, sent)) = input.split_first() else { return };
    let mut repaired = Vec::new();
    memory::at_most(4 * KIB + 16 * input.len(), || {
        let at_once = filter(sent, usize::MAX);
        let in_pieces = filter(sent, usize::from(*read_bytes) + 1);
        assert_eq!(at_once, in_pieces, "the result does not depend on how the bytes arrive");
        repaired = [at_once.passed, at_once.kept].concat();
    });
    if repaired == sent {
        return;
    }
    check_changes(sent, &repaired);

    // `h2` has its own HPACK decoder. A request that it accepts without the repair must not be changed.
    let with_repair = requests(&repaired);
    for (stream, request) in requests(sent) {
        assert!(with_repair.get(&stream).is_none_or(|repaired| *repaired == request), "stream {stream} was changed");
    }
}

/// Checks that only the payloads of HEADERS frames differ, and only by the replacement text and the Huffman flag.
fn check_changes(sent: &[u8], repaired: &[u8]) {
    assert_eq!(repaired.len(), sent.len());
    let mut start = 0;
    while let Some(&[high, middle, low, kind, ..]) = sent[start..].first_chunk::<FRAME_HEADER_BYTES>() {
        let payload = start + FRAME_HEADER_BYTES;
        let end = sent.len().min(payload + u32::from_be_bytes([0, high, middle, low]) as usize);
        for at in (start..end).filter(|at| repaired[*at] != sent[*at]) {
            assert!(kind == HEADERS && at >= payload, "byte {at} is outside of a header block");
            assert!(repaired[at] == b'x' || repaired[at] == sent[at] & 0x7f, "byte {at} has an unexpected value");
        }
        start = end;
    }
    assert_eq!(repaired[start..], sent[start..]);
}

/// The requests that `h2` accepts, by stream ID.
fn requests(frames: &[u8]) -> BTreeMap<u32, (Uri, HeaderMap)> {
    let mut requests = BTreeMap::new();
    http2::serve(frames, &mut |request| {
        let (head, body) = request.into_parts();
        requests.insert(body.stream_id().as_u32(), (head.uri, head.headers));
    });
    requests
}

pub fn seeds() -> Vec<Vec<u8>> {
    const PADDED_WITH_PRIORITY: u8 = 0x28;
    // Literal fields. 0x41 names `:authority` by its index, and a length above 0x80 marks Huffman coding.
    let fields: [&[u8]; 5] = [
        b"\x41\x07m1:2379",
        b"\x41\x0ehttp://m1:2379",
        b"\x00\x0a:authority\x06./sock",
        b"\x41\x82\x18\xc7",     // aaa
        b"\x41\x83\x60\x6c\x0f", // /a/a
    ];
    let mut seeds = Vec::new();
    for field in fields {
        let block = [&http2::POST, field].concat();
        let padded = [&[2, 0, 0, 0, 0, 16], &block[..], &[0, 0]].concat();
        let frames = [
            vec![4],
            http2::frame(HEADERS, END_HEADERS, 1, &block),
            http2::frame(DATA, 0, 1, b"body"),
            http2::frame(PING, 0, 0, &[0; 8]),
            http2::frame(HEADERS, END_HEADERS | PADDED_WITH_PRIORITY, 3, &padded),
            http2::frame(HEADERS, END_HEADERS, 5, &[&http2::POST, fields[0]].concat()),
        ];
        seeds.push(frames.concat());
    }
    seeds
}
