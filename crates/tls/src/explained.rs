//! A client's connection that reports why the other side ended it.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::client::TlsStream;

use crate::{CertificateProblem, explain};

/// A TLS connection whose errors report why a certificate was refused.
///
/// In TLS 1.3, a client learns this only after its handshake, when it reads. A client that writes first would only see
/// a broken pipe. In that case this type reads to find the reason.
#[derive(Debug)]
pub struct Explained<IO> {
    stream: TlsStream<IO>,
    /// True after the first bytes from the other side, which prove that it accepted the certificate.
    is_accepted: bool,
    problem: Option<Arc<OnceLock<CertificateProblem>>>,
}

impl<IO> From<TlsStream<IO>> for Explained<IO> {
    fn from(stream: TlsStream<IO>) -> Explained<IO> {
        Explained { stream, is_accepted: false, problem: None }
    }
}

impl<IO> Explained<IO> {
    /// Also notes in `problem` if the other side refuses the certificate or wants one. HTTP/2 libraries take over the
    /// connection and pass on only the text of its errors, so the type needs another way to the caller.
    #[must_use]
    pub fn noting(self, problem: Arc<OnceLock<CertificateProblem>>) -> Explained<IO> {
        Explained { problem: Some(problem), ..self }
    }

    fn with_reason(&self, error: io::Error) -> io::Error {
        if let (Some(noted), Some(problem)) = (&self.problem, CertificateProblem::reported_in(&error)) {
            noted.get_or_init(|| problem);
        }
        match explain(&error) {
            Some(reason) => io::Error::new(error.kind(), reason),
            None => error,
        }
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> Explained<IO> {
    /// The reason that the other side has sent, or else the error of the write.
    fn reason(&mut self, context: &mut Context<'_>, error: io::Error) -> io::Error {
        if self.is_accepted {
            return error;
        }
        let mut space = [0; 1];
        match Pin::new(&mut self.stream).poll_read(context, &mut ReadBuf::new(&mut space)) {
            Poll::Ready(Err(found)) if explain(&found).is_some() => self.with_reason(found),
            _ => error,
        }
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncRead for Explained<IO> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer)).map_err(|error| self.with_reason(error))?;
        self.is_accepted |= buffer.filled().len() > before;
        Poll::Ready(Ok(()))
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Explained<IO> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes));
        Poll::Ready(written.map_err(|error| self.reason(cx, error)))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = ready!(Pin::new(&mut self.stream).poll_flush(cx));
        Poll::Ready(flushed.map_err(|error| self.reason(cx, error)))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
