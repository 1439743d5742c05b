//! The one type for the bodies of requests and responses, in both versions of HTTP.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::RecvStream;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use tokio::sync::mpsc;
use tonic::Status;

use crate::memory::{Spool, SpoolError};

/// The body of a request or a response.
#[derive(Debug)]
pub enum Body {
    /// The complete body. Empty after it was sent.
    Whole(Bytes),
    /// Pieces as they arrive. The body ends when the sender is dropped.
    Pieces(mpsc::Receiver<Bytes>),
    /// The same for a response that may fail in the middle.
    Long(mpsc::Receiver<Result<Bytes, BrokenOff>>),
    /// What a client sends in HTTP/1.
    Http1(Incoming),
    /// What a client sends in HTTP/2.
    Http2(RecvStream),
    /// The same, charged to a pool.
    Spooled(Spool),
}

/// The response is incomplete. The connection or stream must not end as if it were complete.
#[derive(Debug, thiserror::Error)]
#[error("the response was aborted before it was complete")]
pub struct BrokenOff;

/// Why a body has ended early.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub enum BodyError {
    /// The server has failed.
    BrokenOff(#[from] BrokenOff),
    /// The connection has failed.
    Http1(#[from] hyper::Error),
    /// The stream has failed.
    Http2(#[from] h2::Error),
    /// There is no memory for the body.
    Refused(Status),
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Body {
        Body::Whole(bytes)
    }
}

impl From<String> for Body {
    fn from(text: String) -> Body {
        Body::Whole(text.into())
    }
}

impl Body {
    /// The next piece, or none at the end. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Result<Bytes, BodyError>> {
        poll_fn(|context| self.poll_next(context)).await
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        match self {
            Body::Whole(bytes) => Poll::Ready((!bytes.is_empty()).then(|| Ok(std::mem::take(bytes)))),
            Body::Pieces(pieces) => pieces.poll_recv(context).map(|piece| piece.map(Ok)),
            Body::Long(pieces) => pieces.poll_recv(context).map_err(BodyError::from),
            // The only other kind of frame has the trailers, and comes last.
            Body::Http1(body) => Pin::new(body).poll_frame(context)?.map(|frame| frame?.into_data().ok().map(Ok)),
            Body::Http2(stream) => {
                let Some(piece) = ready!(stream.poll_data(context)?) else { return Poll::Ready(None) };
                stream.flow_control().release_capacity(piece.len())?;
                Poll::Ready(Some(Ok(piece)))
            }
            Body::Spooled(spool) => spool.poll_data(context).map_err(|error| match error {
                SpoolError::Broken(error) => BodyError::Http2(error),
                SpoolError::Refused(status) => BodyError::Refused(status),
            }),
        }
    }
}

impl HttpBody for Body {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        self.get_mut().poll_next(context).map_ok(Frame::data)
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Body::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Body::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Body::Pieces(_) | Body::Long(_) | Body::Http1(_) | Body::Http2(_) | Body::Spooled(_) => SizeHint::default(),
        }
    }
}
