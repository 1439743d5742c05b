//! The flags for TLS. They have the names and meanings of those of `kontiki server`.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use kontiki_shards::PeerTls;
use kontiki_tls::{Acceptor, Connector, ConnectorFiles, Role, TlsError, TlsFiles, TlsUsage};

/// The flags for TLS.
#[derive(Args, Debug)]
pub struct TlsArgs {
    /// Server certificate that this store presents to clients. When it is set, clients must use TLS
    #[arg(long, value_name = "FILE")]
    cert_file: Option<PathBuf>,
    /// Private key for --cert-file
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Require client certificates (mutual TLS) signed by one of the certificate authorities (CAs) in this file
    #[arg(long, value_name = "FILE")]
    trusted_ca_file: Option<PathBuf>,
    /// Refuse to start without --trusted-ca-file, so that clients always need a certificate
    #[arg(long)]
    client_cert_auth: bool,
    /// Common name of the first administrator's certificate. If nobody has permissions yet, reject all other clients,
    /// and grant this name the administrator permission. Requires mutual TLS
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub initial_admin: Option<String>,
    /// Certificate revocation list (CRL): reject clients whose certificates are listed in this file
    #[arg(long, value_name = "FILE")]
    client_crl_file: Option<PathBuf>,
    /// Client certificate that this store presents when it connects to another store's client port, for example for
    /// --join [default: --cert-file]
    #[arg(long, value_name = "FILE")]
    client_cert_file: Option<PathBuf>,
    /// Private key for --client-cert-file
    #[arg(long, value_name = "FILE")]
    client_key_file: Option<PathBuf>,
    /// CA certificates for verifying the --cert-file of other stores [default: --trusted-ca-file, then
    /// --peer-trusted-ca-file, then the system's CAs]
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Peer certificate that this store presents to other stores. When it is set, other stores must use TLS
    #[arg(long, value_name = "FILE")]
    peer_cert_file: Option<PathBuf>,
    /// Private key for --peer-cert-file
    #[arg(long, value_name = "FILE")]
    peer_key_file: Option<PathBuf>,
    /// Accept only stores whose certificates are signed by one of the CAs in this file. Required with --peer-cert-file
    #[arg(long, value_name = "FILE")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Require a certificate from other stores. This is always the case when --peer-cert-file is set
    #[arg(long)]
    peer_client_cert_auth: bool,
    /// Certificate revocation list (CRL): reject stores whose certificates are listed in this file
    #[arg(long, value_name = "FILE")]
    peer_crl_file: Option<PathBuf>,
    /// Accept only stores whose certificates have one of these common names, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    peer_cert_allowed_cn: Vec<String>,
    /// Accept a store even if the subject alternative names (SANs) in its certificate do not match the address it
    /// connects from
    #[arg(long)]
    peer_skip_client_san_verification: bool,
    /// Also accept connections without TLS, which leaves the store unprotected. To enable TLS in a running cluster,
    /// restart each store with certificates and this flag, give the clients their certificates, then restart each store
    /// without the flag
    #[arg(long)]
    pub allow_plaintext: bool,
}

/// For the connections of clients, and for those of this store to the clients' ports of other stores.
pub type ClientTls = (Arc<Acceptor>, Arc<Connector>);

impl TlsArgs {
    /// Reads the files for clients. `None` without TLS.
    pub fn for_clients(&self) -> Result<Option<ClientTls>, String> {
        let (cert, key) = (("cert-file", self.cert_file.is_some()), ("key-file", self.key_file.is_some()));
        let own = ("client-cert-file", self.client_cert_file.is_some());
        let own_key = ("client-key-file", self.client_key_file.is_some());
        let others = [
            ("trusted-ca-file", self.trusted_ca_file.is_some()),
            ("client-cert-auth", self.client_cert_auth),
            ("client-crl-file", self.client_crl_file.is_some()),
            ("cacert", self.cacert.is_some()),
        ];
        needs(&[cert], key)?;
        needs(&[own], own_key)?;
        needs(&[own_key], own)?;
        needs(&[&[key, own], &others[..]].concat(), cert)?;
        if self.cert_file.is_none() {
            return self.check_initial_admin().map(|()| None);
        }
        let files = TlsFiles {
            cert_file: self.cert_file.clone(),
            key_file: self.key_file.clone(),
            trusted_ca_file: self.trusted_ca_file.clone(),
            // Only with this are clients known by their names. The authorities alone make them show certificates.
            client_cert_auth: self.client_cert_auth || self.trusted_ca_file.is_some(),
            crl_file: self.client_crl_file.clone(),
            ..TlsFiles::default()
        };
        let acceptor = self.acceptor(Role::Client, files)?;
        self.check_initial_admin()?;
        Ok(Some((Arc::new(acceptor), Arc::new(self.client_connector()?))))
    }

