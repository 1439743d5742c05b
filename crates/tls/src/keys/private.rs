//! Private keys in the forms that openssl, Go, Java and others write: PKCS#1, PKCS#8 and SEC1, whatever the file's
//! header says.

use std::sync::Arc;

use rustls::crypto::ring::sign::any_supported_type;
use rustls::sign::SigningKey;
use rustls_pki_types::{PrivateKeyDer, alg_id};

use super::p521;
use crate::pem::Block;
use crate::x509::PublicKey;
use crate::x509::der::{self, Der, Tag};

/// `1.3.101.112`.
const ED25519: &[u8] = &[0x2b, 0x65, 0x70];

/// Lengths of the RSA keys that ring can sign with. It can verify longer ones.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=4096;

/// A key that signs handshakes.
#[derive(Clone, Debug)]
pub(crate) struct PrivateKey(pub(crate) Arc<dyn SigningKey>);

/// The relevant parts of a key.
enum Parts<'a> {
    /// The complete `RSAPrivateKey`.
    Rsa(&'a [u8]),
    /// The object identifier of the curve, and the `ECPrivateKey`.
    Curve(&'a [u8], Curve<'a>),
    /// The complete PKCS#8 structure.
    Ed25519(&'a [u8]),
    Other(String),
}

struct Curve<'a> {
    private: &'a [u8],
    public: Option<&'a [u8]>,
}

impl PrivateKey {
    /// Reads a key from its block in a file. Some programs omit the public part of a key, which is needed here. In that
    /// case `public`, for example from a certificate, is used if it belongs to the key.
    ///
    /// # Errors
    /// What is wrong, and how to solve it.
    pub(crate) fn read(block: &Block, public: Option<PublicKey<'_>>) -> Result<PrivateKey, String> {
        if block.is_encrypted {
            return Err(
                "the private key is protected by a password, which is not supported: decrypt it with `openssl pkey -in \
                 FILE -out NEW`"
                    .to_owned(),
            );
        }
        let parts = parts(&block.der).ok_or_else(|| format!("the {} block is malformed", block.label))?;
        match parts {
            Parts::Rsa(key) => rsa(key),
            Parts::Curve(curve, key) => on_curve(curve, &key, public),
            Parts::Ed25519(key) => load(PrivateKeyDer::Pkcs8(key.to_vec().into())),
            Parts::Other(algorithm) => Err(format!(
                "unsupported key type ({algorithm}): use RSA, Ed25519, or ECDSA with P-256, P-384 or P-521"
            )),
        }
    }

    /// The corresponding public key, as `SubjectPublicKeyInfo`.
    pub(crate) fn public(&self) -> Vec<u8> {
        self.0.public_key().map(|info| info.to_vec()).unwrap_or_default()
    }
}

/// True if a block has the label of a private key, of any kind.
pub(crate) fn is_private_key(block: &Block) -> bool {
    block.label == "PRIVATE KEY" || block.label.ends_with(" PRIVATE KEY")
}

fn parts(der: &[u8]) -> Option<Parts<'_>> {
    let mut fields = Der::new(der).enter(Tag::Sequence)?;
    fields.expect(Tag::Integer)?;
    let next = fields.next()?;
    match next.tag {
        Tag::Integer => Some(Parts::Rsa(der)),
        Tag::OctetString => {
            let curve = fields.enter(der::field(0)).and_then(|mut curve| curve.expect(Tag::ObjectIdentifier));
            Some(curve.map_or_else(unnamed_curve, |curve| {
                sec1(der)
                    .map_or(Parts::Other("malformed elliptic curve key".to_owned()), |key| Parts::Curve(curve, key))
            }))
        }
        Tag::Sequence => {
            let mut algorithm = Der::new(next.content);
            let kind = algorithm.expect(Tag::ObjectIdentifier)?;
            let key = fields.expect(Tag::OctetString)?;
            if kind == ED25519 {
                return Some(Parts::Ed25519(der));
            }
            let mut known = Der::new(&alg_id::RSA_ENCRYPTION);
            if known.expect(Tag::ObjectIdentifier) == Some(kind) {
                return Some(Parts::Rsa(key));
            }
            let mut known = Der::new(&alg_id::ECDSA_P256);
            if known.expect(Tag::ObjectIdentifier) == Some(kind) {
                let Some(curve) = algorithm.optional(Tag::ObjectIdentifier) else { return Some(unnamed_curve()) };
                return sec1(key).map(|key| Parts::Curve(curve, key));
            }
            Some(Parts::Other(der::dotted(kind)))
        }
        _ => None,
    }
}

