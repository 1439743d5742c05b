//! The key exchange X25519MLKEM768, which Go's TLS prefers and ring does not have.
//!
//! It is X25519 from ring and ML-KEM-768 side by side (draft-ietf-tls-ecdhe-mlkem §4). The keys of the connection are
//! derived from both secrets, so it is safe as long as one of the two is, and a flaw in the younger one costs nothing
//! that X25519 alone would give. In both shares and in the secret, the part of ML-KEM comes first.

use ml_kem::ml_kem_768::{DecapsulationKey, EncapsulationKey};
use ml_kem::{Decapsulate, Encapsulate, Generate, KeyExport, TryKeyInit};
use rustls::crypto::ring::kx_group::X25519;
use rustls::crypto::{ActiveKeyExchange, CompletedKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::ffdhe_groups::FfdheGroup;
use rustls::{Error, NamedGroup, PeerMisbehaved, ProtocolVersion};

const X25519_BYTES: usize = 32;

const INVALID_SHARE: Error = Error::PeerMisbehaved(PeerMisbehaved::InvalidKeyShare);

#[derive(Debug)]
pub(super) struct X25519MlKem768;

impl SupportedKxGroup for X25519MlKem768 {
    /// The client's side.
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let classical = X25519.start()?;
        let key = DecapsulationKey::try_generate().map_err(|_| Error::FailedToGetRandomBytes)?;
        let share = [key.encapsulation_key().to_bytes().as_slice(), classical.pub_key()].concat();
        Ok(Box::new(Offer { classical, key, share }))
    }

    /// The server's side. It differs from the client's, because the server's share depends on the client's key.
    fn start_and_complete(&self, client_share: &[u8]) -> Result<CompletedKeyExchange, Error> {
        let (key, point) = split(client_share)?;
        // This includes the checks of FIPS 203 §7.2: the length, and that all numbers are below the modulus.
        let key = EncapsulationKey::new_from_slice(key).map_err(|_| INVALID_SHARE)?;
        let classical = X25519.start_and_complete(point)?;
        let (ciphertext, secret) = key.encapsulate();
        Ok(CompletedKeyExchange {
            group: self.name(),
            pub_key: [ciphertext.as_slice(), &classical.pub_key].concat(),
            secret: join(&secret, &classical.secret),
        })
    }

    fn ffdhe_group(&self) -> Option<FfdheGroup<'static>> {
        None
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }

    fn usable_for_version(&self, version: ProtocolVersion) -> bool {
        version == ProtocolVersion::TLSv1_3
    }
}

/// A client's keys for one handshake.
struct Offer {
    classical: Box<dyn ActiveKeyExchange>,
    key: DecapsulationKey,
    share: Vec<u8>,
}

impl ActiveKeyExchange for Offer {
    fn complete(self: Box<Self>, server_share: &[u8]) -> Result<SharedSecret, Error> {
        let (ciphertext, point) = split(server_share)?;
        let secret = self.key.decapsulate_slice(ciphertext).map_err(|_| INVALID_SHARE)?;
        Ok(join(&secret, &self.classical.complete(point)?))
    }

    /// X25519 is also offered alone, so that a server without ML-KEM needs no second round trip.
    fn hybrid_component(&self) -> Option<(NamedGroup, &[u8])> {
        Some((self.classical.group(), self.classical.pub_key()))
    }

    fn complete_hybrid_component(self: Box<Self>, server_share: &[u8]) -> Result<SharedSecret, Error> {
        self.classical.complete(server_share)
    }

    fn pub_key(&self) -> &[u8] {
        &self.share
    }

    fn ffdhe_group(&self) -> Option<FfdheGroup<'static>> {
        None
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }
}

/// The part of a share for ML-KEM, and the one for X25519.
fn split(share: &[u8]) -> Result<(&[u8], &[u8]), Error> {
    let (first, point) = share.split_last_chunk::<X25519_BYTES>().ok_or(INVALID_SHARE)?;
    Ok((first, point))
}

fn join(post_quantum: &[u8], classical: &SharedSecret) -> SharedSecret {
    SharedSecret::from([post_quantum, classical.secret_bytes()].concat())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The share with other lengths, and with a point of X25519 that gives no secret.
    fn damaged(share: &[u8]) -> [Vec<u8>; 5] {
        let (first, point) = split(share).unwrap();
        [vec![], point.to_vec(), share[1..].to_vec(), [share, &[0]].concat(), [first, &[0; X25519_BYTES]].concat()]
    }

    #[test]
    fn both_sides_get_the_same_secret() {
        let client = X25519MlKem768.start().unwrap();
        let server = X25519MlKem768.start_and_complete(client.pub_key()).unwrap();
        assert_eq!(
            (client.pub_key().len(), server.pub_key.len(), server.secret.secret_bytes().len()),
            (1216, 1120, 64)
        );
        assert_eq!(client.complete(&server.pub_key).unwrap().secret_bytes(), server.secret.secret_bytes());
    }

    #[test]
    fn invalid_shares_are_refused() {
        let mut share = X25519MlKem768.start().unwrap().pub_key().to_vec();
        for share in damaged(&share) {
            assert_eq!(X25519MlKem768.start_and_complete(&share).err(), Some(INVALID_SHARE));
        }
        for share in damaged(&X25519MlKem768.start_and_complete(&share).unwrap().pub_key) {
            assert_eq!(X25519MlKem768.start().unwrap().complete(&share).err(), Some(INVALID_SHARE));
        }
        share[..2].fill(0xff);
        assert_eq!(X25519MlKem768.start_and_complete(&share).err(), Some(INVALID_SHARE), "above the modulus");
    }
}
