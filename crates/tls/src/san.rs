//! Checks whether a peer's certificate is valid for the address that the peer connects from.

use std::net::IpAddr;
use std::time::Duration;

use crate::HandshakeError;
use crate::x509::Certificate;

/// Time limit for the DNS lookup of a name.
const RESOLVE: Duration = Duration::from_secs(3);

/// A certificate without names and addresses is valid for every address. Otherwise it must contain the peer's address,
/// or a name that resolves to it. For a name with a wildcard, the matching names among `hosts`, the host names of the
/// known peers, are looked up. A reverse lookup of the address would prove nothing, because the owner of an address
/// also decides what it returns.
pub(crate) async fn check(certificate: &[u8], from: IpAddr, hosts: &[String]) -> Result<(), HandshakeError> {
    let certificate = Certificate::read(certificate);
    let certificate = certificate.map_err(|part| HandshakeError::Address(format!("{part} is malformed")))?;
    let from = from.to_canonical();
    let Some(owner) = &certificate.extensions.names else { return Ok(()) };
    let here = |address: &IpAddr| address.to_canonical() == from;
    if (owner.hosts.is_empty() && owner.addresses.is_empty()) || owner.addresses.iter().any(here) {
        return Ok(());
    }
    let names = owner.hosts.iter().flat_map(|name| match name.strip_prefix('*') {
        None => vec![(*name).to_owned()],
        Some(suffix) => hosts.iter().filter(|host| is_below(host, suffix)).cloned().collect(),
    });
    for name in names {
        if let Ok(Ok(mut found)) = tokio::time::timeout(RESOLVE, tokio::net::lookup_host((name.as_str(), 0))).await
            && found.any(|address| address.ip().to_canonical() == from)
        {
            return Ok(());
        }
    }
    Err(HandshakeError::Address(format!(
        "{from} is not among the certificate's IP addresses {:?}, and none of its DNS names {:?} resolves to that \
         address",
        owner.addresses, owner.hosts
    )))
}

/// True if a name consists of one label and the suffix, which begins with a dot.
fn is_below(host: &str, suffix: &str) -> bool {
    let host = host.to_ascii_lowercase();
    host.strip_suffix(&suffix.to_ascii_lowercase()).is_some_and(|label| !label.is_empty() && !label.contains('.'))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn made_out_to(names: &[&str]) -> Vec<u8> {
        let names = names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let key = rcgen::KeyPair::generate().unwrap();
        rcgen::CertificateParams::new(names).unwrap().self_signed(&key).unwrap().der().to_vec()
    }

    #[tokio::test]
    async fn addresses_and_names_count() {
        let here = "127.0.0.1".parse().unwrap();
        let elsewhere = "192.0.2.1".parse().unwrap();
        assert!(check(&made_out_to(&[]), elsewhere, &[]).await.is_ok());
        assert!(check(&made_out_to(&["127.0.0.1"]), here, &[]).await.is_ok());
        assert!(check(&made_out_to(&["10.0.0.1", "localhost"]), here, &[]).await.is_ok());
        assert!(check(&made_out_to(&["127.0.0.1"]), "::ffff:127.0.0.1".parse().unwrap(), &[]).await.is_ok());
        let error = check(&made_out_to(&["127.0.0.1", "localhost"]), elsewhere, &[]).await.unwrap_err();
        assert!(error.to_string().contains("192.0.2.1"), "{error}");
    }

    #[test]
    fn a_wildcard_stands_for_one_label() {
        assert!(is_below("a.Example", ".example") && is_below("etcd-0.etcd.svc", ".etcd.svc"));
        assert!(
            !is_below("example", ".example")
                && !is_below("a.b.example", ".example")
                && !is_below(".example", ".example")
        );
    }
}
