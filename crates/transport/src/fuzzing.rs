//! Entry points to the private parsers, for the fuzz targets (`docs/internals/testing.md`).

use bytes::{Bytes, BytesMut};

use crate::codec::{self, Packet, batch, kind};
use crate::error::FrameError;
use crate::frame::{Class, Frame};
use crate::handshake::{Answer, Hello, Opening};
use crate::member_list;
use crate::options::Identity;

/// Decodes a frame, a batch, a ping or a pong, and encodes it again.
pub fn reencode_packet(packet: Bytes) -> Result<BytesMut, FrameError> {
    let mut out = BytesMut::new();
    match codec::decode_packet(packet)? {
        Packet::Frame(frame) => codec::encode(&frame, &mut out),
        Packet::Batch(frames) => out = encode_batch(&frames),
        Packet::Ping(stamp) => codec::encode_echo(&mut out, kind::PING, stamp),
        Packet::Pong(stamp) => codec::encode_echo(&mut out, kind::PONG, stamp),
    }
    Ok(out)
}

/// Encodes frames as one batch.
pub fn encode_batch(frames: &[Frame]) -> BytesMut {
    let mut out = BytesMut::new();
    batch::encode(frames, &mut out).expect("the frames fit into a batch");
    out
}

/// Encodes the dialer's half of a handshake.
pub fn encode_hello(identity: Identity, addresses: &[String]) -> Vec<u8> {
    Hello { identity, expected: identity.member_id, sequence: 1, class: Class::Consensus }.encode(addresses)
}

/// Decodes the dialer's half of a handshake, and encodes it again.
pub async fn reencode_hello(mut bytes: &[u8]) -> Option<Vec<u8>> {
    match Opening::read(&mut bytes).await.ok()? {
        Opening::Hello(hello, addresses) => Some(hello.encode(&addresses)),
        Opening::MemberList { .. } | Opening::Offer { .. } => None,
    }
}

/// Encodes the acceptor's half of a handshake.
pub fn encode_answer(identity: Identity, refusal: Option<String>) -> Vec<u8> {
    Answer { identity, refusal, removed: false }.encode()
}

/// Decodes the acceptor's half of a handshake and the member list that follows it.
pub async fn read_member_list(bytes: &[u8]) -> Option<Bytes> {
    member_list::ask_on(tokio::io::join(bytes, tokio::io::sink())).await.ok()
}
