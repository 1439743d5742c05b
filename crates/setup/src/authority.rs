//! A certificate authority (CA), and the certificates that it issues. All keys are ECDSA P-256, which every client supports.

use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kontiki_tls::{Validity, common_name_in};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SerialNumber,
};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use time::OffsetDateTime;

use crate::error::SetupError;

pub const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a CA is valid, which is also the limit for other certificates.
pub const AUTHORITY_LIFETIME: Duration = Duration::from_secs(3_650 * DAY.as_secs());
/// The clocks of other machines may be behind by this much.
const CLOCK_MARGIN: Duration = Duration::from_secs(60 * 60);

/// The period in which a certificate is valid.
#[derive(Clone, Copy, Debug)]
pub struct Period {
    pub start: OffsetDateTime,
    pub end: OffsetDateTime,
}

impl Period {
    /// For tenants and applications. The start decides whether a certificate belongs to an earlier tenant with the same name,
    /// or has been revoked, so it must be the time of issue.
    pub fn from_now(lifetime: Duration) -> Period {
        let now = OffsetDateTime::now_utc();
        Period { start: now, end: now + lifetime }
    }

    /// For certificates that must work at once on machines whose clocks are behind.
    pub fn backdated(lifetime: Duration) -> Period {
        let period = Period::from_now(lifetime);
        Period { start: period.start - CLOCK_MARGIN, ..period }
    }
}

/// Whom a certificate identifies.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    pub common_name: &'a str,
    /// The address at which a member accepts connections. A client has none.
    pub host: Option<&'a str>,
}

/// A certificate and its private key, as they are in their files.
pub struct Identity {
    pub common_name: String,
    pub period: Period,
    pub key: KeyPair,
}

impl Identity {
    /// Reads `STEM.crt` and `STEM.key`, and checks that they belong together.
    pub fn read(stem: &Path) -> Result<Identity, SetupError> {
        let (certificate_file, key_file) = (stem.with_extension("crt"), stem.with_extension("key"));
        let period = period_in(&certificate_file)?;
        let common_name = common_name_in(&certificate_file)
            .ok_or_else(|| SetupError::read(&certificate_file, "the certificate has no common name"))?;
        let key = PrivatePkcs8KeyDer::from_pem_slice(&read_pem(&key_file)?)
            .ok()
            .and_then(|key| KeyPair::try_from(&key).ok())
            .ok_or_else(|| {
                SetupError::read(&key_file, "the file contains no unencrypted private key in PKCS#8 format")
            })?;
        let certificate = CertificateDer::from_pem_slice(&read_pem(&certificate_file)?)
            .map_err(|error| SetupError::read(&certificate_file, error))?;
        let public_key = key.public_key_raw();
        if !certificate.windows(public_key.len()).any(|part| part == public_key) {
            return Err(SetupError::read(&key_file, format!("the key does not match {}", certificate_file.display())));
        }
        Ok(Identity { common_name, period, key })
    }
}

/// The validity of the first certificate in a file.
pub fn period_in(path: &Path) -> Result<Period, SetupError> {
    let all = Validity::in_file("dir", path).map_err(|error| {
        // The problem begins with the path.
        let prefix = format!("{}: ", path.display());
        SetupError::read(path, error.problem.trim_start_matches(&prefix).trim_start_matches("cannot be read: "))
    })?;
    let time = |seconds| OffsetDateTime::from_unix_timestamp(seconds).map_err(|error| SetupError::read(path, error));
    Ok(Period { start: time(all[0].not_before)?, end: time(all[0].not_after)? })
}

/// Decodes a file that an editor may have saved with a byte order mark or in UTF-16.
fn read_pem(path: &Path) -> Result<Vec<u8>, SetupError> {
    let bytes = std::fs::read(path).map_err(|error| SetupError::read(path, error))?;
    Ok(kontiki_cli::settings::decode(&bytes).into_bytes())
}

/// A CA with its private key.
pub struct Authority {
    identity: Identity,
    /// Its own certificate, in PEM.
    pub certificate: String,
}

impl Authority {
    pub fn create(common_name: String) -> Result<Authority, SetupError> {
        let identity =
            Identity { common_name, period: Period::backdated(AUTHORITY_LIFETIME), key: KeyPair::generate()? };
        Authority::self_signed(identity)
    }

    /// Reads `STEM.crt` and `STEM.key`.
    pub fn read(stem: &Path) -> Result<Authority, SetupError> {
        let identity = Identity::read(stem)?;
        let certificate = String::from_utf8_lossy(&read_pem(&stem.with_extension("crt"))?).into_owned();
        Ok(Authority { identity, certificate })
    }

    /// The same CA with a later expiry. Its name and key stay, so the old and the new certificate verify the same chains.
    pub fn renewed(self) -> Result<Authority, SetupError> {
        let period = Period { end: Period::from_now(AUTHORITY_LIFETIME).end, ..self.identity.period };
        Authority::self_signed(Identity { period, ..self.identity })
    }

    fn self_signed(identity: Identity) -> Result<Authority, SetupError> {
        let certificate = authority_parameters(&identity)?.self_signed(&identity.key)?;
        Ok(Authority { certificate: pem("CERTIFICATE", certificate.der()), identity })
    }

    pub fn key(&self) -> &KeyPair {
        &self.identity.key
    }

    pub fn expiry(&self) -> OffsetDateTime {
        self.identity.period.end
    }

    /// Returns a certificate in PEM. It expires no later than the CA, so that its date shows when it stops working.
    pub fn issue(&self, subject: Subject<'_>, key: &KeyPair, period: Period) -> Result<String, SetupError> {
        if self.expiry() <= OffsetDateTime::now_utc() {
            return Err(SetupError::Arguments(format!(
                "the CA {:?} has expired: run `kontiki cert renew --ca`",
                self.identity.common_name
            )));
        }
        let period = Period { end: period.end.min(self.expiry()), ..period };
        let mut parameters = parameters(subject, period)?;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.use_authority_key_identifier_extension = true;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // Members connect to each other, so they are clients too.
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        parameters.extended_key_usages.extend(subject.host.map(|_| ExtendedKeyUsagePurpose::ServerAuth));
        let issuer = Issuer::new(authority_parameters(&self.identity)?, &self.identity.key);
        Ok(pem("CERTIFICATE", parameters.signed_by(key, &issuer)?.der()))
    }
}

fn authority_parameters(identity: &Identity) -> Result<CertificateParams, SetupError> {
    let mut parameters = parameters(Subject { common_name: &identity.common_name, host: None }, identity.period)?;
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(parameters)
}

fn parameters(subject: Subject<'_>, period: Period) -> Result<CertificateParams, SetupError> {
    let mut parameters = CertificateParams::new(Vec::from_iter(subject.host.map(str::to_owned)))?;
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, subject.common_name);
    parameters.not_before = period.start;
    parameters.not_after = period.end;
    // By default, the serial number follows from the key, and a renewal would repeat it.
    parameters.serial_number = Some(SerialNumber::from_slice(&random::<16>()?));
    Ok(parameters)
}

pub fn random<const BYTES: usize>() -> Result<[u8; BYTES], SetupError> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes).map_err(SetupError::Random)?;
    Ok(bytes)
}

pub fn key_pem(key: &KeyPair) -> String {
    pem("PRIVATE KEY", key.serialized_der())
}

fn pem(label: &str, der: &[u8]) -> String {
    // 48 bytes make a line of 64 characters.
    let lines: Vec<String> = der.chunks(48).map(|chunk| BASE64_STANDARD.encode(chunk)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}