fn unnamed_curve<'a>() -> Parts<'a> {
    Parts::Other("ECDSA without a named curve".to_owned())
}

fn sec1(der: &[u8]) -> Option<Curve<'_>> {
    let mut fields = Der::new(der).enter(Tag::Sequence)?;
    fields.expect(Tag::Integer)?;
    let private = fields.expect(Tag::OctetString)?;
    fields.optional(der::field(0));
    let public = fields.enter(der::field(1)).and_then(|mut public| public.bits());
    Some(Curve { private, public })
}

fn load(key: PrivateKeyDer<'_>) -> Result<PrivateKey, String> {
    let loaded = any_supported_type(&key);
    loaded.map(PrivateKey).map_err(|_| "the components of the private key are inconsistent".to_owned())
}

fn rsa(key: &[u8]) -> Result<PrivateKey, String> {
    let mut fields = Der::new(key).enter(Tag::Sequence).ok_or("the RSA key is malformed")?;
    fields.expect(Tag::Integer);
    let modulus = der::without_zeros(fields.expect(Tag::Integer).unwrap_or_default());
    let bits = modulus.len() * 8 - modulus.first().map_or(0, |first| first.leading_zeros() as usize);
    if !RSA_BITS.contains(&bits) {
        return Err(format!(
            "the RSA key has {bits} bits; use a key of {} to {} bits, or an ECDSA key",
            RSA_BITS.start(),
            RSA_BITS.end()
        ));
    }
    load(PrivateKeyDer::Pkcs1(key.to_vec().into()))
}

fn on_curve(curve: &[u8], key: &Curve<'_>, elsewhere: Option<PublicKey<'_>>) -> Result<PrivateKey, String> {
    let named = |algorithm: &[u8]| {
        let mut algorithm = Der::new(algorithm);
        algorithm.expect(Tag::ObjectIdentifier);
        algorithm.expect(Tag::ObjectIdentifier) == Some(curve)
    };
    let length = match () {
        () if named(&alg_id::ECDSA_P256) => 32,
        () if named(&alg_id::ECDSA_P384) => 48,
        () if named(&alg_id::ECDSA_P521) => p521::BYTES,
        () => {
            let curve = der::dotted(curve);
            return Err(format!("the key uses the unsupported curve {curve}: use P-256, P-384 or P-521"));
        }
    };
    // Some programs omit leading zeros.
    let digits = der::without_zeros(key.private);
    let zeros = length.checked_sub(digits.len()).ok_or("the private key is too long for its elliptic curve")?;
    let private = [&vec![0; zeros][..], digits].concat();
    if length == p521::BYTES {
        let key = p521::Key::new(&private).ok_or("the private key is not valid for its elliptic curve")?;
        return Ok(PrivateKey(Arc::new(key)));
    }
    let public = key.public.or(elsewhere.map(|public| public.bits)).ok_or(
        "the private key file does not include the public key, which is required: add it with `openssl pkey -in FILE \
         -out NEW`",
    )?;
    let whole = write_sec1(&private, public).ok_or("the components of the private key are inconsistent")?;
    load(PrivateKeyDer::Sec1(whole.into()))
}

fn write_sec1(private: &[u8], public: &[u8]) -> Option<Vec<u8>> {
    let version = der::write(Tag::Integer, &[&[1]])?;
    let public = der::write(der::field(1), &[&der::write(Tag::BitString, &[&[0], public])?])?;
    der::write(Tag::Sequence, &[&version, &der::write(Tag::OctetString, &[private])?, &public])
}
