//! The bytes of a client's connection, with or without TLS, on a port or a Unix socket. The first bytes can be
//! inspected before the connection is served.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use kontiki_tls::PlainSocket;
use kontiki_world::platform;
use rustix::net::{SendAncillaryBuffer, sendmsg};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use crate::connection::authority::AuthorityFilter;
use crate::connection::pings::PingGuard;

/// The first bytes of every HTTP/2 client.
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// For longer writes, the system may hold back the end until the next write or flush. The frames of a long response
/// then leave in packets of up to 64 KiB instead of one packet for each frame. Only Linux does this.
const JOINED_BYTES_MIN: usize = 8 << 10;

/// The socket, with or without TLS.
enum Kind {
    Plain(PlainSocket),
    Tls(Box<TlsStream<PlainSocket>>),
}

/// A client's connection.
pub(crate) struct Socket {
    kind: Kind,
    /// Bytes that were read ahead and not consumed yet.
    ahead: Vec<u8>,
    /// Detects clients that ping too often.
    guard: Option<PingGuard>,
    /// Set when the client has sent something.
    heard: Arc<AtomicBool>,
    /// Replaces invalid host names in requests.
    names: AuthorityFilter,
    /// The beginning of a frame. The HTTP/2 library gets it only when it is complete.
    kept: Vec<u8>,
    /// True if the system may still hold back the end of the last write.
    joins: bool,
}

impl From<PlainSocket> for Socket {
    fn from(raw: PlainSocket) -> Socket {
        Socket::new(Kind::Plain(raw))
    }
}

impl From<TlsStream<PlainSocket>> for Socket {
    fn from(stream: TlsStream<PlainSocket>) -> Socket {
        Socket::new(Kind::Tls(Box::new(stream)))
    }
}

impl Socket {
    fn new(kind: Kind) -> Socket {
        let (heard, names) = (Arc::default(), AuthorityFilter::default());
        Socket { kind, ahead: Vec::new(), guard: None, heard, names, kept: Vec::new(), joins: false }
    }

    /// A flag that is set when the client has sent something. The reader of the flag resets it.
    pub(crate) fn heard(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.heard)
    }

    /// Returns true if the client speaks HTTP/2. Reads only as many bytes as necessary, and keeps them for the
    /// protocol's code.
    pub(crate) async fn speaks_http2(&mut self) -> io::Result<bool> {
        let mut first = [0; PREFACE.len()];
        let mut seen = 0;
        while seen < PREFACE.len() && first[..seen] == PREFACE[..seen] {
            let read = self.read(&mut first[seen..]).await?;
            if read == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            seen += read;
        }
        self.ahead = first[..seen].to_vec();
        Ok(first == *PREFACE)
    }

    /// Starts to inspect frames. Only for HTTP/2, before the preface is consumed.
    pub(crate) fn guard(&mut self, guard: PingGuard) {
        self.guard = Some(guard);
    }

    /// True if the connection uses TLS.
    pub(crate) fn is_tls(&self) -> bool {
        matches!(self.kind, Kind::Tls(_))
    }

    /// The host name in the TLS handshake.
    pub(crate) fn server_name(&self) -> Option<Box<str>> {
        let Kind::Tls(stream) = &self.kind else { return None };
        stream.get_ref().1.server_name().map(Box::from)
    }

    /// True for a Unix socket.
    pub(crate) fn is_path(&self) -> bool {
        let raw = match &self.kind {
            Kind::Plain(raw) => raw,
            Kind::Tls(stream) => stream.get_ref().0,
        };
        matches!(raw, PlainSocket::Unix(_))
    }

    /// Reads frames and replaces invalid host names in them.
    fn poll_filtered(&mut self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        while self.kept.is_empty() {
            let before = buffer.filled().len();
            ready!(self.poll_frames(context, buffer))?;
            let came = &mut buffer.filled_mut()[before..];
            if came.is_empty() {
                return Poll::Ready(Ok(())); // the end of the connection
            }
            let whole = came.len() - self.names.replace_invalid(came);
            self.kept.extend_from_slice(&came[whole..]);
            buffer.set_filled(before + whole);
            if whole > 0 {
                return Poll::Ready(Ok(()));
            }
        }
        // Reads no more than the rest of the incomplete frame.
        let mut bytes = [0; 1024];
        while !self.kept.is_empty() {
            let missing = AuthorityFilter::missing(&self.kept).min(bytes.len());
            let mut rest = ReadBuf::new(&mut bytes[..missing]);
            ready!(self.poll_frames(context, &mut rest))?;
            if rest.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            self.kept.extend_from_slice(rest.filled());
            if self.names.replace_invalid(&mut self.kept) == 0 {
                self.ahead = std::mem::take(&mut self.kept);
            }
        }
        self.take_ahead(buffer);
        Poll::Ready(Ok(()))
    }

    /// Returns bytes that were read ahead.
    fn take_ahead(&mut self, buffer: &mut ReadBuf<'_>) {
        self.heard.store(true, Relaxed);
        let taken = self.ahead.len().min(buffer.remaining());
        buffer.put_slice(&self.ahead[..taken]);
        self.ahead.drain(..taken);
    }

    /// Reads bytes, and fails if the client has pinged too often.
    fn poll_frames(&mut self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.kind).poll_read(context, buffer))?;
        if buffer.filled().len() > before {
            self.heard.store(true, Relaxed);
        }
        if let Some(guard) = &mut self.guard
            && guard.pinged_too_often(&buffer.filled()[before..])
        {
            if let Some(last_frame) = guard.last_frame() {
                // If there is no room for it, the client does not learn the reason.
                let _ = Pin::new(&mut self.kind).poll_write(context, last_frame);
                let _ = Pin::new(&mut self.kind).poll_flush(context);
            }
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let socket = self.get_mut();
        if !socket.ahead.is_empty() {
            socket.take_ahead(buffer);
            return Poll::Ready(Ok(()));
        }
        // Only HTTP/2 connections have a guard.
        if socket.guard.is_some() { socket.poll_filtered(context, buffer) } else { socket.poll_frames(context, buffer) }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let socket = self.get_mut();
        let written = ready!(Pin::new(&mut socket.kind).poll_write(context, bytes))?;
        socket.joins = false;
        if let Some(guard) = &mut socket.guard {
            guard.sent(&bytes[..written]);
        }
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let socket = self.get_mut();
        let joins = slices.iter().map(|slice| slice.len()).sum::<usize>() > JOINED_BYTES_MIN;
        let written = match &mut socket.kind {
            Kind::Plain(PlainSocket::Tcp(tcp)) if joins => {
                let written = ready!(poll_write_joined(tcp, context, slices))?;
                socket.joins = true;
                written
            }
            kind => {
                let written = ready!(Pin::new(kind).poll_write_vectored(context, slices))?;
                socket.joins = false;
                written
            }
        };
        if let Some(guard) = &mut socket.guard {
            let mut left = written;
            for slice in slices {
                let sent = left.min(slice.len());
                guard.sent(&slice[..sent]);
                left -= sent;
            }
        }
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.kind {
            Kind::Plain(raw) => raw.is_write_vectored(),
            Kind::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let socket = self.get_mut();
        if socket.joins
            && let Kind::Plain(PlainSocket::Tcp(tcp)) = &socket.kind
        {
            tcp.set_nodelay(true)?; // sends what the system has held back, even if the option was set before
            socket.joins = false;
        }
        Pin::new(&mut socket.kind).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().kind).poll_shutdown(context)
    }
}

