//! Tests with certificate chains that are created here.
#![allow(clippy::unwrap_used)]

#[path = "../../tests/support/revocation.rs"]
mod revocation;

use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, NameConstraints, SerialNumber, SigningKey, date_time_ymd,
};
use rustls::CertificateError;
use rustls_pki_types::CertificateDer;

use super::der::{self, Tag};
use super::*;
use crate::keys;

/// The first of January 2030.
pub(super) const NOW: i64 = 1_893_456_000;

/// A certificate, its key, and its parameters.
struct Made {
    parameters: CertificateParams,
    key: KeyPair,
    der: Vec<u8>,
}

fn parameters(name: &str) -> CertificateParams {
    let mut parameters = CertificateParams::new(vec!["a.example".to_owned()]).unwrap();
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.not_before = date_time_ymd(2020, 1, 1);
    parameters.not_after = date_time_ymd(2040, 1, 1);
    parameters
}

fn authority(name: &str) -> CertificateParams {
    let mut parameters = parameters(name);
    parameters.subject_alt_names.clear();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    parameters
}

fn by_itself(parameters: CertificateParams) -> Made {
    let key = KeyPair::generate().unwrap();
    let der = parameters.self_signed(&key).unwrap().der().to_vec();
    Made { parameters, key, der }
}

impl Made {
    fn issue(&self, parameters: CertificateParams) -> Made {
        let key = KeyPair::generate().unwrap();
        let issuer = Issuer::from_params(&self.parameters, &self.key);
        let der = parameters.signed_by(&key, &issuer).unwrap().der().to_vec();
        Made { parameters, key, der }
    }
}

fn trust(made: &[&Made]) -> Authorities {
    trust_der(made.iter().map(|made| made.der.clone()).collect())
}

pub(super) fn trust_der(certificates: Vec<Vec<u8>>) -> Authorities {
    let certificates = certificates.into_iter().map(CertificateDer::from).collect();
    Authorities::new(certificates, "ca.crt".to_owned(), keys::algorithms().all).unwrap()
}

fn verify(trusted: &[&Made], certificate: &[u8], others: &[&Made], purpose: Purpose) -> Result<usize, Refusal> {
    let trusted = trust(trusted);
    let others: Vec<_> = others.iter().map(|other| Certificate::read(&other.der).unwrap()).collect();
    trusted.verify(Certificate::read(certificate).unwrap(), &others, purpose, NOW).map(|chain| chain.len())
}

fn refusal(trusted: &[&Made], certificate: &Made, others: &[&Made]) -> (CertificateError, String) {
    let refusal = verify(trusted, &certificate.der, others, Purpose::Client).unwrap_err();
    (refusal.kind, refusal.text)
}

#[test]
fn a_certificate_can_be_trusted_by_itself() {
    // `openssl req -x509` creates it like this: marked as an authority.
    let usual = by_itself(authority("me"));
    for purpose in [Purpose::Server, Purpose::Client] {
        assert_eq!(verify(&[&usual], &usual.der, &[], purpose), Ok(1));
    }
    // A certificate from an authority that is not in the file.
    let issued = by_itself(authority("root")).issue(parameters("pinned"));
    assert_eq!(verify(&[&issued], &issued.der, &[], Purpose::Server), Ok(1));
    // Another certificate with the same name is not trusted because of that.
    let (kind, text) = refusal(&[&usual], &by_itself(authority("me")), &[]);
    assert_eq!(kind, CertificateError::UnknownIssuer);
    assert!(text.contains("CN=me") && text.contains("ca.crt"), "{text}");
}

#[test]
fn an_authority_issues_certificates_that_are_marked_as_authorities() {
    let root = by_itself(authority("root"));
    assert_eq!(verify(&[&root], &root.issue(authority("leaf")).der, &[], Purpose::Client), Ok(2));
}

