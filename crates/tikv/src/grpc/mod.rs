//! gRPC over HTTP/2: how messages and statuses travel. The server and [`Remote`](crate::Remote) both use it.

mod budget;
mod frame;
mod incoming;
mod outgoing;

pub(crate) use budget::{Budget, Charge};
pub(crate) use frame::{Frame, decode};
pub(crate) use incoming::{Incoming, Message};
pub(crate) use outgoing::{Outgoing, refuse};

/// Limit for a request. It is higher than what a store takes, so that the store can give its more exact error.
pub(crate) const MESSAGE_BYTES_MAX: usize = kontiki_shards::REQUEST_BYTES_MAX + (4 << 20);
/// Bytes that the other side may send in advance on one stream.
pub(crate) const STREAM_WINDOW: u32 = 4 << 20;
/// Bytes that the other side may send in advance on one connection.
pub(crate) const CONNECTION_WINDOW: u32 = 16 << 20;
/// The content type of requests and responses.
pub(crate) const CONTENT_TYPE: http::HeaderValue = http::HeaderValue::from_static("application/grpc");
