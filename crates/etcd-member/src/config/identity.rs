//! The flags that say which clients may use what, and what strict identity mode needs from the TLS flags.

use std::collections::BTreeSet;
use std::path::PathBuf;

use kontiki_cli::url::Url;
use kontiki_cli::{ConfigError, value_error};
use kontiki_server::is_tenant_certificate;
use kontiki_tls::{TlsFiles, shared_authority};

use crate::flags::Settings;

const FLAG: &str = "admin-cert-cn";

/// Which clients may use what.
#[derive(Clone, Debug)]
pub struct IdentitySettings {
    /// The common names of the administrators. If there are any, the member runs in strict identity mode.
    pub administrators: BTreeSet<String>,
    /// Reject requests for the data of the default tenant.
    pub requires_tenant: bool,
    /// A proxy must not lend an administrator's certificate to its clients.
    pub requires_channel_binding: bool,
    /// Enable authentication at startup, with the administrators as its first users.
    pub enables_auth: bool,
}

impl IdentitySettings {
    pub fn settle(settings: &Settings) -> Result<IdentitySettings, ConfigError> {
        let administrators: BTreeSet<String> = settings.list(FLAG).iter().map(|name| name.trim().to_owned()).collect();
        if administrators.contains("") {
            return Err(value_error(FLAG, "the list contains an empty name: remove the extra comma"));
        }
        if let Some(name) = administrators.iter().find(|name| is_tenant_certificate(name)) {
            return Err(value_error(
                FLAG,
                format!("{name:?} is the common name of a tenant certificate, so it cannot be an administrator"),
            ));
        }
        let enables_auth = settings.switch("enable-auth");
        if enables_auth && administrators.is_empty() {
            return Err(value_error("enable-auth", "requires --admin-cert-cn, which lists the users to create"));
        }
        Ok(IdentitySettings {
            administrators,
            requires_tenant: settings.switch("require-tenant"),
            requires_channel_binding: settings.switch("require-channel-binding"),
            enables_auth,
        })
    }

    /// In strict identity mode, checks that every client can present a certificate.
    pub fn check_clients<'a>(
        &self,
        tls: &TlsFiles,
        mut urls: impl Iterator<Item = &'a Url>,
    ) -> Result<(), ConfigError> {
        if self.administrators.is_empty() {
            return Ok(());
        }
        if !tls.client_cert_auth {
            return Err(value_error(
                FLAG,
                "requires --client-cert-auth, because clients are identified by certificate",
            ));
        }
        urls.find(|url| !url.is_secure()).map_or(Ok(()), |url| {
            Err(value_error(
                FLAG,
                format!(
                    "requires TLS on all client URLs, but {url} uses plaintext. For health probes and metrics \
                     without a certificate, use --listen-metrics-urls"
                ),
            ))
        })
    }

    /// In strict identity mode, checks that a client's certificate is of no use on the peer port.
    pub fn check_peers(
        &self,
        client: &TlsFiles,
        peer: &TlsFiles,
        urls: &[Url],
        warnings: &mut Vec<String>,
    ) -> Result<(), ConfigError> {
        if self.administrators.is_empty() {
            return Ok(());
        }
        if peer.trusted_ca_file.is_none() || !urls.iter().all(Url::is_secure) {
            warnings.push(
                "the peer port does not require a certificate, so a tenant that can reach it can bypass strict \
                 identity mode: use https in --listen-peer-urls, and set --peer-trusted-ca-file"
                    .to_owned(),
            );
            return Ok(());
        }
        if !peer.allowed_cn.is_empty() || !peer.allowed_hostname.is_empty() {
            return Ok(());
        }
        if let Some(ca) = shared_authority(client, peer) {
            return Err(value_error(
                FLAG,
                format!(
                    "the CA {ca} is trusted for both clients and peers, directly or through an intermediate CA, so any \
                     client could connect to the peer port. Use an unrelated CA in --peer-trusted-ca-file, or list the \
                     members in --peer-cert-allowed-cn or --peer-cert-allowed-hostname"
                ),
            ));
        }
        Ok(())
    }

    /// The CAs whose certificates the peer port rejects. The member's files may lack the links between those and the peer CA,
    /// which a client could supply.
    pub fn barred_from_peers(&self, client: &TlsFiles, peer: &TlsFiles, urls: &[Url]) -> Option<PathBuf> {
        let lists_members = !peer.allowed_cn.is_empty() || !peer.allowed_hostname.is_empty();
        // Beside a plaintext URL, the start has not checked that the members' own certificates would pass.
        let is_checked = !self.administrators.is_empty() && urls.iter().all(Url::is_secure);
        client.trusted_ca_file.clone().filter(|_| is_checked && !lists_members)
    }
}
