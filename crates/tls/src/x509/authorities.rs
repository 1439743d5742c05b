//! The trusted certificates, and the search for a chain from another certificate to one of them.

use rustls::CertificateError;
use rustls_pki_types::{CertificateDer, SignatureVerificationAlgorithm};

use super::certificate::{Certificate, PublicKey, Signed};
use super::der::{self, Der, Tag};
use super::extensions::{FOR_ANYTHING, FOR_CLIENTS, FOR_SERVERS};
use super::refusal::Refusal;

/// Limits the search for issuers of one certificate. An issuer that the other side has sent costs more, because anybody
/// can send certificates that take long to verify.
const ATTEMPTS: u32 = 100;
const PRICE_OF_SENT: u32 = 5;

/// Signatures with shorter RSA keys are not accepted.
const RSA_BITS_MIN: usize = 2048;

/// The role of the certificate's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Server,
    Client,
}

/// The supported signature algorithms.
pub(crate) type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

/// Certificates that are trusted.
#[derive(Debug)]
pub(crate) struct Authorities {
    trusted: Vec<Trusted>,
    /// The file that they come from, for messages.
    place: String,
    algorithms: Algorithms,
}

#[derive(Debug)]
struct Trusted {
    certificate: CertificateDer<'static>,
    subject: Vec<u8>,
}

impl Authorities {
    /// Reads the certificates of a file.
    ///
    /// # Errors
    /// Which certificate cannot be read.
    pub(crate) fn new(
        certificates: Vec<CertificateDer<'static>>,
        place: String,
        algorithms: Algorithms,
    ) -> Result<Authorities, String> {
        let mut trusted = Vec::with_capacity(certificates.len());
        for (number, certificate) in certificates.into_iter().enumerate() {
            let read = Certificate::read(&certificate);
            let read = read.map_err(|part| {
                format!("certificate {} in the file cannot be parsed: {part} is malformed", number + 1)
            })?;
            let subject = read.subject.to_vec();
            trusted.push(Trusted { certificate, subject });
        }
        Ok(Authorities { trusted, place, algorithms })
    }

    /// The subjects of the certificates, in DER.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = &[u8]> {
        self.trusted.iter().map(|trusted| &trusted.subject[..])
    }

    pub(super) fn named<'a>(&'a self, subject: &'a [u8]) -> impl Iterator<Item = Certificate<'a>> {
        let same = self.trusted.iter().filter(move |trusted| trusted.subject == subject);
        same.filter_map(|trusted| Certificate::read(&trusted.certificate).ok())
    }

    pub(super) fn algorithms(&self) -> Algorithms {
        self.algorithms
    }

    pub(super) fn place(&self) -> &str {
        &self.place
    }

    /// Verifies a certificate. `others` came with it and are not trusted by themselves. Returns the chain from the
    /// certificate to a trusted one.
    ///
    /// # Errors
    /// Why the certificate is not accepted.
    pub(crate) fn verify<'a>(
        &'a self,
        certificate: Certificate<'a>,
        others: &'a [Certificate<'a>],
        purpose: Purpose,
        now: i64,
    ) -> Result<Vec<Certificate<'a>>, Refusal> {
        self.verify_at(certificate, others, purpose, Some(now))
    }

    /// The same. Without a time, validity periods are ignored.
    pub(crate) fn verify_at<'a>(
        &'a self,
        certificate: Certificate<'a>,
        others: &'a [Certificate<'a>],
        purpose: Purpose,
        now: Option<i64>,
    ) -> Result<Vec<Certificate<'a>>, Refusal> {
        is_valid(&certificate, now)?;
        let mut search = Search { authorities: self, others, purpose, now, attempts: ATTEMPTS, reason: None };
        let itself = self.trusted.iter().any(|trusted| &*trusted.certificate == certificate.whole);
        let mut chain = vec![certificate];
        if itself {
            return allows(&chain, purpose).map(|()| chain);
        }
        if search.extend(&mut chain) {
            return Ok(chain);
        }
        Err(search.reason.map_or_else(|| self.unknown(&chain[0], others), |(_, reason)| reason))
    }

    fn unknown(&self, certificate: &Certificate<'_>, others: &[Certificate<'_>]) -> Refusal {
        let (name, place) = (certificate.name(), &self.place);
        // The last issuer of the certificates that were sent is the one that is missing here.
        let mut last = certificate;
        for _ in others {
            let next = others.iter().find(|other| other.subject == last.issuer && other.subject != last.subject);
            last = next.unwrap_or(last);
        }
        let is_self_signed = certificate.issuer == certificate.subject;
        let text = if is_self_signed {
            format!("the certificate {name} is self-signed and is not in {place}: to trust it, add it to that file")
        } else {
            let issuer = super::subject::show(last.issuer);
            format!(
                "the certificate {name} was issued by an unknown authority: {issuer:?} is not in {place}. Add that \
                 CA's certificate to the file, or use a certificate issued by a trusted CA"
            )
        };
        Refusal { is_self_signed, ..Refusal::new(CertificateError::UnknownIssuer, text) }
    }
}

