//! Reads certificates with the rules of Go's `crypto/x509`: versions 1 to 3, and serial numbers of any length.
//!
//! The fields are walked here, because no library for X.509 fits: `x509-cert` refuses times that Go accepts, and
//! `x509-parser` adds ten processor seconds to a build even without optimisation.

use super::der::{self, Der, Tag};
use super::extensions::Extensions;
use super::{subject, time};

/// A certificate. Being readable does not mean that it can be trusted.
#[derive(Clone, Debug)]
pub(crate) struct Certificate<'a> {
    /// The complete certificate.
    pub(crate) whole: &'a [u8],
    /// The signed part, the algorithm and the signature.
    pub(super) signed: Signed<'a>,
    /// 1, 2 or 3.
    pub(super) version: u64,
    /// Without leading zeros.
    pub(super) serial: &'a [u8],
    /// The issuer's name, in DER.
    pub(crate) issuer: &'a [u8],
    /// The subject's name, in DER.
    pub(crate) subject: &'a [u8],
    /// In seconds since 1970.
    pub(crate) not_before: i64,
    pub(crate) not_after: i64,
    pub(crate) key: PublicKey<'a>,
    pub(crate) extensions: Extensions<'a>,
}

/// A signed structure: a certificate or a revocation list.
#[derive(Clone, Copy, Debug)]
pub(super) struct Signed<'a> {
    pub(super) message: &'a [u8],
    /// The algorithm's identifier, without tag and length.
    pub(super) algorithm: &'a [u8],
    pub(super) signature: &'a [u8],
}

/// A public key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PublicKey<'a> {
    /// `SubjectPublicKeyInfo` in DER.
    pub(crate) info: &'a [u8],
    /// The algorithm's identifier, without tag and length.
    pub(crate) algorithm: &'a [u8],
    pub(crate) bits: &'a [u8],
}

impl<'a> Signed<'a> {
    /// Splits a signed structure. The signed part names the algorithm again, and it must be the same.
    pub(super) fn read(whole: &'a [u8]) -> Option<Signed<'a>> {
        let mut outer = Der::new(whole);
        let mut parts = outer.enter(Tag::Sequence)?;
        let message = parts.next().filter(|value| value.tag == Tag::Sequence)?.whole;
        let algorithm = parts.expect(Tag::Sequence)?;
        let signature = parts.bits()?;
        (outer.is_empty() && parts.is_empty()).then_some(Signed { message, algorithm, signature })
    }
}

impl<'a> PublicKey<'a> {
    /// Reads a `SubjectPublicKeyInfo`.
    pub(crate) fn read(info: &'a [u8]) -> Option<PublicKey<'a>> {
        let mut parts = Der::new(info).enter(Tag::Sequence)?;
        let (algorithm, bits) = (parts.expect(Tag::Sequence)?, parts.bits()?);
        parts.is_empty().then_some(PublicKey { info, algorithm, bits })
    }
}

impl<'a> Certificate<'a> {
    /// Reads a certificate.
    ///
    /// # Errors
    /// Which part cannot be read.
    pub(crate) fn read(whole: &'a [u8]) -> Result<Certificate<'a>, &'static str> {
        let signed = Signed::read(whole).ok_or("its outer structure")?;
        let mut fields = Der::new(signed.message).enter(Tag::Sequence).ok_or("its outer structure")?;
        let version = match fields.optional(der::field(0)) {
            None => 1,
            Some(number) => 1 + u64::from(Der::new(number).decode::<u8>().ok_or("its version")?),
        };
        if !(1..=3).contains(&version) {
            return Err("its version");
        }
        let serial = fields.expect(Tag::Integer).ok_or("its serial number")?;
        // As in Go, negative numbers are refused.
        if serial.first().is_none_or(|first| *first >= 0x80) {
            return Err("its serial number");
        }
        if fields.expect(Tag::Sequence) != Some(signed.algorithm) {
            return Err("its signature algorithm");
        }
        let issuer = fields.next().filter(|value| value.tag == Tag::Sequence).ok_or("its issuer")?.whole;
        let mut validity = fields.enter(Tag::Sequence).ok_or("its validity period")?;
        let times = (time::read(&mut validity), time::read(&mut validity));
        let (Some(not_before), Some(not_after)) = times else { return Err("its validity period") };
        let subject = fields.next().filter(|value| value.tag == Tag::Sequence).ok_or("its subject")?.whole;
        let key = fields.next().and_then(|value| PublicKey::read(value.whole)).ok_or("its public key")?;
        if version > 1 {
            for unique_id in [1, 2] {
                fields.optional(der::plain_field(unique_id));
            }
        }
        let extensions = match fields.optional(der::field(3)) {
            Some(all) if version == 3 => Extensions::read(all)?,
            Some(_) => return Err("its extension list, which requires X.509 version 3,"),
            None => Extensions::default(),
        };
        if !fields.is_empty() {
            return Err("its trailing data");
        }
        let serial = der::without_zeros(serial);
        Ok(Certificate { whole, signed, version, serial, issuer, subject, not_before, not_after, key, extensions })
    }

    /// A name for messages: the subject, or else the alternative names or the serial number.
    pub(crate) fn name(&self) -> String {
        let subject = subject::show(self.subject);
        let names = self.extensions.names.as_ref().map(super::names::Names::list);
        match (subject.is_empty(), names) {
            (false, _) => format!("{subject:?}"),
            (true, Some(names)) if !names.is_empty() => format!("for {names}"),
            (true, _) => format!("with serial number {}", self.serial_text()),
        }
    }

    pub(super) fn serial_text(&self) -> String {
        self.serial.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// The common name. In etcd it is the name of a user.
    pub(crate) fn common_name(&self) -> Option<String> {
        subject::common_name(self.subject)
    }
}
