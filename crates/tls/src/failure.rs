//! Explains the errors of rustls.

use std::io;
use std::path::Path;

use rustls::AlertDescription;

use crate::error::{HandshakeError, TlsError};
use crate::x509::Refusal;

impl TlsError {
    pub(crate) fn new(flag: &'static str, problem: impl Into<String>) -> TlsError {
        TlsError { flag, problem: problem.into() }
    }

    pub(crate) fn file(flag: &'static str, path: &Path, problem: impl std::fmt::Display) -> TlsError {
        TlsError::new(flag, format!("{}: {problem}", path.display()))
    }
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> HandshakeError {
        let reason = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
        match reason {
            Some(rustls::Error::InvalidMessage(
                rustls::InvalidMessage::InvalidContentType | rustls::InvalidMessage::UnknownProtocolVersion,
            )) => HandshakeError::NotTls,
            Some(rustls::Error::AlertReceived(alert)) => HandshakeError::Failed(told(*alert, None)),
            Some(rustls::Error::NoCertificatesPresented) => HandshakeError::Failed(
                "the client presented no certificate, but this server requires one (--client-cert-auth, \
                 --trusted-ca-file): pass --cert and --key to etcdctl, kontiki or curl"
                    .to_owned(),
            ),
            Some(reason) => HandshakeError::Failed(reason.to_string()),
            None if matches!(
                error.kind(),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe
            ) =>
            {
                HandshakeError::Closed
            }
            None => HandshakeError::Failed(error.to_string()),
        }
    }
}

impl HandshakeError {
    /// Converts the error of a handshake. `reason` is the reason that this side found, `shown` the certificate that it
    /// sent.
    pub(crate) fn of(error: io::Error, reason: Option<Refusal>, shown: Option<&str>) -> HandshakeError {
        match (reason, alert(&error)) {
            (Some(reason), _) => HandshakeError::Failed(reason.text),
            (None, Some(alert)) => HandshakeError::Failed(told(alert, shown)),
            (None, None) => error.into(),
        }
    }
}

/// Why a connection could not be opened, for callers that give advice of their own.
#[derive(Debug)]
#[non_exhaustive]
pub struct HandshakeFailure {
    /// The error.
    pub error: HandshakeError,
    /// The problem with a certificate, if it is one of these.
    pub certificate: Option<CertificateProblem>,
}

impl From<HandshakeError> for HandshakeFailure {
    fn from(error: HandshakeError) -> HandshakeFailure {
        HandshakeFailure { error, certificate: None }
    }
}

/// A problem with a certificate that has ended a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CertificateProblem {
    /// The other side's certificate is signed by itself, and is not trusted here.
    SelfSigned,
    /// The other side wants a certificate, and none was shown.
    Wanted,
    /// The other side does not accept this side's certificate. Some servers also say this if none was shown.
    Refused,
}

impl CertificateProblem {
    /// The problem that the other side has reported with an alert.
    pub(crate) fn reported_in(error: &io::Error) -> Option<CertificateProblem> {
        match alert(error)? {
            AlertDescription::CertificateRequired => Some(CertificateProblem::Wanted),
            AlertDescription::UnknownCA
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateRevoked
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::AccessDenied
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown => Some(CertificateProblem::Refused),
            _ => None,
        }
    }
}

/// Explains an error on a TLS connection, if the other side has ended it with an alert. None for all other causes.
///
/// In TLS 1.3, a client learns only after its handshake that its certificate was refused: as an error when it reads or
/// writes.
#[must_use]
pub fn explain(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    alert(error).map(|alert| told(alert, None))
}

/// The alert from the other side that has caused an error.
fn alert(error: &(dyn std::error::Error + 'static)) -> Option<AlertDescription> {
    let mut next = Some(error);
    while let Some(error) = next {
        // `source()` of an io::Error skips the error that it contains.
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        let tls = inner.and_then(|inner| inner.downcast_ref()).or_else(|| error.downcast_ref::<rustls::Error>());
        if let Some(rustls::Error::AlertReceived(alert)) = tls {
            return Some(*alert);
        }
        next = match inner {
            Some(inner) => Some(inner),
            None => error.source(),
        };
    }
    None
}

/// Begins what [`explain`] says about a refused certificate. Programs get [`CertificateProblem`] instead.
pub const CERTIFICATE_REFUSED: &str = "the remote host rejected the local certificate";

/// Begins what it says about a missing one.
pub const CERTIFICATE_WANTED: &str = "the server requires a client certificate";

/// Explains an alert from the other side. `shown` is the certificate that it is about.
fn told(alert: AlertDescription, shown: Option<&str>) -> String {
    let shown = shown.map(|shown| format!(" {shown}")).unwrap_or_default();
    let certificate = format!("{CERTIFICATE_REFUSED}{shown}");
    match alert {
        AlertDescription::UnknownCA => {
            format!("{certificate}: the issuing certificate authority (CA) is not in the remote host's trusted CA file")
        }
        AlertDescription::CertificateExpired => {
            format!("{certificate}: the certificate has expired or is not yet valid; renew it, or check the clocks")
        }
        AlertDescription::CertificateRevoked => format!("{certificate}: the certificate has been revoked"),
        AlertDescription::UnsupportedCertificate => {
            format!("{certificate}: the certificate's extended key usage does not permit this use")
        }
        AlertDescription::AccessDenied => {
            format!("{certificate}: the certificate does not contain any of the names that the remote host allows")
        }
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
            format!(
                "{certificate}, possibly because of a name mismatch; see the remote host's log for details ({alert:?})"
            )
        }
        AlertDescription::CertificateRequired => {
            format!(
                "{CERTIFICATE_WANTED}, but none was presented: provide a client certificate and its key (--cert and \
                 --key)"
            )
        }
        AlertDescription::ProtocolVersion => {
            "the client and server have no TLS version in common (--tls-min-version, --tls-max-version)".to_owned()
        }
        AlertDescription::HandshakeFailure => {
            "the client and server have no cipher suite, TLS version or key type in common, or the server requires a \
             client certificate and none was presented"
                .to_owned()
        }
        other => format!("the remote host closed the connection with the TLS alert {other:?}"),
    }
}
