//! What this store's gRPC adds to the framing in `kontiki-rpc-server`: its limits, and the texts of its errors. The server and
//! [`Remote`](crate::Remote) both use it.

mod frame;

use bytes::Bytes;
use h2::RecvStream;
use h2::server::SendResponse;
use http::{HeaderMap, HeaderValue};
use kontiki_rpc_server::grpc::{ReadError, Reading, is_gzip, refuse_with, respond_unary};
use tonic::Status;

pub(crate) use frame::{Frame, decode};
pub(crate) use kontiki_rpc_server::grpc::{Budget, Charge, Message, MessageReader, ResponseStream};

/// Limit for a request. It is higher than what a store takes, so that the store can give its more exact error.
pub(crate) const MESSAGE_BYTES_MAX: usize = kontiki_shards::REQUEST_BYTES_MAX + (4 << 20);
/// Limit for a message of `BatchCommands`. The Go client puts up to 128 requests into one, whatever their size.
pub(crate) const BATCH_BYTES_MAX: usize = 320 << 20;
/// Bytes that the other side may send in advance on one stream.
pub(crate) const STREAM_WINDOW: u32 = 4 << 20;
/// The text of an error may quote the request. It is cut, because clients limit the size of headers.
const TEXT_BYTES_MAX: usize = 1000;

/// The messages of a stream. Fails if the headers announce a compression that is not supported.
pub(crate) fn incoming(
    headers: &HeaderMap,
    stream: RecvStream,
    bytes_max: usize,
    budget: &Budget,
) -> Result<MessageReader, Status> {
    let gzip = is_gzip(headers)
        .map_err(|name| Status::unimplemented(format!("compression {name:?} is not supported: use gzip")))?;
    Ok(MessageReader::new(stream, Reading { bytes_max, gzip, budget: Some(budget.clone()), explain }))
}

/// The only message of a stream.
pub(crate) async fn only(incoming: &mut MessageReader) -> Result<Message, Status> {
    match (incoming.message().await?, incoming.message().await?) {
        (Some(message), None) => Ok(message),
        _ => Err(Status::invalid_argument("this method takes exactly one request")),
    }
}

fn explain(error: ReadError) -> Status {
    let too_large = |bytes: &str, limit| {
        Status::out_of_range(format!(
            "the message is {bytes} bytes, which exceeds the limit of {limit}: split it into smaller requests"
        ))
    };
    match error {
        ReadError::Broken(error) => Status::cancelled(format!("the stream was interrupted: {error}")),
        ReadError::Incomplete => Status::invalid_argument("the stream ended in the middle of a message"),
        ReadError::Flag(_) => {
            Status::invalid_argument("the message is marked as compressed, but grpc-encoding is not gzip")
        }
        ReadError::TooLarge { bytes, limit } => too_large(&bytes.to_string(), limit),
        ReadError::TooLargeUnpacked { limit } => too_large("too many", limit),
        ReadError::NotGzip(error) => Status::invalid_argument(format!("the message is not valid gzip: {error}")),
    }
}

/// Ends a call that has sent nothing yet, with a finished frame or an error.
pub(crate) fn respond(respond: SendResponse<Bytes>, result: Result<Bytes, Status>) {
    match result {
        Ok(frame) => _ = respond_unary(respond, Ok(frame), false),
        Err(status) => {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-accept-encoding", HeaderValue::from_static("gzip"));
            refuse_with(respond, &shortened(status), headers);
        }
    }
}

/// The status with a text that fits into a header.
pub(crate) fn shortened(status: Status) -> Status {
    let text = status.message().char_indices().take_while(|(at, _)| *at < TEXT_BYTES_MAX);
    Status::new(status.code(), text.map(|(_, letter)| letter).collect::<String>())
}
