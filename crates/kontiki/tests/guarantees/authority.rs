//! Certificates for members and clients.

use std::path::Path;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its own certificate.
    pub pem: String,
}

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}

fn parameters(name: &str, hosts: &[String]) -> (CertificateParams, KeyPair) {
    let mut parameters = CertificateParams::new(hosts).unwrap();
    parameters.distinguished_name.push(DnType::CommonName, name);
    (parameters, KeyPair::generate().unwrap())
}

impl Authority {
    pub fn new(name: &str) -> Authority {
        let (mut parameters, key) = parameters(name, &[]);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pem = pem("CERTIFICATE", parameters.self_signed(&key).unwrap().der());
        Authority { issuer: Issuer::new(parameters, key), pem }
    }

    /// An intermediate CA that this one has issued.
    #[allow(dead_code, reason = "the tests of kontiki-embed include this file too")]
    pub fn intermediate(&self, name: &str) -> Authority {
        let (mut parameters, key) = parameters(name, &[]);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pem = pem("CERTIFICATE", parameters.signed_by(&key, &self.issuer).unwrap().der());
        Authority { issuer: Issuer::new(parameters, key), pem }
    }

    /// Writes `own.crt` and `own.key` for one address.
    pub fn issue(&self, host: &str, dir: &Path) {
        self.issue_as(host, host, &dir.join("own"));
    }

    /// Writes a certificate with a common name, and its key, to a path with the endings `crt` and `key`.
    pub fn issue_as(&self, name: &str, host: &str, path: &Path) {
        self.issue_since(name, host, path, Duration::from_secs(5 * 365 * 24 * 3_600));
    }

    /// The same for a certificate whose validity starts at this Unix time.
    pub fn issue_since(&self, name: &str, host: &str, path: &Path, since: Duration) {
        self.issue_between(name, host, path, since, Duration::from_secs(2_000 * 365 * 24 * 3_600));
    }

    /// The same for a certificate that is valid between two Unix times.
    pub fn issue_between(&self, name: &str, host: &str, path: &Path, since: Duration, until: Duration) {
        let (mut parameters, key) = parameters(name, &[host.to_owned()]);
        parameters.not_before = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(since.as_secs());
        parameters.not_after = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(until.as_secs());
        let certificate = parameters.signed_by(&key, &self.issuer).unwrap();
        replace(&path.with_extension("crt"), &pem("CERTIFICATE", certificate.der()));
        replace(&path.with_extension("key"), &pem("PRIVATE KEY", &key.serialize_der()));
    }
}

/// Replaces a file in one step, as tools for certificates do.
pub fn replace(path: &Path, text: &str) {
    std::fs::write(path.with_extension("new"), text).unwrap();
    std::fs::rename(path.with_extension("new"), path).unwrap();
}
