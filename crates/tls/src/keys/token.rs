//! Keys that sign tokens (JSON Web Signature, RFC 7515). They are read from the same kinds of files as the keys of
//! certificates.

use std::fmt;

use ring::hmac;
use rustls::SignatureScheme;
use rustls::sign::public_key_to_spki;
use rustls_pki_types::{SignatureVerificationAlgorithm, alg_id};

use super::{PrivateKey, algorithms, is_private_key};
use crate::pem::{self, Block};
use crate::x509::der::{self, Der, Tag};
use crate::x509::{Certificate, PublicKey};

/// Methods with a public and a private key: the name, the TLS scheme with the same signature, and for elliptic curves
/// the length of a number in bytes.
const PAIRS: [(&str, SignatureScheme, Option<usize>); 10] = [
    ("RS256", SignatureScheme::RSA_PKCS1_SHA256, None),
    ("RS384", SignatureScheme::RSA_PKCS1_SHA384, None),
    ("RS512", SignatureScheme::RSA_PKCS1_SHA512, None),
    ("PS256", SignatureScheme::RSA_PSS_SHA256, None),
    ("PS384", SignatureScheme::RSA_PSS_SHA384, None),
    ("PS512", SignatureScheme::RSA_PSS_SHA512, None),
    ("ES256", SignatureScheme::ECDSA_NISTP256_SHA256, Some(32)),
    ("ES384", SignatureScheme::ECDSA_NISTP384_SHA384, Some(48)),
    ("ES512", SignatureScheme::ECDSA_NISTP521_SHA512, Some(66)),
    ("EdDSA", SignatureScheme::ED25519, None),
];

/// Methods with a secret that all members share.
const SHARED: [(&str, &hmac::Algorithm); 3] =
    [("HS256", &hmac::HMAC_SHA256), ("HS384", &hmac::HMAC_SHA384), ("HS512", &hmac::HMAC_SHA512)];

/// Signs tokens with one method, and verifies tokens that were signed with it.
pub struct TokenKey {
    method: &'static str,
    kind: Kind,
}

enum Kind {
    Shared(hmac::Key),
    Pair(Box<Pair>),
}

struct Pair {
    scheme: SignatureScheme,
    /// Length of a number in bytes, for elliptic curves.
    width: Option<usize>,
    /// `SubjectPublicKeyInfo`.
    public: Vec<u8>,
    verifier: &'static dyn SignatureVerificationAlgorithm,
    /// None if tokens are only verified.
    private: Option<PrivateKey>,
}

impl fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenKey").field("method", &self.method).finish_non_exhaustive()
    }
}

impl TokenKey {
    /// Creates a key from the contents of its files. `public` may be a public key or a certificate in PEM, and is not
    /// needed if there is a private key. For the methods `HS…`, `private` is the shared secret itself.
    ///
    /// # Errors
    /// What is wrong with the method or a key.
    pub fn new(method: &str, public: Option<&[u8]>, private: Option<&[u8]>) -> Result<TokenKey, String> {
        if let Some((method, algorithm)) = SHARED.iter().find(|(name, _)| *name == method) {
            let secret = private.filter(|secret| !secret.is_empty());
            let secret = secret.ok_or("priv-key is missing: set it to a file with the secret shared by all members")?;
            return Ok(TokenKey { method, kind: Kind::Shared(hmac::Key::new(**algorithm, secret)) });
        }
        let known = PAIRS.iter().find(|(name, ..)| *name == method);
        let (method, scheme, width) = known.ok_or_else(|| unknown_method(method))?;
        let public = public.map(read_public).transpose()?;
        let private = private.map(|file| read_private(file, public.as_deref())).transpose()?;
        let of_private = private.as_ref().map(PrivateKey::public);
        let public = match (public, of_private) {
            (Some(public), Some(of_private)) if public != of_private => {
                return Err("pub-key does not match priv-key".to_owned());
            }
            (Some(public), _) | (None, Some(public)) => public,
            (None, None) => {
                return Err(
                    "a key is missing: set priv-key to sign and verify tokens, or pub-key to verify tokens only"
                        .to_owned(),
                );
            }
        };
        let algorithms = algorithms();
        let verifiers = algorithms.mapping.iter().find(|(known, _)| known == scheme).map(|(_, verifiers)| verifiers[0]);
        let fits = |verifier: &&dyn SignatureVerificationAlgorithm| {
            PublicKey::read(&public).is_some_and(|key| key.algorithm == verifier.public_key_alg_id().as_ref())
        };
        let verifier =
            verifiers.filter(fits).ok_or_else(|| format!("the key type does not match sign-method {method}"))?;
        let pair = Pair { scheme: *scheme, width: *width, public, verifier, private };
        Ok(TokenKey { method, kind: Kind::Pair(Box::new(pair)) })
    }

