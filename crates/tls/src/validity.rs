//! The times of validity of certificates, for programs that warn before one expires.

use std::path::Path;

use crate::x509::Certificate;
use crate::{ClientStream, TlsError, files};

/// When a certificate is valid. This says nothing about whether it can be trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Validity {
    /// A name for messages: the subject, or else the alternative names or the serial number.
    pub name: String,
    /// The beginning, in seconds since 1970.
    pub not_before: i64,
    /// The end, in seconds since 1970.
    pub not_after: i64,
}

impl Validity {
    /// Reads all certificates of a PEM file. `flag` is the flag that names the file.
    ///
    /// # Errors
    /// If the file cannot be read, has no certificate, or has only malformed ones.
    pub fn in_file(flag: &'static str, path: &Path) -> Result<Vec<Validity>, TlsError> {
        let found: Vec<Validity> =
            files::certificates(flag, path)?.iter().filter_map(|der| Validity::of(der)).collect();
        if found.is_empty() {
            return Err(TlsError::file(flag, path, "the file contains no certificate that can be parsed"));
        }
        Ok(found)
    }

    /// The certificates that the server of a connection has presented, its own one first.
    pub fn presented<IO>(stream: &ClientStream<IO>) -> Vec<Validity> {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        chain.iter().filter_map(|der| Validity::of(der)).collect()
    }

    pub(crate) fn of(der: &[u8]) -> Option<Validity> {
        let certificate = Certificate::read(der).ok()?;
        Some(Validity {
            name: certificate.name(),
            not_before: certificate.not_before,
            not_after: certificate.not_after,
        })
    }
}
