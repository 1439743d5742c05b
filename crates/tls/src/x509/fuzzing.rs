//! Entry points to the private parsers, for the fuzz targets (`docs/internals/testing.md`).

use std::ops::RangeInclusive;

use super::authorities::Algorithms;
use super::{Authorities, Certificate, Purpose, RevocationLists};

/// The parts of a certificate that the fuzz target checks.
#[derive(Debug)]
#[allow(missing_docs, reason = "`Certificate` describes the fields")]
pub struct Summary {
    pub whole: Vec<u8>,
    pub issuer: Vec<u8>,
    pub subject: Vec<u8>,
    pub validity: RangeInclusive<i64>,
    pub authority: Option<bool>,
    pub name: String,
    pub common_name: Option<String>,
    pub includes_host: bool,
}

/// Parses a certificate, and matches its names against a host.
pub fn summarize(der: &[u8], host: &str) -> Option<Summary> {
    let certificate = Certificate::read(der).ok()?;
    Some(Summary {
        whole: certificate.whole.to_vec(),
        issuer: certificate.issuer.to_vec(),
        subject: certificate.subject.to_vec(),
        validity: certificate.not_before..=certificate.not_after,
        authority: certificate.extensions.authority,
        name: certificate.name(),
        common_name: certificate.common_name(),
        includes_host: certificate.extensions.names.as_ref().is_some_and(|names| names.include(host)),
    })
}

/// Verifies the certificates that a client presents, its own first. Returns the chain that leads to `trusted`.
pub fn verify(
    trusted: &[u8],
    revocation_list: &[u8],
    presented: &[&[u8]],
    algorithms: Algorithms,
    now: i64,
) -> Option<Vec<Vec<u8>>> {
    let authorities = Authorities::new(vec![trusted.to_vec().into()], String::new(), algorithms).ok()?;
    let presented: Vec<_> = presented.iter().map(|der| Certificate::read(der).ok()).collect::<Option<_>>()?;
    if !revocation_list.is_empty() {
        let lists = RevocationLists::new(&[revocation_list.to_vec()], String::new(), &authorities, now).ok()?;
        lists.check(&presented).ok()?;
    }
    let (own, others) = presented.split_first()?;
    let chain = authorities.verify(own.clone(), others, Purpose::Client, now).ok()?;
    Some(chain.iter().map(|certificate| certificate.whole.to_vec()).collect())
}

/// Returns the content of each block of a PEM file.
pub fn pem_blocks(file: &[u8]) -> Option<Vec<Vec<u8>>> {
    let blocks = crate::pem::blocks(file).ok()?;
    Some(blocks.into_iter().map(|block| block.der).collect())
}