    /// The method's name in tokens.
    #[must_use]
    pub fn method(&self) -> &'static str {
        self.method
    }

    /// Signs a message. None if there is only a public key.
    ///
    /// # Errors
    /// If the signature cannot be created.
    pub fn sign(&self, message: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match &self.kind {
            Kind::Shared(secret) => Ok(Some(hmac::sign(secret, message).as_ref().to_vec())),
            Kind::Pair(pair) => pair.sign(message),
        }
    }

    /// True if the signature belongs to the message.
    #[must_use]
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match &self.kind {
            Kind::Shared(secret) => hmac::verify(secret, message, signature).is_ok(),
            Kind::Pair(pair) => pair.verify(message, signature).is_some(),
        }
    }
}

impl Pair {
    fn sign(&self, message: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let Some(private) = &self.private else { return Ok(None) };
        let signer =
            private.0.choose_scheme(&[self.scheme]).ok_or("priv-key cannot be used with the configured sign-method")?;
        let signature = signer.sign(message).map_err(|error| error.to_string())?;
        match self.width {
            None => Ok(Some(signature)),
            Some(width) => {
                to_numbers(&signature, width).map(Some).ok_or_else(|| "the signature is malformed".to_owned())
            }
        }
    }

    fn verify(&self, message: &[u8], signature: &[u8]) -> Option<()> {
        let key = PublicKey::read(&self.public)?;
        let in_der = self.width.map(|width| to_der(signature, width));
        let signature = match &in_der {
            None => signature,
            Some(in_der) => in_der.as_deref()?,
        };
        self.verifier.verify_signature(key.bits, message, signature).ok()
    }
}

fn unknown_method(method: &str) -> String {
    let known = PAIRS.iter().map(|(name, ..)| *name).chain(SHARED.iter().map(|(name, _)| *name));
    format!("unknown sign-method `{method}`: it must be one of {}", known.collect::<Vec<_>>().join(", "))
}

/// Tokens contain the two numbers of an ECDSA signature one after the other. Everything else uses DER.
fn to_numbers(signature: &[u8], width: usize) -> Option<Vec<u8>> {
    let mut numbers = Der::new(signature).enter(Tag::Sequence)?;
    let mut out = Vec::with_capacity(2 * width);
    for _ in 0..2 {
        let digits = der::without_zeros(numbers.expect(Tag::Integer)?);
        out.resize(out.len() + width.checked_sub(digits.len())?, 0);
        out.extend_from_slice(digits);
    }
    Some(out)
}

fn to_der(signature: &[u8], width: usize) -> Option<Vec<u8>> {
    let number = |digits: &[u8]| {
        let digits = der::without_zeros(digits);
        // Otherwise the highest bit would make the number negative.
        let zero: &[u8] = if digits.first().is_none_or(|first| *first >= 0x80) { &[0] } else { &[] };
        der::write(Tag::Integer, &[zero, digits])
    };
    let (first, second) = signature.split_at_checked(width).filter(|(_, second)| second.len() == width)?;
    der::write(Tag::Sequence, &[&number(first)?, &number(second)?])
}

fn read_public(file: &[u8]) -> Result<Vec<u8>, String> {
    let blocks = pem::blocks(file).map_err(|problem| format!("pub-key: {problem}"))?;
    let public = |block: &Block| match block.label.as_str() {
        "PUBLIC KEY" => PublicKey::read(&block.der).map(|key| key.info.to_vec()),
        "RSA PUBLIC KEY" => Some(public_key_to_spki(&alg_id::RSA_ENCRYPTION, &block.der).to_vec()),
        "CERTIFICATE" => Certificate::read(&block.der).ok().map(|certificate| certificate.key.info.to_vec()),
        _ => None,
    };
    blocks.iter().find_map(public).ok_or_else(|| {
        "pub-key: the file contains no public key (-----BEGIN PUBLIC KEY-----) or certificate in PEM format".to_owned()
    })
}

fn read_private(file: &[u8], public: Option<&[u8]>) -> Result<PrivateKey, String> {
    let blocks = pem::blocks(file).map_err(|problem| format!("priv-key: {problem}"))?;
    let block = blocks.iter().find(|block| is_private_key(block));
    let block =
        block.ok_or("priv-key: the file contains no private key in PEM format (-----BEGIN PRIVATE KEY-----)")?;
    PrivateKey::read(block, public.and_then(PublicKey::read)).map_err(|problem| format!("priv-key: {problem}"))
}
