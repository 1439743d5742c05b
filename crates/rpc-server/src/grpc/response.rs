//! Responses: headers, messages, and the status in the trailers.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::{HeaderMap, HeaderName, HeaderValue, Response, header};
use tonic::{Code, Status};

use super::frame::too_long;
use crate::memory::{Eviction, Pool};

/// The content type of requests and responses.
pub const CONTENT_TYPE: HeaderValue = HeaderValue::from_static("application/grpc");
const STATUS: HeaderName = HeaderName::from_static("grpc-status");
const STATUS_OK: HeaderValue = HeaderValue::from_static("0");
/// What a piece of a response takes while it waits, in addition to its bytes.
const PIECE_BYTES: usize = 512;

/// Sends the response to a unary call, and returns the status code that the client receives. If the client is gone,
/// that is no error. `gzip` means that the message is compressed.
pub fn respond_unary(mut respond: SendResponse<Bytes>, result: Result<Bytes, Status>, gzip: bool) -> Code {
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
pub fn refuse(respond: SendResponse<Bytes>, status: &Status) {
    refuse_with(respond, status, HeaderMap::new());
}

/// The same with further headers.
pub fn refuse_with(mut respond: SendResponse<Bytes>, status: &Status, headers: HeaderMap) {
    let mut response = head();
    response.headers_mut().extend(headers);
    response.headers_mut().extend(trailers(status));
    drop(respond.send_response(response, true));
}

/// The sending side of a streaming call.
pub struct ResponseStream {
    stream: SendStream<Bytes>,
    /// Length of a message that is sent in pieces.
    announced: usize,
    /// Bytes of that message that were not sent yet.
    missing: usize,
    /// Pays for the pieces until the connection has written them.
    pool: Option<(Arc<Pool>, Eviction)>,
}

/// The client has reset the stream, or its connection has ended.
#[derive(Debug)]
pub struct Gone;

impl From<Gone> for Status {
    fn from(_: Gone) -> Status {
        Status::cancelled("context canceled")
    }
}

impl ResponseStream {
    /// Sends the headers.
    pub fn open(respond: SendResponse<Bytes>) -> Result<ResponseStream, Gone> {
        ResponseStream::open_with(respond, HeaderMap::new())
    }

    /// The same with further headers.
    pub fn open_with(mut respond: SendResponse<Bytes>, headers: HeaderMap) -> Result<ResponseStream, Gone> {
        let mut head = head();
        head.headers_mut().extend(headers);
        let stream = respond.send_response(head, false).map_err(|_| Gone)?;
        Ok(ResponseStream::from(stream))
    }

    /// From now on, charges each piece to a pool, and is not [ready](ResponseStream::ready) while that is overdrawn.
    pub fn charge_to(&mut self, pool: &Arc<Pool>, connection: &Eviction) {
        self.pool = Some((Arc::clone(pool), connection.clone()));
    }

    /// Announces a message of `bytes` bytes, including its prefix, that is sent in pieces.
    #[inline]
    pub fn announce(&mut self, bytes: usize) {
        (self.announced, self.missing) = (bytes, bytes);
    }

    /// Waits until the client has room for more. Calling it before each `send` limits the bytes that pile up to one
    /// piece.
    pub async fn ready(&mut self) -> Result<(), Gone> {
        self.forget_waker();
        poll_fn(|context| self.poll_ready(context)).await?;
        if let Some((pool, _)) = &self.pool {
            pool.until_open().await;
        }
        Ok(())
    }

    /// Ready when the client takes more than has been sent.
    pub fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Gone>> {
        self.stream.reserve_capacity(1);
        while self.stream.capacity() == 0 {
            if !matches!(ready!(self.stream.poll_capacity(context)), Some(Ok(_))) {
                return Poll::Ready(Err(Gone));
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Sends framed messages. They wait in memory if the client does not read.
    pub fn send(&mut self, messages: Bytes) -> Result<(), Gone> {
        self.forget_waker();
        self.missing = self.missing.saturating_sub(messages.len());
        let messages = match &self.pool {
            Some((pool, connection)) => pool.overdraw(messages.len() + PIECE_BYTES).hold_unread(messages, connection),
            None => messages,
        };
        self.stream.send_data(messages, false).map_err(|_| Gone)
    }

    /// Removes the waker that was stored for news of the stream. Otherwise our own writes to the stream would wake the
    /// call. The connection's task treats calls that wake themselves like ones that yield, and would write to the
    /// socket after every two of them.
    fn forget_waker(&mut self) {
        let _ = self.stream.poll_reset(&mut Context::from_waker(Waker::noop()));
    }

    /// Returns when the client has reset the stream.
    pub async fn gone(&mut self) -> Gone {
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
    pub fn finish(mut self, result: Result<(), Status>) {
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
        ResponseStream { stream, announced: 0, missing: 0, pool: None }
    }
}

fn head() -> Response<()> {
    let mut response = Response::new(());
    *response.headers_mut() = HeaderMap::with_capacity(1); // the default is room for six
    response.headers_mut().insert(header::CONTENT_TYPE, CONTENT_TYPE);
    response
}

fn success() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(STATUS, STATUS_OK);
    trailers
}

fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(2);
    if status.add_header(&mut trailers).is_err() {
        // Only metadata could be invalid as a header, and the servers never add any.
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
