//! Certificate revocation lists.
//!
//! As in etcd, all certificates that the other side shows are looked up by serial number, and an outdated list is still
//! used. Serial numbers are unique only within one authority. So a list from a trusted authority applies only to
//! certificates of that authority. A list from an unknown one applies to all, as every list does in etcd.

use std::collections::HashSet;

use rustls::CertificateError;

use super::authorities::{Authorities, Verified, verify};
use super::certificate::{Certificate, Signed};
use super::der::{self, Der, Tag};
use super::refusal::Refusal;
use super::{subject, time};

/// The lists of a file.
#[derive(Debug)]
pub(crate) struct RevocationLists {
    lists: Vec<List>,
    /// The file that they come from, for messages.
    place: String,
}

#[derive(Debug, PartialEq, Eq)]
struct List {
    /// The authority's name, in DER.
    issuer: Vec<u8>,
    /// True if the authority is a trusted one.
    is_known: bool,
    /// The serial numbers, without leading zeros.
    serials: HashSet<Vec<u8>>,
    /// When the next list is due, in seconds since 1970.
    next_update: Option<i64>,
}

impl RevocationLists {
    /// Reads lists in DER. Lists of trusted authorities must have a valid signature.
    ///
    /// # Errors
    /// What is wrong with a list.
    pub(crate) fn new(
        lists: &[Vec<u8>],
        place: String,
        authorities: &Authorities,
        now: i64,
    ) -> Result<RevocationLists, String> {
        let read = |bytes: &Vec<u8>| {
            let (signed, mut list) = read(bytes).ok_or("a revocation list in the file is malformed")?;
            list.is_known = is_signed(&signed, &list, authorities)?;
            if let Some(end) = list.next_update.filter(|end| *end < now) {
                let (issuer, end) = (subject::show(&list.issuer), time::show(end));
                tracing::warn!(
                    file = place,
                    issuer,
                    end,
                    "a certificate revocation list is out of date; it is still enforced, but may be missing recent \
                     revocations"
                );
            }
            Ok::<_, String>(list)
        };
        let lists = lists.iter().map(read).collect::<Result<_, _>>()?;
        Ok(RevocationLists { lists, place })
    }

    /// Checks that no certificate was revoked.
    ///
    /// # Errors
    /// The first certificate that was revoked.
    pub(crate) fn check(&self, certificates: &[Certificate<'_>]) -> Result<(), Refusal> {
        for certificate in certificates {
            let about = |list: &&List| !list.is_known || list.issuer == certificate.issuer;
            if self.lists.iter().filter(about).any(|list| list.serials.contains(certificate.serial)) {
                let (name, serial, place) = (certificate.name(), certificate.serial_text(), &self.place);
                let text = format!(
                    "the certificate {name} was revoked: its serial number {serial} is in {place}. Use another \
                     certificate"
                );
                return Err(Refusal::new(CertificateError::Revoked, text));
            }
        }
        Ok(())
    }
}

/// Returns true if a list belongs to a trusted authority. In that case its signature must be valid.
fn is_signed(signed: &Signed<'_>, list: &List, authorities: &Authorities) -> Result<bool, String> {
    let results: Vec<Verified> =
        authorities.named(&list.issuer).map(|issuer| verify(signed, &issuer.key, authorities.algorithms())).collect();
    if results.is_empty() || results.contains(&Verified::Yes) {
        return Ok(!results.is_empty());
    }
    let issuer = subject::show(&list.issuer);
    let place = authorities.place();
    let problem = if results.contains(&Verified::No) {
        format!("was not signed by the CA of that name in {place}")
    } else {
        "was signed with an unsupported or insecure algorithm: sign it with SHA-256".to_owned()
    };
    Err(format!("the revocation list issued by {issuer:?} {problem}"))
}

fn read(whole: &[u8]) -> Option<(Signed<'_>, List)> {
    let signed = Signed::read(whole)?;
    let mut fields = Der::new(signed.message).enter(Tag::Sequence)?;
    fields.optional(Tag::Integer); // the version, which version 1 omits
    if fields.expect(Tag::Sequence)? != signed.algorithm {
        return None;
    }
    let issuer = fields.next().filter(|value| value.tag == Tag::Sequence)?.whole.to_vec();
    time::read(&mut fields)?;
    let mut after = fields;
    let next_update = time::read(&mut after);
    if next_update.is_some() {
        fields = after;
    }
    let mut serials = HashSet::new();
    let mut entries = Der::new(fields.optional(Tag::Sequence).unwrap_or_default());
    while !entries.is_empty() {
        serials.insert(der::without_zeros(entries.enter(Tag::Sequence)?.expect(Tag::Integer)?).to_vec());
    }
    fields.optional(der::field(0)); // extensions
    fields.is_empty().then_some((signed, List { issuer, is_known: false, serials, next_update }))
}
