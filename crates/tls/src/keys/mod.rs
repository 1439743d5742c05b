//! The supported signatures and key exchanges, and private keys in all common forms.

mod p521;
#[cfg(feature = "post-quantum")]
mod post_quantum;
mod private;
mod token;

use std::sync::LazyLock;

use rustls::SignatureScheme;
use rustls::crypto::{CryptoProvider, SupportedKxGroup, WebPkiSupportedAlgorithms, ring};

pub(crate) use private::{PrivateKey, is_private_key};
pub use token::TokenKey;

/// The key exchanges that ring lacks.
const POST_QUANTUM: &[&dyn SupportedKxGroup] = &[
    #[cfg(feature = "post-quantum")]
    &post_quantum::X25519MlKem768,
];

/// The algorithms of rustls, and those for keys on the curve P-521, which etcd's `--auto-tls` creates.
static VERIFIED: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let usual = ring_provider().signature_verification_algorithms;
    // The lists are created once and live as long as the program.
    let all: &'static [_] = Vec::leak([usual.all, &p521::ALL].concat());
    let mut mapping = usual.mapping.to_vec();
    // In TLS 1.2, such a scheme only determines the hash, and the key may be on any curve. In TLS 1.3 only the first
    // entry is used.
    for (scheme, verifiers) in &mut mapping {
        match *scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => *verifiers = Vec::leak([*verifiers, &[p521::SHA256]].concat()),
            SignatureScheme::ECDSA_NISTP384_SHA384 => *verifiers = Vec::leak([*verifiers, &[p521::SHA384]].concat()),
            _ => {}
        }
    }
    // This is the order of preference that the other side sees: after the other curves, before RSA.
    let after_curves = mapping.iter().position(|(scheme, _)| *scheme == SignatureScheme::RSA_PSS_SHA512);
    let own: &'static [_] = Vec::leak(vec![p521::SHA512]);
    mapping.insert(after_curves.unwrap_or(mapping.len()), (SignatureScheme::ECDSA_NISTP521_SHA512, own));
    WebPkiSupportedAlgorithms { all, mapping: Vec::leak(mapping) }
});

/// The algorithms that verify signatures of certificates and handshakes.
pub(crate) fn algorithms() -> WebPkiSupportedAlgorithms {
    *VERIFIED
}

/// The complete cryptography for TLS.
pub(crate) fn provider() -> CryptoProvider {
    let usual = ring_provider();
    // The list is in order of preference.
    let kx_groups = [POST_QUANTUM, &usual.kx_groups].concat();
    CryptoProvider { kx_groups, signature_verification_algorithms: algorithms(), ..usual }
}

#[allow(deprecated, reason = "only for its lack of post-quantum algorithms, and `provider` adds the key exchange")]
fn ring_provider() -> CryptoProvider {
    ring::default_provider()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rustls_pki_types::alg_id;

    use super::*;

    /// etcd 3.5 uses TLS 1.2, and signs with SHA-256 and a key on P-521.
    #[test]
    fn a_scheme_has_its_own_curve_first_and_then_the_others() {
        let own = [
            (SignatureScheme::ECDSA_NISTP256_SHA256, alg_id::ECDSA_P256),
            (SignatureScheme::ECDSA_NISTP384_SHA384, alg_id::ECDSA_P384),
            (SignatureScheme::ECDSA_NISTP521_SHA512, alg_id::ECDSA_P521),
        ];
        for (scheme, curve) in own {
            let (_, verifiers) = algorithms().mapping.iter().find(|(known, _)| *known == scheme).unwrap();
            assert_eq!(verifiers[0].public_key_alg_id(), curve);
            assert!(verifiers.iter().any(|verifier| verifier.public_key_alg_id() == alg_id::ECDSA_P521), "{scheme:?}");
        }
    }
}
