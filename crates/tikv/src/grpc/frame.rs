//! A message with the five bytes that precede it on a stream: whether it is compressed, and its length.

use bytes::Bytes;
use kontiki_rpc_server::grpc::{Budget, Charge, PREFIX, Room, Unsent, prefix};
use tonic::Status;

/// An encoded message that is about to be sent.
#[derive(Debug)]
pub(crate) struct Frame(Vec<u8>, Vec<(Charge, Room)>);

impl AsRef<[u8]> for Frame {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Frame {
    /// An empty message with room for so many bytes.
    pub(crate) fn with_capacity(bytes: usize) -> Frame {
        let mut buffer = Vec::with_capacity(PREFIX + bytes);
        buffer.extend_from_slice(&[0; PREFIX]);
        Frame(buffer, Vec::new())
    }

    /// Encodes a message.
    pub(crate) fn of(message: &impl prost::Message) -> Frame {
        let mut frame = Frame::with_capacity(message.encoded_len());
        message.encode(&mut frame.0).expect("a vector grows");
        frame
    }

    /// Counts a large response in the budget until it has been sent, because its client may read slowly. It keeps `room` as long.
    pub(crate) fn charged(mut self, budget: &Budget, room: Room) -> Result<Frame, Status> {
        if self.message().len() > Unsent::FREE_BYTES {
            // The request has been carried out, and it may have been a write.
            let dropped =
                |_| Status::unknown("the response was dropped because too many large responses are waiting to be read");
            let mut charge = budget.charge();
            charge.add(self.0.len()).map_err(dropped)?;
            self.1.push((charge, room));
        }
        Ok(self)
    }

    /// Takes over the charges of a frame whose message was copied into this one.
    pub(crate) fn inherit(&mut self, copied: Frame) {
        self.1.extend(copied.1);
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
    pub(crate) fn finish(self) -> Result<Bytes, Status> {
        self.finish_before(0)
    }

    /// The two pieces of one message that continues with that of `rest`, which is not copied.
    pub(crate) fn finish_with(self, rest: Frame) -> Result<[Bytes; 2], Status> {
        Ok([self.finish_before(rest.message().len())?, rest.finish()?.slice(PREFIX..)])
    }

    fn finish_before(mut self, following_bytes: usize) -> Result<Bytes, Status> {
        let length = self.message().len() + following_bytes;
        let too_long = |_| {
            Status::out_of_range(format!("the response is too large ({length} bytes): request less data at a time"))
        };
        self.0[..PREFIX].copy_from_slice(&prefix(length).map_err(too_long)?);
        Ok(if self.1.is_empty() { self.0.into() } else { Bytes::from_owner(self) })
    }
}

/// Decodes a request.
pub(crate) fn decode<M: prost::Message + Default>(bytes: Bytes) -> Result<M, Status> {
    M::decode(bytes).map_err(|error| Status::invalid_argument(format!("the request is malformed: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_response_is_charged_until_its_bytes_are_dropped() {
        let budget = Budget::new(150_000);
        let large = || Frame::of(&vec![0_u8; 100_000]).charged(&budget, Room::default());
        let unsent = large().unwrap().finish().unwrap();
        assert_eq!(large().unwrap_err().code(), tonic::Code::Unknown);
        Frame::of(&vec![0_u8; 1_000]).charged(&budget, Room::default()).unwrap();
        drop(unsent);
        large().unwrap();
    }
}
