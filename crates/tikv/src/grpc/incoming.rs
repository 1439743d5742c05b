//! Cuts the bytes of a stream into messages.

use std::future::poll_fn;
use std::io::Read;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use h2::RecvStream;
use http::HeaderMap;
use tonic::Status;

use crate::grpc::budget::{Budget, Charge};
use crate::grpc::frame::PREFIX;

/// Longer messages are counted in the budget. Shorter ones are limited by the number of calls.
const SMALL_BYTES_MAX: usize = 64 << 10;

/// A message that has arrived.
#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) bytes: Bytes,
    /// Set for a large one. It should be kept until the message has been answered.
    pub(crate) charge: Option<Charge>,
}

/// The messages that arrive on a stream.
pub(crate) struct Incoming {
    stream: RecvStream,
    cutter: Cutter,
}

impl Incoming {
    /// Fails if the headers announce a compression that is not supported.
    pub(crate) fn new(
        headers: &HeaderMap,
        stream: RecvStream,
        limit: usize,
        budget: &Budget,
    ) -> Result<Incoming, Status> {
        let gzip = match headers.get("grpc-encoding") {
            Some(name) if name == "gzip" => true,
            Some(name) if name != "identity" => {
                return Err(Status::unimplemented(format!("the compression {name:?} is not supported: use gzip")));
            }
            Some(_) | None => false,
        };
        Ok(Incoming { stream, cutter: Cutter::new(gzip, limit, budget.clone()) })
    }

    /// The next message, or `None` at the end of the stream.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Message>, Status>> {
        loop {
            if let Some(message) = self.cutter.cut()? {
                return Poll::Ready(Ok(Some(message)));
            }
            let Some(data) = ready!(self.stream.poll_data(context)) else {
                return Poll::Ready(self.cutter.end().map(|()| None));
            };
            let data = data.map_err(|error| Status::cancelled(format!("the stream has broken off: {error}")))?;
            // This fails only for more than was received.
            drop(self.stream.flow_control().release_capacity(data.len()));
            self.cutter.unread = data;
        }
    }

    /// As [`Incoming::poll_next`].
    pub(crate) async fn next(&mut self) -> Result<Option<Message>, Status> {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// The only message of the stream.
    pub(crate) async fn only(&mut self) -> Result<Message, Status> {
        match (self.next().await?, self.next().await?) {
            (Some(message), None) => Ok(message),
            _ => Err(Status::invalid_argument("this method takes exactly one request")),
        }
    }

    /// The headers after the last message.
    pub(crate) async fn trailers(&mut self) -> Option<HeaderMap> {
        self.stream.trailers().await.ok().flatten()
    }
}

/// The part of [`Incoming`] that does not wait.
struct Cutter {
    gzip: bool,
    limit: usize,
    budget: Budget,
    /// What has arrived and was not looked at yet.
    unread: Bytes,
    prefix: [u8; PREFIX],
    prefix_length: usize,
    /// The beginning of a message that did not arrive in one piece.
    begun: Vec<u8>,
    charge: Option<Charge>,
}

impl Cutter {
    fn new(gzip: bool, limit: usize, budget: Budget) -> Cutter {
        let (unread, begun) = (Bytes::new(), Vec::new());
        Cutter { gzip, limit, budget, unread, prefix: [0; PREFIX], prefix_length: 0, begun, charge: None }
    }

    /// The next message. `None` if everything was used, and more is needed.
    fn cut(&mut self) -> Result<Option<Message>, Status> {
        let taken = self.unread.len().min(PREFIX - self.prefix_length);
        self.unread.copy_to_slice(&mut self.prefix[self.prefix_length..][..taken]);
        self.prefix_length += taken;
        if self.prefix_length < PREFIX {
            return Ok(None);
        }
        let [compressed, length @ ..] = self.prefix;
        let length = u32::from_be_bytes(length) as usize;
        if compressed > u8::from(self.gzip) {
            return Err(Status::invalid_argument("the message is marked as compressed, but grpc-encoding is not gzip"));
        }
        if length > self.limit {
            return Err(self.too_large(&length.to_string()));
        }
        let piece = self.unread.split_to(self.unread.len().min(length - self.begun.len()));
        self.charge_for(length, piece.len())?;
        let mut bytes = piece;
        if bytes.len() < length {
            self.begun.extend_from_slice(&bytes);
            if self.begun.len() < length {
                return Ok(None);
            }
            bytes = std::mem::take(&mut self.begun).into();
        }
        self.prefix_length = 0;
        if compressed == 1 {
            bytes = self.unpack(&bytes)?;
        }
        Ok(Some(Message { bytes, charge: self.charge.take() }))
    }

    fn end(&self) -> Result<(), Status> {
        match self.prefix_length {
            0 => Ok(()),
            _ => Err(Status::invalid_argument("the stream ends in the middle of a message")),
        }
    }

    fn charge_for(&mut self, length: usize, bytes: usize) -> Result<(), Status> {
        if length <= SMALL_BYTES_MAX {
            return Ok(());
        }
        self.charge.get_or_insert_with(|| self.budget.charge()).add(bytes)
    }

    /// Never decompresses more than the limit, whatever a small message contains.
    fn unpack(&mut self, packed: &[u8]) -> Result<Bytes, Status> {
        let mut plain = Vec::new();
        let read = flate2::bufread::MultiGzDecoder::new(packed).take(self.limit as u64 + 1).read_to_end(&mut plain);
        read.map_err(|error| Status::invalid_argument(format!("the message is not valid gzip: {error}")))?;
        if plain.len() > self.limit {
            return Err(self.too_large("too many"));
        }
        self.charge_for(plain.len(), plain.len())?;
        Ok(plain.into())
    }

    fn too_large(&self, bytes: &str) -> Status {
        let limit = self.limit;
        Status::out_of_range(format!("the message has {bytes} bytes, and the limit is {limit}: send less at a time"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_the_same_however_the_stream_is_divided() {
        let stream = b"\0\0\0\0\x03one\0\0\0\0\0\0\0\0\0\x05three";
        for size in 1..=stream.len() {
            let mut cutter = Cutter::new(false, 5, Budget::new(0));
            let mut messages = Vec::new();
            for piece in stream.chunks(size) {
                cutter.unread = Bytes::copy_from_slice(piece);
                messages.extend(std::iter::from_fn(|| cutter.cut().unwrap()).map(|message| message.bytes));
            }
            assert_eq!(messages, ["one", "", "three"], "pieces of {size} bytes");
            cutter.end().unwrap();
        }
    }

    #[test]
    fn a_large_message_takes_from_the_budget_until_it_is_dropped() {
        let budget = Budget::new(150_000);
        let receive = || {
            let mut cutter = Cutter::new(false, 1 << 20, budget.clone());
            cutter.unread = [&[0][..], &100_000_u32.to_be_bytes(), &[7; 100_000]].concat().into();
            cutter.cut()
        };
        let first = receive().unwrap().unwrap();
        assert_eq!(receive().unwrap_err().code(), tonic::Code::ResourceExhausted);
        drop(first);
        assert_eq!(receive().unwrap().unwrap().bytes.len(), 100_000);
    }
}
