//! Charges a tenant for the read buffer of a WebSocket. The library collects a whole message before it hands it over,
//! and keeps the buffer afterwards.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::shared::memory::Held;

/// A message is in the buffer of frames and, if it is fragmented, in a second one.
const COPIES: usize = 2;

/// A socket whose reads fail when the tenant has no memory for the message that is arriving.
pub(super) struct MeteredSocket<S> {
    pub io: S,
    /// The bytes since the last complete message. The reader of the messages resets this.
    pub arrived: Arc<AtomicUsize>,
    pub held: Held,
}

impl<S: AsyncRead + Unpin> AsyncRead for MeteredSocket<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let socket = self.get_mut();
        let before = buffer.filled().len();
        ready!(Pin::new(&mut socket.io).poll_read(context, buffer))?;
        let read = buffer.filled().len() - before;
        let arrived = socket.arrived.fetch_add(read, Relaxed) + read;
        Poll::Ready(socket.held.raise(COPIES * arrived).map_err(io::Error::other))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MeteredSocket<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().io).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().io).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().io).poll_shutdown(context)
    }
}
