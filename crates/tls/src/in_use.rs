//! Finds the certificates whose expiry would stop new connections.
//!
//! Files often contain more than that: a CA bundle keeps retired CAs, or has a renewed CA beside its predecessor.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls_pki_types::CertificateDer;

use crate::reload::Reloading;
use crate::rules::Trust;
use crate::x509::Certificate;
use crate::{TlsError, Validity, files};

/// A certificate that an [`Acceptor`](crate::Acceptor) or a [`Connector`](crate::Connector) has loaded and relies on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateInUse {
    /// The flag that names the file, without dashes.
    pub flag: &'static str,
    /// The file from which the certificate was loaded.
    pub file: PathBuf,
    /// Its name and validity period.
    pub validity: Validity,
    /// Set if the files have changed since, but their new contents cannot be loaded.
    pub reload_error: Option<String>,
    /// When the files last changed, in seconds since 1970.
    pub changed_at: i64,
}

/// A file, and the flag that names it.
pub(crate) type Source<'a> = (&'static str, Option<&'a Path>);

struct Loaded<'a> {
    certificate: Certificate<'a>,
    described: CertificateInUse,
}

/// Returns the certificate that belongs to the key, followed by its issuers up to a trusted CA.
pub(crate) fn read(cert: Source<'_>, key: Source<'_>, ca: Source<'_>) -> Result<Vec<CertificateInUse>, TlsError> {
    let chain = match cert.1.zip(key.1) {
        Some((cert_file, key_file)) => files::identity((cert.0, cert_file), (key.0, key_file))?.cert.clone(),
        None => Vec::new(),
    };
    let bundle = ca.1.map(|path| files::certificates(ca.0, path)).transpose()?.unwrap_or_default();
    let chain = parse(&chain, cert);
    let bundle = parse(&bundle, ca);

    let mut in_use = Vec::new();
    let mut next = chain.first();
    // A self-signed certificate is its own issuer, and CAs may sign each other.
    while let Some(current) = next.filter(|next| !in_use.contains(&next.described)) {
        in_use.push(current.described.clone());
        let is_issuer = |other: &&Loaded<'_>| other.certificate.subject == current.certificate.issuer;
        if let Some(trusted) = last_to_expire(bundle.iter().filter(is_issuer)) {
            in_use.push(trusted.described.clone());
            return Ok(in_use);
        }
        next = last_to_expire(chain.iter().filter(is_issuer));
    }
    // The other side uses a different CA. Whichever it is, nothing can be verified once the whole bundle has expired.
    in_use.extend(last_to_expire(bundle.iter()).map(|trusted| trusted.described.clone()));
    Ok(in_use)
}

fn parse<'a>(certificates: &'a [CertificateDer<'static>], (flag, file): Source<'_>) -> Vec<Loaded<'a>> {
    let parse_one = |der: &'a CertificateDer<'static>| {
        let described = CertificateInUse {
            flag,
            file: file?.into(),
            validity: Validity::of(der)?,
            reload_error: None,
            changed_at: 0,
        };
        Some(Loaded { certificate: Certificate::read(der).ok()?, described })
    };
    certificates.iter().filter_map(parse_one).collect()
}

fn last_to_expire<'l, 'a>(candidates: impl Iterator<Item = &'l Loaded<'a>>) -> Option<&'l Loaded<'a>> {
    candidates.max_by_key(|candidate| candidate.certificate.not_after)
}

/// A TLS configuration, and the certificates in it.
pub(crate) struct WithCertificates<Config> {
    pub config: Arc<Config>,
    pub certificates: Vec<CertificateInUse>,
    /// `None` if the other side's certificate is not verified.
    pub trust: Option<Arc<Trust>>,
}

impl<Config> Reloading<Arc<WithCertificates<Config>>> {
    /// The certificates that the next connection would use.
    pub(crate) fn certificates(&self) -> Vec<CertificateInUse> {
        let mut certificates = self.get().certificates.clone();
        for certificate in &mut certificates {
            certificate.reload_error = self.error();
            certificate.changed_at = self.changed_at();
        }
        certificates
    }
}