#[test]
fn a_chain_leads_to_the_root_in_any_order() {
    let root = by_itself(authority("root"));
    let (upper, other) = (root.issue(authority("upper")), root.issue(authority("other")));
    let lower = upper.issue(authority("lower"));
    let leaf = lower.issue(parameters("leaf"));
    for sent in [vec![&lower, &upper], vec![&other, &upper, &lower], vec![&root, &upper, &lower]] {
        assert_eq!(verify(&[&root], &leaf.der, &sent, Purpose::Server), Ok(4));
    }
    // An intermediate authority in the file is enough, without the root.
    assert_eq!(verify(&[&lower], &leaf.der, &[], Purpose::Server), Ok(2));
    let (kind, text) = refusal(&[&root], &leaf, &[&lower]);
    assert_eq!(kind, CertificateError::UnknownIssuer);
    assert!(text.contains("CN=upper"), "names the missing one: {text}");
}

#[test]
fn a_circle_of_authorities_ends() {
    let (one, two) = (by_itself(authority("one")), by_itself(authority("two")));
    let (crossed, back) = (one.issue(authority("two")), two.issue(authority("one")));
    let leaf = one.issue(parameters("leaf"));
    let many: Vec<&Made> = [&one, &two, &crossed, &back].repeat(20);
    assert_eq!(refusal(&[&by_itself(authority("root"))], &leaf, &many).0, CertificateError::UnknownIssuer);
}

#[test]
fn who_is_no_authority_issues_nothing() {
    let root = by_itself(authority("root"));
    let ordinary = root.issue(parameters("ordinary"));
    let (kind, text) = refusal(&[&root], &ordinary.issue(parameters("leaf")), &[&ordinary]);
    assert_eq!(kind, CertificateError::UnknownIssuer);
    assert!(text.contains("CA:TRUE"), "{text}");
    // Not even if it is in the file itself.
    assert!(refusal(&[&ordinary], &ordinary.issue(parameters("leaf")), &[]).1.contains("CA:TRUE"));
    // An authority whose key may not sign certificates.
    let mut limited = authority("limited");
    limited.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    let limited = by_itself(limited);
    assert!(refusal(&[&limited], &limited.issue(parameters("leaf")), &[]).1.contains("keyCertSign"));
    // An authority that may issue certificates, but none for other authorities.
    let mut last = authority("last");
    last.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let last = by_itself(last);
    let below = last.issue(authority("below"));
    assert_eq!(verify(&[&last], &below.der, &[], Purpose::Client), Ok(2));
    assert!(refusal(&[&last], &below.issue(parameters("leaf")), &[&below]).1.contains("pathlen"));
}

#[test]
fn time_counts_for_every_certificate() {
    let root = by_itself(authority("root"));
    let at = |name, from, until| {
        let mut parameters = authority(name);
        (parameters.not_before, parameters.not_after) = (date_time_ymd(from, 1, 1), date_time_ymd(until, 1, 1));
        parameters
    };
    let (kind, text) = refusal(&[&root], &root.issue(at("old", 2020, 2025)), &[]);
    assert_eq!(kind, CertificateError::Expired);
    assert!(text.contains("CN=old") && text.contains("expired on 2025-01-01"), "{text}");
    let (kind, text) = refusal(&[&root], &root.issue(at("young", 2035, 2040)), &[]);
    assert_eq!(kind, CertificateError::NotValidYet);
    assert!(text.contains("before 2035-01-01"), "{text}");
    let gone = by_itself(at("gone", 2020, 2025));
    let (kind, text) = refusal(&[&gone], &gone.issue(parameters("leaf")), &[]);
    assert_eq!(kind, CertificateError::Expired);
    assert!(text.contains("CN=gone"), "the authority is named: {text}");
    assert_eq!(refusal(&[&gone], &gone, &[]).0, CertificateError::Expired, "trusted by itself");
}

#[test]
fn an_authority_that_was_made_anew_is_another_one() {
    let (old, new) = (by_itself(authority("etcd-ca")), by_itself(authority("etcd-ca")));
    let leaf = old.issue(parameters("leaf"));
    assert!(refusal(&[&new], &leaf, &[]).1.contains("probably regenerated"));
    assert_eq!(verify(&[&new, &old], &leaf.der, &[], Purpose::Client), Ok(2), "both are tried");
}

