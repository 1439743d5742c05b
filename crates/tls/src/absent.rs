//! What connections between members name of TLS, in a build without it. No acceptor or connector can exist.
#![allow(missing_docs, reason = "the types with the feature `rustls` have it")]

use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::time::Duration;

use bytes::BytesMut;

use crate::{HandshakeError, TlsUsage, TrustWithdrawn};

pub type ClientStream<IO> = IO;

#[derive(Debug)]
pub struct Accepted<IO> {
    pub stream: IO,
}

#[derive(Debug)]
pub struct Acceptor(Infallible);

impl Acceptor {
    pub fn watch<IO>(&self, _io: &IO) -> TrustWatch {
        match self.0 {}
    }

    pub fn expiry(&self) -> Option<std::time::SystemTime> {
        match self.0 {}
    }

    pub fn allows_plaintext(&self) -> bool {
        match self.0 {}
    }

    pub async fn accept<IO>(&self, _io: IO, _limit: Duration) -> Result<Accepted<IO>, HandshakeError> {
        match self.0 {}
    }

    pub async fn check_address<IO>(&self, _io: &IO, _from: IpAddr, _hosts: &[String]) -> Result<(), HandshakeError> {
        match self.0 {}
    }
}

#[derive(Debug)]
pub struct Connector(Infallible);

impl Connector {
    pub fn watch<IO>(&self, _io: &IO) -> TrustWatch {
        match self.0 {}
    }

    pub fn usage(&self) -> TlsUsage {
        match self.0 {}
    }

    pub fn source(&self) -> Option<IpAddr> {
        match self.0 {}
    }

    pub async fn connect<IO>(&self, _host: &str, _io: IO, _limit: Duration) -> Result<IO, HandshakeError> {
        match self.0 {}
    }
}

#[derive(Debug)]
pub struct TlsSocket(Infallible);

impl From<crate::PlainSocket> for TlsSocket {
    fn from(_: crate::PlainSocket) -> TlsSocket {
        unreachable!("only an acceptor or a connector makes a stream with TLS")
    }
}

impl TlsSocket {
    pub fn into_plain(self) -> crate::PlainSocket {
        match self.0 {}
    }

    pub fn try_write_vectored(&self, _slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self.0 {}
    }

    pub fn try_flush(&self) -> io::Result<bool> {
        match self.0 {}
    }

    pub fn try_read_buf(&self, _buffer: &mut BytesMut) -> io::Result<usize> {
        match self.0 {}
    }

    pub async fn readable(&self) -> io::Result<()> {
        match self.0 {}
    }

    pub async fn writable(&self) -> io::Result<()> {
        match self.0 {}
    }
}

#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct TrustWatch(());

impl TrustWatch {
    pub async fn withdrawn(&self) -> TrustWithdrawn {
        std::future::pending().await
    }
}

pub fn explain(_error: &(dyn std::error::Error + 'static)) -> Option<String> {
    None
}
