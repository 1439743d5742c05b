//! gRPC's message framing, gzip, and the `grpc-timeout` header.
//!
//! An input is a byte of flags, the size of the DATA frames, and the body of a request. The result must match a simple
//! reference parser that sees the whole body at once.

use bytes::Bytes;
use futures_util::FutureExt;
use http::{HeaderMap, HeaderValue};
use kontiki_rpc_server::grpc::{self, Budget, MessageReader, PREFIX, Reading};
use kontiki_rpc_server::gzip;
use tonic::Status;

use crate::http2::{self, DATA, END_HEADERS, END_STREAM, HEADERS};
use crate::memory::{self, KIB, MIB};

const GZIP: u8 = 1;
const BUDGET: u8 = 2;
/// Large enough for a message to be charged to the budget.
const MESSAGE_BYTES_MAX: usize = 80 * KIB;
/// More DATA frames would only spend time in `h2`.
const FRAMES_MAX: usize = 32;
/// The body must fit into the initial flow-control window.
const BODY_BYTES_MAX: usize = 16 * KIB;

pub fn check(input: &[u8]) {
    let [flags, frame_bytes, body @ ..] = input else { return };
    if body.len() > BODY_BYTES_MAX {
        return;
    }
    check_timeout(body);
    let frame_bytes = (usize::from(*frame_bytes) + 1).max(body.len() / FRAMES_MAX);
    let mut frames = http2::frame(HEADERS, END_HEADERS, 1, &http2::POST);
    for piece in body.chunks(frame_bytes) {
        frames.extend(http2::frame(DATA, 0, 1, piece));
    }
    frames.extend(http2::frame(DATA, END_STREAM, 1, &[]));

    // The budget has room for one message, both before and after decompression.
    let budget = Budget::new(2 * MESSAGE_BYTES_MAX);
    let mut requests = 0;
    memory::at_most(MIB, || {
        http2::serve(&frames, &mut |request| {
            requests += 1;
            let reading = Reading {
                bytes_max: MESSAGE_BYTES_MAX,
                gzip: flags & GZIP != 0,
                budget: (flags & BUDGET != 0).then(|| budget.clone()),
                explain: |_| Status::invalid_argument("malformed"),
            };
            compare(MessageReader::new(request.into_body(), reading), body);
        });
    });
    assert_eq!(requests, 1);
    assert!(budget.charge().add(2 * MESSAGE_BYTES_MAX).is_ok(), "the whole budget is available again");
}

fn compare(mut reader: MessageReader, mut body: &[u8]) {
    loop {
        let found = reader.message().now_or_never().expect("the whole body has arrived");
        if body.is_empty() {
            assert!(matches!(found, Ok(None)), "the stream ends cleanly");
            return;
        }
        let Some(expected) = reference_message(&mut body, reader.is_gzip()) else {
            assert!(found.is_err(), "a malformed message is rejected");
            return;
        };
        assert_eq!(found.unwrap().unwrap().bytes, expected);
    }
}

/// Takes the first message from `body`. Returns `None` if that message is malformed.
fn reference_message(body: &mut &[u8], allows_gzip: bool) -> Option<Vec<u8>> {
    let ([flag, length @ ..], rest) = body.split_first_chunk::<PREFIX>()?;
    let (message, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *body = rest;
    match flag {
        0 => Some(message.to_vec()),
        1 if allows_gzip => gzip::unpack(message, MESSAGE_BYTES_MAX).ok()?,
        _ => None,
    }
}

fn check_timeout(text: &[u8]) {
    let Ok(value) = HeaderValue::from_bytes(text) else { return };
    let mut headers = HeaderMap::new();
    headers.insert("grpc-timeout", value);
    if let Some(timeout) = grpc::timeout(&headers) {
        assert!(timeout.as_secs() <= 99_999_999 * 3600, "a timeout has at most eight digits");
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let framed = |message: &[u8]| Bytes::from([&grpc::prefix(message.len()).unwrap(), message].concat());
    let plain = [framed(b"first"), framed(b""), framed(b"third")].concat();
    let mut seeds = vec![[&[0, 2], &plain[..]].concat(), [&[0, 0], &b"1500m"[..]].concat()];
    for length in [20, MESSAGE_BYTES_MAX, MESSAGE_BYTES_MAX + 1] {
        let compressed = grpc::pack(framed(&vec![b'a'; length]));
        seeds.push([&[GZIP | BUDGET, 7], &compressed[..], &plain].concat());
    }
    seeds
}
