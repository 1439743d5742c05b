//! A TLS connection that any thread can read and write without waiting, like a plain socket.
//!
//! The thread that writes also encrypts, and passes the records directly to the system, without another task or copy.
//! Records that the system does not accept stay in a bounded buffer until [`TlsSocket::try_flush`].

use std::io::{self, BufRead, ErrorKind, IoSlice, Read, Write};

use bytes::BytesMut;
use kontiki_sync::{Mutex, MutexGuard};
use rustls::Connection;
use tokio_rustls::{client, server};

use crate::PlainSocket;

/// Largest number of encrypted bytes that may wait for the system.
const UNSENT_BYTES_MAX: usize = 256 << 10;

/// An open TLS connection.
pub struct TlsSocket {
    plain: PlainSocket,
    connection: Mutex<Connection>,
}

impl<S: Into<PlainSocket>> From<client::TlsStream<S>> for TlsSocket {
    fn from(stream: client::TlsStream<S>) -> TlsSocket {
        let (plain, connection) = stream.into_inner();
        TlsSocket::new(plain.into(), connection.into())
    }
}

impl<S: Into<PlainSocket>> From<server::TlsStream<S>> for TlsSocket {
    fn from(stream: server::TlsStream<S>) -> TlsSocket {
        let (plain, connection) = stream.into_inner();
        TlsSocket::new(plain.into(), connection.into())
    }
}

impl TlsSocket {
    fn new(plain: PlainSocket, mut connection: Connection) -> TlsSocket {
        connection.set_buffer_limit(Some(UNSENT_BYTES_MAX));
        TlsSocket { plain, connection: Mutex::new(connection) }
    }

    /// Discards the TLS session, with any bytes that it has buffered, and returns the open socket. This is for
    /// Kontiki's own crates, and may change.
    #[doc(hidden)]
    #[must_use]
    pub fn into_plain(self) -> PlainSocket {
        self.plain
    }

    /// Writes as much as there is room for. The accepted bytes are sent now, or with the next write or flush.
    ///
    /// # Errors
    /// `WouldBlock` while earlier bytes are waiting, and the errors that end the connection.
    pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut connection = self.lock();
        if !self.send(&mut connection)? {
            return Err(ErrorKind::WouldBlock.into());
        }
        let taken = connection.writer().write_vectored(slices)?;
        self.send(&mut connection)?;
        Ok(taken)
    }

    /// Sends the bytes that are waiting. Returns false if the system does not accept all of them now.
    ///
    /// # Errors
    /// Errors that end the connection.
    pub fn try_flush(&self) -> io::Result<bool> {
        self.send(&mut self.lock())
    }

    /// Reads available bytes, as many as the buffer has room for. Returns zero at the end of the connection.
    ///
    /// # Errors
    /// `WouldBlock` if nothing has arrived, errors that end the connection, and invalid records.
    pub fn try_read_buf(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        let mut guard = self.lock();
        let connection = &mut *guard;
        let before = buffer.len();
        loop {
            let room = buffer.capacity() - buffer.len();
            let ended = match connection.reader().fill_buf() {
                Ok([]) => true,
                Ok(plain) if room > 0 => {
                    let taken = plain.len().min(room);
                    buffer.extend_from_slice(&plain[..taken]);
                    connection.reader().consume(taken);
                    continue;
                }
                Ok(_) => true,
                Err(error) if error.kind() == ErrorKind::WouldBlock => false,
                Err(_) if buffer.len() > before => true,
                Err(error) => return Err(error),
            };
            if ended {
                return Ok(buffer.len() - before);
            }
            match connection.read_tls(&mut Plain(&self.plain)) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock && buffer.len() > before => {
                    return Ok(buffer.len() - before);
                }
                Err(error) => return Err(error),
            }
            let processed = connection.process_new_packets();
            // This answers a key update, or sends an alert if the other side made an error.
            if connection.wants_write() {
                self.send(connection)?;
            }
            processed.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
        }
    }

    /// Returns when bytes may have arrived. Call it after [`TlsSocket::try_read_buf`] has returned `WouldBlock`.
    ///
    /// # Errors
    /// Errors of the system.
    pub async fn readable(&self) -> io::Result<()> {
        self.plain.readable().await
    }

    /// Returns when the system may accept bytes.
    ///
    /// # Errors
    /// Errors of the system.
    pub async fn writable(&self) -> io::Result<()> {
        self.plain.writable().await
    }

    fn send(&self, connection: &mut Connection) -> io::Result<bool> {
        while connection.wants_write() {
            match connection.write_tls(&mut Plain(&self.plain)) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    fn lock(&self) -> MutexGuard<'_, Connection> {
        self.connection.lock()
    }
}

impl std::fmt::Debug for TlsSocket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsSocket").field("plain", &self.plain).finish_non_exhaustive()
    }
}

/// The socket with the traits that rustls needs.
struct Plain<'a>(&'a PlainSocket);

impl Read for Plain<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for Plain<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