/// A search for issuers.
struct Search<'a> {
    authorities: &'a Authorities,
    others: &'a [Certificate<'a>],
    purpose: Purpose,
    now: Option<i64>,
    attempts: u32,
    /// The error on the chain that got furthest, and how far it got.
    reason: Option<(u8, Refusal)>,
}

impl<'a> Search<'a> {
    /// Searches for the issuer of the last certificate, and continues from there. Returns true if the chain ends at a
    /// trusted certificate.
    fn extend(&mut self, chain: &mut Vec<Certificate<'a>>) -> bool {
        let issuer = chain.last().map_or(&[][..], |last| last.issuer);
        let authorities = self.authorities;
        let trusted = authorities.named(issuer).map(|candidate| (candidate, true));
        let sent = self.others.iter().filter(|other| other.subject == issuer);
        for (candidate, is_trusted) in trusted.chain(sent.map(|candidate| (candidate.clone(), false))) {
            let price = if is_trusted { 1 } else { PRICE_OF_SENT };
            let Some(left) = self.attempts.checked_sub(price) else { return false };
            self.attempts = left;
            if chain.iter().any(|known| is_same(known, &candidate)) {
                continue;
            }
            if let Err((quality, reason)) = self.may_issue(&candidate, chain, is_trusted) {
                self.note(quality, reason);
                continue;
            }
            chain.push(candidate);
            if is_trusted {
                match allows(chain, self.purpose) {
                    Ok(()) => return true,
                    Err(reason) => self.note(3, reason),
                }
            } else if self.extend(chain) {
                return true;
            }
            chain.pop();
        }
        false
    }

    /// Keeps the error of the chain that got furthest.
    fn note(&mut self, quality: u8, reason: Refusal) {
        if self.reason.as_ref().is_none_or(|(best, _)| *best < quality) {
            self.reason = Some((quality, reason));
        }
    }

    /// Checks that a certificate with the right name has issued the last one of the chain, and was allowed to.
    fn may_issue(
        &self,
        issuer: &Certificate<'_>,
        chain: &[Certificate<'_>],
        is_trusted: bool,
    ) -> Result<(), (u8, Refusal)> {
        let Some(child) = chain.last() else { return Ok(()) };
        if let Some(reason) = self.verify_signature(child, issuer, is_trusted) {
            return Err((1, reason));
        }
        let extensions = &issuer.extensions;
        let refuse = |kind, problem: &str| {
            let text = format!("the certificate {} was issued by {}, {problem}", child.name(), issuer.name());
            Err((2, Refusal::new(kind, text)))
        };
        // Before version 3, certificates could not say whether they belong to an authority. Such a certificate counts
        // as one if it is in the file.
        let is_authority = extensions.authority.unwrap_or(is_trusted && issuer.version < 3);
        if !is_authority {
            return refuse(
                CertificateError::UnknownIssuer,
                "which is not a certificate authority (basicConstraints without CA:TRUE)",
            );
        }
        if extensions.signs == Some(false) {
            return refuse(
                CertificateError::UnknownIssuer,
                "whose key is not allowed to sign certificates (keyUsage without keyCertSign)",
            );
        }
        is_valid(issuer, self.now).map_err(|reason| (2, reason))?;
        let between = u64::try_from(chain.len() - 1).unwrap_or(u64::MAX);
        if extensions.path_length.is_some_and(|most| between > most) {
            return refuse(
                CertificateError::UnknownIssuer,
                "whose path length constraint (pathlen) does not allow this many intermediate CAs",
            );
        }
        Ok(())
    }

    fn verify_signature(&self, child: &Certificate<'_>, issuer: &Certificate<'_>, is_trusted: bool) -> Option<Refusal> {
        match verify(&child.signed, &issuer.key, self.authorities.algorithms) {
            Verified::Yes => None,
            Verified::Unsupported => Some(Refusal::algorithm(child, issuer)),
            Verified::No => {
                let (name, by, place) = (child.name(), issuer.name(), &self.authorities.place);
                let text = match rsa_bits(&issuer.key).filter(|bits| *bits < RSA_BITS_MIN) {
                    Some(bits) => format!(
                        "the CA {by} has an RSA key of {bits} bits, which is too short: use a key of at least \
                         {RSA_BITS_MIN} bits"
                    ),
                    None if is_trusted => format!(
                        "the certificate {name} names {by} as its issuer, but was not signed by the CA of that name in \
                         {place}. The CA was probably regenerated with a new key: reissue the certificate, or add the \
                         previous CA certificate to the file"
                    ),
                    None => format!("the certificate {name} was not signed by the issuer {by} in its chain"),
                };
                Some(Refusal::new(CertificateError::UnknownIssuer, text))
            }
        }
    }
}

/// The result of checking a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verified {
    Yes,
    No,
    Unsupported,
}

