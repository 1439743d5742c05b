//! A message with the five bytes that precede it on a stream: whether it is compressed, and its length.

use bytes::Bytes;
use tonic::Status;

/// Length of the bytes before each message.
pub(super) const PREFIX: usize = 5;
/// gRPC's libraries cannot receive longer messages.
const SENT_BYTES_MAX: usize = i32::MAX as usize;

/// An encoded message that is about to be sent.
#[derive(Debug)]
pub(crate) struct Frame(Vec<u8>);

impl Frame {
    /// An empty message with room for so many bytes.
    pub(crate) fn with_capacity(bytes: usize) -> Frame {
        let mut buffer = Vec::with_capacity(PREFIX + bytes);
        buffer.extend_from_slice(&[0; PREFIX]);
        Frame(buffer)
    }

    /// Encodes a message.
    pub(crate) fn of(message: &impl prost::Message) -> Frame {
        let mut frame = Frame::with_capacity(message.encoded_len());
        message.encode(&mut frame.0).expect("a vector grows");
        frame
    }

    /// The message.
    pub(crate) fn message(&self) -> &[u8] {
        &self.0[PREFIX..]
    }

    /// For appending to the message.
    pub(crate) fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }

    /// The bytes for the stream.
    pub(crate) fn finish(mut self) -> Result<Bytes, Status> {
        let length = self.message().len();
        if length > SENT_BYTES_MAX {
            return Err(Status::out_of_range(format!("the response has {length} bytes: ask for less at a time")));
        }
        self.0[1..PREFIX].copy_from_slice(&(length as u32).to_be_bytes());
        Ok(self.0.into())
    }
}

/// Decodes a request.
pub(crate) fn decode<M: prost::Message + Default>(bytes: Bytes) -> Result<M, Status> {
    M::decode(bytes).map_err(|error| Status::invalid_argument(format!("the request is malformed: {error}")))
}
