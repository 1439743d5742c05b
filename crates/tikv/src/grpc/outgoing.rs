//! Sends the messages and the status of a call.
//!
//! Sending fails only when the client has gone, and then there is nobody to report it to.

use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::SendStream;
use h2::server::SendResponse;
use http::{HeaderMap, HeaderName, HeaderValue, Response, header};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tonic::Status;

use crate::grpc::CONTENT_TYPE;

const STATUS: HeaderName = HeaderName::from_static("grpc-status");
const MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
/// The text of an error may quote the request. It is cut, because clients limit the size of headers.
const TEXT_BYTES_MAX: usize = 1000;

/// A response whose headers have been sent.
pub(crate) struct Outgoing(SendStream<Bytes>);

impl Outgoing {
    /// Sends the headers. `None` if the client has gone.
    pub(crate) fn begin(mut respond: SendResponse<Bytes>) -> Option<Outgoing> {
        respond.send_response(head(), false).ok().map(Outgoing)
    }

    /// Sends one or more finished frames. They wait in memory if the client does not read.
    pub(crate) fn send(&mut self, frames: Bytes) {
        drop(self.0.send_data(frames, false));
    }

    /// Ready when the client takes more than has been sent.
    pub(crate) fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        self.0.reserve_capacity(1);
        while self.0.capacity() == 0 {
            if !matches!(ready!(self.0.poll_capacity(context)), Some(Ok(_))) {
                return Poll::Ready(Err(Status::cancelled("the client has gone")));
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Ends the call.
    pub(crate) fn finish(mut self, result: Result<(), Status>) {
        let mut trailers = HeaderMap::new();
        match result {
            Ok(()) => drop(trailers.insert(STATUS, HeaderValue::from_static("0"))),
            Err(status) => describe(&status, &mut trailers),
        }
        drop(self.0.send_trailers(trailers));
    }
}

/// Ends a call that has sent nothing yet.
pub(crate) fn refuse(mut respond: SendResponse<Bytes>, status: &Status) {
    let mut head = head();
    head.headers_mut().insert("grpc-accept-encoding", HeaderValue::from_static("gzip"));
    describe(status, head.headers_mut());
    drop(respond.send_response(head, true));
}

fn head() -> Response<()> {
    let mut head = Response::new(());
    head.headers_mut().insert(header::CONTENT_TYPE, CONTENT_TYPE);
    head
}

fn describe(status: &Status, headers: &mut HeaderMap) {
    headers.insert(STATUS, HeaderValue::from(status.code() as i32));
    let text = status.message().char_indices().take_while(|(at, _)| *at < TEXT_BYTES_MAX);
    let text: String = text.map(|(_, letter)| letter).collect();
    let escaped = utf8_percent_encode(&text, ESCAPED).to_string();
    headers.insert(MESSAGE, HeaderValue::try_from(escaped).expect("everything but printable ASCII is escaped"));
}
