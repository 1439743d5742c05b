//! Encodes and decodes messages, with the errors of gRPC for Go, which etcd's clients know.

use bytes::{BufMut, Bytes, BytesMut};
use kontiki_rpc_server::grpc::{MessageReader, PREFIX, ReadError, Reading, prefix};
use kontiki_rpc_server::memory::RequestStream;
use prost::Message;
use tonic::Status;

/// Writes the prefix of a message of `length` bytes.
///
/// # Errors
/// If clients do not accept a message of this length. Call this before the message itself is built.
pub(crate) fn write_prefix(buffer: &mut BytesMut, length: usize) -> Result<(), Status> {
    buffer.put_slice(&prefix(length)?);
    Ok(())
}

/// Encodes a message, with its prefix.
///
/// # Errors
/// If the message is longer than clients accept.
pub(crate) fn encode<T: Message>(message: &T) -> Result<Bytes, Status> {
    let length = message.encoded_len();
    let prefix = prefix(length)?;
    let mut buffer = BytesMut::with_capacity(PREFIX + length);
    buffer.put_slice(&prefix);
    message.encode_raw(&mut buffer);
    Ok(buffer.freeze())
}

/// Decodes a message. Its byte fields share the memory of `bytes`.
///
/// # Errors
/// If the bytes are not such a message.
pub(crate) fn decode<T: Message + Default>(bytes: Bytes) -> Result<T, Status> {
    T::decode(bytes).map_err(|error| Status::internal(format!("grpc: error unmarshalling request: {error}")))
}

/// Reads the requests of a call. They may have up to `bytes_max` bytes. `gzip` allows compressed ones.
pub(crate) fn requests(stream: RequestStream, bytes_max: usize, gzip: bool) -> MessageReader {
    MessageReader::of(stream, Reading { bytes_max, gzip, budget: None, explain })
}

fn explain(error: ReadError) -> Status {
    match error {
        ReadError::Broken(error) => Status::cancelled(format!("cannot read the request stream: {error}")),
        ReadError::Incomplete => Status::internal("grpc: the request ended in the middle of a message"),
        ReadError::Flag(1) => Status::internal("grpc: compressed flag set with identity or empty encoding"),
        ReadError::Flag(other) => Status::internal(format!("grpc: received unexpected payload format {other}")),
        ReadError::TooLarge { bytes, limit } => {
            Status::resource_exhausted(format!("grpc: received message larger than max ({bytes} vs. {limit})"))
        }
        ReadError::TooLargeUnpacked { limit } => {
            Status::resource_exhausted(format!("grpc: received message after decompression larger than max {limit}"))
        }
        ReadError::NotGzip(error) => Status::internal(format!("grpc: failed to decompress the message: {error}")),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use kontiki_api::kv::KeyValue;
    use kontiki_api::rpc::DeleteRangeResponse;

    #[test]
    fn a_message_that_no_client_takes_is_refused_before_it_is_put_together() {
        let value = Bytes::from(vec![0; 1 << 20]); // shared, so all copies together take no more memory than one
        let answer = |count| {
            let kv = KeyValue { value: value.clone(), ..KeyValue::default() };
            DeleteRangeResponse { prev_kvs: vec![kv; count], ..DeleteRangeResponse::default() }
        };
        for count in [2_048, 4_097] {
            let refused = encode(&answer(count)).unwrap_err();
            assert_eq!(refused.code(), tonic::Code::ResourceExhausted);
            let length = answer(count).encoded_len();
            let text = format!("grpc: trying to send message larger than max ({length} vs. 2147483647)");
            assert_eq!(refused.message(), text);
        }
        assert_eq!(encode(&answer(1)).unwrap().len(), PREFIX + answer(1).encoded_len());
    }
}
