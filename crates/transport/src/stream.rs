//! A connection to a peer, with or without TLS. Any thread can write to it without waiting.

use std::io::{self, ErrorKind, IoSlice};

use bytes::BytesMut;
use kontiki_tls::{PlainSocket, TlsSocket, TrustWatch};
use tokio::io::AsyncReadExt;

/// An open connection.
#[derive(Debug)]
pub(crate) enum Stream {
    Plain(PlainSocket),
    Tls(Box<TlsSocket>, TrustWatch),
}

impl Stream {
    /// Tells when the peer's certificate is no longer trusted.
    pub(crate) fn trust(&self) -> TrustWatch {
        match self {
            Stream::Plain(_) => TrustWatch::default(),
            Stream::Tls(_, trust) => trust.clone(),
        }
    }

    /// The socket, without its TLS session.
    pub(crate) fn into_plain(self) -> PlainSocket {
        match self {
            Stream::Plain(plain) => plain,
            Stream::Tls(tls, _) => tls.into_plain(),
        }
    }

    pub(crate) fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Stream::Plain(plain) => plain.try_write_vectored(slices),
            Stream::Tls(tls, _) => tls.try_write_vectored(slices),
        }
    }

    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(plain) => plain.try_write(bytes),
            Stream::Tls(tls, _) => tls.try_write_vectored(&[IoSlice::new(bytes)]),
        }
    }

    /// Sends buffered bytes. Returns true if nothing is left.
    pub(crate) fn try_flush(&self) -> io::Result<bool> {
        match self {
            Stream::Plain(_) => Ok(true),
            Stream::Tls(tls, _) => tls.try_flush(),
        }
    }

    pub(crate) fn try_read_buf(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        match self {
            Stream::Plain(plain) => plain.try_read_buf(buffer),
            Stream::Tls(tls, _) => tls.try_read_buf(buffer),
        }
    }

    /// Waits for bytes. Returns zero at the end of the connection.
    pub(crate) async fn read_buf(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        let tls = match self {
            Stream::Plain(plain) => return plain.read_buf(buffer).await,
            Stream::Tls(tls, _) => tls,
        };
        loop {
            match tls.try_read_buf(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => tls.readable().await?,
                done => return done,
            }
        }
    }

    /// Writes all bytes, waiting for room.
    pub(crate) async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.try_write(bytes) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(written) => bytes = &bytes[written..],
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.writable().await?,
                Err(error) => return Err(error),
            }
        }
        while !self.try_flush()? {
            self.writable().await?;
        }
        Ok(())
    }

    pub(crate) async fn readable(&self) -> io::Result<()> {
        match self {
            Stream::Plain(plain) => plain.readable().await,
            Stream::Tls(tls, _) => tls.readable().await,
        }
    }

    pub(crate) async fn writable(&self) -> io::Result<()> {
        match self {
            Stream::Plain(plain) => plain.writable().await,
            Stream::Tls(tls, _) => tls.writable().await,
        }
    }
}