#[test]
fn the_extended_key_usage_counts_along_the_chain() {
    let with = |mut parameters: CertificateParams, usages: &[ExtendedKeyUsagePurpose]| {
        parameters.extended_key_usages = usages.to_vec();
        parameters
    };
    let (server, client) = (ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth);
    let root = by_itself(authority("root"));
    let leaf = root.issue(with(parameters("leaf"), std::slice::from_ref(&server)));
    assert_eq!(verify(&[&root], &leaf.der, &[], Purpose::Server), Ok(2));
    let (kind, text) = refusal(&[&root], &leaf, &[]);
    assert_eq!(kind, CertificateError::InvalidPurpose);
    assert!(text.contains("clientAuth"), "{text}");
    let any = root.issue(with(parameters("leaf"), &[ExtendedKeyUsagePurpose::Any]));
    assert_eq!(verify(&[&root], &any.der, &[], Purpose::Client), Ok(2));
    let unknown = root.issue(with(parameters("leaf"), &[ExtendedKeyUsagePurpose::Other(vec![1, 2, 3, 4])]));
    assert_eq!(refusal(&[&root], &unknown, &[]).0, CertificateError::InvalidPurpose);
    let limited = by_itself(with(authority("limited"), &[server]));
    let below = limited.issue(with(parameters("leaf"), &[client]));
    assert_eq!(refusal(&[&limited], &below, &[]).0, CertificateError::InvalidPurpose);
}

#[test]
fn names_stay_within_the_authoritys_limits() {
    let mut limits = authority("limited");
    let subtrees = vec![GeneralSubtree::DnsName("example".to_owned())];
    limits.name_constraints = Some(NameConstraints { permitted_subtrees: subtrees, excluded_subtrees: Vec::new() });
    let limited = by_itself(limits);
    assert_eq!(verify(&[&limited], &limited.issue(parameters("leaf")).der, &[], Purpose::Server), Ok(2));
    let mut elsewhere = parameters("leaf");
    elsewhere.subject_alt_names = vec![rcgen::SanType::DnsName("a.other".try_into().unwrap())];
    let (kind, text) = refusal(&[&limited], &limited.issue(elsewhere), &[]);
    assert_eq!(kind, CertificateError::NotValidForName);
    assert!(text.contains("a.other") && text.contains("nameConstraints"), "{text}");
    // A certificate without alternative names cannot match any constraint.
    let mut nameless = parameters("leaf");
    nameless.subject_alt_names.clear();
    assert_eq!(verify(&[&limited], &limited.issue(nameless).der, &[], Purpose::Client), Ok(2));
}

#[test]
fn extensions_are_understood_or_need_not_be() {
    let root = by_itself(authority("root"));
    let with = |kind: &[u64], critical, content: &[u8]| {
        let mut parameters = parameters("leaf");
        let mut extension = CustomExtension::from_oid_content(kind, content.to_vec());
        extension.set_criticality(critical);
        parameters.custom_extensions = vec![extension];
        root.issue(parameters)
    };
    let unknown = [1, 3, 6, 1, 4, 1, 55555, 1];
    assert_eq!(verify(&[&root], &with(&unknown, false, &[5, 0]).der, &[], Purpose::Client), Ok(2));
    let (kind, text) = refusal(&[&root], &with(&unknown, true, &[5, 0]), &[]);
    assert_eq!(kind, CertificateError::UnhandledCriticalExtension);
    assert!(text.contains("1.3.6.1.4.1.55555.1"), "{text}");
    // Policies may be critical, because no particular one is required.
    let policy = [0x30, 0x06, 0x30, 0x04, 0x06, 0x02, 0x2a, 0x03];
    assert_eq!(verify(&[&root], &with(&[2, 5, 29, 32], true, &policy).der, &[], Purpose::Client), Ok(2));
}

