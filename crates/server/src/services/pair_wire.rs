//! Encodes key-value pairs for the wire directly from the store's memory, without a message in between. It also
//! computes a pair's length before its value is read, so that a response's length is known in advance.

use bytes::{Bytes, BytesMut};
use kontiki_api::{kv as mvccpb, rpc};
use kontiki_kv::{Found, KeyValue};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use tonic::Status;

use crate::grpc;

/// Fields of the response to a range.
pub(crate) const HEADER: u32 = 1;
pub(crate) const KVS: u32 = 2;

/// Encodes the response to a range, with gRPC's prefix. Prost would clone every key and value to write it, and the first
/// clone of each allocates a counter.
///
/// # Errors
/// If the response is longer than clients accept.
pub(crate) fn encode_range(mut response: rpc::RangeResponse) -> Result<Bytes, Status> {
    let length = response.encoded_len();
    let prefix = kontiki_rpc_server::grpc::prefix(length)?;
    let mut buffer = BytesMut::with_capacity(grpc::PREFIX + length);
    buffer.extend_from_slice(&prefix);
    if let Some(header) = response.header.take() {
        prost::encoding::message::encode(HEADER, &header, &mut buffer);
    }
    for kv in response.kvs.drain(..) {
        Pair::from(&kv).write(KVS, &mut buffer);
    }
    response.encode_raw(&mut buffer); // the fields that are left have higher numbers
    debug_assert_eq!(buffer.len(), grpc::PREFIX + length);
    Ok(buffer.freeze())
}

/// A borrowed key-value pair.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pair<'a> {
    key: &'a [u8],
    /// Create revision, mod revision and version, with their field numbers. The lease comes after the value.
    numbers: [(u32, i64); 3],
    lease: i64,
    value: &'a [u8],
    /// Length of the value, which may not have been read yet.
    value_len: usize,
}

const KEY: u32 = 1;
const VALUE: u32 = 5;
const LEASE: u32 = 6;

impl<'a> From<&'a KeyValue> for Pair<'a> {
    fn from(kv: &'a KeyValue) -> Pair<'a> {
        Pair {
            key: &kv.key,
            numbers: [(2, kv.create_revision), (3, kv.mod_revision), (4, kv.version)],
            lease: kv.lease,
            value: &kv.value,
            value_len: kv.value.len(),
        }
    }
}

impl<'a> From<&'a mvccpb::KeyValue> for Pair<'a> {
    fn from(kv: &'a mvccpb::KeyValue) -> Pair<'a> {
        Pair {
            key: &kv.key,
            numbers: [(2, kv.create_revision), (3, kv.mod_revision), (4, kv.version)],
            lease: kv.lease,
            value: &kv.value,
            value_len: kv.value.len(),
        }
    }
}

impl<'a> From<Found<'a>> for Pair<'a> {
    fn from(found: Found<'a>) -> Pair<'a> {
        Pair {
            key: found.key,
            numbers: [(2, found.create_revision), (3, found.mod_revision), (4, found.version)],
            lease: found.lease,
            value: found.value,
            value_len: found.value_len,
        }
    }
}

impl Pair<'_> {
    /// Its length as a message.
    pub(crate) fn encoded_len(&self) -> usize {
        let bytes = |tag, length| if length == 0 { 0 } else { field_len(tag, length) };
        let number =
            |(tag, value): (u32, i64)| if value == 0 { 0 } else { key_len(tag) + encoded_len_varint(value as u64) };
        let numbers: usize = self.numbers.into_iter().map(number).sum();
        bytes(KEY, self.key.len()) + numbers + bytes(VALUE, self.value_len) + number((LEASE, self.lease))
    }

    /// Appends the pair as a field.
    ///
    /// # Panics
    /// If its value was not read.
    pub(crate) fn write(&self, tag: u32, buffer: &mut BytesMut) {
        assert_eq!(self.value.len(), self.value_len, "a pair is written with its value");
        open(tag, self.encoded_len(), buffer);
        bytes(KEY, self.key, buffer);
        for (tag, value) in self.numbers {
            number(tag, value, buffer);
        }
        bytes(VALUE, self.value, buffer);
        number(LEASE, self.lease, buffer);
    }
}

/// Length of a field with `length` bytes of content, including its key and length prefix.
pub(crate) fn field_len(tag: u32, length: usize) -> usize {
    key_len(tag) + encoded_len_varint(length as u64) + length
}

/// Appends the key and length prefix of a field with `length` bytes of content.
pub(crate) fn open(tag: u32, length: usize, buffer: &mut BytesMut) {
    encode_key(tag, WireType::LengthDelimited, buffer);
    encode_varint(length as u64, buffer);
}

fn bytes(tag: u32, value: &[u8], buffer: &mut BytesMut) {
    if !value.is_empty() {
        open(tag, value.len(), buffer);
        buffer.extend_from_slice(value);
    }
}

fn number(tag: u32, value: i64, buffer: &mut BytesMut) {
    if value != 0 {
        encode_key(tag, WireType::Varint, buffer);
        encode_varint(value as u64, buffer);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::convert;

    #[test]
    fn bytes_are_those_of_the_message() {
        for (key, value, number) in [("k", "", 0), ("key", "value", 1), ("longer", "v", i64::MAX), ("k", "x", -7)] {
            let kv = KeyValue {
                key: key.into(),
                value: value.into(),
                create_revision: number,
                mod_revision: number,
                version: 3,
                lease: number,
            };
            let mut buffer = BytesMut::new();
            Pair::from(&kv).write(2, &mut buffer);
            let message = convert::key_value(kv.clone()).encode_to_vec();
            assert_eq!(Pair::from(&kv).encoded_len(), message.len());
            assert_eq!(buffer.len(), field_len(2, message.len()));
            assert_eq!(buffer[2..], message[..]);

            let header = (number != 0).then(|| rpc::ResponseHeader { revision: number, ..Default::default() });
            let kvs = vec![convert::key_value(kv); value.len()];
            let response = rpc::RangeResponse { header, kvs, more: number > 0, count: number };
            assert_eq!(encode_range(response.clone()).unwrap(), grpc::encode(&response).unwrap());
        }
    }
}