    fn check_initial_admin(&self) -> Result<(), String> {
        if self.initial_admin.is_some() && self.own_name().is_none() {
            return Err(
                "--initial-admin needs --trusted-ca-file and a --cert-file that has a common name, and cannot \
                        be combined with --allow-plaintext"
                    .to_owned(),
            );
        }
        Ok(())
    }

    fn acceptor(&self, role: Role, files: TlsFiles) -> Result<Acceptor, String> {
        let acceptor = Acceptor::new(role, files).map_err(|error| error.to_string())?;
        Ok(if self.allow_plaintext { acceptor.beside_plaintext() } else { acceptor })
    }

    /// Whether the port for clients, and that for other stores, accept nothing but TLS.
    pub fn are_required(&self) -> (bool, bool) {
        (self.cert_file.is_some() && !self.allow_plaintext, self.peer_cert_file.is_some() && !self.allow_plaintext)
    }

    /// The name with which this store calls the others, if it asks all its own clients for their names.
    pub fn own_name(&self) -> Option<String> {
        let file = self.client_cert_file.as_ref().or(self.cert_file.as_ref());
        kontiki_tls::common_name_in(file.filter(|_| self.trusted_ca_file.is_some() && !self.allow_plaintext)?)
    }

    /// Stores mostly have the same settings, so a list without the own name is mostly misspelled.
    pub fn warning(&self) -> Option<String> {
        let own = kontiki_tls::common_name_in(self.peer_cert_file.as_ref()?)?;
        let allowed = &self.peer_cert_allowed_cn;
        (!allowed.is_empty() && !allowed.contains(&own)).then(|| {
            format!(
                "--peer-cert-allowed-cn does not include {own:?}, the common name in --peer-cert-file: stores with the \
                 same configuration will reject this store"
            )
        })
    }

    fn client_connector(&self) -> Result<Connector, String> {
        let authorities = [&self.cacert, &self.trusted_ca_file, &self.peer_trusted_ca_file];
        let files = ConnectorFiles {
            ca_file: authorities.into_iter().flatten().next().cloned(),
            cert_file: self.client_cert_file.clone().or_else(|| self.cert_file.clone()),
            key_file: self.client_key_file.clone().or_else(|| self.key_file.clone()),
            ..ConnectorFiles::default()
        };
        Connector::for_command_line(files).map_err(|TlsError { flag, problem }| match flag {
            "cert" | "key" => format!("--client-{flag}-file: {problem}"),
            _ => format!("--{flag}: {problem}"),
        })
    }

    /// Reads the files for other stores, to which this one listens and is advertised like this. `None` without TLS.
    pub fn for_peers(&self, listening: std::net::IpAddr, advertised: &str) -> Result<Option<PeerTls>, String> {
        let cert = ("peer-cert-file", self.peer_cert_file.is_some());
        let key = ("peer-key-file", self.peer_key_file.is_some());
        let trusted = ("peer-trusted-ca-file", self.peer_trusted_ca_file.is_some());
        let others = [
            ("peer-client-cert-auth", self.peer_client_cert_auth),
            ("peer-crl-file", self.peer_crl_file.is_some()),
            ("peer-cert-allowed-cn", !self.peer_cert_allowed_cn.is_empty()),
            ("peer-skip-client-san-verification", self.peer_skip_client_san_verification),
        ];
        needs(&[cert], key)?;
        // Without it anybody could connect as a store, and change all data.
        needs(&[cert], trusted)?;
        needs(&[&[key, trusted], &others[..]].concat(), cert)?;
        if self.peer_cert_file.is_none() {
            return Ok(None);
        }
        let files = TlsFiles {
            cert_file: self.peer_cert_file.clone(),
            key_file: self.peer_key_file.clone(),
            trusted_ca_file: self.peer_trusted_ca_file.clone(),
            client_cert_auth: true,
            crl_file: self.peer_crl_file.clone(),
            allowed_cn: self.peer_cert_allowed_cn.clone(),
            skip_client_san_verification: self.peer_skip_client_san_verification,
            ..TlsFiles::default()
        };
        let acceptor = self.acceptor(Role::Peer, files.clone())?;
        let connector = Connector::for_peers(&files).map_err(|error| error.to_string())?;
        let usage = if self.allow_plaintext { TlsUsage::Preferred } else { TlsUsage::Required };
        let connector = connector.with_usage(usage).for_member_at(listening, advertised);
        Ok(Some(PeerTls { acceptor: Arc::new(acceptor), connector: Arc::new(connector) }))
    }
}

/// Refuses any of `flags` without the `needed` one. Each is a name, and whether it was given.
fn needs(flags: &[(&str, bool)], (needed, is_there): (&str, bool)) -> Result<(), String> {
    match flags.iter().find(|(_, is_given)| *is_given && !is_there) {
        Some((flag, _)) => Err(format!("--{flag} needs --{needed}: set both or neither")),
        None => Ok(()),
    }
}
