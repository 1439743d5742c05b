//! A new connection: its TLS handshake, and the first bytes, which show its protocol.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use kontiki_tls::Acceptor;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufWriter, ReadBuf};
use tokio::net::TcpStream;

use crate::connection::READ_TIMEOUT;

/// The first byte of every TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;
/// The first bytes of every HTTP/2 connection. No method of HTTP/1 begins like this.
const HTTP2: [u8; 4] = *b"PRI ";
const TLS_WANTED: &[u8] = b"HTTP/1.0 400 Bad Request\r\n\r\nThis port uses TLS: connect with https.\n";

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A connection whose first bytes are known, and can still be read.
pub(super) struct Socket {
    stream: Box<dyn Stream>,
    first: [u8; HTTP2.len()],
    /// How many of the first bytes have been read.
    read: usize,
}

impl Socket {
    /// Waits for the handshake and the first bytes.
    pub(super) async fn open(mut plain: TcpStream, tls: Option<&Acceptor>) -> io::Result<Socket> {
        plain.set_nodelay(true)?;
        let mut first = [0; HTTP2.len()];
        plain.peek(&mut first).await?;
        let mut stream: Box<dyn Stream> = match tls {
            Some(tls) if first[0] == TLS_HANDSHAKE => match tls.accept(plain, READ_TIMEOUT).await {
                Ok(accepted) => Box::new(accepted.stream),
                Err(error) => {
                    tracing::info!(%error, "the TLS handshake with a client failed");
                    return Err(io::ErrorKind::InvalidData.into());
                }
            },
            Some(tls) if !tls.allows_plaintext() => {
                // Closing with unread bytes would reset the connection, and the client might miss the response.
                plain.write_all(TLS_WANTED).await?;
                plain.shutdown().await?;
                tokio::io::copy(&mut plain.take(1 << 16), &mut tokio::io::sink()).await?;
                return Err(io::ErrorKind::InvalidData.into());
            }
            None if first[0] == TLS_HANDSHAKE => return Err(io::ErrorKind::InvalidData.into()),
            // The HTTP/2 library writes each message of some size by itself. The buffer joins them until it flushes.
            Some(_) | None => Box::new(BufWriter::new(plain)),
        };
        stream.read_exact(&mut first).await?;
        Ok(Socket { stream, first, read: 0 })
    }

    pub(super) fn is_http2(&self) -> bool {
        self.first == HTTP2
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let known = &self.first[self.read..];
        if known.is_empty() {
            return Pin::new(&mut self.stream).poll_read(context, out);
        }
        let count = known.len().min(out.remaining());
        out.put_slice(&known[..count]);
        self.read += count;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
