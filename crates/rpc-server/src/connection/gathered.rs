//! Writes everything that a connection's task produces in one turn with one system call.
//!
//! The HTTP/2 library writes each piece of more than a few hundred bytes separately, and flushes after each. With a
//! hundred watches on a connection, one event would cost a hundred writes.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use kontiki_sync::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::connection::frames::Frames;

/// Largest number of bytes that are collected.
const GATHERED_BYTES_MAX: usize = 64 << 10;
/// Longer pieces are written at once and not copied, together with what was collected before. A frame of a long
/// response has 16 KiB.
const COPIED_BYTES_MAX: usize = 8 << 10;
/// An empty buffer with a larger capacity is freed, because most connections are idle most of the time.
const KEPT_BYTES_MAX: usize = 128;

/// A connection that, after a call of [`Gathered::hold`], collects bytes until [`Gathered::poll_send`]. Clones share
/// the connection: the library has one, the task that knows when its turn ends has the other.
pub(crate) struct Gathered<S>(Arc<Mutex<Held<S>>>);

struct Held<S> {
    io: S,
    /// Written by the library. The first `gone` bytes have been sent.
    bytes: Vec<u8>,
    gone: usize,
    /// True if bytes wait for the end of the turn.
    holds: bool,
    /// True if `io` may still hold written bytes back.
    flushes: bool,
    /// The length of the last batch. The next buffer begins with this capacity, so that it rarely has to grow.
    last_length: usize,
    /// True if the library's last write had to wait.
    is_blocked: bool,
    frames: Frames,
    /// The responses that were written completely since [`Gathered::take_ended`].
    ended: isize,
}

impl<S> Clone for Gathered<S> {
    fn clone(&self) -> Gathered<S> {
        Gathered(Arc::clone(&self.0))
    }
}

impl<S> From<S> for Gathered<S> {
    fn from(io: S) -> Gathered<S> {
        let held = Held {
            io,
            bytes: Vec::new(),
            gone: 0,
            holds: false,
            flushes: false,
            last_length: 0,
            is_blocked: false,
            frames: Frames::default(),
            ended: 0,
        };
        Gathered(Arc::new(Mutex::new(held)))
    }
}

impl<S: AsyncWrite + Unpin> Gathered<S> {
    /// From now on, bytes are collected until the turn ends.
    pub(crate) fn hold(&self) {
        self.held().holds = true;
    }

    /// Ends the turn: sends as much as the other side accepts. The task is woken when it accepts more.
    pub(crate) fn poll_send(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.held().poll_send(context)
    }
}

impl<S> Gathered<S> {
    /// True if the library has more to write than the other side accepts.
    pub(crate) fn is_blocked(&self) -> bool {
        self.held().is_blocked
    }

    /// The number of responses that the library has finished writing since the last call.
    pub(crate) fn take_ended(&self) -> isize {
        std::mem::take(&mut self.held().ended)
    }

    /// Both clones belong to one task, so this never blocks.
    fn held(&self) -> MutexGuard<'_, Held<S>> {
        self.0.lock()
    }
}

