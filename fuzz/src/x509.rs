//! Certificates, chains, revocation lists, PEM files and private keys.
//!
//! The first byte of an input selects the parser.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kontiki_tls::{TokenKey, fuzzing};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CidrSubnet, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, NameConstraints, RevokedCertParams, SanType,
    SerialNumber, date_time_ymd,
};
use rustls_pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};

use crate::input::{self, with_mode};
use crate::memory::{self, MIB};

/// A certificate, and a host name to match against it.
const CERTIFICATE: u8 = 0;
/// A trusted certificate, a revocation list, and the certificates that a client presents.
const CHAIN: u8 = 1;
const PEM: u8 = 2;
const PRIVATE_KEY: u8 = 3;
/// 1 January 2030.
const NOW: i64 = 1_893_456_000;

/// Stands in for ECDSA, because no mutated certificate would have a valid signature.
#[derive(Debug)]
struct AnyNonzeroSignature;

impl SignatureVerificationAlgorithm for AnyNonzeroSignature {
    fn verify_signature(&self, _key: &[u8], _message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        if signature.first() == Some(&0) { Err(InvalidSignature) } else { Ok(()) }
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P256
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_SHA256
    }
}

pub fn check(input: &[u8]) {
    let Some((mode, rest)) = input.split_first() else { return };
    memory::at_most(MIB + 1024 * input.len(), || match (*mode, &input::split(rest)[..]) {
        (CERTIFICATE, [der, host]) => check_certificate(der, &String::from_utf8_lossy(host)),
        (CHAIN, [trusted, revocation_list, presented @ ..]) => check_chain(trusted, revocation_list, presented),
        (PEM, _) => check_pem(rest),
        (PRIVATE_KEY, _) => check_private_key(rest),
        _ => {}
    });
}

fn check_certificate(der: &[u8], host: &str) {
    let Some(summary) = fuzzing::summarize(der, host) else { return };
    assert!(!summary.name.is_empty(), "every certificate has a name for error messages");
    assert!(!(summary.includes_host && host.is_empty()), "no certificate matches an empty host name");
    assert!(fuzzing::summarize(&[der, &[0]].concat(), host).is_none(), "trailing bytes are rejected");
}

fn check_chain(trusted: &[u8], revocation_list: &[u8], presented: &[&[u8]]) {
    let Some(chain) = fuzzing::verify(trusted, revocation_list, presented, &[&AnyNonzeroSignature], NOW) else {
        return;
    };
    assert_eq!(chain[0], presented[0]);
    assert_eq!(chain[chain.len() - 1], trusted);
    let chain: Vec<_> = chain.iter().map(|der| fuzzing::summarize(der, "").unwrap()).collect();
    assert!(chain.iter().all(|certificate| certificate.validity.contains(&NOW)));
    for pair in chain.windows(2) {
        let issuer = &pair[1];
        assert_eq!(pair[0].issuer, issuer.subject);
        // Only a trusted certificate may leave open whether it is a CA.
        assert!(issuer.authority.unwrap_or(issuer.whole == trusted), "an issuer is a CA");
    }
}

fn check_pem(file: &[u8]) {
    let Some(blocks) = fuzzing::pem_blocks(file) else { return };
    let rewritten: String = blocks.iter().map(|der| pem("BLOCK", der)).collect();
    assert_eq!(fuzzing::pem_blocks(rewritten.as_bytes()), Some(blocks));
}

fn check_private_key(der: &[u8]) {
    let file = pem("PRIVATE KEY", der);
    let Ok(key) = TokenKey::new("ES256", None, Some(file.as_bytes())) else { return };
    let signature = key.sign(b"message").unwrap().unwrap();
    assert!(key.verify(b"message", &signature), "the two halves of an accepted key match");
}

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der))
}

pub fn seeds() -> Vec<Vec<u8>> {
    let key = KeyPair::generate().unwrap();
    let root_parameters = authority("root");
    let root_issuer = Issuer::from_params(&root_parameters, &key);
    let root = root_parameters.self_signed(&key).unwrap();
    let intermediate_parameters = constrained_authority();
    let intermediate = intermediate_parameters.signed_by(&key, &root_issuer).unwrap();
    let client = client().signed_by(&key, &Issuer::from_params(&intermediate_parameters, &key)).unwrap();
    let revoked = revocation_list().signed_by(&root_issuer).unwrap();

    let file = pem("CERTIFICATE", root.der()) + &pem("PRIVATE KEY", &key.serialize_der());
    let utf16: Vec<u8> = format!("\u{feff}{file}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let chain = [&root.der()[..], revoked.der(), client.der(), intermediate.der()];
    let seeds = vec![
        with_mode(CERTIFICATE, &input::join(&[&client.der()[..], b"m1.etcd.example"])),
        with_mode(CERTIFICATE, &input::join(&[&intermediate.der()[..], b"10.0.0.1"])),
        with_mode(CHAIN, &input::join(&chain)),
        with_mode(CHAIN, &input::join(&[&intermediate.der()[..], b"", client.der()])),
        with_mode(CHAIN, &input::join(&[&root.der()[..], b"", root.der()])),
        with_mode(PEM, file.as_bytes()),
        with_mode(PEM, &utf16),
        with_mode(PRIVATE_KEY, &key.serialize_der()),
        with_mode(PRIVATE_KEY, &KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap().serialize_der()),
    ];
    let verified = fuzzing::verify(chain[0], chain[1], &chain[2..], &[&AnyNonzeroSignature], NOW);
    assert_eq!(verified.map(|chain| chain.len()), Some(3), "the seed is a valid chain");
    seeds
}

fn named(common_name: &str) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    parameters.not_before = date_time_ymd(2020, 1, 1);
    parameters.not_after = date_time_ymd(2060, 1, 1);
    parameters
}

fn authority(common_name: &str) -> CertificateParams {
    let mut parameters = named(common_name);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    parameters
}

fn constrained_authority() -> CertificateParams {
    let mut parameters = authority("intermediate");
    parameters.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![
            GeneralSubtree::DnsName("example".to_owned()),
            GeneralSubtree::Rfc822Name("root@etcd.example".to_owned()),
            GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([10, 0, 0, 0], 8)),
        ],
        excluded_subtrees: vec![GeneralSubtree::DnsName("other.example".to_owned())],
    });
    parameters
}

fn client() -> CertificateParams {
    let mut parameters = named("client");
    parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    parameters.subject_alt_names = vec![
        SanType::DnsName("*.etcd.example".try_into().unwrap()),
        SanType::Rfc822Name("root@etcd.example".try_into().unwrap()),
        SanType::URI("spiffe://etcd.example/m1".try_into().unwrap()),
        SanType::IpAddress([10, 0, 0, 1].into()),
    ];
    parameters
}

fn revocation_list() -> CertificateRevocationListParams {
    let revoked = RevokedCertParams {
        serial_number: SerialNumber::from(7_u64),
        revocation_time: date_time_ymd(2021, 1, 1),
        reason_code: None,
        invalidity_date: None,
    };
    CertificateRevocationListParams {
        this_update: date_time_ymd(2021, 1, 1),
        next_update: date_time_ymd(2031, 1, 1),
        crl_number: SerialNumber::from(1_u64),
        issuing_distribution_point: None,
        revoked_certs: vec![revoked],
        key_identifier_method: KeyIdMethod::Sha256,
    }
}