/// Writes, and allows the system to join the end with the next write.
fn poll_write_joined(tcp: &TcpStream, context: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
    loop {
        ready!(tcp.poll_write_ready(context))?;
        let flags = platform::current().send_more_flags();
        let write = || Ok(sendmsg(tcp, slices, &mut SendAncillaryBuffer::default(), flags)?);
        match tcp.try_io(Interest::WRITABLE, write) {
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            written => return Poll::Ready(written),
        }
    }
}

/// Makes the same call on both kinds.
macro_rules! on_either {
    ($kind:expr, $inner:ident => $call:expr) => {
        match $kind {
            Kind::Plain($inner) => $call,
            Kind::Tls($inner) => $call,
        }
    };
}

impl AsyncRead for Kind {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        on_either!(self.get_mut(), io => Pin::new(io).poll_read(context, buffer))
    }
}

impl AsyncWrite for Kind {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        on_either!(self.get_mut(), io => Pin::new(io).poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        on_either!(self.get_mut(), io => Pin::new(io).poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        on_either!(self, io => io.is_write_vectored())
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_either!(self.get_mut(), io => Pin::new(io).poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_either!(self.get_mut(), io => Pin::new(io).poll_shutdown(context))
    }
}

/// The client's first byte, which stays unread. A Unix socket cannot do this; there the TLS handshake fails by itself.
pub(crate) async fn first_byte(socket: &PlainSocket, limit: std::time::Duration) -> Option<u8> {
    let PlainSocket::Tcp(tcp) = socket else { return None };
    let mut first = [0];
    let seen = tokio::time::timeout(limit, tcp.peek(&mut first)).await;
    matches!(seen, Ok(Ok(1..))).then_some(first[0])
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn what_the_system_joins_arrives_whole_and_in_order() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let far = TcpStream::connect(listener.local_addr().unwrap());
        let (near, far) = tokio::join!(listener.accept(), far);
        let (mut socket, mut far) = (Socket::from(PlainSocket::Tcp(near.unwrap().0)), far.unwrap());
        for (length, joins) in [(JOINED_BYTES_MIN + 1, true), (10, false), (3 * JOINED_BYTES_MIN, true)] {
            let sent: Vec<u8> = (0..length).map(|at| at as u8).collect();
            let (head, rest) = sent.split_at(7);
            let written = socket.write_vectored(&[IoSlice::new(head), IoSlice::new(rest)]).await.unwrap();
            assert_eq!((written, socket.joins), (length, joins));
            socket.flush().await.unwrap();
            assert!(!socket.joins, "a flush leaves nothing with the system");
            let mut came = vec![0; length];
            far.read_exact(&mut came).await.unwrap();
            assert!(came == sent);
        }
    }
}
