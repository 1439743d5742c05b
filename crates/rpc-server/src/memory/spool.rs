//! Takes a request body out of the HTTP/2 library as it arrives, and charges it to a pool.
//!
//! The library buffers up to a flow-control window for each stream that nobody reads, for example while its call is
//! throttled. Over many connections that has no useful limit. A spool opens the window only when its bytes are read, so
//! the client feels the same backpressure.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use h2::RecvStream;
use kontiki_sync::{Mutex, MutexGuard};
use tokio::task::AbortHandle;
use tonic::Status;

use super::pool::Charge;

/// The body of an HTTP/2 request.
#[derive(Debug)]
pub enum RequestStream {
    /// Read directly, without accounting.
    Direct(RecvStream),
    /// Charged to a pool.
    Spooled(Spool),
}

/// Why a body has ended early.
#[derive(Debug)]
pub(crate) enum SpoolError {
    /// The stream was reset, or its connection has ended.
    Broken(h2::Error),
    /// The pool has no room.
    Refused(Status),
}

/// A body whose bytes are charged from their arrival until they are dropped.
#[derive(Debug)]
pub struct Spool {
    state: Arc<Mutex<State>>,
    /// The task that receives the rest, if the body was incomplete at first.
    receiver: Option<AbortHandle>,
}

#[derive(Debug)]
struct State {
    /// None after an error. The library then discards what arrives.
    stream: Option<RecvStream>,
    unread: Vec<u8>,
    charge: Charge,
    has_ended: bool,
    error: Option<SpoolError>,
    reader: Option<Waker>,
}

impl Spool {
    /// Begins to receive, with an empty charge. Must be called in a tokio runtime.
    pub fn new(stream: RecvStream, charge: Charge) -> Spool {
        let mut state =
            State { stream: Some(stream), unread: Vec::new(), charge, has_ended: false, error: None, reader: None };
        // Most requests arrive together with their headers, and need no task.
        let is_complete = state.poll_receive(&mut Context::from_waker(Waker::noop())).is_ready();
        let state = Arc::new(Mutex::new(state));
        let receiver = (!is_complete).then(|| {
            let state = Arc::clone(&state);
            tokio::spawn(poll_fn(move |context| lock(&state).poll_receive(context))).abort_handle()
        });
        Spool { state, receiver }
    }

    /// An empty charge to the same pool.
    pub(crate) fn new_charge(&self) -> Charge {
        lock(&self.state).charge.sibling()
    }

    /// True if the body is complete and has been read.
    pub(crate) fn is_end_stream(&self) -> bool {
        let state = lock(&self.state);
        state.has_ended && state.unread.is_empty() && state.error.is_none()
    }

    /// All bytes that have arrived since the last call, or none at the end.
    pub(crate) fn poll_data(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, SpoolError>>> {
        let mut state = lock(&self.state);
        if let Some(error) = state.error.take() {
            return Poll::Ready(Some(Err(error)));
        }
        if !state.unread.is_empty() {
            return Poll::Ready(Some(Ok(state.take())));
        }
        if state.has_ended {
            return Poll::Ready(None);
        }
        state.reader = Some(context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        if let Some(receiver) = &self.receiver {
            receiver.abort();
        }
    }
}

impl State {
    /// Moves what has arrived into `unread`. Ready at the end of the body.
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let received = self.poll_copy(context);
        self.has_ended = received.is_ready();
        if let Poll::Ready(Err(error)) = received {
            drop(self.take());
            self.stream = None;
            self.error = Some(error);
        }
        if (self.has_ended || !self.unread.is_empty())
            && let Some(reader) = self.reader.take()
        {
            reader.wake();
        }
        if self.has_ended { Poll::Ready(()) } else { Poll::Pending }
    }

    fn poll_copy(&mut self, context: &mut Context<'_>) -> Poll<Result<(), SpoolError>> {
        let Some(stream) = &mut self.stream else { return Poll::Ready(Ok(())) };
        while let Some(data) = ready!(stream.poll_data(context)) {
            // A copy, because even a short frame would keep the connection's whole read buffer.
            self.unread.extend_from_slice(&data.map_err(SpoolError::Broken)?);
            self.charge.try_resize(self.unread.capacity()).map_err(SpoolError::Refused)?;
        }
        Poll::Ready(Ok(()))
    }

    /// Takes the unread bytes with their charge, and lets the client send as many again.
    fn take(&mut self) -> Bytes {
        let unread = std::mem::take(&mut self.unread);
        if let Some(stream) = &mut self.stream {
            drop(stream.flow_control().release_capacity(unread.len())); // fails only if the stream is gone
        }
        let empty = self.charge.sibling();
        std::mem::replace(&mut self.charge, empty).hold(unread.into())
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock()
}