pub(super) fn verify(signed: &Signed<'_>, key: &PublicKey<'_>, algorithms: Algorithms) -> Verified {
    let fits = |algorithm: &&&dyn SignatureVerificationAlgorithm| {
        algorithm.signature_alg_id().as_ref() == signed.algorithm
            && algorithm.public_key_alg_id().as_ref() == key.algorithm
    };
    match algorithms.iter().find(fits) {
        None => Verified::Unsupported,
        Some(algorithm) if algorithm.verify_signature(key.bits, signed.message, signed.signature).is_ok() => {
            Verified::Yes
        }
        Some(_) => Verified::No,
    }
}

/// The length of an RSA key in bits.
pub(crate) fn rsa_bits(key: &PublicKey<'_>) -> Option<usize> {
    let is_rsa = key.algorithm == rustls_pki_types::alg_id::RSA_ENCRYPTION.as_ref();
    let modulus = Der::new(key.bits).enter(Tag::Sequence).filter(|_| is_rsa)?.expect(Tag::Integer)?;
    let digits = der::without_zeros(modulus);
    Some(digits.len() * 8 - digits.first().map_or(0, |first| first.leading_zeros() as usize))
}

/// Two certificates with the same subject, key and names count as one, so that the search cannot run in a circle.
fn is_same(one: &Certificate<'_>, other: &Certificate<'_>) -> bool {
    let names = |certificate: &Certificate<'_>| certificate.extensions.names.as_ref().map(super::names::Names::list);
    one.subject == other.subject && one.key.info == other.key.info && names(one) == names(other)
}

/// Checks that every certificate of a chain must pass.
fn is_valid(certificate: &Certificate<'_>, now: Option<i64>) -> Result<(), Refusal> {
    if let Some(unknown) = &certificate.extensions.unknown {
        return Err(Refusal::extension(certificate, unknown));
    }
    let Some(now) = now else { return Ok(()) };
    if (certificate.not_before..=certificate.not_after).contains(&now) {
        Ok(())
    } else {
        Err(Refusal::time(certificate, now))
    }
}

/// Checks that all certificates of a complete chain allow the purpose of the first one, and its names.
fn allows(chain: &[Certificate<'_>], purpose: Purpose) -> Result<(), Refusal> {
    let (wanted, word, whom) = match purpose {
        Purpose::Server => (FOR_SERVERS, "serverAuth", "a server"),
        Purpose::Client => (FOR_CLIENTS, "clientAuth", "a client"),
    };
    for certificate in chain {
        let usages = &certificate.extensions.usages;
        if !usages.is_empty() && !usages.iter().any(|usage| [wanted, FOR_ANYTHING].contains(usage)) {
            let name = certificate.name();
            let text = format!(
                "the certificate {name} cannot be used by {whom}: its extended key usage lacks {word}; reissue it with \
                 {word}, or without the extended key usage extension"
            );
            return Err(Refusal::new(CertificateError::InvalidPurpose, text));
        }
    }
    for (at, certificate) in chain.iter().enumerate() {
        let Some(names) = &certificate.extensions.names else { continue };
        for issuer in &chain[at + 1..] {
            if let Some(Err(name)) = issuer.extensions.constraints.as_ref().map(|constraints| constraints.allow(names))
            {
                let by = issuer.name();
                let text = format!(
                    "the certificate {} is valid for {name:?}, but the CA {by} is not allowed to issue certificates \
                     for that name (nameConstraints)",
                    certificate.name()
                );
                return Err(Refusal::new(CertificateError::NotValidForName, text));
            }
        }
    }
    Ok(())
}
