//! The framing of messages: one byte for the compression, four for the length, then the message.

use bytes::Bytes;
use tonic::Status;

use crate::gzip;

/// Length of the prefix before each message.
pub const PREFIX: usize = 5;

/// The longest message that gRPC's libraries accept.
const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// The prefix of a message of `length` bytes that is not compressed.
///
/// # Errors
/// If clients do not accept a message of this length.
#[inline]
pub fn prefix(length: usize) -> Result<[u8; PREFIX], Status> {
    if length > MESSAGE_BYTES_MAX {
        return Err(too_long(length));
    }
    let [a, b, c, d] = (length as u32).to_be_bytes();
    Ok([0, a, b, c, d])
}

/// The status that a client receives instead of a message that is too long.
pub(super) fn too_long(length: usize) -> Status {
    let text = format!("grpc: trying to send message larger than max ({length} vs. {MESSAGE_BYTES_MAX})");
    Status::resource_exhausted(text)
}

/// Compresses a message that already has its prefix. An empty one is not changed, as in gRPC for Go.
pub fn pack(framed: Bytes) -> Bytes {
    if framed.len() <= PREFIX {
        return framed;
    }
    let mut packed = gzip::pack(&framed[PREFIX..], vec![1, 0, 0, 0, 0]);
    let length = ((packed.len() - PREFIX) as u32).to_be_bytes();
    packed[1..PREFIX].copy_from_slice(&length);
    packed.into()
}
