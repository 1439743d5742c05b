//! Decides whose certificate is accepted: it must lead to a trusted authority, must not be revoked, and must have an
//! allowed name. All of this happens during the handshake, which fails if the certificate is refused.

use std::cell::RefCell;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::x509::der::{Der, Tag};
use crate::x509::{Authorities, Certificate, Purpose, Refusal, RevocationLists};
use crate::{Role, TlsError, TlsFiles, files, keys};

tokio::task_local! {
    /// Why the certificate in this task's handshake was refused. The error type of rustls has no field for it.
    static REASON: RefCell<Option<Refusal>>;
}

/// Runs a handshake. If it fails because of a certificate, the reason is returned as well.
pub(crate) async fn with_reason<T>(handshake: impl Future<Output = T>) -> (T, Option<Refusal>) {
    let whole = async {
        let result = handshake.await;
        (result, REASON.with(RefCell::take))
    };
    REASON.scope(RefCell::default(), whole).await
}

fn refuse(refusal: Refusal) -> Error {
    let kind = refusal.kind.clone();
    // Outside of `with_reason`, nobody needs the reason.
    let _ = REASON.try_with(|reason| reason.replace(Some(refusal)));
    Error::InvalidCertificate(kind)
}

/// The allowed names. An empty list allows all names of its kind.
#[derive(Debug)]
pub(crate) struct Rules {
    common_names: Vec<String>,
    hostnames: Vec<String>,
    flag: &'static str,
}

impl Rules {
    pub(crate) fn new(role: Role, files: &TlsFiles) -> Result<Rules, TlsError> {
        let flag = role.hostname_flag();
        if !files.allowed_cn.is_empty() && !files.allowed_hostname.is_empty() {
            return Err(TlsError::new(flag, "allowed common names and allowed host names cannot be combined"));
        }
        if let Some(text) = files.allowed_hostname.iter().find(|text| ServerName::try_from(text.as_str()).is_err()) {
            return Err(TlsError::new(flag, format!("{text:?} is not a valid host name or IP address")));
        }
        Ok(Rules { common_names: files.allowed_cn.clone(), hostnames: files.allowed_hostname.clone(), flag })
    }

    fn check(&self, certificate: &Certificate<'_>) -> Result<(), Refusal> {
        let refuse = |problem: String| {
            let text = format!("the certificate {} {problem}", certificate.name());
            Err(Refusal::new(CertificateError::ApplicationVerificationFailure, text))
        };
        if !self.common_names.is_empty() {
            let name = certificate.common_name().unwrap_or_default();
            if !self.common_names.contains(&name) {
                return refuse(format!("has the common name {name:?}, which is not allowed by --peer-cert-allowed-cn"));
            }
        }
        let names = certificate.extensions.names.as_ref();
        let fits = |host: &String| names.is_some_and(|names| names.include(host));
        if !self.hostnames.is_empty() && !self.hostnames.iter().any(fits) {
            return refuse(format!("has none of the allowed host names (--{})", self.flag));
        }
        Ok(())
    }
}

/// The trusted authorities, and the revoked certificates.
#[derive(Debug)]
pub(crate) struct Trust {
    authorities: Authorities,
    revoked: Option<RevocationLists>,
}

impl Trust {
    /// Trusts these authorities, except for the certificates in a file of revocation lists.
    pub(crate) fn new(role: Role, authorities: Authorities, crl_file: Option<&Path>) -> Result<Trust, TlsError> {
        let revoked = crl_file.map(|file| files::revocation_lists(role, file, &authorities)).transpose()?;
        Ok(Trust { authorities, revoked })
    }