impl<S: AsyncWrite + Unpin> Held<S> {
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.gone < self.bytes.len() {
            match ready!(Pin::new(&mut self.io).poll_write(context, &self.bytes[self.gone..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.gone += written,
            }
            self.flushes = true;
        }
        if self.gone > 0 {
            self.last_length = self.gone;
        }
        self.gone = 0;
        self.bytes.clear();
        if self.bytes.capacity() > KEPT_BYTES_MAX {
            self.bytes = Vec::new();
        }
        if self.flushes {
            ready!(Pin::new(&mut self.io).poll_flush(context))?;
            self.flushes = false;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> Held<S> {
    /// Writes the collected bytes and then these slices. Returns how many bytes of the slices were accepted.
    fn poll_write_along(&mut self, context: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        while self.gone < self.bytes.len() {
            let gathered = &self.bytes[self.gone..];
            let all: Vec<IoSlice<'_>> =
                std::iter::once(gathered).chain(slices.iter().map(|slice| &**slice)).map(IoSlice::new).collect();
            let written = ready!(Pin::new(&mut self.io).poll_write_vectored(context, &all))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.flushes = true;
            let of_slices = written.saturating_sub(gathered.len());
            self.gone += written - of_slices;
            if of_slices > 0 {
                self.bytes.clear();
                self.gone = 0;
                return Poll::Ready(Ok(of_slices));
            }
        }
        self.bytes.clear();
        self.gone = 0;
        self.flushes = true;
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Gathered<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.held().io).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Gathered<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut held = self.held();
        let length = slices.iter().map(|slice| slice.len()).sum::<usize>();
        if length > COPIED_BYTES_MAX {
            let written = held.poll_write_along(context, slices);
            held.is_blocked = written.is_pending();
            if let Poll::Ready(Ok(mut left)) = written {
                for slice in slices {
                    let accepted = left.min(slice.len());
                    held.ended += held.frames.count_stream_ends(&slice[..accepted]);
                    left -= accepted;
                }
            }
            return written;
        }
        held.is_blocked = held.bytes.len() + length > GATHERED_BYTES_MAX && held.poll_send(context)?.is_pending();
        if held.is_blocked {
            return Poll::Pending;
        }
        if held.bytes.is_empty() {
            let capacity = held.last_length.max(length);
            held.bytes.reserve(capacity);
        }
        for slice in slices {
            held.bytes.extend_from_slice(slice);
            held.ended += held.frames.count_stream_ends(slice);
        }
        Poll::Ready(Ok(length))
    }

    /// With this, the library copies less itself.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut held = self.held();
        if held.holds { Poll::Ready(Ok(())) } else { held.poll_send(context) }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut held = self.held();
        ready!(held.poll_send(context))?;
        Pin::new(&mut held.io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::future::poll_fn;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    /// Writes as the library does: each piece, then a flush.
    async fn write(gathered: &mut Gathered<DuplexStream>, pieces: &[&[u8]]) {
        for piece in pieces {
            gathered.write_all(piece).await.unwrap();
            gathered.flush().await.unwrap();
        }
    }

    #[tokio::test]
    async fn what_is_written_in_a_turn_leaves_at_its_end() {
        let (near, mut far) = duplex(1 << 20);
        let mut gathered = Gathered::from(near);
        write(&mut gathered, &[b"settings"]).await;
        let mut came = [0; 32];
        assert_eq!(far.read(&mut came).await.unwrap(), 8, "before it holds, a flush is one");
        gathered.hold();
        write(&mut gathered, &[b"one ", b"two ", b"three"]).await;
        assert_eq!(gathered.held().bytes, b"one two three");
        poll_fn(|context| gathered.poll_send(context)).await.unwrap();
        assert_eq!(far.read(&mut came).await.unwrap(), 13);
        assert_eq!(&came[..13], b"one two three");
        write(&mut gathered, &[b"goodbye"]).await;
        gathered.shutdown().await.unwrap();
        assert_eq!(far.read(&mut came).await.unwrap(), 7, "the end of the connection loses nothing");
    }

    #[tokio::test]
    async fn order_holds_whatever_the_lengths_and_whatever_the_other_side_takes() {
        let pieces: Vec<Vec<u8>> = [3, 40_000, GATHERED_BYTES_MAX + 1, 7, GATHERED_BYTES_MAX, 1, 30_000, 50_000]
            .iter()
            .zip(1..)
            .map(|(length, byte)| vec![byte; *length])
            .collect();
        let (near, mut far) = duplex(1_000);
        let expected = pieces.concat();
        let reads = tokio::spawn(async move {
            let mut came = Vec::new();
            far.read_to_end(&mut came).await.unwrap();
            came
        });
        let mut gathered = Gathered::from(near);
        gathered.hold();
        for piece in &pieces {
            write(&mut gathered, &[piece]).await;
            assert!(gathered.held().bytes.len() <= GATHERED_BYTES_MAX);
        }
        poll_fn(|context| gathered.poll_send(context)).await.unwrap();
        assert!(gathered.held().bytes.capacity() <= KEPT_BYTES_MAX, "a large buffer is not kept");
        drop(gathered);
        assert!(reads.await.unwrap() == expected);
    }
}
