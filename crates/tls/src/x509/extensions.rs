//! The extensions of a certificate.

use std::collections::HashSet;

use super::constraints::Constraints;
use super::der::{self, Der, Tag};
use super::names::Names;

/// `1.3.6.1.5.5.7.3.1`, `1.3.6.1.5.5.7.3.2` and `2.5.29.37.0`.
pub(super) const FOR_SERVERS: &[u8] = &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01];
pub(super) const FOR_CLIENTS: &[u8] = &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x02];
pub(super) const FOR_ANYTHING: &[u8] = &[0x55, 0x1d, 0x25, 0x00];

/// The bit in the key usage that allows signing certificates.
const SIGNS_CERTIFICATES: u8 = 0x04;

/// The extensions that this crate uses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Extensions<'a> {
    /// Whether the certificate belongs to an authority, if it says so.
    pub(super) authority: Option<bool>,
    /// Largest number of authorities below this one in a chain.
    pub(super) path_length: Option<u64>,
    /// Whether the key may sign certificates, if the certificate limits the use of the key.
    pub(super) signs: Option<bool>,
    /// The allowed purposes. Empty allows all.
    pub(super) usages: Vec<&'a [u8]>,
    /// Host names and addresses, if the certificate has this extension.
    pub(crate) names: Option<Names<'a>>,
    /// The names that this authority may issue certificates for.
    pub(super) constraints: Option<Constraints<'a>>,
    /// A critical extension that is not supported.
    pub(super) unknown: Option<String>,
}

impl<'a> Extensions<'a> {
    pub(super) fn read(all: &'a [u8]) -> Result<Extensions<'a>, &'static str> {
        let malformed = "its extension list";
        let mut list = Der::new(all).enter(Tag::Sequence).ok_or(malformed)?;
        let mut extensions = Extensions::default();
        let mut seen = HashSet::new();
        while !list.is_empty() {
            let mut extension = list.enter(Tag::Sequence).ok_or(malformed)?;
            let kind = extension.expect(Tag::ObjectIdentifier).ok_or(malformed)?;
            let critical = extension.decode::<Option<bool>>().ok_or(malformed)?.unwrap_or(false);
            let value = extension.expect(Tag::OctetString).ok_or(malformed)?;
            if !seen.insert(kind) || !extension.is_empty() {
                return Err(malformed);
            }
            if !extensions.take(kind, critical, value)? && critical {
                extensions.unknown = Some(der::dotted(kind));
            }
        }
        Ok(extensions)
    }

    /// Reads one extension. Returns false if it is not supported completely.
    fn take(&mut self, kind: &[u8], critical: bool, value: &'a [u8]) -> Result<bool, &'static str> {
        let mut value = Der::new(value);
        let [0x55, 0x1d, number] = kind else { return Ok(false) };
        match number {
            15 => {
                let bits = value.expect(Tag::BitString).and_then(|bits| bits.get(1..)).ok_or("its key usage")?;
                // If no bit is set, there is no limit.
                let limited = bits.iter().any(|byte| *byte != 0);
                self.signs = limited.then(|| bits.first().is_some_and(|first| first & SIGNS_CERTIFICATES != 0));
            }
            17 => {
                let names = Names::read(value).ok_or("its subject alternative name extension")?;
                let understood = !names.is_empty();
                self.names = Some(names);
                return Ok(understood);
            }
            19 => {
                let malformed = "its basic constraints extension";
                let mut constraints = value.enter(Tag::Sequence).ok_or(malformed)?;
                self.authority = Some(constraints.decode::<Option<bool>>().ok_or(malformed)?.unwrap_or(false));
                self.path_length = constraints.decode::<Option<u64>>().ok_or(malformed)?;
            }
            30 => {
                let constraints = Constraints::read(value).ok_or("its name constraints extension")?;
                let understood = constraints.understood;
                self.constraints = Some(constraints);
                return Ok(understood);
            }
            37 => {
                let mut usages = value.enter(Tag::Sequence).ok_or("its extended key usage")?;
                while !usages.is_empty() {
                    self.usages.push(usages.expect(Tag::ObjectIdentifier).ok_or("its extended key usage")?);
                }
            }
            // Key identifiers. They must not be critical.
            14 | 35 if critical => return Err("its key identifier extension, which must not be marked critical,"),
            // The locations of revocation lists, and policies, which are not used here.
            14 | 31 | 32 | 33 | 35 | 54 => {}
            _ => return Ok(false),
        }
        Ok(true)
    }
}
