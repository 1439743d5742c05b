//! ECDSA with keys on the curve P-521, which ring does not support.

use std::sync::Arc;

use p521::ecdsa::signature::hazmat::{PrehashSigner, PrehashVerifier};
use p521::ecdsa::{Signature, SigningKey, VerifyingKey};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::sign::{Signer, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};
use sha2::{Digest, Sha256, Sha384, Sha512};

/// Length of a coordinate, and of a private key, in bytes.
pub(super) const BYTES: usize = 66;

/// The algorithms for signatures of certificates. openssl uses SHA-256 for keys of any length.
pub(super) const ALL: [&dyn SignatureVerificationAlgorithm; 3] = [SHA512, SHA384, SHA256];

pub(super) const SHA256: &dyn SignatureVerificationAlgorithm =
    &Verifier { signature: alg_id::ECDSA_SHA256, digest: |message| Sha256::digest(message).to_vec() };
pub(super) const SHA384: &dyn SignatureVerificationAlgorithm =
    &Verifier { signature: alg_id::ECDSA_SHA384, digest: |message| Sha384::digest(message).to_vec() };
pub(super) const SHA512: &dyn SignatureVerificationAlgorithm =
    &Verifier { signature: alg_id::ECDSA_SHA512, digest: |message| Sha512::digest(message).to_vec() };

#[derive(Debug)]
struct Verifier {
    signature: AlgorithmIdentifier,
    digest: fn(&[u8]) -> Vec<u8>,
}

impl SignatureVerificationAlgorithm for Verifier {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let key = VerifyingKey::from_sec1_bytes(public_key).map_err(|_| InvalidSignature)?;
        let signature = Signature::from_der(signature).map_err(|_| InvalidSignature)?;
        key.verify_prehash(&(self.digest)(message), &signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature
    }
}

/// A private key that signs handshakes.
#[derive(Clone)]
pub(super) struct Key {
    signing: Arc<SigningKey>,
    public: Vec<u8>,
}

impl Key {
    /// Creates a key from the private number. The public key is computed from it.
    pub(super) fn new(private: &[u8]) -> Option<Key> {
        let signing = SigningKey::from_slice(private).ok()?;
        let public = VerifyingKey::from(&signing).to_sec1_point(false).as_bytes().to_vec();
        Some(Key { signing: Arc::new(signing), public })
    }
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Key(P-521)")
    }
}

impl rustls::sign::SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&SignatureScheme::ECDSA_NISTP521_SHA512).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ECDSA_P521, &self.public))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let digest = Sha512::digest(message);
        let signature: Signature = self
            .signing
            .sign_prehash(&digest)
            .map_err(|error| Error::General(format!("signing with a P-521 key failed: {error}")))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}