    /// Checks the chain of an established connection. Validity periods are ignored: the certificate may have expired
    /// since the handshake, and its CA may have been renewed since then.
    pub(crate) fn recheck(&self, chain: &[CertificateDer<'_>], purpose: Purpose) -> Result<(), Refusal> {
        let Some((first, others)) = chain.split_first() else { return Ok(()) };
        let certificate = Certificate::read(first).map_err(Refusal::unreadable)?;
        self.check(&certificate, others, purpose, None)
    }

    /// The public keys of the CAs between a client's certificate and a trusted CA. `None` if no chain leads there.
    pub(crate) fn intermediate_keys(&self, presented: &[CertificateDer<'_>]) -> Option<Vec<Vec<u8>>> {
        let (first, others) = presented.split_first()?;
        let others: Vec<_> = others.iter().filter_map(|other| Certificate::read(other).ok()).collect();
        let mut chain =
            self.authorities.verify_at(Certificate::read(first).ok()?, &others, Purpose::Client, None).ok()?;
        chain.pop();
        Some(chain.iter().skip(1).map(|authority| authority.key.bits.to_vec()).collect())
    }

    fn check(
        &self,
        certificate: &Certificate<'_>,
        others: &[CertificateDer<'_>],
        purpose: Purpose,
        now: Option<UnixTime>,
    ) -> Result<(), Refusal> {
        // Certificates that cannot be read are ignored. If one of them is needed, the chain is incomplete.
        let others: Vec<_> = others.iter().filter_map(|other| Certificate::read(other).ok()).collect();
        let seconds = |now: UnixTime| i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let chain = match now {
            Some(now) => self.authorities.verify(certificate.clone(), &others, purpose, seconds(now))?,
            None => self.authorities.verify_at(certificate.clone(), &others, purpose, None)?,
        };
        match &self.revoked {
            Some(revoked) => revoked.check(&chain).and_then(|()| revoked.check(&others)),
            None => Ok(()),
        }
    }
}

/// Verifies the certificates of clients.
pub(crate) struct Clients {
    trust: Arc<Trust>,
    rules: Rules,
    /// The names of the authorities, which help a client to choose its certificate.
    hints: Vec<DistinguishedName>,
}

impl Clients {
    pub(crate) fn new(trust: Arc<Trust>, rules: Rules) -> Clients {
        let hint = |subject| Der::new(subject).expect(Tag::Sequence).map(DistinguishedName::in_sequence);
        let hints = trust.authorities.subjects().filter_map(hint).collect();
        Clients { trust, rules, hints }
    }
}

impl fmt::Debug for Clients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clients").field("rules", &self.rules).finish_non_exhaustive()
    }
}

fn read<'a>(certificate: &'a CertificateDer<'_>) -> Result<Certificate<'a>, Error> {
    Certificate::read(certificate).map_err(|part| refuse(Refusal::unreadable(part)))
}

/// Verifies the signature of a TLS 1.2 handshake. The function in rustls does not read certificates of version 1.
fn verify_tls12(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let key = read(certificate)?.key;
    let known = keys::algorithms();
    let of_scheme = known.mapping.iter().find(|(scheme, _)| *scheme == signature.scheme);
    let fitting = of_scheme.and_then(|(_, algorithms)| {
        algorithms.iter().find(|algorithm| algorithm.public_key_alg_id().as_ref() == key.algorithm)
    });
    match fitting {
        Some(algorithm) if algorithm.verify_signature(key.bits, message, signature.signature()).is_ok() => {
            Ok(HandshakeSignatureValid::assertion())
        }
        _ => Err(Error::InvalidCertificate(CertificateError::BadSignature)),
    }
}

fn verify_tls13(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let key = SubjectPublicKeyInfoDer::from(read(certificate)?.key.info);
    rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signature, &keys::algorithms())
}

/// The methods that both kinds of verifiers have: they check the signature of a handshake.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12(message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13(message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            keys::algorithms().supported_schemes()
        }
    };
}

impl ClientCertVerifier for Clients {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let certificate = read(end_entity)?;
        let trusted = self.trust.check(&certificate, intermediates, Purpose::Client, Some(now));
        trusted.and_then(|()| self.rules.check(&certificate)).map_err(refuse)?;
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub(crate) struct Servers {
    /// None accepts any certificate, which is necessary for self-signed ones.
    pub(crate) trust: Option<Arc<Trust>>,
    pub(crate) rules: Rules,
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = read(end_entity)?;
        if let Some(trust) = &self.trust {
            trust.check(&certificate, intermediates, Purpose::Server, Some(now)).map_err(refuse)?;
            let host = server_name.to_str();
            if !certificate.extensions.names.as_ref().is_some_and(|names| names.include(&host)) {
                return Err(refuse(Refusal::name(&certificate, &host)));
            }
        }
        self.rules.check(&certificate).map_err(refuse)?;
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}
