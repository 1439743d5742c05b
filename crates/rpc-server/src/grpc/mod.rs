//! A small implementation of gRPC over HTTP/2: messages with a length prefix in both directions, and trailers at the
//! end.
//!
//! A call needs little of HTTP: a path, five bytes before each message, and a status in the trailers. Working directly
//! on `h2` streams keeps the cost of a small call close to the store's own cost. The type for a status is that of tonic.

mod budget;
mod deadline;
mod frame;
mod reader;
mod response;
mod unsent;

use http::{HeaderMap, header};

pub use budget::{Budget, Charge};
pub use deadline::{timeout, within};
pub use frame::{PREFIX, pack, prefix};
pub use reader::{Message, MessageReader, ReadError, Reading, is_gzip};
pub use response::{CONTENT_TYPE, Gone, ResponseStream, refuse, refuse_with, respond_unary};
pub use unsent::{Room, Unsent};

/// Bytes that the other side may send in advance on one connection.
pub const CONNECTION_WINDOW: u32 = 16 << 20;

/// True if a request is a gRPC call.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}