/// `openssl x509 -req` without extensions creates a certificate of version 1.
fn version_1(issuer: &Made, serial: &[u8]) -> Vec<u8> {
    let model = issuer.issue(parameters("old style"));
    let model = Certificate::read(&model.der).unwrap();
    let algorithm = der::written(Tag::Sequence, &[model.signed.algorithm]);
    let mut fields = der::Der::new(model.signed.message).enter(Tag::Sequence).unwrap();
    let mut parts: Vec<&[u8]> = Vec::new();
    while let Some(field) = fields.next().filter(|field| field.tag != der::field(3)) {
        parts.push(field.whole);
    }
    let serial = der::written(Tag::Integer, &[serial]);
    (parts[0], parts[1]) = (&[], &serial);
    let message = der::written(Tag::Sequence, &parts);
    let signature = issuer.key.sign(&message).unwrap();
    der::written(Tag::Sequence, &[&message, &algorithm, &der::written(Tag::BitString, &[&[0], &signature])])
}

#[test]
fn version_1_is_good_for_whoever_issues_nothing() {
    let root = by_itself(authority("root"));
    let long = [vec![0x7f], vec![1; 39]].concat();
    for serial in [&[1][..], &[0], &long] {
        let certificate = version_1(&root, serial);
        assert_eq!(Certificate::read(&certificate).unwrap().version, 1);
        assert_eq!(verify(&[&root], &certificate, &[], Purpose::Client), Ok(2));
    }
    assert_eq!(Certificate::read(&version_1(&root, &[0x80])).unwrap_err(), "its serial number");
}

#[test]
fn damage_is_harmless() {
    let good = by_itself(authority("root")).der;
    for at in 0..good.len() {
        assert!(Certificate::read(&good[..at]).is_err());
        for bit in 0..8 {
            let mut bad = good.clone();
            bad[at] ^= 1 << bit;
            if let Ok(certificate) = Certificate::read(&bad) {
                certificate.name();
                certificate.common_name();
            }
        }
    }
}

fn list(issuer: &Made, serial: u64, until: i32) -> Vec<u8> {
    revocation::list(&Issuer::from_params(&issuer.parameters, &issuer.key), serial, until)
}

#[test]
fn revocation_counts_for_an_authoritys_own_certificates() {
    let (root, second) = (by_itself(authority("root")), by_itself(authority("second")));
    let numbered = |issuer: &Made, mut parameters: CertificateParams, serial: u64| {
        parameters.serial_number = Some(SerialNumber::from(serial));
        issuer.issue(parameters)
    };
    let (revoked, fine) = (numbered(&root, parameters("a"), 5), numbered(&root, parameters("b"), 6));
    let same_number = numbered(&second, parameters("c"), 5);
    let trusted = trust(&[&root, &second]);
    let lists = |lists: &[Vec<u8>], trusted: &Authorities| RevocationLists::new(lists, "crl.pem".into(), trusted, NOW);
    let check = |lists: &RevocationLists, made: &Made| lists.check(&[Certificate::read(&made.der).unwrap()]);
    // An outdated list is still used.
    for until in [2021, 2040] {
        let known = lists(&[list(&root, 5, until)], &trusted).unwrap();
        let refusal = check(&known, &revoked).unwrap_err();
        assert_eq!(refusal.kind, CertificateError::Revoked);
        assert!(refusal.text.contains("05") && refusal.text.contains("crl.pem"), "{}", refusal.text);
        assert_eq!((check(&known, &fine), check(&known, &same_number)), (Ok(()), Ok(())));
    }
    // As in etcd, a list from an unknown authority applies to all certificates.
    let foreign = lists(&[list(&by_itself(authority("third")), 5, 2040)], &trusted).unwrap();
    assert!(check(&foreign, &revoked).is_err() && check(&foreign, &same_number).is_err());
    assert_eq!(check(&foreign, &fine), Ok(()));
    // A list with an authority's name must have that authority's signature.
    let error = lists(&[list(&by_itself(authority("root")), 6, 2040)], &trusted).unwrap_err();
    assert!(error.contains("CN=root") && error.contains("not signed"), "{error}");
    assert!(lists(&[b"0\x03\x02\x01\x01".to_vec()], &trusted).unwrap_err().contains("malformed"));
}
