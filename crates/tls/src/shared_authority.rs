//! Detects a peer port that accepts the certificates of clients.

use std::path::PathBuf;

use rustls_pki_types::CertificateDer;

use crate::x509::{Certificate, root_of};
use crate::{TlsFiles, files, keys};

/// The name of a peer CA that is also a client CA, or that has issued one.
///
/// A longer chain is found only if its intermediate CAs are in the member's files. Files that cannot be read are
/// skipped, because they are reported when the ports are opened.
#[doc(hidden)]
#[must_use]
pub fn shared_authority(client: &TlsFiles, peer: &TlsFiles) -> Option<String> {
    let of_clients = read(&[&client.trusted_ca_file]);
    let of_peers = read(&[&peer.trusted_ca_file]);
    let others = possible_issuers(client, peer);
    let roots = parse(&of_peers);
    let intermediates = parse(&others);
    parse(&of_clients).iter().find_map(|authority| root_of(authority, &intermediates, &roots, keys::algorithms().all))
}

fn possible_issuers(client: &TlsFiles, peer: &TlsFiles) -> Vec<CertificateDer<'static>> {
    read(&[
        &client.trusted_ca_file,
        &client.cert_file,
        &client.client_cert_file,
        &peer.cert_file,
        &peer.client_cert_file,
    ])
}

fn read(paths: &[&Option<PathBuf>]) -> Vec<CertificateDer<'static>> {
    let paths = paths.iter().filter_map(|path| path.as_deref());
    paths.flat_map(|path| files::certificates("trusted-ca-file", path).unwrap_or_default()).collect()
}

fn parse<'a>(certificates: &'a [CertificateDer<'static>]) -> Vec<Certificate<'a>> {
    certificates.iter().filter_map(|der| Certificate::read(der).ok()).collect()
}
