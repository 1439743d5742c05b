//! Reading requests and sending responses on a gRPC stream, and counting both.

use bytes::Bytes;
use prost::Message;
use tonic::Status;

use crate::grpc::{self, MessageReader, ResponseStream};
use crate::metrics;

/// Reads the request of a call that has exactly one.
pub(crate) async fn only_request<T: Message + Default>(
    counters: &metrics::Call,
    requests: &mut MessageReader,
) -> Result<T, Status> {
    grpc::decode(only_message(counters, requests).await?)
}

/// The same, without decoding it. Reads to the end of the stream.
pub(crate) async fn only_message(counters: &metrics::Call, requests: &mut MessageReader) -> Result<Bytes, Status> {
    let message = requests.next_bytes().await?.ok_or_else(|| Status::internal("grpc: the request has no message"))?;
    while !requests.is_end_stream() && requests.next_bytes().await?.is_some() {}
    counters.received(message.len());
    Ok(message)
}

/// Sends a response as soon as the client has room for it.
pub(crate) async fn send(
    counters: &metrics::Call,
    responses: &mut ResponseStream,
    response: &impl Message,
) -> Result<(), Status> {
    let message = grpc::encode(response)?;
    counters.sent(1, message.len());
    responses.ready().await?;
    Ok(responses.send(message)?)
}
