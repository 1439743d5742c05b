//! Feeds HTTP/2 frames to the `h2` server in memory.

use bytes::Bytes;
use futures_util::FutureExt;
use h2::RecvStream;
use http::Request;
use tokio::io::AsyncWriteExt;

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const PING: u8 = 6;
pub const END_STREAM: u8 = 0x01;
pub const END_HEADERS: u8 = 0x04;
pub const FRAME_HEADER_BYTES: usize = 9;
/// `:method POST`, `:scheme http` and `:path /`, as indexes into HPACK's static table.
pub const POST: [u8; 3] = [0x83, 0x86, 0x84];

const SETTINGS: u8 = 4;
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Encodes a frame.
pub fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Opens a connection, sends `frames`, and calls `each` with every request that the server accepts.
pub fn serve(frames: &[u8], each: &mut dyn FnMut(Request<RecvStream>)) {
    // The pipe has room for everything, so no future has to wait.
    let (mut client, server) = tokio::io::duplex(usize::MAX);
    let sent = [PREFACE, &frame(SETTINGS, 0, 0, &[]), frames].concat();
    client.write_all(&sent).now_or_never().unwrap().unwrap();
    let handshake = h2::server::Builder::new().initial_window_size(1 << 20).handshake::<_, Bytes>(server);
    let mut connection = handshake.now_or_never().unwrap().unwrap();
    while let Some(Some(Ok((request, _response)))) = connection.accept().now_or_never() {
        each(request);
    }
}
