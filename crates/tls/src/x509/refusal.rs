//! Why a certificate is not accepted, with advice for the operator.

use rustls::CertificateError;

use super::certificate::Certificate;
use super::{der, time};

/// The reason, for both sides of the connection.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Refusal {
    /// The reason for the other side, which TLS limits to a short list.
    pub(crate) kind: CertificateError,
    /// The reason for this side's messages: the certificate, the problem, and how to solve it.
    pub(crate) text: String,
    /// True if the certificate is not trusted, and has no authority but itself.
    pub(crate) is_self_signed: bool,
}

impl Refusal {
    pub(crate) fn new(kind: CertificateError, text: impl Into<String>) -> Refusal {
        Refusal { kind, text: text.into(), is_self_signed: false }
    }

    pub(crate) fn unreadable(part: &str) -> Refusal {
        Refusal::new(CertificateError::BadEncoding, format!("the certificate cannot be parsed: {part} is malformed"))
    }

    /// The certificate is expired or not valid yet.
    pub(super) fn time(certificate: &Certificate<'_>, now: i64) -> Refusal {
        let name = certificate.name();
        let now_text = time::show(now);
        if now < certificate.not_before {
            let from = time::show(certificate.not_before);
            let text = format!(
                "the certificate {name} is not valid before {from} (the current time is {now_text}): check the clocks"
            );
            return Refusal::new(CertificateError::NotValidYet, text);
        }
        let until = time::show(certificate.not_after);
        let text = format!("the certificate {name} expired on {until} (the current time is {now_text}): renew it");
        Refusal::new(CertificateError::Expired, text)
    }

    /// A critical extension is not supported.
    pub(super) fn extension(certificate: &Certificate<'_>, unknown: &str) -> Refusal {
        let name = certificate.name();
        let text = format!("the certificate {name} has the unsupported critical extension {unknown}");
        Refusal::new(CertificateError::UnhandledCriticalExtension, text)
    }

    /// The certificate is for other names.
    pub(crate) fn name(certificate: &Certificate<'_>, host: &str) -> Refusal {
        let name = certificate.name();
        let names = certificate.extensions.names.as_ref();
        let as_text = names.is_some_and(|names| names.hosts.contains(&host));
        let text = match names.map(super::names::Names::list).filter(|list| !list.is_empty()) {
            Some(_) if as_text => format!(
                "the certificate {name} lists the IP address {host} as a DNS name (DNS:{host}), which is not accepted: \
                 reissue it with IP:{host}"
            ),
            Some(list) => format!(
                "the certificate {name} is valid for {list}, not for {host}: connect using one of those names, or \
                 reissue the certificate with {host} as a subject alternative name"
            ),
            None => format!(
                "the certificate {name} has no subject alternative names (subjectAltName), and the common name is not \
                 used for host verification: reissue it with {host} as a subject alternative name"
            ),
        };
        Refusal::new(CertificateError::NotValidForName, text)
    }

    /// The signature's algorithm is not supported.
    pub(super) fn algorithm(certificate: &Certificate<'_>, issuer: &Certificate<'_>) -> Refusal {
        let algorithm =
            der::Der::new(certificate.signed.algorithm).expect(der::Tag::ObjectIdentifier).unwrap_or_default();
        let method = match der::dotted(algorithm).as_str() {
            "1.2.840.113549.1.1.4" => "with MD5, which is no longer secure".to_owned(),
            "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" => "with SHA-1, which is no longer secure".to_owned(),
            other => {
                format!("with the algorithm {other}, which is unsupported or does not match the issuer's key")
            }
        };
        let (name, by) = (certificate.name(), issuer.name());
        let text = format!("the certificate {name} was signed by {by} {method}: reissue it with SHA-256");
        Refusal::new(CertificateError::BadSignature, text)
    }
}
