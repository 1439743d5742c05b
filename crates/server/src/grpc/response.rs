//! Responses: headers, messages, and the status in the trailers.

use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::{HeaderMap, HeaderValue, Response, header};
use tonic::{Code, Status};

use super::frame::too_long;

const CONTENT_TYPE: HeaderValue = HeaderValue::from_static("application/grpc");
const STATUS: &str = "grpc-status";

/// Sends the response to a unary call, and returns the status code that the client receives. If the client is gone,
/// that is no error. `gzip` means that the message is compressed.
pub(crate) fn respond_unary(mut respond: SendResponse<Bytes>, result: Result<Bytes, Status>, gzip: bool) -> Code {
    match result {
        Ok(message) => {
            let mut head = head();
            if gzip {
                head.headers_mut().insert("grpc-encoding", HeaderValue::from_static("gzip"));
            }
            let Ok(mut stream) = respond.send_response(head, false) else { return Code::Ok };
            let length = message.len();
            if stream.send_data(message, false).is_ok() {
                drop(stream.send_trailers(success()));
                return Code::Ok;
            }
            // The library accepts less in one piece than the largest message. If the client is gone, the status is not
            // sent either.
            let status = too_long(length);
            stream.send_trailers(trailers(&status)).map_or(Code::Ok, |()| status.code())
        }
        Err(status) => {
            refuse(respond, &status);
            status.code()
        }
    }
}

/// Sends only a status.
pub(crate) fn refuse(mut respond: SendResponse<Bytes>, status: &Status) {
    let mut response = head();
    response.headers_mut().extend(trailers(status));
    drop(respond.send_response(response, true));
}

/// The sending side of a streaming call.
pub(crate) struct ResponseStream {
    stream: SendStream<Bytes>,
    /// Length of a message that is sent in pieces.
    announced: usize,
    /// Bytes of that message that were not sent yet.
    missing: usize,
}

/// The client has reset the stream, or its connection has ended.
#[derive(Debug)]
pub(crate) struct Gone;

impl ResponseStream {
    /// Sends the headers.
    pub(crate) fn open(respond: SendResponse<Bytes>) -> Result<ResponseStream, Gone> {
        ResponseStream::open_with(respond, HeaderMap::new())
    }

    /// The same with further headers.
    pub(crate) fn open_with(mut respond: SendResponse<Bytes>, headers: HeaderMap) -> Result<ResponseStream, Gone> {
        let mut head = head();
        head.headers_mut().extend(headers);
        let stream = respond.send_response(head, false).map_err(|_| Gone)?;
        Ok(ResponseStream::from(stream))
    }

    /// Announces a message of `bytes` bytes, including its prefix, that is sent in pieces.
    pub(crate) fn announce(&mut self, bytes: usize) {
        (self.announced, self.missing) = (bytes, bytes);
    }

    /// Waits until the client has room for more. Calling it before each `send` limits the bytes that pile up to one
    /// piece.
    pub(crate) async fn ready(&mut self) -> Result<(), Gone> {
        self.forget_waker();
        self.stream.reserve_capacity(1);
        poll_fn(|context| {
            while self.stream.capacity() == 0 {
                match self.stream.poll_capacity(context) {
                    Poll::Ready(Some(Ok(_))) => {}
                    Poll::Ready(Some(Err(_)) | None) => return Poll::Ready(Err(Gone)),
                    Poll::Pending => return Poll::Pending,
                }
            }
            Poll::Ready(Ok(()))
        })
        .await
    }

    /// Sends framed messages.
    pub(crate) fn send(&mut self, messages: Bytes) -> Result<(), Gone> {
        self.forget_waker();
        self.missing = self.missing.saturating_sub(messages.len());
        self.stream.send_data(messages, false).map_err(|_| Gone)
    }

    /// Removes the waker that was stored for news of the stream. Otherwise our own writes to the stream would wake the
    /// call. The connection's task treats calls that wake themselves like ones that yield, and would write to the
    /// socket after every two of them.
    fn forget_waker(&mut self) {
        let _ = self.stream.poll_reset(&mut Context::from_waker(Waker::noop()));
    }

    /// Returns when the client has reset the stream.
    pub(crate) async fn gone(&mut self) -> Gone {
        drop(poll_fn(|context| self.stream.poll_reset(context)).await);
        Gone
    }

    /// Resets the stream, because the body is not complete.
    pub(crate) fn break_off(mut self) {
        self.stream.send_reset(Reason::INTERNAL_ERROR);
    }

    /// Ends a body without trailers.
    pub(crate) fn end(mut self) {
        drop(self.stream.send_data(Bytes::new(), true));
    }

    /// Ends the call. If a status arrives in the middle of a message, clients report an internal error whatever it
    /// says, so the stream is reset instead. After a deadline clients report the right code themselves, as with gRPC
    /// for Go. In all other cases the reset has the reason after which clients retry, which is safe because only reads
    /// are sent in pieces.
    pub(crate) fn finish(mut self, result: Result<(), Status>) {
        match result {
            Err(status) if (1..self.announced).contains(&self.missing) => self.stream.send_reset(match status.code() {
                Code::DeadlineExceeded | Code::Cancelled => Reason::CANCEL,
                _ => Reason::REFUSED_STREAM,
            }),
            Err(status) => drop(self.stream.send_trailers(trailers(&status))),
            Ok(()) => drop(self.stream.send_trailers(success())),
        }
    }
}

impl From<SendStream<Bytes>> for ResponseStream {
    fn from(stream: SendStream<Bytes>) -> ResponseStream {
        ResponseStream { stream, announced: 0, missing: 0 }
    }
}

fn head() -> Response<()> {
    let mut response = Response::new(());
    response.headers_mut().insert(header::CONTENT_TYPE, CONTENT_TYPE);
    response
}

fn success() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(STATUS, HeaderValue::from_static("0"));
    trailers
}

fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(2);
    if status.add_header(&mut trailers).is_err() {
        // Only metadata could be invalid as a header, and the server never adds any.
        trailers.insert(STATUS, HeaderValue::from(Code::Internal as i32));
    }
    trailers
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use http::Request;

    /// What the client receives for a response, and the code that is counted.
    async fn answered(answer: Bytes) -> (HeaderMap, Code) {
        let (near, far) = tokio::io::duplex(1 << 16);
        let (server, client) = tokio::join!(h2::server::handshake(near), h2::client::handshake(far));
        let (mut server, (mut requests, connection)) = (server.unwrap(), client.unwrap());
        let connection = tokio::spawn(connection);
        let (response, _) = requests.send_request(Request::new(()), true).unwrap();
        let (_, respond) = server.accept().await.unwrap().unwrap();
        let code = respond_unary(respond, Ok(answer), false);
        let serving = tokio::spawn(async move { while server.accept().await.is_some() {} });
        let mut body = response.await.unwrap().into_body();
        while body.data().await.is_some() {}
        let trailers = body.trailers().await.unwrap().unwrap();
        serving.abort();
        connection.abort();
        (trailers, code)
    }

    #[tokio::test]
    async fn what_cannot_be_sent_is_told_and_not_counted_as_sent() {
        let (told, counted) = answered(Bytes::from_static(b"answer")).await;
        assert_eq!((&told[STATUS], counted), (&HeaderValue::from(0), Code::Ok));
        let (told, counted) = answered(vec![0; (1 << 31) + 1].into()).await; // never written to, so it takes no memory
        assert_eq!((&told[STATUS], counted), (&HeaderValue::from(8), Code::ResourceExhausted));
    }
}
